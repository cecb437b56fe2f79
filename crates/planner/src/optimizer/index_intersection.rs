//! An AND whose parts have different keys: for `a = 1 AND b = 2` both indexes give handles, and only the rows whose
//! handle is in both are read.

use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{BuildSide, HashJoin, IndexJoin, JoinKey, JoinKind, PhysicalPlan, Ranges};

use super::access::{covers, index_reader, source_width};
use super::paths::Path;
use super::reader::Task;
use super::{Optimizer, Required, base, bind, bind_all, cost};
use crate::PlanError;
use crate::logical::DataSource;

/// Most indexes of one read.
const INDEXES_MAX: usize = 4;
/// An index that leaves fewer rows than this needs no help.
const ROWS_MIN: f64 = 256.0;
/// It must be expected to cost so many times less than one path, since columns are seldom as independent as assumed.
const ADVANTAGE_MIN: f64 = 1.5;

impl Optimizer<'_> {
    /// `best`, or something cheaper that intersects indexes.
    pub(super) fn or_intersection(
        &mut self,
        source: &DataSource,
        required: &Required,
        best: Task,
    ) -> Result<Task, PlanError> {
        let is_forced = source.hints.merge == Some(true);
        let is_worth_a_look =
            self.vars.index_merge && !source.stats.pseudo && best.cost > cost::fetch(ROWS_MIN, 0.0);
        // Rows that the transaction has written are in no index yet, and handles repeat between partitions.
        if !source.hints.merge.unwrap_or(is_worth_a_look)
            || source.conditions.len() < 2
            || source.dirty
            || source.table.partitions.is_some()
            || source.table.info.is_virtual()
        {
            return Ok(best);
        }
        let paths = self.paths_to_intersect(source, is_forced);
        if paths.len() < 2 {
            return Ok(best);
        }
        let Some(task) = self.intersection(source, &paths)? else { return Ok(best) };
        let task = self.enforce(task, required)?;
        Ok(if is_forced || task.cost * ADVANTAGE_MIN < best.cost_at_root() { task } else { best })
    }

    /// Indexes that different columns restrict, the narrowest first, as long as each saves more than it costs.
    fn paths_to_intersect(&self, source: &DataSource, is_forced: bool) -> Vec<Path> {
        let mut paths = self.paths(source);
        paths.retain(|path| {
            path.is_restricted
                && path.index.as_ref().is_some_and(|index| {
                    index.is_ordered()
                        && index
                            .columns
                            .iter()
                            .all(|part| !source.table.info.columns[part.offset].is_generated())
                })
                && covers(source, path, &source.handle_columns())
        });
        paths.sort_by(|one, other| one.rows.total_cmp(&other.rows));
        let (mut chosen, mut rows) = (Vec::<Path>::new(), source.stats.row_count);
        for path in paths {
            let is_new = chosen.iter().flat_map(|other| &other.key).all(|(scan, _)| *scan != path.key[0].0);
            let left = rows * share(source, &path);
            let pays = cost::fetch(rows - left, source_width(source)) > handles_cost(&path) + path.rows;
            if is_new && chosen.len() < INDEXES_MAX && (chosen.is_empty() || is_forced || pays) {
                chosen.push(path);
                rows = left;
            }
        }
        chosen
    }

    /// `None` if the table's own key cannot look rows up by whole handles.
    fn intersection(&mut self, source: &DataSource, paths: &[Path]) -> Result<Option<Task>, PlanError> {
        let mut by_handle = self.table_path(source);
        if by_handle.key.iter().any(|(_, column)| column.length >= 0) {
            return Ok(None);
        }
        let handle = source.handle_columns();
        let columns: Vec<ColumnRef> = handle.iter().map(|(_, column)| column.clone()).collect();
        let handles = |path: &Path| {
            let reader = index_reader(source, path, &handle, false, false);
            Arc::new(Task::reader(reader, 0.0).close())
        };
        let (mut found, mut total) = (handles(&paths[0]), handles_cost(&paths[0]));
        for path in &paths[1..] {
            let (rows, left) = ((found.rows() * share(source, path)).max(1.0), handles(path));
            total += handles_cost(path) + cost::hash_join(found.rows(), path.rows, rows);
            found = Arc::new(PhysicalPlan::HashJoin(HashJoin {
                base: base(rows, columns.clone()),
                kind: JoinKind::Semi,
                build: BuildSide::Right,
                keys: equal_handles(&columns, left.schema(), found.schema()),
                null_aware_keys: Vec::new(),
                other_conditions: Vec::new(),
                left,
                right: found,
            }));
        }
        by_handle.ranges = Ranges::Lookup { columns: columns.len() };
        (by_handle.is_full, by_handle.rows) = (false, found.rows());
        by_handle.exact.clear();
        let mut whole = source.clone();
        self.add_handle(source, &mut whole.columns);
        let rows = self.inner_reader(&whole, &by_handle, found.rows())?;
        total += rows.cost_at_root() + cost::hash_join(found.rows(), found.rows(), 0.0);
        total *= self.factor(crate::cost_factors::Priced::IndexMerge);
        let expected = crate::estimate::source_selectivity(source, &source.conditions, &self.estimator)
            * source.stats.row_count;
        let inner = Arc::new(rows.close());
        let join = IndexJoin {
            base: base(expected, inner.schema().iter().chain(&columns).cloned().collect()),
            outer_is_left: false,
            kind: JoinKind::Inner,
            lookup_keys: bind_all(columns.iter().cloned().map(Expr::Column).collect(), &columns),
            keys: equal_handles(&columns, inner.schema(), &columns),
            other_conditions: Vec::new(),
            order: Vec::new(),
            outer: found,
            inner,
        };
        let schema: Vec<ColumnRef> = source.columns.iter().map(|(_, column)| column.clone()).collect();
        let exprs = schema.iter().cloned().map(Expr::Column).collect();
        Ok(Some(self.project_task(Task::root(PhysicalPlan::IndexJoin(join), total), exprs, schema)))
    }
}

/// The share of the table's rows that a path holds.
fn share(source: &DataSource, path: &Path) -> f64 {
    (path.rows / source.stats.row_count.max(1.0)).min(1.0)
}

fn handles_cost(path: &Path) -> f64 {
    cost::scan(path.rows, 24.0) + cost::network(path.rows, 8.0) + cost::seek(path.range_count) + cost::REQUEST
}

fn equal_handles(handle: &[ColumnRef], left: &[ColumnRef], right: &[ColumnRef]) -> Vec<JoinKey> {
    let key = |column: &ColumnRef| JoinKey {
        left: bind(Expr::Column(column.clone()), left),
        right: bind(Expr::Column(column.clone()), right),
        collation: column.field_type.collation,
        null_safe: false,
    };
    handle.iter().map(key).collect()
}
