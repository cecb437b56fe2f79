//! The stored columns that the names in a statement refer to, for tools that edit the statement.

use std::collections::BTreeMap;

use tidewater_codec::TableId;
use tidewater_parser::ast::ColumnName;

use super::{Binder, ScopeColumn};

/// A table and an offset in it; `None` for a computed column.
type Stored = Option<(TableId, usize)>;

/// The column names that were bound.
#[derive(Debug, Default)]
pub struct ColumnOrigins {
    by_address: BTreeMap<usize, Stored>,
    /// The binder works on copies of some clauses. There, a name counts if it means the same everywhere.
    by_name: BTreeMap<ColumnName, Stored>,
}

impl ColumnOrigins {
    /// Returns the table and the offset of a column. `name` must be borrowed from the statement that was planned.
    pub fn of(&self, name: &ColumnName) -> Stored {
        *self.by_address.get(&std::ptr::from_ref(name).addr()).or_else(|| self.by_name.get(name))?
    }
}

impl Binder<'_> {
    pub(super) fn note_origin(&mut self, name: &ColumnName, column: &ScopeColumn) {
        if let Some(origins) = &mut self.origins {
            let stored = column.origin.map(|origin| (origin.table, origin.offset));
            origins.by_address.insert(std::ptr::from_ref(name).addr(), stored);
            let known = origins.by_name.entry(name.clone()).or_insert(stored);
            *known = known.filter(|known| Some(*known) == stored);
        }
    }
}
