//! What is due when the last row of a query is out. The query may be a statement or only a part of one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tidewater_statement::WarningList;
use tokio::time::Instant;

use crate::environment::Environment;
use crate::processes::Process;
use crate::result::StatusFlags;

/// Travels with a [`RecordSet`](crate::RecordSet). It sets `FOUND_ROWS()` and releases the query's metadata locks once,
/// also when it is dropped.
pub(crate) struct QueryEnd {
    process: Arc<Process>,
    warnings: WarningList,
    rows: u64,
    /// The rows that LIMIT skipped, provided that any row was returned.
    pub(crate) offset: u64,
    /// The rows that it skipped otherwise, if the operators count them.
    pub(crate) skipped: Option<Arc<AtomicU64>>,
    cursor: Option<Box<Cursor>>,
    finished: bool,
}

struct Cursor {
    /// The number of the statement that opened it. `FOUND_ROWS()` belongs to any later one.
    statement: u64,
    suspended_at: Instant,
}

impl QueryEnd {
    pub(crate) fn new(env: &Environment) -> Self {
        Self {
            process: Arc::clone(&env.process),
            warnings: env.statement.warnings.clone(),
            rows: 0,
            offset: 0,
            skipped: None,
            cursor: None,
            finished: false,
        }
    }

    /// The end of rows that have already been counted.
    pub(crate) fn counted(env: &Environment) -> Self {
        let mut end = Self::new(env);
        end.finished = true;
        end
    }

    pub(crate) fn suspend(&mut self) {
        let statement =
            self.cursor.as_ref().map_or(self.process.statement_count(), |cursor| cursor.statement);
        self.cursor = Some(Box::new(Cursor { statement, suspended_at: Instant::now() }));
    }

    /// Returns the length of the pause.
    pub(crate) fn resume(&self) -> Duration {
        self.process.interrupt.flag().reset_statement();
        self.cursor.as_ref().map_or(Duration::ZERO, |cursor| cursor.suspended_at.elapsed())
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

    pub(crate) fn finish(&mut self, error: Option<&tidewater_types::SqlError>) {
        if std::mem::replace(&mut self.finished, true) {
            return;
        }
        self.process.release_query_locks();
        if error.is_none()
            && self.cursor.as_ref().is_none_or(|cursor| cursor.statement == self.process.statement_count())
        {
            let found = match (self.rows, &self.skipped) {
                (0, Some(skipped)) => skipped.load(Ordering::Relaxed).min(self.offset),
                (0, None) => 0,
                (rows, _) => rows.saturating_add(self.offset),
            };
            self.process.found_rows.store(found, Ordering::Relaxed);
        }
    }
}

impl Drop for QueryEnd {
    fn drop(&mut self) {
        self.finish(None);
    }
}
