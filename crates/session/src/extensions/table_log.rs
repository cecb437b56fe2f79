//! Attributes the tables of each plan to the innermost running statement.
//!
//! A statement can have several plans, and the expressions and cursors of stored programs are not statements. Their
//! tables therefore count for the statement that called the program.

use std::sync::Arc;

use parking_lot::Mutex;

use super::AccessedTable;

type Tables = Arc<Mutex<Vec<AccessedTable>>>;

/// The table lists of a session's statements, outermost first. It exists only if the session has observers.
#[derive(Default)]
pub(crate) struct TableLog(Mutex<Vec<Tables>>);

impl TableLog {
    /// Returns the list of a new statement, which receives tables until it is dropped.
    pub(crate) fn begin(&self, nesting_level: u32) -> StatementTables {
        let (mut open, tables) = (self.0.lock(), Tables::default());
        open.retain(|outer| nesting_level > 0 && is_running(outer));
        open.push(Arc::clone(&tables));
        StatementTables(tables)
    }

    pub(crate) fn record(&self, accessed: &[AccessedTable]) {
        let open = self.0.lock();
        let Some(tables) = open.iter().rfind(|tables| is_running(tables)) else { return };
        let mut tables = tables.lock();
        for table in accessed {
            if !tables.contains(table) {
                tables.push(table.clone());
            }
        }
    }
}

pub(crate) struct StatementTables(Tables);

impl StatementTables {
    pub(crate) fn take(&self) -> Vec<AccessedTable> {
        std::mem::take(&mut *self.0.lock())
    }
}

fn is_running(tables: &Tables) -> bool {
    Arc::strong_count(tables) > 1
}
