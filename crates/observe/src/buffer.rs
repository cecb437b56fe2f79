//! Recent executions, accumulated per thread so that threads that run the same statement do not contend.
//!
//! This is the hot path: one uncontended lock, and one hash lookup for the statement and each table.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicUsize, Ordering};

use foldhash::fast::FixedState;
use parking_lot::{Mutex, MutexGuard};
use tidewater_meter::CpuByStore;

use crate::histogram::PendingLatencies;
use crate::plan_traits::PlanTraits;
use crate::summary::SummaryKey;
use crate::table_usage::UsageByPath;
use crate::{Client, ClientKey, StatementRecord, Totals};

/// Further threads share buffers.
const BUFFERS: usize = 16;
const STATEMENTS_MAX: usize = 384;
const PATHS_MAX: usize = 384;

#[derive(Default)]
pub(crate) struct Buffers([Aligned; BUFFERS]);

#[derive(Default)]
#[repr(align(128))]
struct Aligned(Mutex<Buffer>);

impl Buffers {
    pub fn of_thread(&self) -> MutexGuard<'_, Buffer> {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static INDEX: usize = THREADS.fetch_add(1, Ordering::Relaxed) % BUFFERS);
        self.0[INDEX.with(|index| *index)].0.lock()
    }

    pub fn take_tables(&self) -> impl Iterator<Item = UsageByPath> {
        self.0.iter().map(|buffer| std::mem::take(&mut buffer.0.lock().tables))
    }

    pub fn take_all(&self) -> impl Iterator<Item = Buffer> {
        self.0.iter().map(|buffer| std::mem::take(&mut *buffer.0.lock()))
    }
}

#[derive(Default)]
pub(crate) struct Buffer {
    pub statements: HashMap<BufferKey, Box<Executions>, FixedState>,
    pub tables: UsageByPath,
}

impl Buffer {
    pub fn is_full(&self) -> bool {
        self.statements.len() >= STATEMENTS_MAX || self.tables.len() >= PATHS_MAX
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct BufferKey {
    pub summary: SummaryKey,
    host: u64,
}

impl BufferKey {
    pub fn of(record: &StatementRecord<'_>) -> Self {
        let (statement, hasher) = (&record.statement, FixedState::default());
        let summary = SummaryKey {
            statement: statement.fingerprint,
            plan: record.plan_fingerprint,
            database_and_user: hasher.hash_one((statement.database, statement.client.user)),
        };
        Self { summary, host: hasher.hash_one(statement.client.host) }
    }
}

pub(crate) struct Executions {
    client: ClientKey,
    plan: PlanTraits,
    /// Lacks the plan counts and the pending latencies.
    totals: Totals,
    latencies: PendingLatencies,
    stores: CpuByStore,
}

impl Executions {
    pub fn new(record: &StatementRecord<'_>) -> Box<Self> {
        let Client { user, host, .. } = record.statement.client;
        Box::new(Self {
            client: (Some((user.to_owned(), host.to_owned())), record.statement.kind),
            plan: record.plan.map(PlanTraits::of).unwrap_or_default(),
            totals: Totals::default(),
            latencies: PendingLatencies::default(),
            stores: CpuByStore::default(),
        })
    }

    pub fn record(&mut self, record: &StatementRecord<'_>) -> PlanTraits {
        self.totals.record_measures(record);
        self.latencies.record(record.cost.total_nanos, &mut self.totals.latencies);
        if let Some(stores) = record.cpu_by_store {
            self.stores.merge(stores);
        }
        self.plan
    }

    pub fn into_totals(mut self) -> (ClientKey, Totals, CpuByStore) {
        self.latencies.flush(&mut self.totals.latencies);
        self.totals.plans = self.plan.counts.times(self.totals.count);
        (self.client, self.totals, self.stores)
    }
}
