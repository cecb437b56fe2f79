//! The cheapest way to read a table.
//!
//! For each path: what its ranges hold, whether the index alone has all columns (a covering index), which order its
//! rows come in. Whole unique keys are point reads and win at once.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::PartitionsLeft;
use tidewater_plan::*;
use tidewater_types::TypeCode;

use super::computed::sorted_column;
use super::paths::Path;
use super::reader::{OpenReader, ReaderKind, Task, scan_columns};
use super::{Optimizer, Required, base, bind_all, cost, handle_positions};
use crate::PlanError;
use crate::cost_factors::{Priced, ScanCost};
use crate::equality::matches_one_value;
use crate::expr_tools::{as_call, column_ids, covered_by, is_safe_on_any_row};
use crate::logical::{DataSource, place_scan_columns};
use crate::ranges::Ranges;

/// More keys than this are read by a scan of ranges.
pub(crate) const BATCH_POINTS_MAX: usize = 2000;

impl Optimizer<'_> {
    /// The cheapest task that reads the table in this order.
    pub(crate) fn best_access(
        &mut self,
        source: &DataSource,
        required: &Required,
    ) -> Result<Task, PlanError> {
        if source.table.info.is_virtual() {
            let task = self.virtual_scan(source)?;
            return self.enforce(task, required);
        }
        let pruned = source.pruned(self.eval)?;
        let source = pruned.as_ref().unwrap_or(source);
        let mut paths = self.paths_for(source, required);
        let looks_up = |path: &Path| path.has_outer_key(source) || path.has_outer_band();
        if source.is_looked_up && paths.iter().any(looks_up) {
            paths.retain(looks_up);
        }
        self.force_choice(&mut paths);
        let no_partition = matches!(
            source.table.partitions.as_ref().map(|partitions| &partitions.left),
            Some(PartitionsLeft::These(left)) if left.is_empty()
        );
        if no_partition
            || paths.iter().any(|path| matches!(&path.ranges, Ranges::Static(ranges) if ranges.is_empty()))
        {
            let schema = source.columns.iter().map(|(_, column)| column.clone()).collect();
            let dual = TableDual { base: base(0.0, schema), count: 0 };
            return Ok(Task::root(PhysicalPlan::TableDual(dual), 0.0));
        }
        let point = paths
            .iter()
            .filter(|path| path.points.is_some() && finds_partition(path, source))
            .min_by_key(|path| (path.points.as_ref().map_or(0, Vec::len), path.index.is_some()));
        if let Some(path) = point
            && let Some(points) = &path.points
        {
            let direction = scan_direction(path, required, source);
            let ordered = points.len() == 1 || !required.has_order() || direction.is_some();
            let desc = required
                .order
                .first()
                .filter(|_| ordered)
                .map(|first| direction.map_or(first.desc, Direction::is_desc))
                .or(direction.map(Direction::is_desc).filter(|_| points.len() > 1));
            let task = self.point_read(source, path, points.clone(), desc)?;
            return if ordered { Ok(task) } else { self.enforce(task, required) };
        }
        let rows = crate::estimate::source_selectivity(source, &source.conditions, &self.estimator)
            * source.stats.row_count;
        let mut best: Option<Task> = None;
        // The restricted paths first: their costs are the bound at which the others are given up.
        let (restricted, whole): (Vec<&Path>, Vec<&Path>) = paths.iter().partition(|path| path.is_restricted);
        // If one unknown range is wide, its index costs a few times as much as a scan of the table. If it is narrow,
        // the scan can cost thousands of times as much.
        let avoids_scan = source.has_one_outer_row && !restricted.is_empty();
        let may_scan_table = paths.iter().any(|path| path.index.is_none());
        for path in restricted.into_iter().chain(whole) {
            let direction =
                scan_direction(path, required, source).filter(|_| source.hints.ordered != Some(false));
            let ordered = direction.is_some();
            let serves_order = ordered && required.has_order();
            if !serves_order && locks_prefix_needlessly(source, path, &paths) {
                continue;
            }
            let is_plain_scan = !(path.is_restricted || serves_order);
            let yields_to_table = || may_scan_table && locks_index_needlessly(source, path);
            if is_plain_scan && ((avoids_scan && best.is_some()) || yields_to_table()) {
                continue;
            }
            let is_forced = ordered && source.hints.ordered == Some(true);
            let bound = best.as_ref().filter(|_| !is_forced).map_or(f64::INFINITY, Task::cost_at_root);
            let Some(mut task) = self.read_path(source, path, rows, required, direction, bound)? else {
                continue;
            };
            if locks_wider_range(source, path, &paths) {
                task.cost += cost::BLOCKING;
            }
            if is_forced {
                // So that it wins against a sort above.
                task.cost = 0.0;
            }
            if !ordered {
                task = self.enforce(task, required)?;
            }
            let cheaper = best.as_ref().is_none_or(|best| task.cost_at_root() < best.cost_at_root());
            if cheaper {
                best = Some(task);
            }
        }
        best.ok_or_else(|| super::internal("a table without access paths"))
    }

    /// The first row of each region: every request has a limit of one row, and their results have none.
    pub(super) fn sample(&mut self, source: &DataSource) -> Result<Task, PlanError> {
        let mut whole = DataSource { conditions: Vec::new(), ..source.clone() };
        self.add_handle(source, &mut whole.columns);
        // In order, since stores cut no such request into pieces.
        let mut reader = table_reader(&whole, &self.table_path(&whole), &whole.columns, true, false);
        reader.push_limit(1);
        let rows = Task::reader(reader, 0.0).close();
        self.select(Task::root(rows, cost::REQUEST), &source.conditions, 1.0)
    }

    fn virtual_scan(&mut self, source: &DataSource) -> Result<Task, PlanError> {
        let (columns, schema) = scan_columns(&source.columns);
        let hints = bind_all(source.conditions.clone(), &schema);
        let rows = source.stats.row_count;
        let node = VirtualTableScan { base: base(rows, schema), table: source.table.clone(), columns, hints };
        let task = Task::root(PhysicalPlan::VirtualTableScan(node), rows);
        let share = self.estimator.conjunction_selectivity(&source.conditions);
        self.select(task, &source.conditions, rows * share)
    }

    fn point_read(
        &mut self,
        source: &DataSource,
        path: &Path,
        mut points: Vec<Vec<Expr>>,
        desc: Option<bool>,
    ) -> Result<Task, PlanError> {
        let (columns, schema) = scan_columns(&source.columns);
        let access = match &path.index {
            Some(index) => PointAccess::Index(index.clone()),
            None if source.table.info.is_common_handle => {
                let index = source.table.info.primary_index().cloned();
                PointAccess::CommonHandle(
                    index.ok_or_else(|| super::internal("a clustered table without key"))?,
                )
            }
            None => PointAccess::Handle,
        };
        let count = points.len() as f64;
        let cost = cost::fetch(count, source_width(source)) + cost::REQUEST;
        let base = base(count, schema);
        let table = source.table.clone();
        let plan = match points.pop() {
            Some(key) if points.is_empty() => {
                PhysicalPlan::PointGet(PointGet { base, table, access, key, columns, lock: source.lock })
            }
            last => {
                points.extend(last);
                PhysicalPlan::BatchPointGet(BatchPointGet {
                    base,
                    table,
                    access,
                    keys: points,
                    columns,
                    lock: source.lock,
                    keep_order: desc.is_some(),
                    desc: desc.unwrap_or(false),
                })
            }
        };
        self.select(Task::root(plan, cost), path.filters(source), count)
    }

    /// A scan of the path, filtered by what its ranges do not say; `None` if that costs more than `bound`.
    fn read_path(
        &mut self,
        source: &DataSource,
        path: &Path,
        rows: f64,
        required: &Required,
        direction: Option<Direction>,
        bound: f64,
    ) -> Result<Option<Task>, PlanError> {
        let order = direction.map(|direction| (required, direction));
        let table_width = source_width(source);
        // A reader whose rows are asked for in order by a limit is read only as far as needed.
        let wanted = order.and_then(|(required, _)| required.rows_wanted);
        // Guesses for a few filters leave less than one row. A sort, which is certain to lock the whole table, must not
        // win by them, so the rows are then expected halfway.
        let part_max =
            if source.locks_ranges && source.stats.pseudo && !path.is_restricted { 0.5 } else { 1.0 };
        let part = wanted.map_or(1.0, |wanted| (wanted / rows.max(1.0)).min(part_max));
        let passed =
            order.filter(|_| part < 1.0).map_or(0.0, |(_, way)| self.share_passed(source, path, way));
        let part = passed + (1.0 - passed) * part;
        let read = if path.is_global() { path.rows } else { path.rows * source.share_read() };
        let scanned = (read * part).max(rows.min(path.rows) * part);
        let desc = order.is_some_and(|(_, direction)| direction.is_desc());
        let is_columnar = !desc && required.rows_wanted.is_none() && self.scans_cache(source);
        let scanned = if is_columnar { cost::columnar(scanned) } else { scanned };
        let mut columns = source.columns.clone();
        let only_counts = columns.is_empty() && !source.dirty;
        if source.dirty || columns.is_empty() {
            self.add_handle(source, &mut columns);
        }
        let [per_row, per_range] =
            [if desc { ScanCost::Descending } else { ScanCost::Ascending }, ScanCost::Seek]
                .map(|component| self.vars.cost_factors.scan_cost(component));
        let cost_of_scan = |width| {
            cost::scan(scanned, width) * per_row + cost::seek(path.range_count) * per_range + cost::REQUEST
        };
        let (mut reader, mut cost) = match &path.index {
            None => {
                let reader = table_reader(source, path, &columns, order.is_some(), desc);
                let scan = if path.is_full { Priced::TableFullScan } else { Priced::TableRangeScan };
                (reader, cost_of_scan(table_width) * self.factor(scan) * self.factor(Priced::TableReader))
            }
            Some(index) => {
                let index_columns = index_columns(source, path);
                let covers = (only_counts && !repeats_rows(index)) || covers(source, path, &columns);
                let width = 12.0 + 10.0 * index.columns.len() as f64;
                let scan_cost = cost_of_scan(width) * self.factor(Priced::IndexScan);
                if covers {
                    let reader = index_reader(source, path, &columns, order.is_some(), desc);
                    (reader, scan_cost * self.factor(Priced::IndexReader))
                } else if scan_cost * self.factor(Priced::IndexLookUp) > bound {
                    return Ok(None);
                } else {
                    let (mut reader, found) = self.lookup_reader(
                        source,
                        path,
                        &columns,
                        index_columns,
                        rows,
                        order.is_some(),
                        desc,
                    )?;
                    let fetched = (found * part).max(0.0);
                    let fetch = cost::network(fetched, 16.0)
                        + (cost::fetch(fetched, table_width)
                            + fetched * cost::cache_misses(source.stats.row_count))
                            * self.factor(Priced::TableRowIdScan);
                    if let ReaderKind::LookUp { index_scan, index_cop, .. } = &mut reader.kind {
                        index_scan.base.cost = scan_cost;
                        index_cop.iter_mut().for_each(|step| step.base.cost = scan_cost);
                    }
                    (reader, (scan_cost + fetch + cost::REQUEST) * self.factor(Priced::IndexLookUp))
                }
            }
        };
        reader.is_columnar = is_columnar && !matches!(reader.kind, ReaderKind::LookUp { .. });
        if order.is_some() {
            // In order, regions are read one after the other.
            cost += scanned * 0.2;
        }
        if source.locks_ranges && (!path.is_restricted || only_excludes_keys(source, path)) {
            cost += cost::table_lock(read * part, source.stats.pseudo);
        } else if source.locks_ranges && !source.stats.pseudo {
            // A range can hold as many rows as its table, for example if there is only one tenant.
            let fetched = if matches!(reader.kind, ReaderKind::LookUp { .. }) { reader.rows } else { 0.0 };
            cost += cost::range_lock((read - fetched).max(0.0) * part);
        }
        if cost > bound {
            return Ok(None);
        }
        let filters = self.late_filters(source, path, &reader);
        if let Some(wanted) = wanted {
            reader.rows =
                reader.rows.min(wanted.max(1.0) * (path.rows / rows.max(1.0)).max(1.0) + passed * read);
        }
        // Before filters are copied, which may be long lists.
        if !filters.is_empty() && cost + cost::filter(reader.priced_rows(), filters.len()) > bound {
            return Ok(None);
        }
        let task = Task::reader(reader, cost);
        let rows = wanted.map_or(rows, |wanted| rows.min(wanted));
        let task = self.select_from_store(task, filters, rows, source.dirty)?;
        Ok(Some(if source.dirty { self.union_scan(source, path, task, order)? } else { task }))
    }

    /// The share of a path's rows that lies before the first one that passes its filters. Recent rows have high ids, so
    /// `WHERE created > .. ORDER BY id LIMIT 1` would read most of a table.
    fn share_passed(&self, source: &DataSource, path: &Path, direction: Direction) -> f64 {
        if !self.vars.adjusts_by_correlation || source.stats.pseudo || path.filters(source).next().is_none() {
            return 0.0;
        }
        let handle = source.handle_columns();
        let mut key = path.key.iter().map(|(scan, _)| scan).chain(handle.iter().map(|(scan, _)| scan));
        let Some(ScanColumn::Column(offset)) = key.nth(path.fixed_columns) else { return 0.0 };
        let id = |offset: usize| source.table.info.columns[offset].id;
        let is_in_ranges = |column| {
            let mut restricted = path.key.iter().take(path.fixed_columns + 1);
            restricted.any(|(scan, _)| matches!(scan, ScanColumn::Column(own) if id(*own) == column))
                || (column == id(*offset) && path.reaches_handle())
        };
        let all = crate::estimate::restrictions(source, self.eval);
        let (read, wanted): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|(column, ..)| is_in_ranges(*column));
        let earlier = if direction.is_desc() { Ordering::Greater } else { Ordering::Less };
        source.stats.share_passed((id(*offset), earlier), &read, &wanted)
    }

    /// Tells the filters that a lookup checks on the entries of the index.
    fn is_early(&self, source: &DataSource, path: &Path) -> impl Fn(&Expr) -> bool {
        let ids: BTreeSet<u64> =
            index_columns_full(source, path).iter().map(|(_, column)| column.unique_id).collect();
        // Within a range, MySQL also tests the entries first.
        let is_in_turn = move |filter: &Expr| {
            let is_in_range = path.is_restricted || matches!(path.ranges, Ranges::Lookup { .. });
            !source.dirty && (is_in_range || source.conditions.first() == Some(filter))
        };
        move |filter| {
            covered_by(filter, &ids)
                && self.can_push(filter)
                && (is_in_turn(filter) || is_safe_on_any_row(filter))
        }
    }

    /// The filters of a path that its reader has not checked.
    pub(super) fn late_filters<'s>(
        &self,
        source: &'s DataSource,
        path: &'s Path,
        reader: &OpenReader,
    ) -> Vec<&'s Expr> {
        match &reader.kind {
            ReaderKind::LookUp { index_cop, .. } if !index_cop.is_empty() => {
                let is_early = self.is_early(source, path);
                path.filters(source).filter(|filter| !is_early(filter)).collect()
            }
            _ => path.filters(source).collect(),
        }
    }

    /// The columns of the handle, if they are not among `columns`.
    pub(super) fn add_handle(&self, source: &DataSource, columns: &mut Vec<(ScanColumn, ColumnRef)>) {
        for (scan, column) in source.handle_columns() {
            if !columns.iter().any(|(own, _)| *own == scan) {
                columns.push((scan, column));
            }
        }
    }

    /// A lookup, and how many entries are left to be looked up after the index side's filters.
    #[expect(clippy::too_many_arguments, reason = "all of them describe one reader")]
    pub(crate) fn lookup_reader(
        &self,
        source: &DataSource,
        path: &Path,
        columns: &[(ScanColumn, ColumnRef)],
        index_columns: Vec<(ScanColumn, ColumnRef)>,
        rows: f64,
        keep_order: bool,
        desc: bool,
    ) -> Result<(OpenReader, f64), PlanError> {
        let is_early = self.is_early(source, path);
        let early: Vec<Expr> = path.filters(source).filter(|filter| is_early(filter)).cloned().collect();
        // Only the columns filters and the handle need come from the index.
        let mut used: BTreeSet<u64> =
            source.handle_columns().iter().map(|(_, column)| column.unique_id).collect();
        early.iter().for_each(|filter| crate::expr_tools::collect_columns(filter, &mut used));
        let index_columns: Vec<_> =
            index_columns.into_iter().filter(|(_, column)| used.contains(&column.unique_id)).collect();
        let (scan_cols, index_schema) = scan_columns(&index_columns);
        let ids: Vec<u64> = source.handle_columns().iter().map(|(_, column)| column.unique_id).collect();
        let handle = handle_positions(&source.table, &ids, &index_schema)
            .ok_or_else(|| super::internal("an index without handle"))?;
        let mut index_scan = IndexScan {
            base: base(path.rows, index_schema.clone()),
            index: path.index.clone().ok_or_else(|| super::internal("a lookup without index"))?,
            columns: scan_cols,
            ranges: path.ranges.clone(),
            is_full: path.is_full,
            keep_order,
            desc,
        };
        if let Some(reason) = source.row_store_reason() {
            index_scan.set_row_store_reason(reason);
        }
        let mut found = path.rows;
        let mut index_cop = Vec::new();
        if !early.is_empty() {
            let share = crate::estimate::source_selectivity(source, &early, &self.estimator);
            found = (path.rows * share).max(rows.min(path.rows));
            let conditions = bind_all(early, &index_schema);
            index_cop.push(CopNode { base: base(found, index_schema), op: CopOp::Selection(conditions) });
        }
        let (scan_cols, schema) = scan_columns(columns);
        let table_scan = TableScan {
            base: base(found, schema.clone()),
            columns: scan_cols,
            ranges: Ranges::none(),
            is_full: false,
            keep_order: false,
            desc: false,
        };
        let reader = OpenReader {
            table: source.table.clone(),
            kind: ReaderKind::LookUp { index_scan, index_cop, handle, table_scan },
            cop: Vec::new(),
            schema,
            rows: found,
            width: source_width(source),
            is_aggregated: false,
            is_columnar: false,
            remote_share: 0.0,
            keep_order,
        };
        Ok((reader, found))
    }

    /// Merges the transaction's own writes.
    pub(super) fn union_scan(
        &mut self,
        source: &DataSource,
        path: &Path,
        task: Task,
        order: Option<(&Required, Direction)>,
    ) -> Result<Task, PlanError> {
        let cost = task.cost_at_root() + task.rows() * 0.2;
        let rows = task.rows();
        // What the store does not check is checked above the merge, for its rows and the buffered ones alike.
        let (child, above) = match task.close() {
            PhysicalPlan::Selection(selection) => {
                (Arc::unwrap_or_clone(selection.child), selection.conditions)
            }
            other => (other, Vec::new()),
        };
        let schema = child.schema().to_vec();
        let columns: Arc<[ScanColumn]> = schema
            .iter()
            .filter_map(|column| {
                source
                    .all_columns
                    .iter()
                    .find(|(_, own)| own.unique_id == column.unique_id)
                    .map(|(scan, _)| scan.clone())
            })
            .collect();
        let ids: Vec<u64> = source.handle_columns().iter().map(|(_, column)| column.unique_id).collect();
        let handle = handle_positions(&source.table, &ids, &schema)
            .ok_or_else(|| super::internal("a reader without handle"))?;
        // Stores usually return the rows of a table in key order. The transaction's own then take their usual places.
        let any = Required::none();
        let is_one_table = matches!(child, PhysicalPlan::TableReader(_)) && !source.table.is_read_in_parts();
        let order = order.or((is_one_table && !child.is_looked_up()).then_some((&any, Direction::Forward)));
        let order_positions = order.map_or_else(Vec::new, |(required, _)| {
            // The order wanted, then the rest of the key, which makes it total.
            let wanted: Vec<u64> =
                required.order.iter().filter_map(|item| sorted_column(source, &item.expr)).collect();
            let key = path.key.iter().map(|(_, column)| column.unique_id);
            let all = wanted
                .iter()
                .copied()
                .chain(key.chain(ids.iter().copied()).filter(|id| !wanted.contains(id)));
            all.filter_map(|id| schema.iter().position(|column| column.unique_id == id)).collect()
        });
        let mut conditions = bind_all(source.conditions.clone(), &schema);
        conditions.retain(|condition| !above.contains(condition));
        let node = UnionScan {
            base: base(rows, schema.clone()),
            child: Arc::new(child),
            table: source.table.clone(),
            columns,
            handle,
            conditions,
            order: order_positions,
            desc: order.is_some_and(|(_, direction)| direction.is_desc()),
        };
        let plan = PhysicalPlan::UnionScan(node);
        if above.is_empty() {
            return Ok(Task::root(plan, cost));
        }
        let selection = Selection { base: base(rows, schema), child: Arc::new(plan), conditions: above };
        Ok(Task::root(PhysicalPlan::Selection(selection), cost))
    }
}

/// Average bytes of a row of the table.
pub(crate) fn source_width(source: &DataSource) -> f64 {
    let known: f64 = source.stats.columns.values().map(|column| column.avg_size).sum();
    if known > 0.0 {
        return known;
    }
    schema_width(source.all_columns.iter().map(|(_, column)| column)).max(16.0)
}

/// The bytes of a row with these columns, guessed from their types.
pub(super) fn schema_width<'c>(columns: impl IntoIterator<Item = &'c ColumnRef>) -> f64 {
    let guess = |column: &ColumnRef| {
        let field_type = &column.field_type;
        if field_type.is_string() { f64::from(field_type.length.clamp(8, 128)) / 2.0 } else { 8.0 }
    };
    columns.into_iter().map(guess).sum()
}

/// Whether a scan of the whole path would lock an index where InnoDB locks only the table. MySQL scans a whole index
/// in place of its table only if it needs no rows, and it always needs those that it changes.
fn locks_index_needlessly(source: &DataSource, path: &Path) -> bool {
    source.locks_ranges
        && path.index.as_ref().is_some_and(|index| index.is_ordered())
        && (source.is_write_target || !covers(source, path, &source.columns))
}

/// Whether statistics show that another range has less than half as many rows. The rest belong to others, such as other
/// tenants. A limit does not help: their scans begin at the same end, and wait for the rows that this one rejects.
fn locks_wider_range(source: &DataSource, path: &Path, paths: &[Path]) -> bool {
    // Two estimates for the same conditions can differ too.
    let serves_filter = |other: &Path| {
        let mut filtered = path.filters(source).flat_map(column_ids);
        filtered.any(|id| other.key.iter().any(|(_, column)| column.unique_id == id))
    };
    let is_narrower =
        |other: &Path| other.is_restricted && 2.0 * other.rows.max(1.0) < path.rows && serves_filter(other);
    source.locks_ranges && !source.stats.pseudo && path.is_restricted && paths.iter().any(is_narrower)
}

/// Whether the path would lock all rows with a prefix of the primary key, such as a tenant's, where an index finds a
/// part of them. Without statistics, both are guessed to be so few that their costs do not show it.
fn locks_prefix_needlessly(source: &DataSource, path: &Path, paths: &[Path]) -> bool {
    if !source.locks_ranges || !source.stats.pseudo || path.index.is_some() || path.fixed_columns == 0 {
        return false;
    }
    let Some((_, next)) = path.key.get(path.fixed_columns) else { return false };
    let is_part = |other: &Path| {
        let is_fixed =
            |scan: &ScanColumn| other.key.iter().take(other.fixed_columns).any(|(own, _)| own == scan);
        other.rows < path.rows && path.key[..path.fixed_columns].iter().all(|(scan, _)| is_fixed(scan))
    };
    paths.iter().any(is_part)
        && !source.conditions.iter().any(|own| column_ids(own).contains(&next.unique_id))
}

/// Whether the ranges of the primary key only leave out some values, as for `id <> 5`, and no statistics show that
/// they hold nearly all rows.
fn only_excludes_keys(source: &DataSource, path: &Path) -> bool {
    let Some((_, first)) = path.key.first() else { return false };
    let excludes = |condition: &Expr| match as_call(condition) {
        Some(("ne", _)) => true,
        Some(("not", [list])) => list.as_call("in").is_some(),
        _ => false,
    };
    source.stats.pseudo
        && path.index.is_none()
        && source.conditions.iter().filter(|own| column_ids(own).contains(&first.unique_id)).all(excludes)
}

/// Whether a whole key tells in which partition its row is.
fn finds_partition(path: &Path, source: &DataSource) -> bool {
    let offsets = path.key.iter().filter_map(|(scan, _)| match scan {
        ScanColumn::Column(offset) => Some(*offset),
        ScanColumn::RowId | ScanColumn::Partition => None,
    });
    path.is_global() || source.table.is_assigned_by(&offsets.collect::<Vec<_>>())
}

/// In which direction a key is read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

impl Direction {
    fn is_desc(self) -> bool {
        self == Direction::Backward
    }
}

/// How a path is read so that its rows come in the required order; `None` if there is no such order, or no such way.
pub(super) fn scan_direction(path: &Path, required: &Required, source: &DataSource) -> Option<Direction> {
    if source.table.is_read_in_parts() && !path.is_global() {
        return None;
    }
    if !required.has_order() {
        let index = path.index.as_ref();
        let is_desc = index.is_some_and(|index| index.descending.contains(&path.fixed_columns));
        let direction = if is_desc { Direction::Backward } else { Direction::Forward };
        return (source.keeps_key_order && index.is_none_or(|index| index.is_ordered())).then_some(direction);
    }
    let mut key: Vec<u64> = Vec::new();
    for (_, column) in &path.key {
        if column.length >= 0 {
            // Behind a prefix nothing is in order.
            break;
        }
        key.push(column.unique_id);
    }
    if key.len() == path.key.len()
        && let Some(index) = &path.index
        && index.columns.len() == path.key.len()
        // Readers put such handles in order only for a single value of the index.
        && (!source.table.info.has_wrapping_handle() || path.fixed_columns >= key.len())
    {
        key.extend(source.handle_columns().iter().map(|(_, column)| column.unique_id));
    }
    // Two passes of a repeated hour are different keys that may sort as equal.
    let is_key = |(_, column): &(ScanColumn, ColumnRef)| {
        key.contains(&column.unique_id) && column.field_type.code != TypeCode::Timestamp
    };
    let is_total = || {
        let handle = source.handle_columns();
        !handle.is_empty() && handle.iter().all(is_key)
    };
    // Columns with one value may stand anywhere in the order, in either direction.
    let (fixed, rest) = key.split_at(path.fixed_columns.min(key.len()));
    let (mut rest, mut desc, mut desc_of_fixed) = (rest.iter().peekable(), None, None);
    for item in &required.order {
        let id = sorted_column(source, &item.expr)?;
        // No ties are left for further items to order, as in the grouping of `SELECT DISTINCT t.*`.
        if desc.is_some() && rest.peek().is_none() && is_total() {
            break;
        }
        if fixed.contains(&id) {
            desc_of_fixed.get_or_insert(item.desc);
        } else if !has_one_value(source, id) {
            while rest.next_if(|other| has_one_value(source, **other)).is_some() {}
            if rest.next() != Some(&id) || *desc.get_or_insert(item.desc) != item.desc {
                return None;
            }
        }
    }
    Some(if desc.or(desc_of_fixed) == Some(true) { Direction::Backward } else { Direction::Forward })
}

/// Whether the conditions of a table leave only values of a column that sort as equal.
fn has_one_value(source: &DataSource, id: u64) -> bool {
    // Members are compared by their text, and sorted by their numbers.
    let is_column = |expr: &Expr| {
        matches!(expr, Expr::Column(own)
            if own.unique_id == id && !matches!(own.field_type.code, TypeCode::Enum | TypeCode::Set))
    };
    source.conditions.iter().any(|condition| {
        let Expr::Function(call) = condition else { return false };
        match (call.function.name, &call.args[..]) {
            ("isnull", [column]) => is_column(column),
            ("eq" | "nulleq", [left, right]) => {
                [(left, right), (right, left)].into_iter().any(|(key, value)| {
                    is_column(key) && value.is_constant() && matches_one_value(call, key, value)
                })
            }
            _ => false,
        }
    })
}

/// The columns an index gives: its own whole ones, and the handle's.
pub(crate) fn index_columns(source: &DataSource, path: &Path) -> Vec<(ScanColumn, ColumnRef)> {
    let mut columns = index_columns_full(source, path);
    for scan in place_scan_columns(&source.table) {
        if let Some(column) = source.column(&scan)
            && !columns.iter().any(|(own, _)| *own == scan)
        {
            columns.push((scan, column.clone()));
        }
    }
    columns
}

/// Whether a row may have several entries. Only a lookup returns it once.
fn repeats_rows(index: &tidewater_catalog::IndexInfo) -> bool {
    index.multi_valued || index.spatial || index.fulltext.is_some()
}

/// Whether the index alone has the values of these columns.
pub(crate) fn covers(source: &DataSource, path: &Path, columns: &[(ScanColumn, ColumnRef)]) -> bool {
    let Some(index) = &path.index else { return true };
    let info = &source.table.info;
    let given = index_columns(source, path);
    !repeats_rows(index)
        && columns.iter().all(|(wanted, _)| {
            given.iter().any(|(own, _)| own == wanted)
                && match wanted {
                    ScanColumn::Column(offset) => info.entries_keep(index, &info.columns[*offset]),
                    ScanColumn::RowId | ScanColumn::Partition => true,
                }
        })
}

/// The columns whose whole values an index keeps.
fn index_columns_full(source: &DataSource, path: &Path) -> Vec<(ScanColumn, ColumnRef)> {
    let mut columns = Vec::new();
    for (scan, range_column) in &path.key {
        if range_column.length < 0
            && let Some(column) = source.column(scan)
        {
            columns.push((scan.clone(), column.clone()));
        }
    }
    columns
}

pub(crate) fn table_reader(
    source: &DataSource,
    path: &Path,
    columns: &[(ScanColumn, ColumnRef)],
    keep_order: bool,
    desc: bool,
) -> OpenReader {
    let (scan_cols, schema) = scan_columns(columns);
    let mut scan = TableScan {
        base: base(path.rows, schema.clone()),
        columns: scan_cols,
        ranges: path.ranges.clone(),
        is_full: path.is_full,
        keep_order,
        desc,
    };
    scan.set_method(source.row_store_reason().map_or(ScanMethod::Rows, ScanMethod::RowsBecause));
    OpenReader {
        table: source.table.clone(),
        kind: ReaderKind::Table(scan),
        cop: Vec::new(),
        schema,
        rows: path.rows,
        width: source_width(source),
        is_aggregated: false,
        is_columnar: false,
        remote_share: 0.0,
        keep_order,
    }
}

pub(crate) fn index_reader(
    source: &DataSource,
    path: &Path,
    columns: &[(ScanColumn, ColumnRef)],
    keep_order: bool,
    desc: bool,
) -> OpenReader {
    let (scan_cols, schema) = scan_columns(columns);
    let mut scan = IndexScan {
        base: base(path.rows, schema.clone()),
        index: path.index.clone().expect("an index reader's path has an index"),
        columns: scan_cols,
        ranges: path.ranges.clone(),
        is_full: path.is_full,
        keep_order,
        desc,
    };
    if let Some(reason) = source.row_store_reason() {
        scan.set_row_store_reason(reason);
    }
    OpenReader {
        table: source.table.clone(),
        kind: ReaderKind::Index(scan),
        cop: Vec::new(),
        schema,
        rows: path.rows,
        width: 12.0 + 10.0 * path.key.len() as f64,
        is_aggregated: false,
        is_columnar: false,
        remote_share: 0.0,
        keep_order,
    }
}
