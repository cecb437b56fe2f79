//! The leaf of a logical plan that reads a table.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{LockWait, ScanColumn, TableSource};
use tidewater_stats::TableStats;

use crate::equality::matches_one_value;
use crate::expr_tools::{column_ids, is_constant};
use crate::hints::AccessHints;
use crate::storage::Storage;

/// A table that is read.
#[derive(Clone, Debug)]
pub(crate) struct DataSource {
    pub table: TableSource,
    /// The columns that are read. Rewrite rules remove unused ones.
    pub columns: Vec<(ScanColumn, ColumnRef)>,
    /// All columns the table has, to recognise those that only conditions use.
    pub all_columns: Arc<[(ScanColumn, ColumnRef)]>,
    /// Its virtual columns, which only indexes store.
    pub computed: Arc<[ComputedColumn]>,
    /// Conditions on its rows.
    pub conditions: Vec<Expr>,
    /// USE, FORCE and IGNORE INDEX.
    pub hints: AccessHints,
    pub storage: Storage,
    /// The current transaction wrote to it.
    pub dirty: bool,
    /// TABLESAMPLE: only the first stored row of each region is read.
    pub is_sample: bool,
    /// The statistics of the partitions that are read, if these have their own; else those of the table.
    pub stats: Arc<TableStats>,
    /// Those of the whole table.
    pub table_stats: Arc<TableStats>,
    /// The table was never analyzed, and these were collected for the choice of what to lock.
    pub has_provisional_stats: bool,
    /// No row has changed since they were collected.
    pub is_unchanged: bool,
    /// A locking read that finds its row by key may lock at once.
    pub lock: Option<LockWait>,
    /// The statement may lock all that it scans of this table.
    pub locks_ranges: bool,
    /// It is a target of the UPDATE or DELETE.
    pub is_write_target: bool,
    /// It is the inner side of an apply that has one outer row at most.
    pub has_one_outer_row: bool,
    /// It is the inner side of an apply that stands for an index join, and must be read by the joined key or range.
    /// Any other path looks cheap if a match is expected early, but is read to its end for each outer row without one.
    pub is_looked_up: bool,
    /// Unless another order is required, rows come in that of the key by which they are read, as in InnoDB.
    pub keeps_key_order: bool,
}

/// A virtual column, or the hidden one behind an index on an expression.
#[derive(Clone, Debug)]
pub(crate) struct ComputedColumn {
    /// Its place in the table.
    pub offset: usize,
    pub column: ColumnRef,
    /// What stands for it in conditions, in terms of stored columns.
    pub expr: Expr,
    /// The session's SQL mode can make the expression NULL for a row whose index entry has a value.
    pub has_unindexed_nulls: bool,
}

impl DataSource {
    /// Whether the handle or an index begins with the column.
    pub(crate) fn is_indexed_by(&self, id: u64) -> bool {
        self.leading_columns().any(|column| column == id)
    }

    /// The number of keys whose first column the conditions name.
    pub(crate) fn named_keys(&self) -> usize {
        let named: BTreeSet<u64> = self.conditions.iter().flat_map(column_ids).collect();
        self.leading_columns().filter(|column| named.contains(column)).count()
    }

    /// The id of the first column of each ordered index and of the handle.
    fn leading_columns(&self) -> impl Iterator<Item = u64> {
        let info = &self.table.info;
        info.ordered_indices()
            .map(|index| index.columns[0].offset)
            .chain(info.handle_column().map(|column| column.offset))
            .filter_map(move |offset| Some(self.column(&ScanColumn::Column(offset))?.unique_id))
    }

    /// The column that stands for a scan column.
    pub(crate) fn column(&self, wanted: &ScanColumn) -> Option<&ColumnRef> {
        self.all_columns.iter().find(|(column, _)| column == wanted).map(|(_, column)| column)
    }

    /// The columns that tell where a row is stored: the handle's, in key order, and the partition's id.
    pub(crate) fn handle_columns(&self) -> Vec<(ScanColumn, ColumnRef)> {
        place_scan_columns(&self.table)
            .into_iter()
            .filter_map(|scan| self.column(&scan).cloned().map(|column| (scan, column)))
            .collect()
    }

    pub(super) fn unique_keys(&self) -> Vec<BTreeSet<u64>> {
        self.unique_keys_where(&|_| false)
    }

    pub(super) fn has_at_most_one_row(&self) -> bool {
        let mut fixed = BTreeSet::new();
        for call in self.conditions.iter().filter_map(|condition| condition.as_call("eq")) {
            if let [key @ Expr::Column(column), value] | [value, key @ Expr::Column(column)] = &call.args[..]
                && is_constant(value)
                && matches_one_value(call, key, value)
            {
                fixed.insert(column.unique_id);
            }
        }
        self.unique_keys_where(&|id| fixed.contains(&id)).iter().any(|key| key.is_subset(&fixed))
    }

    /// The keys, where some further columns are known to hold no NULL.
    pub(crate) fn unique_keys_where(&self, is_not_null: &dyn Fn(u64) -> bool) -> Vec<BTreeSet<u64>> {
        let info = &self.table.info;
        let mut keys = Vec::new();
        let mut handle = self.handle_columns();
        if !info.row_ids_repeat {
            handle.retain(|(scan, _)| *scan != ScanColumn::Partition);
        }
        if !handle.is_empty() {
            keys.push(handle.iter().map(|(_, column)| column.unique_id).collect());
        }
        for index in info.public_indices().filter(|index| index.unique && !index.has_prefix_column()) {
            let columns: Option<Vec<&ColumnRef>> =
                index.columns.iter().map(|part| self.column(&ScanColumn::Column(part.offset))).collect();
            if let Some(columns) = columns
                && columns
                    .iter()
                    .all(|column| column.field_type.is_not_null() || is_not_null(column.unique_id))
            {
                keys.push(columns.iter().map(|column| column.unique_id).collect());
            }
        }
        keys
    }
}

/// The scan columns that make a table's handle, in key order.
pub(crate) fn handle_scan_columns(table: &TableSource) -> Vec<ScanColumn> {
    use tidewater_catalog::HandleKind;
    match table.info.handle() {
        HandleKind::RowId => vec![ScanColumn::RowId],
        HandleKind::IntColumn(column) => vec![ScanColumn::Column(column.offset)],
        HandleKind::Common(index) => {
            index.columns.iter().map(|part| ScanColumn::Column(part.offset)).collect()
        }
    }
}

/// The scan columns that tell where a row of a table is stored.
pub(crate) fn place_scan_columns(table: &TableSource) -> Vec<ScanColumn> {
    let mut columns = handle_scan_columns(table);
    columns.extend(table.info.partition.is_some().then_some(ScanColumn::Partition));
    columns
}
