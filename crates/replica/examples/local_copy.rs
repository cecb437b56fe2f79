//! Keeps an in-memory copy of the MySQL server on a local port, from the start of its log: `local_copy PORT`.

use std::time::Duration;

use tidewater_embedded::{Database, Extensions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let Some(port) = std::env::args().nth(1).and_then(|port| port.parse::<u16>().ok()) else {
        println!("usage: local_copy PORT");
        return Ok(());
    };
    let mut extensions = Extensions::default();
    tidewater_replica::register(&mut extensions, tidewater_replica::OnStart::Resume);
    let database =
        Database::open_with_extensions(Default::default(), &Default::default(), extensions).await?;
    let mut connection = database.connect()?;
    let source = format!("SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'root'");
    connection.execute(&format!("CHANGE REPLICATION SOURCE TO {source}"), ()).await?;
    connection.execute("START REPLICA", ()).await?;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = "SELECT state, applied_rows FROM information_schema.replica_status";
        let (state, rows): (String, u64) = connection.query_one(status, ()).await?;
        println!("{state}: {rows} rows applied");
    }
}
