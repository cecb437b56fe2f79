//! How many rows a logical plan gives, and how many of them a condition keeps.

mod groups;
mod spans;
mod table;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tidewater_codec::ColumnId;
use tidewater_expr::{AggregateFunction, ColumnRef, EvalContext, Expr};
use tidewater_plan::{JoinKind, KeyRange, ScanColumn};
use tidewater_stats::{
    DEFAULT_SELECTIVITY, JoinedColumn, PSEUDO_EQUAL_RATE, PSEUDO_LESS_RATE, TableStats, equal_share,
};
use tidewater_types::{Datum, FieldType, TypeCode, deeper};

use crate::expr_tools::{as_call, column_ids, covered_by};
use crate::logical::{DataSource, Join, Logical};
use crate::rules::is_padding_test;

pub(crate) use table::{FOUND_SHARE, restrictions, source_selectivity};

/// So many rounds are expected of a recursion, each with as many rows as the first.
const ROUNDS_EXPECTED: f64 = 10.0;

/// Rows expected in each round.
pub(crate) const ROUND_ROWS_EXPECTED: f64 = 100.0;

/// NOT EXISTS is mostly asked where some rows have no match, whatever the numbers of keys say.
const UNMATCHED_MIN: f64 = 0.1;

/// Of an OR of more alternatives than this, the first ones stand for all.
const ALTERNATIVES_MAX: usize = 256;

/// What is computed from a column, as a prefix or a remainder is, mostly has far fewer values than the column.
const COMPUTED_VALUES_MAX: f64 = 200.0;

/// Estimates, with what is known of the columns noted on the way.
pub(crate) struct Estimator<'a> {
    pub(crate) eval: &'a EvalContext,
    /// Distinct values by column id.
    ndv: BTreeMap<u64, f64>,
    /// The analyzed table and its column that a column's values come from.
    origins: BTreeMap<u64, (Arc<TableStats>, ColumnId)>,
    /// The same for columns above operators that may change how frequent the values are.
    spans: BTreeMap<u64, (Arc<TableStats>, ColumnId)>,
    /// Columns with extended statistics, and how many different combinations they have.
    combinations: Vec<(Vec<u64>, f64)>,
    /// Rows by the address of the node. A plan must not change while its estimator is in use.
    rows: RefCell<HashMap<*const Logical, f64>>,
}

impl<'a> Estimator<'a> {
    pub(crate) fn new(eval: &'a EvalContext) -> Self {
        Estimator {
            eval,
            ndv: BTreeMap::new(),
            origins: BTreeMap::new(),
            combinations: Vec::new(),
            spans: BTreeMap::new(),
            rows: RefCell::default(),
        }
    }

    /// For a finished plan, whose nodes are each estimated once.
    pub(crate) fn of_finished(plan: &Logical, eval: &'a EvalContext) -> Self {
        let mut estimator = Estimator::new(eval);
        estimator.note_columns(plan);
        estimator
    }

    /// Takes a node of a finished plan to give so many rows, before anything above it is estimated.
    pub(crate) fn assume_rows(&self, plan: &Logical, rows: f64) {
        self.rows.borrow_mut().insert(std::ptr::from_ref(plan), rows);
    }

    /// Notes the distinct values of all columns below.
    pub(crate) fn note_columns(&mut self, plan: &Logical) {
        for child in plan.children() {
            deeper(|| self.note_columns(child));
        }
        match plan {
            Logical::DataSource(source) => {
                for (scan, column) in source.all_columns.iter() {
                    let ndv = source_ndv(source, scan);
                    self.ndv.insert(column.unique_id, ndv);
                }
                // Several partitions together have neither frequent values nor combinations.
                let stats =
                    if source.stats.partitions.is_empty() { &source.stats } else { &source.table_stats };
                for extended in &stats.extended {
                    let shown = |id: &ColumnId| {
                        let stored = source.table.info.columns.iter().find(|own| own.id == *id)?;
                        Some(source.column(&ScanColumn::Column(stored.offset))?.unique_id)
                    };
                    let ids: Option<_> = extended.group.columns.iter().map(shown).collect();
                    self.combinations.extend(ids.map(|ids| (ids, extended.values.ndv)));
                }
                for (scan, column) in source.columns.iter().filter(|_| !source.stats.pseudo) {
                    if let ScanColumn::Column(offset) = scan {
                        let origin = (Arc::clone(stats), source.table.info.columns[*offset].id);
                        self.origins.insert(column.unique_id, origin);
                    }
                }
            }
            Logical::Projection { exprs, schema, .. } => {
                for (expr, column) in exprs.iter().zip(schema) {
                    self.inherit_span(expr, column);
                    let ndv = self.expr_ndv(expr);
                    if let Some(ndv) = ndv {
                        self.ndv.insert(column.unique_id, ndv);
                    }
                }
            }
            Logical::Expand(expand) => {
                for (expr, column) in &expand.keys {
                    if let Some(ndv) = self.expr_ndv(expr) {
                        self.ndv.insert(column.unique_id, ndv + 1.0);
                    }
                }
                self.ndv.insert(expand.kept.unique_id, 1.0);
            }
            Logical::Aggregation(agg) => {
                for (call, column) in &agg.aggregates {
                    use AggregateFunction::{FirstRow, Max, Min};
                    if let (FirstRow | Min | Max, [value]) = (call.function, &call.args[..])
                        && let Some(ndv) = self.expr_ndv(value)
                    {
                        self.ndv.insert(column.unique_id, ndv);
                    }
                }
                for (expr, column) in &agg.group_by {
                    self.inherit_span(expr, column);
                    // In groups no value is more frequent than another.
                    self.origins.remove(&column.unique_id);
                    if let Some(ndv) = self.expr_ndv(expr) {
                        self.ndv.insert(column.unique_id, ndv);
                    }
                }
            }
            Logical::WorkingTable { ndv, .. } => self.ndv.extend(ndv.iter().copied()),
            Logical::Union { children, schema } => {
                let operands = Vec::from_iter(children.iter().map(Logical::schema));
                for (position, column) in schema.iter().enumerate() {
                    let own = Vec::from_iter(operands.iter().filter_map(|operand| operand.get(position)));
                    // Operands with overlapping ranges, such as sales and returns, mostly have the same values.
                    let is_shared = self.spans_overlap(&own);
                    let counts = own.iter().filter_map(|own| self.column_ndv(own.unique_id));
                    let ndv = counts.reduce(|all, own| if is_shared { all.max(own) } else { all + own });
                    self.ndv.extend(ndv.map(|ndv| (column.unique_id, ndv)));
                    if is_shared {
                        self.inherit_span(&Expr::Column(own[0].clone()), column);
                    }
                }
            }
            _ => {}
        }
    }

    fn expr_ndv(&self, expr: &Expr) -> Option<f64> {
        match expr {
            Expr::Column(column) => self.ndv.get(&column.unique_id).copied(),
            Expr::Literal { .. } => Some(1.0),
            Expr::Function(call) => {
                let known: Vec<f64> =
                    column_ids(expr).iter().filter_map(|id| self.ndv.get(id).copied()).collect();
                let all = known.iter().copied().fold(1.0, f64::max);
                // Parts of a date have few values.
                Some(match call.function.name {
                    "year" => all.min(20.0),
                    "month" => all.min(12.0),
                    "extract" => all.min(20.0),
                    _ => all,
                })
            }
            _ => None,
        }
    }

    /// The rows a plan gives.
    pub(crate) fn rows(&self, plan: &Logical) -> f64 {
        let (known, place) = (&self.rows, std::ptr::from_ref(plan));
        if let Some(rows) = known.borrow().get(&place) {
            return *rows;
        }
        let rows = deeper(|| self.rows_here(plan));
        known.borrow_mut().insert(place, rows);
        rows
    }

    fn rows_here(&self, plan: &Logical) -> f64 {
        match plan {
            Logical::DataSource(source) => self.source_rows(source),
            Logical::Selection { child, conditions } => {
                let shares = conditions.iter().map(|condition| self.selectivity_above(child, condition));
                self.rows(child) * shares.product::<f64>()
            }
            Logical::Projection { child, .. } | Logical::Sort { child, .. } | Logical::Lock { child, .. } => {
                self.rows(child)
            }
            Logical::Aggregation(agg) => {
                let keys: Vec<&Expr> = agg.group_by.iter().map(|(expr, _)| expr).collect();
                self.groups(&agg.child, &keys)
            }
            Logical::Join(join) => self.join_rows(join, self.rows(&join.left), self.rows(&join.right)),
            Logical::Union { children, .. } => children.iter().map(|child| self.rows(child)).sum(),
            Logical::TopN { child, offset, count, .. } | Logical::Limit { child, offset, count } => {
                (self.rows(child) - *offset as f64).clamp(0.0, *count as f64)
            }
            Logical::Expand(expand) => self.rows(&expand.child) * (expand.keys.len() + 1) as f64,
            Logical::Recursion(recursion) => self.rows(&recursion.first) * ROUNDS_EXPECTED,
            Logical::WorkingTable { rows, .. } => *rows,
            Logical::With(with) => self.rows(&with.child),
            Logical::Window(window) => self.rows(&window.child),
            Logical::Generate(generate) => self.rows(&generate.child) * generate.function.expected_rows(),
            Logical::Dual { rows, .. } => *rows as f64,
            Logical::MaxOneRow { .. } => 1.0,
        }
    }

    /// The groups that rows fall into.
    pub(crate) fn group_rows(&self, keys: &[&Expr], rows: f64) -> f64 {
        if keys.is_empty() {
            return 1.0;
        }
        let is_among =
            |key: &Expr, ids: &[u64]| matches!(key, Expr::Column(own) if ids.contains(&own.unique_id));
        let are_keys = |ids: &[u64]| ids.iter().all(|id| keys.iter().any(|key| is_among(key, &[*id])));
        let counted =
            self.combinations.iter().filter(|(ids, _)| are_keys(ids)).max_by_key(|(ids, _)| ids.len());
        let others = keys.iter().filter(|key| counted.is_none_or(|(ids, _)| !is_among(key, ids)));
        let others = others.map(|key| self.expr_ndv(key).unwrap_or(rows * DEFAULT_SELECTIVITY).max(1.0));
        let groups = damped_product(counted.map(|(_, ndv)| *ndv).into_iter().chain(others));
        let largest = keys.iter().filter_map(|key| self.expr_ndv(key)).fold(1.0, f64::max);
        groups.max(largest).min(rows).max(if rows > 0.0 { 1.0 } else { 0.0 })
    }

    /// The rows of a join of sides with so many.
    pub(crate) fn join_rows(&self, join: &Join, left: f64, right: f64) -> f64 {
        match join.rows_per_pair {
            Some(share) => left.max(1.0) * right.max(1.0) * share,
            None if join.kind == JoinKind::RightOuter => {
                (left * self.join_selectivity(join)).max(1.0) * right
            }
            None => left * self.rows_per_left_row(join, right),
        }
    }

    /// What a join whose right side has so many rows gives for each row of its left side.
    pub(crate) fn rows_per_left_row(&self, join: &Join, right: f64) -> f64 {
        match join.kind {
            JoinKind::Inner | JoinKind::RightOuter => right * self.join_selectivity(join),
            JoinKind::LeftOuter => (right * self.join_selectivity(join)).max(1.0),
            JoinKind::Semi => self.matched_share(join, right).unwrap_or(DEFAULT_SELECTIVITY),
            JoinKind::AntiSemi => self.unmatched_share(join, right),
            JoinKind::LeftOuterSemi | JoinKind::AntiLeftOuterSemi => 1.0,
        }
    }

    /// The share of a plan's rows that a condition keeps. Statistics do not count the NULLs that an outer join adds.
    fn selectivity_above(&self, plan: &Logical, condition: &Expr) -> f64 {
        match plan {
            Logical::Join(join) if is_padding_test(condition, join) => {
                let padded = self.rows(&join.left) * self.unmatched_share(join, self.rows(&join.right));
                (padded / self.rows(plan).max(1.0)).min(1.0)
            }
            _ => self.selectivity(condition),
        }
    }

    /// The fraction of left rows without a match, if the right input has `right` rows.
    fn unmatched_share(&self, join: &Join, right: f64) -> f64 {
        self.matched_share(join, right).map_or(DEFAULT_SELECTIVITY, |share| (1.0 - share).max(UNMATCHED_MIN))
    }

    /// The share of left rows whose key is among those of so many right rows, if the keys' values were counted.
    fn matched_share(&self, join: &Join, right: f64) -> Option<f64> {
        let equalities = join.equalities();
        let keys = equalities.iter().map(|(left, right, ..)| (left, right));
        let shares = keys.chain(join.null_aware.iter().map(|(left, right)| (left, right))).filter_map(
            |(own, other)| {
                let (own_ndv, other_ndv) = (self.expr_ndv(own)?.max(1.0), self.expr_ndv(other)?.max(1.0));
                let origin =
                    if let Expr::Column(column) = other { self.origins.get(&column.unique_id) } else { None };
                let found = match origin {
                    // A value is gone when all of its rows are filtered out.
                    Some((stats, _)) if right < stats.row_count => {
                        other_ndv * (1.0 - (1.0 - right / stats.row_count).powf(stats.row_count / other_ndv))
                    }
                    _ => other_ndv.min(right),
                };
                Some(found.max(1.0) / own_ndv.max(other_ndv))
            },
        );
        let others = join.conditions.len().saturating_sub(equalities.len());
        Some(shares.reduce(f64::min)?.min(1.0) * DEFAULT_SELECTIVITY.powi(others as i32))
    }

    /// The share of all combinations of rows in which these columns are equal; `None` if nothing is known of one.
    pub(crate) fn equal_share(&self, columns: &[&ColumnRef]) -> Option<f64> {
        let first = &columns.first()?.field_type;
        let joined = |column: &&ColumnRef| {
            let own = &column.field_type;
            let has_same_keys = match own.is_integer() {
                true => first.is_integer() && own.is_unsigned() == first.is_unsigned(),
                false if own.is_string() => first.is_string() && own.collation == first.collation,
                false => (own.code, own.length, own.decimals) == (first.code, first.length, first.decimals),
            };
            let origin = self.origins.get(&column.unique_id).filter(|_| has_same_keys);
            let stats = origin.and_then(|(stats, id)| stats.columns.get(id));
            Some(JoinedColumn { ndv: self.column_ndv(column.unique_id)?, stats })
        };
        Some(equal_share(&columns.iter().map(joined).collect::<Option<Vec<_>>>()?))
    }

    /// The share of pairs that fulfil a join's conditions. Equalities with all columns of a key count as one.
    fn join_selectivity(&self, join: &Join) -> f64 {
        let product = self.conjunction_selectivity(&join.conditions);
        let equalities = join.equalities();
        // The rows of a product are no references to a key: most of its pairs have no match.
        let is_product = |side: &Logical| matches!(side, Logical::Join(own) if own.conditions.is_empty());
        if equalities.len() < 2 || is_product(&join.left) || is_product(&join.right) {
            return product;
        }
        let mut least = product;
        for (side, is_left) in [(&join.left, true), (&join.right, false)] {
            let joined = equalities
                .iter()
                .filter_map(|(left, right, _, _)| match if is_left { left } else { right } {
                    Expr::Column(column) => Some(column.unique_id),
                    _ => None,
                })
                .collect();
            let keys = match (side.projected_table(), side) {
                (Some(source), _) => source.stats.row_count,
                (None, Logical::Aggregation(_)) => self.rows(side),
                _ => continue,
            };
            if side.unique_keys().iter().any(|key| key.is_subset(&joined)) {
                let others: Vec<Expr> = join
                    .conditions
                    .iter()
                    .enumerate()
                    .filter(|(position, _)| !equalities.iter().any(|(_, _, _, at)| at == position))
                    .map(|(_, condition)| condition.clone())
                    .collect();
                let by_key = self.conjunction_selectivity(&others) / keys.max(1.0);
                least = least.max(by_key);
            }
        }
        least
    }

    fn source_rows(&self, source: &DataSource) -> f64 {
        source_selectivity(source, &source.conditions, self) * source.stats.row_count
    }

    /// The share of rows that fulfil all conditions.
    pub(crate) fn conjunction_selectivity(&self, conditions: &[Expr]) -> f64 {
        conditions.iter().map(|condition| self.selectivity(condition)).product()
    }

    /// The share of rows a condition keeps, without looking at a table's histograms.
    pub(crate) fn selectivity(&self, condition: &Expr) -> f64 {
        match crate::expr_tools::truth(condition) {
            Some(true) => return 1.0,
            Some(false) => return 0.0,
            None => {}
        }
        let Some((name, args)) = as_call(condition) else {
            return DEFAULT_SELECTIVITY;
        };
        match (name, args) {
            ("and", _) => {
                condition.operands("and").into_iter().map(|operand| self.selectivity(operand)).product()
            }
            ("or", _) => any_of(&condition.operands("or"), |operand| self.selectivity(operand)),
            ("not", [arg]) => 1.0 - deeper(|| self.selectivity(arg)),
            ("eq" | "nulleq", [left, right]) => {
                if let ("eq", Expr::Column(left), Expr::Column(right)) = (name, left, right)
                    && let Some(share) = self.equal_share(&[left, right])
                {
                    return share;
                }
                let ndv = |expr: &Expr| if column_ids(expr).is_empty() { None } else { self.expr_ndv(expr) };
                match (ndv(left), ndv(right)) {
                    (Some(left), Some(right)) => 1.0 / left.max(right).max(1.0),
                    (Some(_), None) => self.share_of_value(left),
                    (None, Some(_)) => self.share_of_value(right),
                    (None, None) => 1.0 / PSEUDO_EQUAL_RATE,
                }
            }
            ("lt" | "le" | "gt" | "ge", _) => 1.0 / PSEUDO_LESS_RATE,
            ("in", [left, list @ ..]) => (self.share_of_value(left) * list.len() as f64).min(1.0),
            ("isnull", [Expr::Column(column)]) => {
                self.null_share(column.unique_id).max(1.0 / PSEUDO_EQUAL_RATE)
            }
            ("isnull", _) => 1.0 / PSEUDO_EQUAL_RATE,
            // An empty field of a search form.
            ("like", [_, Expr::Literal { value: Datum::Bytes(pattern), .. }, ..])
                if matches!(pattern.as_slice(), b"%" | b"%%") =>
            {
                1.0
            }
            ("like", _) => 0.1,
            _ => DEFAULT_SELECTIVITY,
        }
    }

    /// The share of rows in which an expression has one given value.
    fn share_of_value(&self, expr: &Expr) -> f64 {
        let is_column = |expr: &Expr| matches!(expr, Expr::Column(_));
        let keeps_values = is_column(expr)
            || matches!(as_call(expr), Some(("cast" | "lower" | "upper", [inner])) if is_column(inner));
        let most = if keeps_values { PSEUDO_EQUAL_RATE * 1000.0 } else { COMPUTED_VALUES_MAX };
        1.0 / self.expr_ndv(expr).map_or(PSEUDO_EQUAL_RATE, |ndv| ndv.clamp(1.0, most))
    }

    /// The share of a condition between inputs with these columns. Of an OR each input has checked its own part
    /// already, which must not count twice.
    pub(crate) fn share_between<'c>(
        &self,
        condition: &Expr,
        inputs: impl Iterator<Item = &'c BTreeSet<u64>>,
    ) -> f64 {
        let share = self.selectivity(condition);
        if condition.as_call("or").is_none() {
            return share;
        }
        let alternatives = condition.operands("or");
        let own_part = |ids: &BTreeSet<u64>| {
            any_of(&alternatives, |alternative| {
                let parts = alternative.operands("and").into_iter();
                parts.filter(|part| covered_by(part, ids)).map(|part| self.selectivity(part)).product()
            })
        };
        (share / inputs.map(own_part).product::<f64>().max(f64::MIN_POSITIVE)).min(1.0)
    }

    pub(crate) fn eval(&self) -> &'a EvalContext {
        self.eval
    }

    /// The share of NULLs in a column of an analyzed table; otherwise 0.
    pub(crate) fn null_share(&self, id: u64) -> f64 {
        let Some((table, column)) = self.origins.get(&id) else { return 0.0 };
        table.columns.get(column).map_or(0.0, |own| (own.null_count / table.row_count.max(1.0)).min(1.0))
    }

    /// The distinct values of a column.
    pub(crate) fn column_ndv(&self, id: u64) -> Option<f64> {
        self.ndv.get(&id).copied()
    }
}

pub(crate) fn source_ndv(source: &DataSource, scan: &ScanColumn) -> f64 {
    let rows = source.stats.row_count.max(1.0);
    match scan {
        ScanColumn::RowId => rows,
        ScanColumn::Partition => source.table.info.physical_tables().count() as f64,
        ScanColumn::Column(offset) => {
            let info = &source.table.info;
            let unique = info.handle_column().is_some_and(|column| column.offset == *offset)
                || info.public_indices().any(|index| {
                    index.unique && index.columns.len() == 1 && index.columns[0].offset == *offset
                });
            source.stats.ndv(info.columns[*offset].id, unique)
        }
    }
}

/// Keys correlate: each further one counts for less (as TiDB and SQL Server do, by roots).
fn damped_product(values: impl IntoIterator<Item = f64>) -> f64 {
    (1u32..).zip(values).map(|(position, ndv)| ndv.powf(1.0 / f64::from(position))).product()
}

/// The share of rows that fulfil one of the alternatives, as if these were independent.
fn any_of(alternatives: &[&Expr], share: impl Fn(&Expr) -> f64) -> f64 {
    let looked_at = alternatives.len().min(ALTERNATIVES_MAX);
    let none: f64 = alternatives[..looked_at].iter().map(|alternative| 1.0 - share(alternative)).product();
    1.0 - none.max(0.0).powf(alternatives.len() as f64 / looked_at.max(1) as f64)
}

/// Converts the TIMESTAMP bounds of ranges to UTC, in which statistics describe them.
pub(crate) fn as_stored<'r>(
    mut ranges: Cow<'r, [KeyRange]>,
    types: &[FieldType],
    eval: &EvalContext,
) -> Cow<'r, [KeyRange]> {
    for (position, _) in types.iter().enumerate().filter(|(_, own)| own.code == TypeCode::Timestamp) {
        for bound in ranges.to_mut().iter_mut().flat_map(|range| [&mut range.low, &mut range.high]) {
            if let Some(Datum::Time(time)) = bound.get_mut(position) {
                *time = eval.time_zone().local_to_timestamp(*time).unwrap_or(*time);
            }
        }
    }
    ranges
}
