//! Deletes the rows whose time to live is over, on the node that owns schema changes.
//!
//! A job scans its table once and deletes what it finds in small transactions, each of which tests the rows again. They
//! are ordinary statements, so indexes, foreign keys, triggers and `read_only` count.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidewater_catalog::{ROW_ID_NAME, TableInfo, TtlInfo, quote_identifier};
use tidewater_executor::TimeSliced;
use tidewater_types::SqlError;
use tokio::time::Instant;

use crate::context::Arguments;
use crate::database::Database;
use crate::dispatch::from_parse;
use crate::prepared::Parameter;
use crate::result::StatementResult;
use crate::session::SessionOptions;

/// How often tables are looked at for jobs that are due.
const INTERVAL: Duration = Duration::from_secs(10);

/// Starts the worker; it ends with the database. A new owner begins with a job for each table.
pub(crate) fn spawn(database: &Arc<Database>) {
    let database = Arc::downgrade(database);
    tokio::spawn(TimeSliced::new(Box::pin(async move {
        let mut finished = BTreeMap::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some(database) = database.upgrade().filter(|database| !database.ddl().is_stopped()) else {
                return;
            };
            let schema = database.schema();
            finished.retain(|table, _| schema.table_by_id(*table).is_some());
            for home in schema.databases() {
                for table in schema.tables(home.name.lower()) {
                    let is_due = |ttl: &&TtlInfo| {
                        finished
                            .get(&table.id)
                            .is_none_or(|last: &Instant| last.elapsed().as_secs() >= ttl.job_interval_secs)
                    };
                    let Some(ttl) = table.ttl.as_ref().filter(is_due).filter(|_| is_wanted(&database, table))
                    else {
                        continue;
                    };
                    if let Err(error) = expire(&database, home.name.as_str(), table, ttl).await {
                        tracing::warn!(%error, table = %table.name, "expired rows stay until the next job");
                    }
                    finished.insert(table.id, Instant::now());
                }
            }
        }
    })));
}

/// Whether the table is still as the job found it, and jobs are on.
fn is_wanted(database: &Database, table: &TableInfo) -> bool {
    table.ttl.as_ref().is_some_and(|ttl| ttl.enabled)
        && database.ddl().is_owner()
        && database.services.variables.is_on("tidb_ttl_job_enable")
        && database.schema().table_by_id(table.id).is_some_and(|now| now.update_ts == table.update_ts)
}

async fn expire(
    database: &Arc<Database>,
    home: &str,
    table: &TableInfo,
    ttl: &TtlInfo,
) -> Result<(), SqlError> {
    let quoted = |name: &str| quote_identifier(name, '`');
    let key: Vec<_> = table.primary_key_columns().iter().map(|column| quoted(column.name.as_str())).collect();
    let key = if table.is_clustered() { key.join(", ") } else { ROW_ID_NAME.to_owned() };
    let expired = format!(
        "FROM {}.{} WHERE {} < NOW() - {}",
        quoted(home),
        quoted(table.name.as_str()),
        quoted(ttl.column.as_str()),
        ttl.lifetime
    );
    let batch_rows = database
        .global_variable("tidb_ttl_delete_batch_size")
        .and_then(|size| size.parse().ok())
        .unwrap_or(100);

    let (mut reader, mut writer) =
        (database.listed_internal_session()?, database.session(SessionOptions::default())?);
    reader.env.vars.set_known("tidb_distsql_scan_concurrency", "1");
    writer.env.vars.set_known("autocommit", "ON");
    let StatementResult::Rows(mut rows) =
        reader.execute(&format!("SELECT SQL_NO_CACHE {key} {expired}")).await?
    else {
        return Ok(());
    };
    let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
    let marks = format!("({})", vec!["?"; types.len()].join(", "));
    while let Some(chunk) = rows.next().await? {
        let keys: Vec<_> = (0..chunk.num_rows()).map(|row| chunk.row(row, &types)).collect();
        for batch in keys.chunks(batch_rows) {
            if !is_wanted(database, table) {
                return Ok(());
            }
            // Rows that a foreign key still needs stay.
            let sql = format!(
                "DELETE IGNORE {expired} AND ({key}) IN ({})",
                vec![marks.as_str(); batch.len()].join(", ")
            );
            let delete =
                tidewater_parser::parse_one(&sql, &Default::default()).map_err(|error| from_parse(&error))?;
            let values = batch
                .concat()
                .into_iter()
                .zip(types.iter().cycle().cloned())
                .map(|(value, field_type)| Parameter { value, field_type })
                .collect();
            writer.run_statement(&delete.statement, &sql.into(), Arguments { values, key: None }).await?;
        }
    }
    Ok(())
}
