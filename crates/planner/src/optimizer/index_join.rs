//! Index joins: for each batch of outer rows, only the inner rows with their keys.
//!
//! Worth it when the outer side is small beside the inner table. The inner side must be a table with an index (or
//! handle) whose leading columns the join's equalities, and equalities with constants, fix. The table may be grouped by
//! the joined columns, as a correlated aggregate is after decorrelation: then only the groups that are asked for are
//! made. Other inner sides are the matter of `nested_lookup`.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, EvalContext, Expr, build_cast};
use tidewater_plan::internal::only_member;
use tidewater_plan::*;
use tidewater_types::{Collation, FieldType, TypeCode};

use super::access::{covers, index_columns, index_reader, source_width, table_reader};
use super::join::{bind_keys, both_schemas, locks_left_first, output_schema, split_conditions};
use super::nested_lookup::{LookedUp, origins};
use super::paths::Path;
use super::reader::{Node, Task};
use super::{Optimizer, Required, base, bind_all, cost};
use crate::PlanError;
use crate::cost_factors::{CostFactors, Priced, ScanCost};
use crate::equality::in_collation;
use crate::hints::{JoinHint, JoinMethod};
use crate::logical::{DataSource, Join, Logical};
use crate::ranges::{RangeColumn, Ranges, integer_below_cast};

/// Outer rows of a batch, within which a key is looked up once.
const BATCH_ROWS: f64 = 16_384.0;
/// Batches begin with about so many, and double.
const FIRST_BATCH_ROWS: f64 = 256.0;

/// A table with fewer rows for each outer one is not worth a second search of the operators around it.
const NESTED_ROWS_MIN: f64 = 50.0;
/// These operators run for each batch. Where estimates are too low they run more often, so they have to win clearly.
const NESTED_MARGIN: f64 = 2.0;

/// Lookups beyond those of a short statement cost this much more in a table with a columnar replica. They compete with
/// the transactions that the replica is meant to spare, and writes keep their rows out of the caches.
const REPLICA_SURCHARGE: f64 = 3.0;
/// The cost of the lookups of a short statement: about a hundred keys.
const SHORT_LOOKUPS_COST: f64 = 3000.0;

/// What it costs to look up one key of a table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lookup {
    /// The keys that the table has.
    keys: f64,
    /// The rows of one.
    rows: f64,
    /// Of finding a key, and of reading one of its rows and bringing it to the join.
    key_cost: f64,
    row_cost: f64,
    surcharge: f64,
}

/// A column of an index, for joins.
pub(crate) struct KeyPart {
    pub(crate) column: RangeColumn,
    /// A condition of the table makes it equal to a constant.
    pub(crate) is_constant: bool,
    /// With values for the columns up to this one.
    pub(crate) lookup: Lookup,
}

impl Lookup {
    #[cfg(test)]
    pub(crate) fn of_rows(all: f64, rows: f64) -> Self {
        Self { keys: all / rows, rows, key_cost: 9.0, row_cost: 2.0, surcharge: 0.0 }
    }

    /// The keys that are looked up for so many outer rows.
    fn keys_for(&self, outer: f64) -> f64 {
        outer.min(self.keys * (outer / BATCH_ROWS).max(1.0)).max(1.0)
    }

    /// All work of an index join but that of its outer side.
    pub(crate) fn cost(&self, outer: f64, output: f64) -> f64 {
        let keys = self.keys_for(outer);
        // Frequent keys of one side are often frequent on the other.
        let matched = (keys * self.rows).max(output * keys / outer.max(1.0));
        let read = keys * self.key_cost + matched * self.row_cost + cost::REQUEST;
        let read = read + (read - SHORT_LOOKUPS_COST).max(0.0) * self.surcharge;
        read + outer * 0.5 + cost::hash_join(matched, outer, output)
    }
}

impl KeyPart {
    /// Whether a value finds all rows that a comparison with the column keeps; its type is from [`compared_as`].
    pub(crate) fn takes(&self, value: &FieldType) -> bool {
        finds_all(value, &self.column.field_type)
    }
}

impl Optimizer<'_> {
    /// The keys by which an index join can read a table or its groups; none for anything else.
    pub(crate) fn lookups(&self, inner: &Logical) -> Vec<Vec<KeyPart>> {
        let enforces_mpp = self.vars.engines().enforces_mpp && self.vars.engines().allows_mpp;
        let Some(source) = table_of(inner)
            .filter(|source| can_look_up(source) && !(enforces_mpp && source.allows_columns()))
        else {
            return Vec::new();
        };
        let parts = |path: &Path| {
            let whole = path.key.iter().take_while(|(_, column)| column.length < 0);
            let part = |(at, (_, column)): (usize, &(ScanColumn, RangeColumn))| KeyPart {
                column: column.clone(),
                is_constant: constant_key(column, source, self.eval).is_some(),
                lookup: self.lookup(source, path, at + 1),
            };
            whole.enumerate().map(part).collect()
        };
        self.paths(source).iter().map(parts).collect()
    }

    /// By the first columns of a path.
    fn lookup(&self, source: &DataSource, path: &Path, columns: usize) -> Lookup {
        let rows = self.rows_per_lookup(source, path, columns);
        let keys = source.stats.row_count.max(1.0) / rows;
        let (key_cost, row_cost) = read_costs(&self.vars.cost_factors, source, path);
        let row_cost = row_cost + cost::filter(1.0, source.conditions.len()) + cost::network(1.0, 32.0);
        let surcharge = if source.allows_columns() { REPLICA_SURCHARGE } else { 0.0 };
        Lookup { keys, rows, key_cost, row_cost, surcharge }
    }

    /// The cheapest index join whose outer side has the order, if there is one.
    pub(crate) fn index_join(
        &mut self,
        plan: &Logical,
        join: &Join,
        required: &Required,
    ) -> Result<Option<Task>, PlanError> {
        if !join.null_aware.is_empty() || join.apply {
            return Ok(None);
        }
        let mut best: Option<Task> = None;
        let outer_left = !matches!(join.kind, JoinKind::RightOuter);
        let outer_right = matches!(join.kind, JoinKind::Inner | JoinKind::RightOuter)
            && (!locks_left_first(join) || is_asked_for(&join.left, &join.right));
        for (possible, outer_is_left) in [(outer_left, true), (outer_right, false)] {
            let (outer, inner) =
                if outer_is_left { (&join.left, &join.right) } else { (&join.right, &join.left) };
            let possible = possible && (is_asked_for(inner, outer) || !is_asked_for(outer, inner));
            if !possible || (required.has_order() && !super::can_order(outer, required)) {
                continue;
            }
            // Within a chain of inner joins the order was chosen with its lookups.
            let is_ordered = join.kind == JoinKind::Inner
                && matches!(inner, Logical::Join(_))
                && !is_asked_for(inner, outer)
                && self.looked_up.is_empty();
            let may_search = self.searches_left > 0 && !self.budget.is_spent();
            if is_ordered || (table_of(inner).is_none() && !may_search) {
                continue;
            }
            if let Some(task) = self.index_join_into(plan, join, outer_is_left, required)?
                && best.as_ref().is_none_or(|best| task.cost < best.cost)
            {
                best = Some(task);
            }
        }
        Ok(best)
    }

    fn index_join_into(
        &mut self,
        plan: &Logical,
        join: &Join,
        outer_is_left: bool,
        required: &Required,
    ) -> Result<Option<Task>, PlanError> {
        let conditions = split_conditions(join);
        let (outer_side, inner_side) =
            if outer_is_left { (&join.left, &join.right) } else { (&join.right, &join.left) };
        let pairs: Vec<Pair<'_>> =
            conditions.keys.iter().flat_map(|key| Pair::of(key, inner_side, outer_is_left)).collect();
        let share = required.share_of(self.estimator.rows(plan));
        let rows = self.estimator.rows(plan) * share;
        let outer_rows = (self.estimator.rows(outer_side) * share).max(1.0);
        let is_nested = table_of(inner_side).is_none();
        let rows_min = if is_nested && !is_asked_for(inner_side, outer_side) {
            outer_rows * NESTED_ROWS_MIN
        } else {
            0.0
        };
        let ways = self.cheapest_lookups(&pairs, rows_min, |lookup| lookup.cost(outer_rows, rows))?;
        let Some(first) = ways.first().filter(|_| !is_nested || self.can_repeat(inner_side)) else {
            return Ok(None);
        };
        let (lookup, priced) = (first.values.clone(), first.priced);
        let rows_wanted = required.rows_wanted.map(|_| outer_rows);
        let outer = self.best(outer_side, &required.taking(rows_wanted))?;
        let mut tables =
            ways.into_iter().map(|way| self.read_by(way, outer_rows)).collect::<Result<Vec<_>, _>>()?;
        let (inner, own) = if is_nested {
            let inner = self.around_lookup(inner_side, tables)?;
            let batches = (outer_rows / FIRST_BATCH_ROWS + 1.0).log2().ceil().max(outer_rows / BATCH_ROWS);
            let own = inner.cost_at_root() * batches * NESTED_MARGIN
                + cost::hash_join(inner.rows(), outer_rows, rows);
            (inner, own)
        } else {
            let mut inner = tables.swap_remove(0).reader;
            if let Logical::Aggregation(agg) = inner_side {
                inner = self.group(inner, agg, outer_rows, inner_side.schema());
            }
            (inner, priced.cost(outer_rows, rows))
        };
        // A reader that is asked for an order has counted only the rows wanted.
        let outer_share =
            if !required.has_order() && matches!(outer.node, Node::Reader(_)) { share } else { 1.0 };
        let total = outer.cost_at_root() * outer_share + own * self.factor(Priced::IndexJoin);
        let (outer, inner) = (Arc::new(outer.close()), Arc::new(inner.close()));
        let (left, right) = if outer_is_left { (&outer, &inner) } else { (&inner, &outer) };
        let both = both_schemas(left, right);
        let schema = output_schema(join, left, right);
        let node = IndexJoin {
            order: super::bind_items(required.items(&schema)?, &schema),
            base: base(rows, schema),
            outer_is_left,
            kind: join.kind,
            lookup_keys: bind_all(lookup, outer.schema()),
            keys: bind_keys(conditions.keys, left.schema(), right.schema()),
            other_conditions: bind_all(conditions.others, &both),
            outer,
            inner,
        };
        Ok(Some(Task::root(PhysicalPlan::IndexJoin(node), total)))
    }

    /// Among the paths of the tables that `pairs` name and that have `rows_min` rows or more: the cheapest, and with it
    /// those of the other operands of a UNION that take the same values.
    fn cheapest_lookups<'k>(
        &self,
        pairs: &[Pair<'k>],
        rows_min: f64,
        cost: impl Fn(&Lookup) -> f64,
    ) -> Result<Vec<Way<'k>>, PlanError> {
        let (mut seen, mut possible) = (Vec::new(), Vec::new());
        for &Pair { table, .. } in pairs {
            let Logical::DataSource(source) = table else { continue };
            if seen.contains(&std::ptr::from_ref(table))
                || !can_look_up(source)
                || self.looked_up_reader(table).is_some()
                || source.stats.row_count < rows_min
            {
                continue;
            }
            seen.push(std::ptr::from_ref(table));
            let source = source.pruned(self.eval)?.map_or(Cow::Borrowed(&**source), Cow::Owned);
            let paths = self.paths(&source).into_iter().filter_map(|path| {
                let values = lookup_keys(&path, pairs, &source, self.eval)?;
                Some((self.lookup(&source, &path, values.len()), path, values))
            });
            let paths = Vec::from_iter(paths);
            let keys = Vec::from_iter(paths.iter().map(|(_, path, values)| key_columns(path, values.len())));
            // Without statistics, a tenant is guessed to have as few rows as one of its users.
            let is_outdone = |path: &Path, columns: usize| {
                let own = key_columns(path, columns);
                source.stats.pseudo
                    && !finds_one_row(path, columns)
                    && keys.iter().any(|other| other.len() > own.len() && own.is_subset(other))
            };
            let paths = paths.into_iter().filter(|(_, path, values)| !is_outdone(path, values.len()));
            let cheapest = paths.min_by(|one, other| cost(&one.0).total_cmp(&cost(&other.0)));
            possible.extend(cheapest.map(|(priced, path, values)| Way {
                table,
                source,
                path,
                values,
                priced,
            }));
        }
        possible.sort_by(|one, other| cost(&one.priced).total_cmp(&cost(&other.priced)));
        let mut others = possible.into_iter();
        let Some(best) = others.next() else { return Ok(Vec::new()) };
        let pairs_of = |way: &Way<'k>| {
            let table = way.table;
            pairs.iter().filter(move |pair| std::ptr::eq(pair.table, table))
        };
        let keys: Vec<&Expr> = pairs_of(&best).map(|pair| pair.outer).collect();
        let is_sibling = |way: &Way<'k>| {
            way.values == best.values
                && pairs_of(way).any(|pair| keys.iter().any(|key| std::ptr::eq(*key, pair.outer)))
        };
        let siblings: Vec<_> = others.filter(is_sibling).collect();
        Ok([best].into_iter().chain(siblings).collect())
    }

    fn read_by(&mut self, way: Way<'_>, keys: f64) -> Result<LookedUp, PlanError> {
        let Way { table, source, mut path, values, priced } = way;
        path.ranges = Ranges::Lookup { columns: values.len() };
        path.is_full = false;
        path.rows = keys * priced.rows;
        // The ranges now say nothing of the conditions that had restricted them.
        path.exact.clear();
        Ok(LookedUp { table, reader: self.inner_reader(&source, &path, keys)? })
    }

    /// The reader of the inner side, with ranges to be filled in for so many keys.
    pub(super) fn inner_reader(
        &mut self,
        source: &DataSource,
        path: &Path,
        keys: f64,
    ) -> Result<Task, PlanError> {
        let columns = read_columns(source);
        let reader = match &path.index {
            None => table_reader(source, path, &columns, false, false),
            Some(_) if is_covering(source, path) => index_reader(source, path, &columns, false, false),
            Some(_) => {
                let given = index_columns(source, path);
                self.lookup_reader(source, path, &columns, given, path.rows, false, false)?.0
            }
        };
        let (key_cost, row_cost) = read_costs(&self.vars.cost_factors, source, path);
        let total = keys * key_cost + path.rows * row_cost;
        let filters = self.late_filters(source, path, &reader);
        let share = crate::estimate::source_selectivity(source, &source.conditions, &self.estimator);
        let task = Task::reader(reader, total + cost::REQUEST);
        let task = self.select_from_store(task, filters, path.rows * share, source.dirty)?;
        // Written rows come whatever their keys; the join compares these.
        if source.dirty { self.union_scan(source, path, task, None) } else { Ok(task) }
    }

    fn rows_per_lookup(&self, source: &DataSource, path: &Path, columns: usize) -> f64 {
        if finds_one_row(path, columns) {
            return 1.0;
        }
        let stats = source.stats_of(path.index.as_ref());
        let rows = stats.row_count.max(1.0);
        if let Some(index) = &path.index
            && let Some(stats) = stats.indices.get(&index.id)
            && let Some(ndv) = stats.prefix_ndv.get(columns - 1)
        {
            return (rows / ndv.max(1.0)).max(1.0);
        }
        let ndv: f64 = path.key[..columns]
            .iter()
            .filter_map(|(_, column)| self.estimator.column_ndv(column.unique_id))
            .fold(1.0, f64::max);
        (rows / ndv).max(1.0)
    }
}

/// The ids of the first columns of a path's key.
fn key_columns(path: &Path, columns: usize) -> BTreeSet<u64> {
    path.key[..columns].iter().map(|(_, column)| column.unique_id).collect()
}

/// Whether the first columns of a path's key are a whole unique key.
fn finds_one_row(path: &Path, columns: usize) -> bool {
    path.unique && columns == path.index.as_ref().map_or(path.key.len(), |index| index.columns.len())
}

fn can_look_up(source: &DataSource) -> bool {
    source.storage.allows_rows && !source.table.info.is_virtual() && !source.is_sample
}

/// Whether a hint wants a side to be the inner one.
fn is_asked_for(side: &Logical, other: &Logical) -> bool {
    side.join_hints(other).contains(&JoinHint::By(JoinMethod::Index))
}

/// The table's columns, with its handle where rows are only counted or merged with the transaction's own.
fn read_columns(source: &DataSource) -> Vec<(ScanColumn, ColumnRef)> {
    let mut columns = source.columns.clone();
    if source.dirty || columns.is_empty() {
        let handle = source.handle_columns().into_iter();
        columns.extend(handle.filter(|(scan, _)| source.columns.iter().all(|(own, _)| own != scan)));
    }
    columns
}

fn is_covering(source: &DataSource, path: &Path) -> bool {
    (source.columns.is_empty() && !source.dirty) || covers(source, path, &read_columns(source))
}

/// What a store spends on each key, and on each of its rows.
fn read_costs(factors: &CostFactors, source: &DataSource, path: &Path) -> (f64, f64) {
    let (width, misses) = (source_width(source), cost::cache_misses(source.stats.row_count));
    let scan = |width| cost::scan(1.0, width) * factors.scan_cost(ScanCost::Ascending);
    let row_cost = match path.index {
        None => scan(width),
        Some(_) if is_covering(source, path) => scan(32.0),
        Some(_) => scan(32.0) + cost::fetch(1.0, width) + misses,
    };
    (cost::fetch(1.0, 0.0) * factors.scan_cost(ScanCost::Seek) + misses, row_cost)
}

/// The one table of an inner side.
pub(crate) fn table_of(inner: &Logical) -> Option<&DataSource> {
    let rows = if let Logical::Aggregation(agg) = inner { &agg.child } else { inner };
    if let Logical::DataSource(source) = rows { Some(source) } else { None }
}

/// A way to look up the rows of a table of the inner side.
struct Way<'k> {
    table: &'k Logical,
    /// The table with the partitions that its conditions leave.
    source: Cow<'k, DataSource>,
    path: Path,
    /// For the leading columns of the path's key.
    values: Vec<Expr>,
    priced: Lookup,
}

/// A column of a table of the inner side, and what it has to equal.
struct Pair<'k> {
    table: &'k Logical,
    column: u64,
    outer: &'k Expr,
    compared_as: FieldType,
}

impl<'k> Pair<'k> {
    fn of(key: &'k JoinKey, inner_side: &'k Logical, outer_is_left: bool) -> impl Iterator<Item = Self> {
        let (outer, inner) = if outer_is_left { (&key.left, &key.right) } else { (&key.right, &key.left) };
        let column = looked_up_column(inner, key.null_safe);
        let tables = column.map(|column| origins(inner_side, column.unique_id)).unwrap_or_default();
        let compared_as = move || compared_as(outer, key.collation);
        tables.into_iter().map(move |(table, column)| Self {
            table,
            column,
            outer,
            compared_as: compared_as(),
        })
    }
}

/// The column that one side of an equality could be looked up by. An integer is cast where the other side is a text.
pub(crate) fn looked_up_column(side: &Expr, null_safe: bool) -> Option<&ColumnRef> {
    let Expr::Column(column) = integer_below_cast(side).unwrap_or(side) else { return None };
    // NULL is never looked up.
    (!null_safe || column.field_type.is_not_null()).then_some(column)
}

/// The type of a value in an equality of this collation.
pub(crate) fn compared_as(value: &Expr, collation: Collation) -> FieldType {
    let own = value.field_type();
    if own.is_string() { own.with_collation(collation) } else { own }
}

/// Values for the leading columns of a path's key, over the outer columns; `None` if all would be constants.
fn lookup_keys(path: &Path, pairs: &[Pair<'_>], source: &DataSource, ctx: &EvalContext) -> Option<Vec<Expr>> {
    let mut lookup = Vec::new();
    let mut joined = 0;
    for (_, column) in &path.key {
        if column.length >= 0 {
            break;
        }
        let pair = pairs
            .iter()
            .find(|pair| pair.column == column.unique_id && finds_all(&pair.compared_as, &column.field_type));
        if let Some(pair) = pair {
            lookup.push(as_key(pair.outer.clone(), &column.field_type));
            joined += 1;
            // A large double stands for a range of integers, behind which no column counts.
            if column.field_type.is_integer() && !pair.compared_as.is_integer() {
                break;
            }
        } else if let Some(value) = constant_key(column, source, ctx) {
            lookup.push(value);
        } else {
            break;
        }
    }
    // Trailing constants are better left to the filter if no joined column follows; they do no harm either.
    (joined > 0).then_some(lookup)
}

/// A value of the same kind as the key column. Narrower types need no cast: what does not fit finds nothing, while a
/// cast would cut it to something that might.
fn as_key(value: Expr, to: &FieldType) -> Expr {
    let from = value.field_type_ref();
    if to.is_integer() && from.is_integer() && from.is_unsigned() != to.is_unsigned() {
        let wide = if to.is_unsigned() { FieldType::uint() } else { FieldType::int() };
        return build_cast(value, wide);
    }
    // Equal keys are looked up once: equal to the index, that is.
    in_collation(value, to.collation)
}

/// Whether a value that is compared as this type finds all values of a column that equal it. The join drops others.
fn finds_all(value: &FieldType, column: &FieldType) -> bool {
    let (by, own) = (value.collation, column.collation);
    let has_same_bytes =
        || by.is_bin() && by.charset() == own.charset() && (own.pad_space() || !by.pad_space());
    is_same_kind(value, column)
        || (column.is_integer() && value.code == TypeCode::Double)
        || (value.is_time() && matches!(column.code, TypeCode::Date | TypeCode::DateTime))
        || (column.is_string() && value.is_string() && has_same_bytes())
}

/// The value to look up in a column that a condition fixes. The index of an ENUM holds the numbers of its members.
fn constant_key(column: &RangeColumn, source: &DataSource, ctx: &EvalContext) -> Option<Expr> {
    match only_member(column, &source.conditions, ctx) {
        Some((_, member)) => Some(member),
        None => constant_of(column, source).map(|value| as_key(value, &column.field_type)),
    }
}

/// The constant a condition makes a column equal to.
fn constant_of(column: &RangeColumn, source: &DataSource) -> Option<Expr> {
    source.conditions.iter().find_map(|condition| {
        let call = condition.as_call("eq")?;
        let [left, right] = &call.args[..] else { return None };
        [(left, right), (right, left)].into_iter().find_map(|(one, other)| {
            let is_own = matches!(one, Expr::Column(own) if own.unique_id == column.unique_id);
            (is_own
                && other.is_constant()
                && is_same_kind(&compared_as(other, call.collation), &column.field_type))
            .then(|| other.clone())
        })
    })
}

/// Whether values of one type, cast to the other, are equal exactly when the values are.
fn is_same_kind(from: &FieldType, to: &FieldType) -> bool {
    if from.is_string() || to.is_string() {
        return from.is_string() && to.is_string() && from.collation == to.collation;
    }
    if from.is_integer() && to.is_integer() {
        return true;
    }
    from.code == to.code && from.decimals == to.decimals && from.elements == to.elements
}
