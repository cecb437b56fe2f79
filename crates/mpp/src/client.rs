//! The SQL node's side: dispatching, retrying and observing queries.

mod alignment;
mod attempt;
mod blocks;
mod gather;
mod history;
mod placement;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_distsql::ReadContext;
use tidewater_executor::{BoxedOperator, ExecError, NodeStats, Workers};
use tidewater_plan::PhysicalPlan;
use tokio::time::Instant;

use self::blocks::BlockCache;
use self::gather::Gather;
use self::history::History;
pub use self::history::TaskRecord;

/// What the MPP statements of a SQL node share. Cheap to clone.
#[derive(Clone, Default)]
pub struct MppClient(Arc<ClientState>);

#[derive(Default)]
struct ClientState {
    history: Mutex<History>,
    blocks: BlockCache,
    /// When each store last failed.
    failures: Mutex<BTreeMap<u64, Instant>>,
}

impl MppClient {
    /// Returns the tasks of running and recent queries. The figures of running tasks are up to a second old.
    pub fn tasks(&self) -> Vec<TaskRecord> {
        self.0.history.lock().tasks()
    }

    fn stores_failed_within(&self, period: Duration) -> BTreeSet<u64> {
        self.0.failures.lock().iter().filter(|(_, at)| at.elapsed() < period).map(|(id, _)| *id).collect()
    }
}

/// Runs the MPP subtrees of one statement. Clones belong to the same statement.
#[derive(Clone)]
pub struct MppStatement {
    /// For task records and errors.
    pub connection_id: u64,
    /// For task records.
    pub user: String,
    /// Receives the statistics of the operators on the stores, for EXPLAIN ANALYZE.
    pub stats: Option<NodeStats>,
    /// How long a store that has failed gets no tasks (`tidb_mpp_store_fail_ttl`).
    pub store_fail_ttl: Duration,
    client: MppClient,
    workers: Workers,
    state: Arc<StatementState>,
}

#[derive(Default)]
struct StatementState {
    /// That of its first query.
    id: OnceLock<u64>,
    /// Kept for EXPLAIN ANALYZE.
    tasks: Mutex<Vec<TaskRecord>>,
    /// Why the subtree below a sender ran on the SQL node.
    fallbacks: Mutex<BTreeMap<u32, String>>,
}

impl MppStatement {
    /// Starts a statement whose tasks each use `workers`.
    pub fn new(client: &MppClient, workers: Workers) -> Self {
        Self {
            connection_id: 0,
            user: String::new(),
            stats: None,
            store_fail_ttl: Duration::ZERO,
            client: client.clone(),
            workers,
            state: Arc::default(),
        }
    }

    /// Returns the operator of an exchange, or `None` for any other node.
    ///
    /// If the stores cannot run the plan below it, the operator runs it here and adds a warning.
    pub fn reader(&self, ctx: &ReadContext, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
        Ok(plan.as_exchange().map(|_| Box::new(Gather::new(self, ctx, plan)) as BoxedOperator))
    }

    /// Describes the tasks of an exchange sender, after they have run with [`Self::stats`].
    pub fn describe(&self, sender_id: u32) -> Option<String> {
        if let Some(reason) = self.state.fallbacks.lock().get(&sender_id) {
            return Some(format!("fallback:{{{reason}}}"));
        }
        let tasks = self.state.tasks.lock();
        let tasks: Vec<_> = tasks.iter().filter(|task| task.sender_id == sender_id).collect();
        let sent_bytes: u64 = tasks.iter().map(|task| task.sent_bytes).sum();
        let mut text = format!("tasks:{}, sent_bytes:{sent_bytes}", tasks.len());
        for TaskRecord {
            store_id,
            rows,
            elapsed,
            cpu_time,
            sent_bytes,
            memory_bytes_max,
            spilled_bytes,
            ..
        } in &tasks
        {
            let _ = write!(
                text,
                ", task:{{store:{store_id}, rows:{rows}, elapsed:{elapsed:.1?}, cpu:{cpu_time:.1?}, \
                 sent:{sent_bytes}, memory:{memory_bytes_max}, spilled:{spilled_bytes}}}"
            );
        }
        (!tasks.is_empty()).then_some(text)
    }
}
