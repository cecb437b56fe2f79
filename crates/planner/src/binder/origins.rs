//! The stored columns that the names in a statement refer to, for tools that edit the statement.

use tidewater_codec::TableId;
use tidewater_parser::ast::ColumnName;

use super::{Binder, ScopeColumn};

/// The column names that were bound, each with its address in the statement.
#[derive(Debug, Default)]
pub struct ColumnOrigins(Vec<(usize, ColumnName, Option<(TableId, usize)>)>);

impl ColumnOrigins {
    /// Returns the table and the offset of a column. `name` must be borrowed from the statement that was planned.
    pub fn of(&self, name: &ColumnName) -> Option<(TableId, usize)> {
        let address = std::ptr::from_ref(name).addr();
        if let Some((.., origin)) = self.0.iter().find(|(own, ..)| *own == address) {
            return *origin;
        }
        // The binder works on copies of some clauses. There, a name counts if it means the same everywhere.
        let mut origins = self.0.iter().filter(|(_, own, _)| own == name).map(|(.., origin)| *origin);
        let first = origins.next()?;
        first.filter(|_| origins.all(|origin| origin == first))
    }
}

impl Binder<'_> {
    pub(super) fn note_origin(&mut self, name: &ColumnName, column: &ScopeColumn) {
        if let Some(origins) = &mut self.origins {
            let origin = column.origin.map(|origin| (origin.table, origin.offset));
            origins.0.push((std::ptr::from_ref(name).addr(), name.clone(), origin));
        }
    }
}
