//! The dashboard of an in-memory database: `cargo run -p tidewater-dashboard --example serve_dashboard`.

use std::net::SocketAddr;

use tidewater_dashboard::Dashboard;
use tidewater_embedded::Database;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let database = Database::open_in_memory().await?;
    let dashboard = Dashboard::new(database.sql().clone(), database.placement_driver().clone());
    let router = dashboard.router(CancellationToken::new());
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("Open http://{}/ and log in as root without a password.", listener.local_addr()?);
    axum::serve(listener, router.into_make_service_with_connect_info::<SocketAddr>()).await?;
    Ok(())
}
