//! What is due when a statement's last row is out.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tidewater_statement::WarningList;
use tidewater_types::SqlError;

use crate::processes::Process;
use crate::result::StatusFlags;

/// Travels with a [`RecordSet`](crate::RecordSet) and closes the statement's books once, also when it is dropped.
pub(crate) struct StatementEnd {
    process: Arc<Process>,
    warnings: WarningList,
    rows: u64,
    /// The rows that LIMIT skipped, provided that any row was returned.
    pub(crate) offset: u64,
    finished: bool,
    /// The statement is one of a stored program, with which the session stays busy.
    pub(crate) is_inner: bool,
    pub(crate) watch: Option<Arc<tidewater_tuning::Watch>>,
}

impl StatementEnd {
    pub(crate) fn new(process: Arc<Process>, warnings: WarningList) -> Self {
        Self { process, warnings, rows: 0, offset: 0, finished: false, is_inner: false, watch: None }
    }

    pub(crate) fn count_rows(&mut self, rows: u64) {
        self.rows += rows;
    }

    pub(crate) fn warnings(&self) -> u16 {
        self.warnings.count()
    }

    pub(crate) fn status(&self) -> StatusFlags {
        self.process.status()
    }

    /// The session's process.
    pub(crate) fn process(&self) -> &Arc<Process> {
        &self.process
    }

    pub(crate) fn finish(&mut self, error: Option<SqlError>) {
        if std::mem::replace(&mut self.finished, true) {
            return;
        }
        self.process.release_query_locks();
        if let Some(watch) = self.watch.take() {
            let mut record = tidewater_observe::StatementRecord::default();
            record.cost.rows_sent = self.rows;
            tidewater_observe::StatementObserver::finish(&*watch, &record);
        }
        let found = if self.rows == 0 { 0 } else { self.rows.saturating_add(self.offset) };
        if self.is_inner {
            return self.process.found_rows.store(found, Ordering::Relaxed);
        }
        self.process.set_busy_since(0);
        match error {
            Some(error) => self.warnings.push_error(&error),
            None => self.process.found_rows.store(found, Ordering::Relaxed),
        }
        self.process.update(|info| {
            info.command = "Sleep".into();
            info.statement = None;
        });
    }
}

impl Drop for StatementEnd {
    fn drop(&mut self) {
        self.finish(None);
    }
}
