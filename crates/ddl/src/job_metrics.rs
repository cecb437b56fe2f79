//! Prometheus metrics of the jobs that this node executes.

use metrics::{Gauge, counter, gauge, histogram};
use tidewater_catalog::Job;
use tokio::time::Instant;

/// Counts a job as running until it is dropped, which also happens when the node loses ownership.
pub(crate) struct RunningJob {
    running: Gauge,
    started: Instant,
}

impl RunningJob {
    pub(crate) fn start() -> Self {
        let running = gauge!("tidewater_ddl_running_jobs");
        running.increment(1.0);
        Self { running, started: Instant::now() }
    }

    pub(crate) fn finish(self, job: &Job) {
        let result = if job.error.is_none() { "ok" } else { "error" };
        counter!("tidewater_ddl_jobs_total", "type" => job.kind.name(), "result" => result).increment(1);
        histogram!("tidewater_ddl_job_seconds").record(self.started.elapsed());
    }
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.running.decrement(1.0);
    }
}

/// Counts the rows of a committed batch.
pub(crate) fn count_backfilled(rows: u64) {
    counter!("tidewater_ddl_backfill_rows_total").increment(rows);
}
