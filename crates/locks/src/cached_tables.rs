//! `ALTER TABLE .. CACHE`: readers use what their node has read before, under a lease, and commits wait for its end.
//!
//! Readers never wait: without a lease they ask the stores, and one is taken in the background.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_catalog::{Caching, TableInfo};
use tidewater_codec::{CommitTs, StartTs, TableId, TimeStamp};
use tidewater_ddl::{Ddl, TableLease};
use tidewater_distsql::{CachedReads, TableCache};
use tidewater_statement::error::SCHEMA_OUT_OF_DATE;
use tidewater_statement::{Planned, Services};
use tidewater_txn::{TxnClient, TxnError};

/// A waiting writer looks at the time at least so often: the placement driver's clock may jump.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The leases and the answers of one SQL node.
pub struct CachedTables {
    ddl: Arc<Ddl>,
    answers: Arc<TableCache>,
    leases: Arc<Mutex<BTreeMap<TableId, Known>>>,
}

#[derive(Default)]
struct Known {
    lease: TableLease,
    is_renewing: bool,
}

impl CachedTables {
    pub(crate) fn new(ddl: &Arc<Ddl>, answers: TableCache) -> Self {
        Self { ddl: Arc::clone(ddl), answers: Arc::new(answers), leases: Arc::default() }
    }

    /// Returns the number of reads that the cache has answered.
    pub fn hits(&self) -> u64 {
        self.answers.hits()
    }

    /// Forgets the leases of the other tables. Writers wait for the stored leases, so they are not affected.
    #[doc(hidden)]
    pub fn retain(&self, is_kept: impl Fn(TableId) -> bool) {
        self.leases.lock().retain(|table, _| is_kept(*table));
    }

    /// Which tables of a query may be read from the cache at this time.
    pub fn reads(&self, services: &Services, planned: &Planned, read: StartTs) -> Option<Arc<CachedReads>> {
        let span = Duration::from_secs(services.global_variable("tidb_table_cache_lease")?.parse().ok()?);
        let mut states = BTreeMap::new();
        for table in cached_tables(planned) {
            let Some(lease) = self.lease_at(table, read, span) else { continue };
            let state = [table.update_ts, lease.writes_until];
            states.extend(table.all_physical_tables().into_iter().map(|place| (place, state)));
        }
        (!states.is_empty()).then(|| Arc::new(CachedReads { cache: Arc::clone(&self.answers), states }))
    }

    /// The lease that covers a read. It is renewed when half of it has passed.
    fn lease_at(&self, table: &TableInfo, read: StartTs, span: Duration) -> Option<TableLease> {
        let (id, ts) = (table.id, read.into_inner());
        let mut leases = self.leases.lock();
        let known = leases.entry(id).or_default();
        let lease = known.lease;
        let left_ms = TimeStamp::new(lease.reads_until).physical_ms().saturating_sub(read.0.physical_ms());
        if Duration::from_millis(left_ms) < span / 2 && ts > lease.writes_until && !known.is_renewing {
            known.is_renewing = true;
            let (ddl, leases) = (Arc::clone(&self.ddl), Arc::clone(&self.leases));
            tokio::spawn(async move {
                let lease = ddl.lease_for_reads(id, span).await.unwrap_or(lease);
                leases.lock().insert(id, Known { lease, is_renewing: false });
            });
        }
        (lease.writes_until.max(table.update_ts) < ts && ts <= lease.reads_until).then_some(lease)
    }

    /// Waits until no node answers from its cache of these tables. Gives the last timestamp at which they may change.
    pub async fn outlast_readers(
        &self,
        client: &TxnClient,
        tables: &[TableId],
    ) -> Result<CommitTs, TxnError> {
        loop {
            let (mut from, mut until) = (0, u64::MAX);
            for table in tables {
                let lease = self.ddl.lease_for_writes(*table).await;
                let lease =
                    lease.map_err(|_| TxnError::CommitUnsure { reason: SCHEMA_OUT_OF_DATE.to_owned() })?;
                (from, until) = (from.max(lease.reads_until), until.min(lease.writes_until));
            }
            let now = client.current_timestamp().await?;
            if now.into_inner() > from {
                return Ok(CommitTs::new(until));
            }
            let left_ms = TimeStamp::new(from).physical_ms() - now.physical_ms();
            tokio::time::sleep(Duration::from_millis(left_ms + 1).min(WAIT_MAX)).await;
        }
    }
}

/// The cached tables that a plan reads.
#[inline]
pub fn cached_tables(planned: &Planned) -> impl Iterator<Item = &Arc<TableInfo>> {
    let stored = planned.plan.traits.stored_tables.iter().filter_map(|id| planned.schema.table_by_id(*id));
    stored.filter(|table| table.caching == Caching::On)
}
