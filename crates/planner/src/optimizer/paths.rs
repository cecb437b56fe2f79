//! The ways into a table: its rows by handle, and each index.

use tidewater_catalog::{HandleKind, IndexInfo};
use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::ScanColumn;
use tidewater_plan::internal::{add_other_passes, listed_rows, may_match_two_passes, shape_with_members};
use tidewater_stats::{ColumnStats, KeyRange, encode_values};
use tidewater_types::FieldType;

use super::access::BATCH_POINTS_MAX;
use super::{Optimizer, Required};
use crate::estimate::{as_stored, source_selectivity};
use crate::expr_tools::{as_call, column_ids, has_parameter, is_between, is_deferred, is_unknown, same};
use crate::logical::{DataSource, handle_scan_columns};
use crate::ranges::{DynamicRanges, RangeColumn, Ranges, Shape, derive, shape};
use crate::template::combined_comparisons;

/// Far below the number of ranges at which a column is given up, along with the conditions that count as exact.
const NARROWED_RANGES_MAX: usize = 1024;

/// A guess of new rows must leave an index cheaper than a scan of cached columns or of a replica.
const NEW_ROWS_MAX: f64 = 500.0;

/// Rows pass quickly through a state that none of them had, so it is narrower than a tenant or another large group.
const UNSEEN_ROWS_MAX: f64 = 16.0;

/// One way into a table, restricted by the conditions that its key can use.
pub(crate) struct Path {
    /// `None` is the table itself.
    pub(crate) index: Option<IndexInfo>,
    /// The key's columns: what they are in the table, and for ranges.
    pub(crate) key: Vec<(ScanColumn, RangeColumn)>,
    /// Whether whole keys are unique.
    pub(crate) unique: bool,
    pub(crate) ranges: Ranges,
    /// How many ranges there are, or will be.
    pub(crate) range_count: f64,
    pub(crate) is_full: bool,
    /// Rows the ranges hold.
    pub(crate) rows: f64,
    /// How many leading columns have one value.
    pub(crate) fixed_columns: usize,
    /// The keys, when all ranges are whole keys without NULL: constants or parameters.
    pub(crate) points: Option<Vec<Vec<Expr>>>,
    /// For each condition of the source: whether the ranges say all that it says. Empty where they do so of none.
    pub(crate) exact: Vec<bool>,
    /// Some condition restricts the ranges.
    pub(crate) is_restricted: bool,
}

impl Path {
    /// The conditions that must be checked again.
    pub(crate) fn filters<'s>(&'s self, source: &'s DataSource) -> impl Iterator<Item = &'s Expr> {
        let is_left = |at: usize| self.exact.get(at) != Some(&true);
        source.conditions.iter().enumerate().filter_map(move |(at, own)| is_left(at).then_some(own))
    }

    /// Whether an equality with a value of the outer row fixes one of its columns.
    pub(super) fn has_outer_key(&self, source: &DataSource) -> bool {
        let is_fixed = |operand: &Expr| {
            let mut fixed = self.key.iter().take(self.fixed_columns);
            matches!(operand, Expr::Column(column) if fixed.any(|(_, own)| own.unique_id == column.unique_id))
        };
        let mut equalities = source.conditions.iter().filter_map(|condition| condition.as_call("eq"));
        equalities.any(|call| call.args.iter().any(is_fixed) && call.args.iter().any(Expr::is_correlated))
    }

    /// Whether the outer row bounds a column of the ranges from both sides.
    pub(super) fn has_outer_band(&self) -> bool {
        let Ranges::Dynamic(ranges) = &self.ranges else { return false };
        ranges.columns.iter().any(|own| is_between(own.unique_id, &ranges.conditions, Expr::is_correlated))
    }

    /// Whether the ranges use every condition on the outer row.
    pub(super) fn uses_all_outer_values(&self, source: &DataSource) -> bool {
        let Ranges::Dynamic(ranges) = &self.ranges else { return false };
        let count = |conditions: &[Expr]| conditions.iter().filter(|own| own.is_correlated()).count();
        count(&ranges.conditions) == count(&source.conditions)
    }

    /// Whether the ranges go on from the columns of an index to those of the handle.
    pub(super) fn reaches_handle(&self) -> bool {
        let width = self.key.len();
        match &self.ranges {
            Ranges::Static(ranges) => {
                ranges.iter().any(|range| range.low.len().max(range.high.len()) > width)
            }
            Ranges::Dynamic(ranges) => ranges.columns.len() > width,
            Ranges::Lookup { .. } => false,
        }
    }

    /// Whether it leads into all partitions at once.
    pub(crate) fn is_global(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.global)
    }
}

impl Optimizer<'_> {
    /// All paths that hints allow; there is always one.
    pub(crate) fn paths(&self, source: &DataSource) -> Vec<Path> {
        self.paths_beside(source, self.table_path(source), &Required::none())
    }

    /// Those worth a look for a read with these properties. No index beats a single handle.
    pub(super) fn paths_for(&self, source: &DataSource, required: &Required) -> Vec<Path> {
        let table = self.table_path(source);
        let is_one_row = table.points.as_ref().is_some_and(|points| points.len() == 1);
        if is_one_row && source.hints.only.is_none() && source.table.partitions.is_none() {
            return vec![table];
        }
        self.paths_beside(source, table, required)
    }

    fn paths_beside(&self, source: &DataSource, table: Path, required: &Required) -> Vec<Path> {
        let info = &source.table.info;
        let hints = &source.hints;
        let allowed = |name: &str| {
            hints.only.as_ref().is_none_or(|only| only.iter().any(|own| own == name))
                && !hints.ignore.iter().any(|own| own == name)
        };
        let mut paths = Vec::new();
        for index in info.public_indices() {
            // The clustered primary key is the table's own order.
            let is_clustered_key = index.primary && info.is_common_handle;
            if is_clustered_key || !hints.sees(index) || !allowed(index.name.lower()) {
                continue;
            }
            if index.global
                && source.table.partitions.as_ref().is_some_and(|partitions| partitions.named.is_some())
            {
                continue;
            }
            if !index.is_ordered() {
                paths.extend(match index {
                    IndexInfo { condition: Some(_), .. } => self.partial_path(source, index),
                    IndexInfo { multi_valued: true, .. } => self.multi_valued_path(source, index),
                    IndexInfo { spatial: true, .. } => self.spatial_path(source, index),
                    _ => self.fulltext_path(source, index),
                });
                continue;
            }
            if let Some(path) = self.computed_path(source, index, required) {
                paths.push(path);
                continue;
            }
            let key = key_of(source, index);
            if key.is_empty() {
                continue;
            }
            let path = self.path(source, Some(index.clone()), key, index.unique);
            paths.push(self.narrowed_by_handle(source, path, &table));
        }
        let wants_indexes = hints
            .only
            .as_ref()
            .is_some_and(|only| !only.is_empty() && !only.iter().any(|name| name == "primary"));
        let table_allowed = !wants_indexes || (!hints.force && paths.iter().all(|path| !path.is_restricted));
        if table_allowed || paths.is_empty() {
            paths.push(table);
        }
        if self.vars.keep_parameters && paths.iter().all(|path| path.points.is_none()) {
            self.wants_values.set(
                self.wants_values.get() || paths.iter().any(|path| wants_values(source, path, self.eval)),
            );
        }
        paths
    }

    /// The entries of one value of an index are in the order of their handles. As in InnoDB, a statement scans and
    /// locks only those that the conditions on the primary key leave.
    fn narrowed_by_handle(&self, source: &DataSource, path: Path, table: &Path) -> Path {
        let Some(index) = path.index.as_ref().filter(|_| table.is_restricted) else {
            return path;
        };
        let width = index.columns.len();
        if index.unique
            || index.global
            || index.has_prefix_column()
            || (path.key.len(), path.fixed_columns) != (width, width)
        {
            return path;
        }
        // An entry ends with the whole handle, so it repeats the columns that the two keys share.
        let key = [&path.key[..], &table.key[..]].concat();
        let next = table.key.iter().find(|(scan, _)| path.key.iter().all(|(own, _)| own != scan));
        let reads =
            |condition: &Expr, column: &RangeColumn| column_ids(condition).contains(&column.unique_id);
        let is_narrower = next.is_some_and(|(_, next)| source.conditions.iter().any(|own| reads(own, next)));
        // Alternatives would be estimated as primary keys.
        let has_alternatives = |condition: &Expr| {
            condition.as_call("or").is_some() && key.iter().any(|(_, column)| reads(condition, column))
        };
        if !is_narrower || source.conditions.iter().any(has_alternatives) {
            return path;
        }
        let longer = self.path(source, None, key, false);
        if longer.fixed_columns < width {
            return path;
        }
        let Path { ranges, range_count, exact, rows, .. } = longer;
        Path { ranges, range_count, exact, rows: rows.min(path.rows), ..path }
    }

    /// The table's rows by handle.
    pub(crate) fn table_path(&self, source: &DataSource) -> Path {
        let key = handle_scan_columns(&source.table)
            .into_iter()
            .filter_map(|scan| {
                let column = source.column(&scan)?;
                let length = match source.table.info.handle() {
                    HandleKind::Common(index) => {
                        let part = index.columns.iter().find(|part| scan == ScanColumn::Column(part.offset));
                        part.map_or(-1, |part| part.length)
                    }
                    _ => -1,
                };
                let range_column = RangeColumn {
                    unique_id: column.unique_id,
                    field_type: column.field_type.clone(),
                    length,
                };
                Some((scan, range_column))
            })
            .collect();
        self.path(source, None, key, true)
    }

    pub(super) fn path(
        &self,
        source: &DataSource,
        index: Option<IndexInfo>,
        key: Vec<(ScanColumn, RangeColumn)>,
        unique: bool,
    ) -> Path {
        let columns: Vec<RangeColumn> = key.iter().map(|(_, column)| column.clone()).collect();
        let conditions = &source.conditions;
        let width = index.as_ref().map_or(key.len(), |index| index.columns.len());
        let concerns_key = |condition: &Expr| {
            column_ids(condition).iter().any(|id| columns.iter().any(|column| column.unique_id == *id))
        };
        if conditions.iter().filter(|condition| is_deferred(condition)).any(concerns_key) {
            return self.deferred_path(source, index, key, columns, unique, width);
        }
        let mut derived = derive(&columns, conditions, self.eval);
        add_other_passes(&mut derived.ranges, &columns, conditions, unique.then_some(width), self.eval);
        let types: Vec<FieldType> = columns.iter().map(|column| column.field_type.clone()).collect();
        let rows =
            self.range_rows(source, index.as_ref(), &derived.ranges, &types, &derived.used, unique, width);
        let rows = rows.max(self.new_rows(source, &key, &derived.ranges, &types).unwrap_or(0.0));
        let is_full = derived.is_full();
        let whole_keys = (1..=BATCH_POINTS_MAX).contains(&derived.ranges.len())
            && derived.point_columns == width
            && unique
            && columns.iter().all(|column| column.length < 0)
            && derived.ranges.iter().all(|range| {
                range.is_point() && range.low.len() == width && range.low.iter().all(|value| !value.is_null())
            });
        let points = whole_keys.then(|| {
            derived
                .ranges
                .iter()
                .map(|range| {
                    let values = range.low.iter().zip(&types);
                    values
                        .map(|(value, field_type)| Expr::Literal {
                            value: value.clone(),
                            field_type: field_type.clone(),
                        })
                        .collect()
                })
                .collect()
        });
        Path {
            fixed_columns: fixed_columns(&derived.ranges),
            range_count: derived.ranges.len() as f64,
            is_full,
            rows,
            points,
            exact: derived.exact,
            is_restricted: derived.used.contains(&true),
            ranges: Ranges::Static(derived.ranges.into()),
            index,
            key,
            unique,
        }
    }

    /// A path whose ranges depend on parameters or on an outer row.
    fn deferred_path(
        &self,
        source: &DataSource,
        index: Option<IndexInfo>,
        key: Vec<(ScanColumn, RangeColumn)>,
        columns: Vec<RangeColumn>,
        unique: bool,
        width: usize,
    ) -> Path {
        let conditions = &source.conditions;
        let shape = shape_with_members(&columns, conditions, self.eval);
        // Known values give better estimates, and show which other conditions can narrow the ranges.
        let is_known = |condition: &Expr| !condition.contains(&|part| is_unknown(part, self.eval));
        let derived = conditions.iter().all(is_known).then(|| derive(&columns, conditions, self.eval));
        let narrows = |at: usize| {
            derived.as_ref().is_some_and(|derived| {
                derived.used[at] && derived.ranges.len().max(self.eval.params.len()) <= NARROWED_RANGES_MAX
            })
        };
        let used = conditions.iter().enumerate().filter(|(at, _)| shape.used[*at] || narrows(*at));
        let used: Vec<Expr> = used.map(|(_, condition)| condition.clone()).collect();
        let is_restricted = !used.is_empty();
        let is_unique = unique && columns.iter().all(|column| column.length < 0);
        let all = source.stats_of(index.as_ref()).row_count;
        let rows = match &derived {
            _ if is_unique && shape.equal_columns == width => 1.0,
            Some(derived) => {
                let types: Vec<FieldType> = columns.iter().map(|column| column.field_type.clone()).collect();
                self.range_rows(source, index.as_ref(), &derived.ranges, &types, &derived.used, unique, width)
                    .max(self.new_rows(source, &key, &derived.ranges, &types).unwrap_or(0.0))
            }
            None => (source_selectivity(source, &used, &self.estimator) * all).max(1.0),
        };
        let has_two_keys = |column: &RangeColumn| {
            !(is_unique && shape.equal_columns == width) && may_match_two_passes(column, self.eval)
        };
        let equal_columns =
            columns.iter().take(shape.values.len()).position(has_two_keys).unwrap_or(shape.equal_columns);
        // A shape ends at `IS NULL`, but the ranges go on, as in `tenant = ? AND deleted_at IS NULL`.
        let has_one_key = |column: &&RangeColumn| {
            used.iter().any(|condition| asks_for_null(condition, column))
                || (is_equal(column, &used) && !has_two_keys(column))
        };
        let fixed_columns = equal_columns + columns[equal_columns..].iter().take_while(has_one_key).count();
        let mut points = is_unique.then(|| deferred_points(source, &shape, width)).flatten();
        let mut exact = shape.exact;
        if is_unique
            && points.is_none()
            && let Some(keys) = listed_keys(source, &columns, width, self.eval)
        {
            points = Some(keys);
            exact.clear();
        }
        Path {
            index,
            key,
            unique,
            ranges: if is_restricted {
                Ranges::Dynamic(DynamicRanges { columns, conditions: used }.into())
            } else {
                Ranges::full()
            },
            range_count: derived.map_or(1.0, |derived| derived.ranges.len().max(1) as f64),
            is_full: !is_restricted,
            rows: if is_restricted { rows } else { all },
            fixed_columns,
            points,
            exact,
            is_restricted,
        }
    }

    /// The rows that the last range may have gained since the table was analyzed. Only the scan is priced by them:
    /// expecting results that may not exist would make a `LIMIT` prefer a scan of the table in order.
    ///
    /// Times and ids ascend, so a range beyond their analyzed values may hold one row or all that were added since. It
    /// gets the geometric mean of one row and those with its prefix. A state that no row had gets [`unseen_rows`] if
    /// the scan locks, since it would otherwise beat every other index, even one that finds a single row.
    fn new_rows(
        &self,
        source: &DataSource,
        key: &[(ScanColumn, RangeColumn)],
        ranges: &[KeyRange],
        types: &[FieldType],
    ) -> Option<f64> {
        let last = std::slice::from_ref(ranges.last()?);
        let at = fixed_columns(last);
        let id = |position: usize| match &key.get(position)?.0 {
            ScanColumn::Column(offset) => Some(source.table.info.columns.get(*offset)?.id),
            ScanColumn::RowId | ScanColumn::Partition => None,
        };
        let column = |position: usize| source.table_stats.columns.get(&id(position)?);
        // Without a histogram, the statistics list all values of a column.
        let listed = |position: usize| {
            column(position).filter(|own| source.locks_ranges && own.histogram.buckets.is_empty())
        };
        let is_beyond = column(at).and_then(|own| self.reaches_beyond(own, last, at, types)) == Some(true);
        if !is_beyond && (0..at).all(|position| listed(position).is_none()) {
            return None;
        }
        let stored = as_stored(last.into(), types, self.eval);
        let all = source.stats.row_count.max(1.0);
        let (mut rows, mut is_unseen) = (all, false);
        for (position, (value, field_type)) in stored[0].low[..at].iter().zip(types).enumerate() {
            let point = [KeyRange::point(vec![value.clone()])];
            let found = source.stats.column_rows(id(position)?, &point, field_type, false);
            let unseen = listed(position).filter(|_| found <= 0.0).map(|own| unseen_rows(own, all));
            is_unseen |= unseen.is_some();
            rows *= unseen.unwrap_or(found) / all;
        }
        if is_beyond { Some(rows.sqrt().min(NEW_ROWS_MAX)) } else { is_unseen.then_some(rows) }
    }

    /// Whether the one range in `last` goes beyond the analyzed times or ids of the key's column `at`.
    fn reaches_beyond(
        &self,
        column: &ColumnStats,
        last: &[KeyRange],
        at: usize,
        types: &[FieldType],
    ) -> Option<bool> {
        let (field_type, is_open) = (types.get(at)?, last[0].high.len() <= at);
        if last[0].low.get(at)?.is_null() || !(field_type.is_time() || (field_type.is_integer() && is_open)) {
            return Some(false);
        }
        let [_, highest] = column.span()?;
        let stored = as_stored(last.into(), types, self.eval);
        Some(is_open || encode_values(&stored[0].high[at..], &types[at..]).ok()?.as_slice() > highest)
    }

    #[expect(clippy::too_many_arguments, reason = "all of them describe one path")]
    fn range_rows(
        &self,
        source: &DataSource,
        index: Option<&IndexInfo>,
        ranges: &[KeyRange],
        types: &[FieldType],
        used: &[bool],
        unique: bool,
        width: usize,
    ) -> f64 {
        let stats = source.stats_of(index);
        if ranges.is_empty() {
            return 0.0;
        }
        if ranges.len() == 1 && ranges[0].is_full() {
            return stats.row_count;
        }
        // A unique key admits any number of rows with a NULL.
        let is_one_row = |range: &KeyRange| {
            range.is_point() && range.low.len() == width && range.low.iter().all(|value| !value.is_null())
        };
        if unique && ranges.iter().all(is_one_row) {
            return (ranges.len() as f64).min(stats.row_count.max(1.0));
        }
        // The statistics of single columns cannot combine alternatives that span several columns of a clustered key.
        let has_alternatives =
            || source.conditions.iter().zip(used).any(|(own, used)| *used && own.as_call("or").is_some());
        let clustered = || source.table.info.primary_index().filter(|_| width > 1 && has_alternatives());
        if let Some(index) = index.or_else(clustered)
            && stats.indices.contains_key(&index.id)
        {
            return stats.index_rows(index.id, &as_stored(ranges.into(), types, self.eval), types, unique);
        }
        if !used.contains(&false) {
            return source_selectivity(source, &source.conditions, &self.estimator) * stats.row_count;
        }
        let used: Vec<Expr> = source
            .conditions
            .iter()
            .zip(used)
            .filter(|(_, used)| **used)
            .map(|(condition, _)| condition.clone())
            .collect();
        source_selectivity(source, &used, &self.estimator) * stats.row_count
    }
}

/// The rows of a value that the statistics of a column do not list: an eighth of those of an average value. That is
/// little for a column that names things, and too little for a scan of all rows to be cheaper than the index.
/// A column that had only NULL values usually names the owner of a row, so it counts as unique.
fn unseen_rows(column: &ColumnStats, table_rows: f64) -> f64 {
    let distinct = if column.ndv == 0.0 { table_rows } else { column.ndv };
    (table_rows / distinct.max(1.0) / 8.0).min(UNSEEN_ROWS_MAX)
}

fn asks_for_null(condition: &Expr, column: &RangeColumn) -> bool {
    matches!(as_call(condition), Some(("isnull", [Expr::Column(own)])) if own.unique_id == column.unique_id)
}

fn is_equal(column: &RangeColumn, conditions: &[Expr]) -> bool {
    shape(std::slice::from_ref(column), conditions).equal_columns == 1
}

/// The keys of a unique index of `width` columns, if each column equals a value, or the last one is in a list.
fn deferred_points(source: &DataSource, shape: &Shape, width: usize) -> Option<Vec<Vec<Expr>>> {
    let mut used = (0..source.conditions.len()).filter(|at| shape.used[*at]);
    // A second condition on a column would be lost.
    if used.clone().count() != width || !used.clone().all(|at| shape.exact[at]) {
        return None;
    }
    if shape.equal_columns == width {
        return Some(vec![shape.values.clone()]);
    }
    if shape.equal_columns + 1 != width || shape.bounds != 1 || source.table.partitions.is_some() {
        return None;
    }
    let items = &used.find_map(|at| source.conditions[at].as_call("in"))?.args[1..];
    let key = |item: &Expr| shape.values.iter().chain([item]).cloned().collect();
    (items.len() <= BATCH_POINTS_MAX).then(|| items.iter().map(key).collect())
}

/// The keys of a unique index of `width` columns, if each alternative of an OR names one, as those of
/// `(a, b) IN ((?, ?), (?, ?))` do. All conditions must be checked again.
fn listed_keys(
    source: &DataSource,
    columns: &[RangeColumn],
    width: usize,
    eval: &EvalContext,
) -> Option<Vec<Vec<Expr>>> {
    let has_two_keys = |column: &RangeColumn| may_match_two_passes(column, eval);
    if source.table.partitions.is_some() || columns.iter().any(has_two_keys) {
        return None;
    }
    let key_of_row = |own: Vec<&Expr>| {
        let equalities = source.conditions.iter().filter(|condition| condition.as_call("eq").is_some());
        let conjuncts: Vec<Expr> = own.iter().copied().chain(equalities).cloned().collect();
        let shape = shape(columns, &conjuncts);
        let is_key = shape.equal_columns == width && shape.used == shape.exact;
        (is_key && shape.used[..own.len()].contains(&true)).then_some(shape.values)
    };
    source.conditions.iter().find_map(|list| {
        let rows =
            listed_rows(list).filter(|rows| rows.len() <= BATCH_POINTS_MAX && !list.is_correlated())?;
        let keys: Vec<Vec<Expr>> = rows.map(key_of_row).collect::<Option<_>>()?;
        // The reader expects keys that are all literals to be sorted.
        keys.iter().flatten().any(|value| !matches!(value, Expr::Literal { .. })).then_some(keys)
    })
}

/// Whether literals may restrict a path further than parameters do, as in `? IS NULL OR a = ?`.
fn wants_values(source: &DataSource, path: &Path, eval: &EvalContext) -> bool {
    let columns: Vec<RangeColumn> = path.key.iter().map(|(_, column)| column.clone()).collect();
    let reads = |condition: &Expr, columns: &[RangeColumn]| {
        let ids = column_ids(condition);
        columns.iter().any(|column| ids.contains(&column.unique_id))
    };
    if !source.conditions.iter().any(|condition| has_parameter(condition) && reads(condition, &columns)) {
        return false;
    }
    let shape = shape(&columns, &source.conditions);
    let is_list =
        |(condition, used): (&Expr, &bool)| *used && matches!(as_call(condition), Some(("in" | "or", _)));
    let conditions = || source.conditions.iter().zip(&shape.used);
    let next = &columns[shape.equal_columns..];
    let next = &next[..next.len().min(if conditions().any(is_list) { 2 } else { 1 })];
    let is_in_ranges = |condition: &Expr| match &path.ranges {
        Ranges::Dynamic(ranges) => ranges.conditions.iter().any(|own| same(own, condition)),
        _ => false,
    };
    // Other values change only the selectivity of such a condition, by which the plan cache tells them apart.
    let has_fixed_form = |condition: &Expr| {
        combined_comparisons(condition).is_some() && !condition.contains(&|part| is_unknown(part, eval))
    };
    conditions().any(|(condition, used)| {
        !used && reads(condition, next) && !is_in_ranges(condition) && !has_fixed_form(condition)
    })
}

/// The leading columns of an index that the source can read.
pub(super) fn key_of(source: &DataSource, index: &IndexInfo) -> Vec<(ScanColumn, RangeColumn)> {
    let key = index.columns.iter().map_while(|part| {
        let scan = ScanColumn::Column(part.offset);
        let column = source.column(&scan)?;
        let range_column = RangeColumn {
            unique_id: column.unique_id,
            field_type: column.field_type.clone(),
            length: part.length,
        };
        Some((scan, range_column))
    });
    key.collect()
}

/// How many leading values all ranges share.
fn fixed_columns(ranges: &[KeyRange]) -> usize {
    let Some(first) = ranges.first() else {
        return 0;
    };
    let shared = |range: &KeyRange| {
        let own = range.low.iter().zip(&range.high).take_while(|(low, high)| low == high).count();
        let same = range.low.iter().zip(&first.low).take_while(|(a, b)| a == b).count();
        own.min(same)
    };
    ranges
        .iter()
        .try_fold(usize::MAX, |least, range| Some(least.min(shared(range))).filter(|least| *least > 0))
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_of_null_values_counts_as_unique() {
        let rows = |ndv: f64| unseen_rows(&ColumnStats { ndv, ..ColumnStats::default() }, 800.0);
        assert_eq!([rows(0.0), rows(800.0), rows(10.0), rows(1.0)], [0.125, 0.125, 10.0, UNSEEN_ROWS_MAX]);
    }
}
