//! Loads the shop into a scratch server and keeps it busy: `cargo run --example shop -- 127.0.0.1:4000`.

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).ok_or("usage: shop ADDRESS")?.parse()?;
    tidewater_demo::Shop::create(address, 10_000).await?.run_workload().await;
    Ok(())
}
