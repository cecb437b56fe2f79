//! Runs an aggregation on three in-memory stores and prints its tasks. `cluster` shows how the parts are wired.

#[path = "../tests/it/cluster.rs"]
#[expect(dead_code, reason = "the tests also use it to inject faults")]
mod cluster;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), tidewater_executor::ExecError> {
    let cluster = cluster::Cluster::start().await;
    let groups =
        cluster.query(&cluster.context().await, "SELECT g, COUNT(DISTINCT name) FROM t GROUP BY g").await?;
    println!("{} groups", groups.len());
    for task in cluster.mpp.tasks() {
        println!(
            "store {}: {} of {} rows, {} bytes",
            task.store_id, task.exchange_type, task.rows, task.sent_bytes
        );
    }
    Ok(())
}
