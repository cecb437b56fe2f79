//! Deletes the rows whose time to live is over, on the node that owns schema changes.
//!
//! A job scans its table once and deletes what it finds in small transactions, each of which tests the rows again. They
//! are ordinary statements, so indexes, foreign keys, triggers and `read_only` count.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tidewater_catalog::{ROW_ID_NAME, TableInfo, TtlInfo, quote_identifier};
use tidewater_codec::TableId;
use tidewater_statement::Services;
use tidewater_types::{Datum, FieldType, SqlError, TypeCode};
use tokio::time::Instant;

/// Values with their types: a row of a query, or the parameters of a statement.
pub type TypedValues = Vec<(Datum, FieldType)>;

/// The sessions in which expired rows are found and deleted.
#[async_trait]
pub trait TtlHost: Send {
    /// Starts a query in an internal session of its own, and returns its rows in batches.
    async fn scan(
        &mut self,
        sql: &str,
    ) -> Result<BoxStream<'static, Result<Vec<TypedValues>, SqlError>>, SqlError>;

    /// Runs a DELETE in autocommit mode, under the restrictions of a client. Returns the number of deleted rows.
    async fn delete(&mut self, sql: &str, parameters: TypedValues) -> Result<u64, SqlError>;

    /// Like [`Self::delete`], but fails unless the name of `table` in `database` still means this version of it for
    /// the transaction that deletes.
    #[doc(hidden)]
    async fn delete_if_unchanged(
        &mut self,
        _database: &str,
        _table: &TableInfo,
        sql: &str,
        parameters: TypedValues,
    ) -> Result<u64, SqlError> {
        self.delete(sql, parameters).await
    }
}

/// When each table's last job finished. A new owner begins with a job for each table.
#[derive(Default)]
pub struct TtlScheduler {
    finished: BTreeMap<TableId, Instant>,
}

impl TtlScheduler {
    /// The pause between rounds.
    pub const INTERVAL: Duration = Duration::from_secs(10);

    /// Runs the jobs that are due. A failure does not stop the other tables' jobs; the first one is returned.
    pub fn round<'a>(
        &'a mut self,
        services: &'a Services,
        host: &'a mut dyn TtlHost,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let (finished, mut outcome) = (&mut self.finished, Ok(()));
            let schema = services.schema();
            finished.retain(|table, _| schema.table_by_id(*table).is_some());
            for home in schema.databases() {
                for table in schema.tables(home.name.lower()) {
                    let is_due = |ttl: &&TtlInfo| {
                        finished
                            .get(&table.id)
                            .is_none_or(|last: &Instant| last.elapsed().as_secs() >= ttl.job_interval_secs)
                    };
                    let Some(ttl) = table.ttl.as_ref().filter(is_due).filter(|_| is_wanted(services, table))
                    else {
                        continue;
                    };
                    let started = Instant::now();
                    let expired = expire(services, host, home.name.as_str(), table, ttl).await;
                    metrics::histogram!("tidewater_ttl_job_seconds").record(started.elapsed());
                    let result = if expired.is_ok() { "ok" } else { "error" };
                    metrics::counter!("tidewater_ttl_jobs_total", "result" => result).increment(1);
                    outcome = outcome.and(expired.map_err(|error| SqlError {
                        message: format!("TTL job of {}.{}: {}", home.name, table.name, error.message),
                        ..error
                    }));
                    // A lapse of the lease ends a job early.
                    if services.ddl.is_owner() {
                        finished.insert(table.id, Instant::now());
                    }
                }
            }
            outcome
        })
    }
}

/// Whether the table is still as the job found it, and jobs are on.
fn is_wanted(services: &Services, table: &TableInfo) -> bool {
    table.ttl.as_ref().is_some_and(|ttl| ttl.enabled)
        && services.ddl.is_owner()
        && services.variables.is_on("tidb_ttl_job_enable")
        && is_unchanged(services, table)
}

fn is_unchanged(services: &Services, table: &TableInfo) -> bool {
    services.schema().table_by_id(table.id).is_some_and(|now| now.update_ts == table.update_ts)
}

async fn expire(
    services: &Services,
    host: &mut dyn TtlHost,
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
    // The age of an instant must not depend on changes of the clocks.
    let is_instant =
        table.column(ttl.column.as_str()).is_some_and(|own| own.field_type.code == TypeCode::Timestamp);
    let hint = if is_instant { "/*+ SET_VAR(time_zone = '+00:00') */ " } else { "" };
    let batch_rows = services
        .global_variable("tidb_ttl_delete_batch_size")
        .and_then(|size| size.parse().ok())
        .unwrap_or(100);

    let mut rows = host.scan(&format!("SELECT {hint}SQL_NO_CACHE {key} {expired}")).await?;
    while let Some(keys) = rows.try_next().await? {
        for batch in keys.chunks(batch_rows) {
            if !is_wanted(services, table) {
                return Ok(());
            }
            let marks = format!("({})", vec!["?"; batch[0].len()].join(", "));
            // Rows that a foreign key still needs stay.
            let sql = format!(
                "DELETE {hint}IGNORE {expired} AND ({key}) IN ({})",
                vec![marks.as_str(); batch.len()].join(", ")
            );
            // The text holds the name and the lifetime, either of which can change while the statement waits.
            let deleted = match host.delete_if_unchanged(home, table, &sql, batch.concat()).await {
                Err(_) if !is_unchanged(services, table) => return Ok(()),
                deleted => deleted?,
            };
            metrics::counter!("tidewater_ttl_deleted_rows_total").increment(deleted);
        }
    }
    Ok(())
}
