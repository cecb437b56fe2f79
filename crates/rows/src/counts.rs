//! The numbers of rows that a statement has found and changed.

use smallvec::SmallVec;
use tidewater_codec::TableId;

/// What a statement did.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Counts {
    /// What the OK packet says.
    pub affected: u64,
    /// Rows a WHERE clause found, or rows of an INSERT.
    pub found: u64,
    /// Rows changed by UPDATE.
    pub changed: u64,
    /// Rows that ON DUPLICATE KEY UPDATE found and left as they were.
    pub untouched: u64,
    /// Rows that IGNORE has left out, or else existing rows that an INSERT has replaced or changed.
    pub duplicates: u64,
    /// The first AUTO_INCREMENT value generated for a row that was added.
    pub generated_id: Option<u64>,
    /// The AUTO_INCREMENT value of the last row that was added with its own, or that ON DUPLICATE KEY UPDATE changed.
    pub explicit_id: Option<u64>,
}

/// Row changes by table, including those of cascades and triggers.
#[derive(Debug, Clone, Default)]
pub struct RowChanges(SmallVec<[TableChanges; 2]>);

/// The row changes of one table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableChanges {
    /// The table.
    pub table: TableId,
    /// Rows inserted.
    pub inserted: u64,
    /// Rows whose values have changed.
    pub updated: u64,
    /// Rows deleted, also by REPLACE.
    pub deleted: u64,
}

impl RowChanges {
    /// Returns the tables in the order of their first change.
    pub fn tables(&self) -> &[TableChanges] {
        &self.0
    }

    pub(crate) fn of(&mut self, table: TableId) -> &mut TableChanges {
        let position = self.0.iter().position(|known| known.table == table).unwrap_or_else(|| {
            self.0.push(TableChanges { table, inserted: 0, updated: 0, deleted: 0 });
            self.0.len() - 1
        });
        &mut self.0[position]
    }
}
