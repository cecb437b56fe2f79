//! Prints the row changes in a server's binary log: `tail_binlog HOST PORT USER`, with the password in `MYSQL_PWD`.

use std::time::Duration;

use tidewater_binlog_client::{BinlogStream, ConnectOptions, Connection, EventBody, Position, StartAt};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let Ok([_, host, port, user]) = <[String; 4]>::try_from(std::env::args().collect::<Vec<_>>()) else {
        println!("usage: tail_binlog HOST PORT USER");
        return Ok(());
    };
    let mut options = ConnectOptions::default();
    (options.host, options.port, options.user) = (host, port.parse()?, user);
    options.password = std::env::var("MYSQL_PWD").unwrap_or_default();
    let (connection, oldest) = (Connection::open(&options).await?, Position::default());
    let mut stream =
        BinlogStream::open(connection, 4242, StartAt::Position(&oldest), Duration::from_secs(30)).await?;
    loop {
        if let EventBody::Rows(rows) = stream.next().await?.body {
            println!("{}: {} rows of {}", stream.position(), rows.row_count()?, rows.table.name);
        }
    }
}
