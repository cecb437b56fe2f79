//! Scans of a columnar replica, and the choice between them and the best read of the row store.

use std::collections::BTreeSet;

use tidewater_codec::TableId;
use tidewater_expr::Expr;
use tidewater_plan::{PhysicalPlan, Ranges, ScanMethod, SortItem};
use tidewater_types::deeper;

use super::access::{Direction, scan_direction, schema_width, table_reader};
use super::reader::{ReaderKind, Task};
use super::vector_search::vector_index;
use super::{Optimizer, Required, cost};
use crate::cost_factors::Priced;
use crate::estimate::source_selectivity;
use crate::logical::{DataSource, Logical};
use crate::{PlanError, ReadKeys, Reader};

/// A key range of up to this many rows is read from the row store, where its latency depends neither on the size of
/// the table nor on the number of recent changes.
const SHORT_ROWS_MAX: f64 = 1000.0;
/// The same limit as a share of the table, where the estimate is a guess. It admits equalities and closed ranges.
const SHORT_SHARE_MAX: f64 = 0.05;

/// Whether a plan reads the replica of one of these tables.
pub(super) fn is_read_by(plan: &PhysicalPlan, tables: &BTreeSet<TableId>) -> bool {
    let reads_replica = |reader: Reader<'_>| {
        tables.contains(&reader.table.info.id)
            && !matches!(reader.method, ScanMethod::Rows | ScanMethod::RowsBecause(_))
    };
    !tables.is_empty()
        && (Reader::of(plan).is_some_and(reads_replica)
            || plan.children().into_iter().any(|child| deeper(|| is_read_by(child, tables))))
}

impl Optimizer<'_> {
    /// The cheapest read of a table from any engine.
    pub(super) fn read_table(&mut self, source: &DataSource, required: &Required) -> Result<Task, PlanError> {
        if source.is_looked_up {
            return self.best_access(source, required);
        }
        if !source.allows_columns() {
            return self.read_rows(source, required);
        }
        let mut rows = source.storage.allows_rows.then(|| self.read_rows(source, required)).transpose()?;
        if let Some(short) =
            rows.take_if(|task| task.cost < cost::COLUMN_REQUEST || self.is_short(source, task))
        {
            return Ok(short);
        }
        let columns = self.read_columns(source, ScanMethod::Columns, required)?;
        // A limit ends both scans early, but does not shorten their start.
        let share = if required.has_order() { 1.0 } else { required.share_of(columns.rows()) };
        let bound = columns.cost_at_root() * share + cost::COLUMN_REQUEST * (1.0 - share);
        Ok(rows.filter(|rows| rows.cost_at_root() * share <= bound).unwrap_or(columns))
    }

    fn read_rows(&mut self, source: &DataSource, required: &Required) -> Result<Task, PlanError> {
        let single = self.best_access(source, required)?;
        let merged = super::index_merge::with_hinted_paths(source);
        let best = self.or_intersection(&merged, required, single)?;
        self.or_index_merge(&merged, required, best)
    }

    /// A scan of the replica, with the table's conditions and the transaction's own writes.
    pub(super) fn read_columns(
        &mut self,
        source: &DataSource,
        method: ScanMethod<'_>,
        required: &Required,
    ) -> Result<Task, PlanError> {
        let pruned = source.pruned(self.eval)?;
        let source = pruned.as_ref().unwrap_or(source);
        let (path, mut columns) = (self.table_path(source), source.columns.clone());
        if source.dirty {
            self.add_handle(source, &mut columns);
        } else if columns.is_empty() {
            columns.extend(source.handle_columns().into_iter().take(1));
        }
        // Files are in the order of handles. Below a limit, a top-N with its runtime filter does as well.
        let keep_order = required.rows_wanted.is_none()
            && !source.dirty
            && scan_direction(&path, required, source) == Some(Direction::Forward);
        let mut reader = table_reader(source, &path, &columns, keep_order, false);
        if let ReaderKind::Table(scan) = &mut reader.kind {
            scan.set_method(method);
        }
        reader.width = schema_width(&reader.schema);
        reader.is_columnar = true;
        if self.vars.engines().has_remote_stores && required.on_stores.is_none() {
            reader.remote_share = 1.0;
        }
        let cost = cost::column_scan(path.rows * source.share_read(), path.range_count, reader.width);
        let task = Task::reader(reader, cost * self.factor(Priced::ColumnScan));
        let rows = source_selectivity(source, &source.conditions, &self.estimator) * source.stats.row_count;
        let task = self.select_from_store(task, path.filters(source).collect(), rows, source.dirty)?;
        let task = if source.dirty { self.union_scan(source, &path, task, None)? } else { task };
        if keep_order { Ok(task) } else { self.enforce(task, required) }
    }

    /// A scan whose top-N can use a vector index, unless the table's best read is short enough to be exact.
    pub(super) fn read_nearest(
        &mut self,
        table: &Logical,
        by: &[SortItem],
        wanted: u64,
    ) -> Result<Option<Task>, PlanError> {
        let Logical::DataSource(source) = table else { return Ok(None) };
        let is_usable = source.allows_columns()
            && !source.dirty
            && self.vars.cop_push_down
            && source
                .conditions
                .iter()
                .chain(by.iter().map(|item| &item.expr))
                .all(|expr| self.can_push(expr));
        let Some(index) = is_usable.then(|| vector_index(source, by, wanted)).flatten() else {
            return Ok(None);
        };
        let exact = self.best(table, &Required::none())?;
        if source.hints.only.is_none() && self.is_short(source, &exact) {
            return Ok(None);
        }
        self.read_columns(source, ScanMethod::VectorIndex(index), &Required::none()).map(Some)
    }

    /// Whether a task reads only a few keys of the row store.
    fn is_short(&self, source: &DataSource, task: &Task) -> bool {
        self.reads_few_keys(source, &task.clone().close())
    }

    fn reads_few_keys(&self, source: &DataSource, plan: &PhysicalPlan) -> bool {
        let Some(reader) = Reader::of(plan) else {
            return plan.children().into_iter().all(|child| self.reads_few_keys(source, child));
        };
        let guessed_max = SHORT_ROWS_MAX.max(source.stats.row_count * SHORT_SHARE_MAX);
        let rows_max = if source.stats.pseudo { guessed_max } else { SHORT_ROWS_MAX };
        match reader.keys {
            ReadKeys::All => false,
            ReadKeys::Points(_) => true,
            // A scan of the replica would lock the whole table.
            _ if source.locks_ranges && reader.index.is_some() => true,
            // Full-text, spatial and JSON conditions cost far more per row than a filter is priced at.
            _ if reader.index.is_some_and(|index| !index.is_ordered()) => true,
            ReadKeys::Ranges(Ranges::Dynamic(ranges))
                if ranges.conditions.iter().any(Expr::is_correlated) =>
            {
                reader.scan.rows <= guessed_max
            }
            ReadKeys::Ranges(Ranges::Dynamic(ranges)) => {
                let is_short = source_selectivity(source, &ranges.conditions, &self.estimator)
                    * source.stats.row_count
                    <= rows_max;
                // Other values may select a few rows, for which a cached column scan would be slow.
                if !is_short {
                    self.long_ranges.borrow_mut().insert(source.table.info.id);
                }
                is_short
            }
            ReadKeys::Ranges(_) => reader.scan.rows <= rows_max,
        }
    }
}
