//! SHOW ANALYZE STATUS: the latest runs of ANALYZE on this node, with their progress.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_accounts::{Privileges, Rights};
use tidewater_statement::{ResultTable, text, text_type};
use tidewater_types::{Datum, FieldType, SqlError, TimeZone};

use crate::statistics::Statistics;

/// Runs that are remembered.
const JOBS_MAX: usize = 256;

/// The newest first.
#[derive(Default)]
pub(crate) struct AnalyzeJobs(Mutex<VecDeque<Arc<Mutex<AnalyzeJob>>>>);

/// One run on one table.
#[derive(Debug, Clone, Default)]
pub struct AnalyzeJob {
    /// The table's database.
    pub database: String,
    /// The table's name.
    pub table: String,
    /// The partitions that were named, separated by commas.
    pub partitions: String,
    /// The options, in words.
    pub info: String,
    /// The connection that runs it.
    pub connection: u64,
    /// When it began, since the Unix epoch.
    pub started_micros: i64,
    /// Rows read so far.
    pub rows: u64,
    /// The rows to read, according to the previous statistics.
    pub rows_expected: Option<u64>,
    /// When it ended, and with which error.
    pub end: Option<(i64, Option<SqlError>)>,
    /// Its statement was dropped before the end.
    pub(crate) is_abandoned: bool,
}

impl AnalyzeJob {
    /// Returns `running`, `finished` or `failed`.
    pub fn state(&self) -> &'static str {
        match (self.failure(), &self.end) {
            (Some(_), _) => "failed",
            (None, Some(_)) => "finished",
            (None, None) => "running",
        }
    }

    /// Returns the reason if the job has failed.
    pub fn failure(&self) -> Option<&str> {
        match &self.end {
            Some((_, error)) => error.as_ref().map(|error| error.message.as_str()),
            None => self.is_abandoned.then_some("the connection has ended"),
        }
    }

    /// Returns the estimated progress from 0 to 1, unless the job has failed or the table's size is unknown.
    pub fn progress(&self) -> Option<f64> {
        match (self.failure(), &self.end) {
            (Some(_), _) => None,
            (None, Some(_)) => Some(1.0),
            (None, None) => self.rows_expected.map(|all| (self.rows as f64 / all.max(1) as f64).min(1.0)),
        }
    }
}

impl AnalyzeJobs {
    pub(crate) fn begin(&self, job: AnalyzeJob) -> Arc<Mutex<AnalyzeJob>> {
        let (job, mut jobs) = (Arc::new(Mutex::new(job)), self.0.lock());
        jobs.truncate(JOBS_MAX - 1);
        jobs.push_front(Arc::clone(&job));
        job
    }

    pub(crate) fn list(&self) -> Vec<AnalyzeJob> {
        let copy = |job: &Arc<Mutex<AnalyzeJob>>| AnalyzeJob {
            is_abandoned: Arc::strong_count(job) == 1,
            ..job.lock().clone()
        };
        self.0.lock().iter().map(copy).collect()
    }
}

/// Returns SHOW ANALYZE STATUS, in TiDB's columns, for the tables that an account may read.
pub fn analyze_status(statistics: &Statistics, privileges: &Privileges, time_zone: &TimeZone) -> ResultTable {
    let (t, i, d) = (text_type, FieldType::int, || FieldType::datetime(0));
    let columns = [
        ("Table_schema", t()),
        ("Table_name", t()),
        ("Partition_name", t()),
        ("Job_info", t()),
        ("Processed_rows", i()),
        ("Start_time", d()),
        ("End_time", d()),
        ("State", t()),
        ("Fail_reason", t()),
        ("Process_ID", i()),
        ("Progress", FieldType::double()),
        ("Estimated_total_rows", i()),
    ];
    let time = |micros: i64| Datum::Time(time_zone.local_time(micros).truncate(0));
    let row = |job: &AnalyzeJob| {
        let row = vec![
            text(&job.database),
            text(&job.table),
            text(&job.partitions),
            text(&job.info),
            Datum::Int(job.rows as i64),
            time(job.started_micros),
            job.end.as_ref().map_or(Datum::Null, |(micros, _)| time(*micros)),
            text(job.state()),
            job.failure().map_or(Datum::Null, text),
            if job.state() == "running" { Datum::Int(job.connection as i64) } else { Datum::Null },
            job.progress().map_or(Datum::Null, Datum::Double),
            job.rows_expected.map_or(Datum::Null, |rows| Datum::Int(rows as i64)),
        ];
        privileges
            .has_table(&job.database.to_lowercase(), &job.table.to_lowercase(), Rights::SELECT)
            .then_some(row)
    };
    let mut table = ResultTable::new(&columns, statistics.jobs().iter().filter_map(row).collect());
    table.like_column = 1;
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_fails_when_its_statement_is_dropped() {
        let jobs = AnalyzeJobs::default();
        let states = || jobs.list().iter().map(|job| (job.state(), job.progress())).collect::<Vec<_>>();
        jobs.begin(AnalyzeJob::default()).lock().end = Some((1, None));
        let running = jobs.begin(AnalyzeJob { rows: 25, rows_expected: Some(100), ..AnalyzeJob::default() });
        assert_eq!(states(), [("running", Some(0.25)), ("finished", Some(1.0))]);
        drop(running);
        assert_eq!(states()[0], ("failed", None));
    }

    #[test]
    fn the_oldest_jobs_are_forgotten() {
        let jobs = AnalyzeJobs::default();
        for rows in 0..1000 {
            jobs.begin(AnalyzeJob { rows, ..AnalyzeJob::default() });
        }
        assert_eq!((jobs.list().len(), jobs.list()[0].rows), (JOBS_MAX, 999));
    }
}
