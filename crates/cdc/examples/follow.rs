//! Prints the changes of a running cluster: `follow PD_ADDRESS`.

use std::sync::Arc;

use tidewater_cdc::{ChangeStream, Event};
use tidewater_rpc::{ChannelOptions, GrpcConnector, GrpcPd};
use tidewater_txn::{TxnClient, TxnConfig};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let Some(address) = std::env::args().nth(1) else {
        println!("usage: follow PD_ADDRESS");
        return Ok(());
    };
    let pd = GrpcPd::wait_for(&[address], ChannelOptions::default(), &Default::default())
        .await?
        .ok_or("cancelled")?;
    let client =
        TxnClient::new(pd, Arc::new(GrpcConnector::new(ChannelOptions::default())), TxnConfig::default());
    let mut stream = ChangeStream::open(client, "example", None, std::env::temp_dir().into()).await?;
    loop {
        match stream.next().await? {
            Event::Row(row) => println!("{:?}: {:?} -> {:?}", row.table, row.before, row.after),
            Event::Schema(change) => println!("{}: {}", change.database, change.sql),
            _ => {}
        }
    }
}
