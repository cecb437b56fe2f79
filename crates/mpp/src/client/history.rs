//! The tasks of a SQL node's running and recent queries.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::wire::TaskReport;

/// The number of ended tasks that are kept.
const RECENT_TASKS_MAX: usize = 2048;

/// One fragment of a query on one store, as the store last reported it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TaskRecord {
    /// The timestamp at which the query was dispatched. A retry has a new one.
    pub query_id: u64,
    /// The connection that ran the statement.
    pub connection_id: u64,
    /// Its user.
    pub user: String,
    /// The fingerprint of the statement, or 0.
    pub fingerprint: u64,
    /// The plan node of the fragment's exchange sender.
    pub sender_id: u32,
    /// `PassThrough`, `Broadcast` or `HashPartition`.
    pub exchange_type: &'static str,
    /// Where it runs.
    pub store_id: u64,
    /// `queued`, `running`, `finished`, `cancelled` or `failed`.
    pub state: &'static str,
    /// Why its query failed. Of an SQL error only the number is kept, because the text can contain values.
    pub error: Option<String>,
    /// The rows sent, counted for each receiver.
    pub rows: u64,
    /// The bytes sent to other processes.
    pub sent_bytes: u64,
    /// The time since it started, until it produced its last row.
    pub elapsed: Duration,
    /// Its CPU time, including that of its scans.
    pub cpu_time: Duration,
    /// The peak of its tracked memory.
    pub memory_bytes_max: u64,
    /// The bytes written to temporary files.
    pub spilled_bytes: u64,
    pub(super) fragment: u32,
}

#[derive(Default)]
pub(super) struct History {
    running: BTreeMap<u64, Vec<TaskRecord>>,
    recent: VecDeque<TaskRecord>,
}

impl History {
    pub(super) fn tasks(&self) -> Vec<TaskRecord> {
        self.recent.iter().chain(self.running.values().flatten()).cloned().collect()
    }

    pub(super) fn begin(&mut self, query_id: u64, tasks: Vec<TaskRecord>) {
        self.running.insert(query_id, tasks);
    }

    pub(super) fn mark_admitted(&mut self, query_id: u64) {
        self.running.get_mut(&query_id).into_iter().flatten().for_each(|task| task.state = "running");
    }

    pub(super) fn update(&mut self, query_id: u64, store_id: u64, reports: &[TaskReport]) {
        for task in
            self.running.get_mut(&query_id).into_iter().flatten().filter(|task| task.store_id == store_id)
        {
            let Some(report) = reports.iter().find(|report| report.fragment == task.fragment) else {
                continue;
            };
            (task.rows, task.sent_bytes) = (report.rows, report.sent_bytes);
            [task.elapsed, task.cpu_time] = [report.elapsed_ns, report.cpu_ns].map(Duration::from_nanos);
            (task.memory_bytes_max, task.spilled_bytes) = (report.memory_bytes_max, report.spilled_bytes);
            if report.is_finished {
                task.state = "finished";
            }
        }
    }

    /// Returns the final records of a query.
    pub(super) fn end(&mut self, query_id: u64, error: Option<&str>) -> Vec<TaskRecord> {
        let mut tasks = self.running.remove(&query_id).unwrap_or_default();
        for task in tasks.iter_mut().filter(|task| task.state != "finished") {
            task.state = if error.is_some() { "failed" } else { "cancelled" };
            task.error = error.map(str::to_owned);
        }
        self.recent.extend(tasks.iter().cloned());
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_TASKS_MAX));
        tasks
    }
}
