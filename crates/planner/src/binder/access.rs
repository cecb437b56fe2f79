//! What a statement touches, for the session to check rights by.

use std::sync::Arc;

use super::{Binder, ScopeColumn};
use crate::{AccessedTable, TableAccess};

impl Binder<'_> {
    pub(super) fn note_table(&mut self, database: &str, table: &str, access: TableAccess) {
        let entry = self.accessed(database.into(), table.into(), access);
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

    fn accessed(&self, database: Arc<str>, table: Arc<str>, access: TableAccess) -> AccessedTable {
        let through = self.view_of_definer().filter(|_| access == TableAccess::Select);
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
