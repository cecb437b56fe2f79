//! What a statement touches, for the session to check rights by.

use std::sync::Arc;

use super::written::SourceNote;
use super::{Binder, ScopeColumn};
use crate::{AccessedTable, TableAccess};

impl Binder<'_> {
    pub(super) fn note_table(&mut self, database: &str, table: &str, access: TableAccess) {
        self.note_access(self.accessed(database.into(), table.into(), access));
    }

    /// Notes a table or view that a FROM clause names.
    pub(super) fn note_reference(&mut self, database: &Arc<str>, table: &str) {
        let entry = self.accessed(Arc::clone(database), table.into(), TableAccess::Select);
        if self.writing { self.pending_reads.push(entry) } else { self.note_access(entry) }
    }

    /// Notes that a table is written or locked, and so is each view by which the statement reaches it.
    pub(super) fn note_target(&mut self, note: &SourceNote, access: TableAccess) {
        for reference in note.views.iter().rev().map(|view| &view.reference).chain([&note.reference]) {
            self.note_access(AccessedTable { access, ..reference.clone() });
        }
    }

    /// A table that is written needs the SELECT privilege only for the columns that the statement reads.
    pub(super) fn waive_read(&mut self, note: &SourceNote) {
        for reference in note.views.iter().map(|view| &view.reference).chain([&note.reference]) {
            if let Some(position) = self.pending_reads.iter().position(|own| own == reference) {
                self.pending_reads.remove(position);
            }
        }
    }

    /// Notes an assignment to a column, under the name that it has in the table and in each view above.
    pub(super) fn note_assigned(&mut self, note: &SourceNote, offset: usize, access: TableAccess) {
        for view in &note.views {
            for (_, name) in view.columns.iter().filter(|(id, _)| *id == note.columns[offset]) {
                self.columns.insert((AccessedTable { access, ..view.reference.clone() }, Arc::clone(name)));
            }
        }
        let name = note.table.info.columns[offset].name.as_str().into();
        self.columns.insert((AccessedTable { access, ..note.reference.clone() }, name));
    }

    /// Returns all tables and views of the statement.
    pub(crate) fn take_tables(&mut self) -> Vec<AccessedTable> {
        std::mem::take(&mut self.pending_reads).into_iter().for_each(|entry| self.note_access(entry));
        std::mem::take(&mut self.tables)
    }

    fn note_access(&mut self, entry: AccessedTable) {
        if !self.tables.contains(&entry) {
            self.tables.push(entry);
        }
    }

    pub(super) fn note_column(
        &mut self,
        database: &Arc<str>,
        table: Arc<str>,
        column: Arc<str>,
        access: TableAccess,
    ) {
        self.columns.insert((self.accessed(Arc::clone(database), table, access), column));
    }

    /// Notes a column that the statement names. Those of derived tables were noted where these read them.
    pub(super) fn note_read(&mut self, column: &ScopeColumn) {
        if column.db.is_empty() {
            return;
        }
        // A view's column has the original name of the column below it.
        let is_view =
            || self.cx.info_schema.table(&column.db, &column.org_table).is_some_and(|table| table.is_view());
        let name = if column.name != column.org_name && is_view() { &column.name } else { &column.org_name };
        self.note_column(&column.db, Arc::clone(&column.org_table), Arc::clone(name), TableAccess::Select);
    }

    pub(super) fn accessed(&self, database: Arc<str>, table: Arc<str>, access: TableAccess) -> AccessedTable {
        let through = self.view_of_definer();
        AccessedTable { database, table, access, through }
    }

    /// The innermost view with SQL SECURITY DEFINER that is being bound.
    pub(super) fn view_of_definer(&self) -> Option<tidewater_codec::TableId> {
        let is_of_definer = |id: &_| {
            self.cx
                .info_schema
                .table_by_id(*id)
                .and_then(|view| view.view.as_ref())
                .is_some_and(|view| view.security == 0)
        };
        self.views.iter().copied().rfind(is_of_definer)
    }
}
