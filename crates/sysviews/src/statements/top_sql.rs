//! CPU time by statement and interval, in total and for each store.

use std::borrow::Borrow;
use std::sync::Arc;

use futures::stream;
use tidewater_observe::{RunningStatement, TopStatement};
use tidewater_txn::internal::is_local_store;
use tidewater_types::SqlError;

use super::layout::Layout;
use crate::cells::unsigned;
use crate::{Column, INFORMATION_SCHEMA, Privilege, Source, VirtualTable, cluster};

/// A running statement that has used less appears when it ends.
const RUNNING_CPU_NANOS_MIN: u64 = 50_000_000;

/// The CPU time of one statement on one store in one interval.
struct OnStore {
    top: Arc<TopStatement>,
    store_id: Option<u64>,
    nanos: u64,
}

impl Borrow<TopStatement> for OnStore {
    fn borrow(&self) -> &TopStatement {
        &self.top
    }
}

pub(super) fn tables() -> [VirtualTable; 2] {
    let totals = key_columns::<TopStatement>()
        .number("EXEC_COUNT", |top| top.usage.count)
        .seconds("SQL_CPU_TIME", |top| top.usage.sql_nanos)
        .seconds("STORE_CPU_TIME", |top| top.usage.store_nanos)
        .table(INFORMATION_SCHEMA, "TOP_SQL", statements);
    let by_store = key_columns::<OnStore>()
        .column("STORE_ID", Column::UInt, |row, _| unsigned(row.store_id))
        .seconds("STORE_CPU_TIME", |row| row.nanos)
        .streamed_table(INFORMATION_SCHEMA, "TOP_SQL_BY_STORE", |source| stream::once(on_stores(source)));
    [totals, by_store].map(|table| table.requiring(Privilege::Process).with_cluster_form())
}

fn key_columns<T: Borrow<TopStatement> + Send + 'static>() -> Layout<T> {
    Layout::<T>::new()
        .time("BEGIN_TIME", |row| T::borrow(row).begin_micros)
        .number("INTERVAL_SECONDS", |row| T::borrow(row).interval_micros.unsigned_abs() / 1_000_000)
        .name("DIGEST", |row| T::borrow(row).statement.as_ref().map_or("", |statement| &statement.digest))
        .text("DIGEST_TEXT", |row| T::borrow(row).statement.as_ref().map_or("", |statement| &statement.text))
}

fn statements(source: &Source) -> Vec<TopStatement> {
    source.node.recorders.top_sql(&source.filter.time_range("BEGIN_TIME"), &running(source))
}

async fn on_stores(source: Source) -> Result<Vec<OnStore>, SqlError> {
    // A store in this process records into the statement's meter without naming itself.
    let services = &source.node.services;
    let stores = cluster::stores(services).await?;
    let mut ids = stores.iter().filter_map(|listed| Some(listed.store.as_ref()?.id));
    let own_store = ids.find(|id| stores.len() == 1 || is_local_store(&services.client, *id));
    let mut rows = Vec::new();
    for mut top in statements(&source) {
        if let Some(id) = own_store.filter(|_| !top.usage.stores.is_full()) {
            top.usage.stores.add(id, top.usage.unlisted_store_nanos());
        }
        let top = Arc::new(top);
        let listed =
            top.usage.stores.iter().filter(|(id, _)| source.filter.admits_int("STORE_ID", (*id).into()));
        let unlisted = (None, top.usage.unlisted_store_nanos());
        let times =
            listed.map(|(id, nanos)| (Some(id), nanos)).chain([unlisted]).filter(|(_, nanos)| *nanos > 0);
        rows.extend(times.map(|(store_id, nanos)| OnStore { top: Arc::clone(&top), store_id, nanos }));
    }
    Ok(rows)
}

fn running(source: &Source) -> Vec<RunningStatement> {
    let statements = source.node.host.sessions().into_iter().filter_map(|session| {
        let (sql_nanos, store_nanos) = (session.usage.sql_cpu_ns, session.usage.store_cpu_ns);
        let sql = session.statement.filter(|_| sql_nanos + store_nanos >= RUNNING_CPU_NANOS_MIN)?;
        let running =
            RunningStatement::new(&sql, session.sql_mode, session.since_micros, sql_nanos, store_nanos);
        Some(running.on_stores(session.cpu_by_store))
    });
    statements.collect()
}
