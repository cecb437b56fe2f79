//! Restores a table to the moment before a mistake.

use tidewater_embedded::{Database, OpenOptions};
use tidewater_session::Extensions;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (directory, mut extensions) = (tempfile::tempdir()?, Extensions::default());
    tidewater_archive::register(&mut extensions);
    let database =
        Database::open_with_extensions(OpenOptions::default(), &Default::default(), extensions).await?;
    let (mut connection, archive) = (database.connect()?, directory.path().display());

    connection
        .execute(&format!("BACKUP LOGS TO '{archive}'; CREATE TABLE test.t SELECT 42 AS answer"), ())
        .await?;
    let before = database.client().current_timestamp().await?.into_inner();
    connection.execute("DELETE FROM test.t; FLUSH BACKUP LOGS", ()).await?;
    connection
        .execute(&format!("RESTORE TABLE test.t AS old FROM '{archive}' RESTORED_TS = {before}"), ())
        .await?;
    println!("{}", connection.query_one::<i64>("SELECT answer FROM test.old", ()).await?);
    database.close().await;
    Ok(())
}
