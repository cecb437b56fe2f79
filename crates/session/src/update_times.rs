//! When each table was last written: `information_schema.tables.update_time`.
//!
//! A commit only updates memory. As in InnoDB, a standalone server forgets the times when it restarts. The nodes of a
//! cluster publish theirs in the store every few seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_codec::TableId;
use tidewater_ddl::{Ddl, DdlError};

/// How long an unreachable store may delay the shutdown of a node.
pub(crate) const LAST_PUBLICATION_TIMEOUT: Duration = Duration::from_secs(2);

/// The times this node has not published, in seconds since the epoch.
#[derive(Default)]
pub(crate) struct UpdateTimes(Mutex<BTreeMap<TableId, i64>>);

impl UpdateTimes {
    pub(crate) fn record(&self, tables: impl Iterator<Item = TableId>, now_micros: i64) {
        self.0.lock().extend(
            tables.filter(|table| !table.is_temporary()).map(|table| (table, now_micros / 1_000_000)),
        );
    }

    pub(crate) async fn of_all_nodes(&self, ddl: &Ddl) -> Result<BTreeMap<TableId, i64>, DdlError> {
        let mut times = self.0.lock().clone();
        if ddl.is_one_of_several() {
            for (table, secs) in ddl.with_meta(|meta| Box::pin(meta.update_times())).await? {
                times.entry(table).and_modify(|own| *own = secs.max(*own)).or_insert(secs);
            }
        }
        Ok(times)
    }

    /// Forgets dropped tables and, in a cluster, moves the other times to the store.
    pub(crate) async fn publish(&self, ddl: &Ddl) -> Result<(), DdlError> {
        let schema = ddl.schema();
        self.0.lock().retain(|table, _| schema.table_by_id(*table).is_some());
        if !ddl.is_one_of_several() || self.0.lock().is_empty() {
            return Ok(());
        }
        let times = self.0.lock().clone();
        ddl.with_meta(|meta| Box::pin(meta.advance_update_times(times.clone()))).await?;
        self.0.lock().retain(|table, secs| times.get(table) != Some(secs));
        Ok(())
    }
}
