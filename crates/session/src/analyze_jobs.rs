//! SHOW ANALYZE STATUS: the latest runs of ANALYZE on this node, with their progress.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::infoschema::{Source, text};
use crate::privileges::Rights;
use crate::show::{Table, text_type};

/// Runs that are remembered.
const JOBS_MAX: usize = 256;

/// The newest first.
#[derive(Default)]
pub(crate) struct AnalyzeJobs(Mutex<VecDeque<Arc<Mutex<AnalyzeJob>>>>);

/// One run on one table.
pub(crate) struct AnalyzeJob {
    pub(crate) database: String,
    pub(crate) table: String,
    /// Those that were named, with commas.
    pub(crate) partitions: String,
    pub(crate) info: String,
    pub(crate) connection: u64,
    pub(crate) started_micros: i64,
    pub(crate) rows: u64,
    /// By the statistics before.
    pub(crate) rows_expected: Option<u64>,
    /// When it ended, and with which error.
    pub(crate) end: Option<(i64, Option<SqlError>)>,
}

impl AnalyzeJobs {
    pub(crate) fn begin(&self, job: AnalyzeJob) -> Arc<Mutex<AnalyzeJob>> {
        let (job, mut jobs) = (Arc::new(Mutex::new(job)), self.0.lock());
        jobs.truncate(JOBS_MAX - 1);
        jobs.push_front(Arc::clone(&job));
        job
    }

    /// In TiDB's columns.
    pub(crate) fn table(&self, source: &Source) -> Table {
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
        let time = |micros: i64| Datum::Time(source.time_zone.local_time(micros).truncate(0));
        let row = |shared: &Arc<Mutex<AnalyzeJob>>| {
            let job = shared.lock();
            let (state, reason, progress) = match &job.end {
                Some((_, None)) => ("finished", Datum::Null, Some(1.0)),
                Some((_, Some(error))) => ("failed", text(&error.message), None),
                // Its statement was dropped half-way.
                None if Arc::strong_count(shared) == 1 => ("failed", text("the connection has ended"), None),
                None => (
                    "running",
                    Datum::Null,
                    job.rows_expected.map(|all| (job.rows as f64 / all.max(1) as f64).min(1.0)),
                ),
            };
            let row = vec![
                text(&job.database),
                text(&job.table),
                text(&job.partitions),
                text(&job.info),
                Datum::Int(job.rows as i64),
                time(job.started_micros),
                job.end.as_ref().map_or(Datum::Null, |(micros, _)| time(*micros)),
                text(state),
                reason,
                if state == "running" { Datum::Int(job.connection as i64) } else { Datum::Null },
                progress.map_or(Datum::Null, Datum::Double),
                job.rows_expected.map_or(Datum::Null, |rows| Datum::Int(rows as i64)),
            ];
            source
                .privileges
                .has_table(&job.database.to_lowercase(), &job.table.to_lowercase(), Rights::SELECT)
                .then_some(row)
        };
        let mut table = Table::new(&columns, self.0.lock().iter().filter_map(row).collect());
        table.like_column = 1;
        table
    }
}
