//! Ranges over several columns from a list of conditions.
//!
//! Column by column: as long as a column is restricted to points, the next one can restrict further; the first that is
//! not ends the key. Conditions that one column cannot express may still give ranges as alternatives:
//! `(a, b) IN ((1, 2), (3, 4))` is two points.

use tidewater_expr::{EvalContext, Expr};
use tidewater_stats::KeyRange;
use tidewater_types::{Datum, FieldType, TypeCode};

use super::RangeColumn;
use super::condition::{is_column, listed, points, restrict};
use super::interval::{Bound, Interval, intersect_all};

/// More ranges than this are not made from one set of conditions: a further column is left to the filter.
pub(super) const RANGES_MAX: usize = 4096;

/// The same for single keys: each is worth a look, where a scan would read everything between them.
const POINTS_MAX: usize = 1 << 17;

/// A comparison of rows that is written with OR has one operand per column, and a key has at most 16 columns.
const NARROWING_OPERANDS_MAX: usize = 16;

fn ranges_max(are_points: bool) -> usize {
    if are_points { POINTS_MAX } else { RANGES_MAX }
}

/// What conditions say about a key.
#[derive(Clone, Debug)]
pub struct Derived {
    /// Sorted and disjoint; none means that nothing can match.
    pub ranges: Vec<KeyRange>,
    /// For each condition: whether the ranges make use of it.
    pub used: Vec<bool>,
    /// For each condition: whether the ranges say all it says, so that it need not be checked again.
    pub exact: Vec<bool>,
    /// How many leading columns are restricted to points.
    pub point_columns: usize,
}

impl Derived {
    /// Whether every key is inside.
    pub fn is_full(&self) -> bool {
        self.ranges.len() == 1 && self.ranges[0].is_full()
    }
}

/// The ranges of a key of `columns` that `conditions` leave.
pub fn derive(columns: &[RangeColumn], conditions: &[Expr], ctx: &EvalContext) -> Derived {
    if let Some(derived) = derive_listed_rows(columns, conditions, ctx) {
        return derived;
    }
    let derived = derive_conjunction(columns, conditions, ctx);
    if !derived.is_full() {
        return narrow_by_alternatives(derived, columns, conditions, ctx);
    }
    for (position, condition) in conditions.iter().enumerate() {
        if let Some((ranges, is_exact)) = derive_alternatives(columns, condition, ctx) {
            let mut used = vec![false; conditions.len()];
            used[position] = true;
            let mut exact = vec![false; conditions.len()];
            exact[position] = is_exact;
            return Derived { ranges, used, exact, point_columns: 0 };
        }
    }
    derived
}

/// The conjuncts of each alternative of an OR. `(a, b) IN ((1, 2), (3, 4))` has this form after binding.
pub fn listed_rows(condition: &Expr) -> Option<impl ExactSizeIterator<Item = Vec<&Expr>>> {
    condition.as_call("or")?;
    Some(condition.operands("or").into_iter().map(|row| row.operands("and")))
}

/// The ranges of each row of a list such as `(a, b) IN ((1, 2), (3, 4))`. Column by column, all combinations of its
/// values would be read and locked. The list remains a filter.
fn derive_listed_rows(columns: &[RangeColumn], conditions: &[Expr], ctx: &EvalContext) -> Option<Derived> {
    if columns.len() < 2 {
        return None;
    }
    let reads = |condition: &Expr, column: &RangeColumn| condition.contains(&|part| is_column(part, column));
    let is_row = |row: &[&Expr]| {
        row.len() > 1
            && row.iter().all(|part| part.as_call("eq").is_some())
            && columns.iter().filter(|column| row.iter().any(|part| reads(part, column))).count() > 1
    };
    let is_list = |own: &Expr| listed_rows(own).is_some_and(|mut rows| rows.all(|row| is_row(&row)));
    let list = conditions.iter().position(is_list)?;
    let reads_key = |at: usize| columns.iter().any(|column| reads(&conditions[at], column));
    let others: Vec<usize> = (0..conditions.len()).filter(|at| *at != list && reads_key(*at)).collect();
    // They are evaluated again for each row, so they must be cheap and raise no warning.
    let is_plain = |own: &Expr| {
        own.as_call("eq").is_some_and(|call| !call.args.iter().any(|arg| matches!(arg, Expr::Function(_))))
    };
    if !others.iter().all(|at| is_plain(&conditions[*at])) {
        return None;
    }
    let mut used = vec![false; conditions.len()];
    let mut exact: Vec<bool> = (0..conditions.len()).map(|at| others.contains(&at)).collect();
    let (mut ranges, mut point_columns) = (Vec::new(), columns.len());
    for row in listed_rows(&conditions[list])? {
        let conjuncts: Vec<Expr> = others.iter().map(|at| &conditions[*at]).chain(row).cloned().collect();
        let derived = derive_conjunction(columns, &conjuncts, ctx);
        if derived.is_full() {
            return None;
        }
        used[list] |= derived.used[others.len()..].contains(&true);
        for (position, at) in others.iter().enumerate() {
            used[*at] |= derived.used[position];
            exact[*at] &= derived.exact[position] || derived.ranges.is_empty();
        }
        if !derived.ranges.is_empty() {
            point_columns = point_columns.min(derived.point_columns);
        }
        ranges.extend(derived.ranges);
    }
    let derived = Derived { ranges: sorted(ranges, columns), used, exact, point_columns };
    (!derived.is_full()).then_some(derived)
}

/// `a > 1 OR (a = 1 AND b >= 5)` is how keyset pagination and chunking tools resume a scan. Column by column it only
/// yields `a >= 1`; its alternatives also restrict `b`. The condition remains a filter.
fn narrow_by_alternatives(
    mut derived: Derived,
    columns: &[RangeColumn],
    conditions: &[Expr],
    ctx: &EvalContext,
) -> Derived {
    let width = |ranges: &[KeyRange]| {
        ranges.iter().map(|range| range.low.len().max(range.high.len())).max().unwrap_or(0)
    };
    let known_width = width(&derived.ranges);
    if known_width == columns.len() || derived.ranges.len() > NARROWING_OPERANDS_MAX {
        return derived;
    }
    for (position, condition) in conditions.iter().enumerate() {
        if condition.as_call("or").is_some()
            && !derived.exact[position]
            && condition.operands("or").len() <= NARROWING_OPERANDS_MAX
            && let Some((ranges, _)) = derive_alternatives(columns, condition, ctx)
            && width(&ranges) > known_width
            && ranges.len() * derived.ranges.len() <= RANGES_MAX
            && let Some(narrowed) = intersection(&derived.ranges, &ranges, columns)
        {
            (derived.ranges, derived.used[position]) = (narrowed, true);
        }
    }
    derived
}

/// The keys in both lists of sorted, disjoint ranges; `None` if a bound cannot be encoded.
fn intersection(left: &[KeyRange], right: &[KeyRange], columns: &[RangeColumn]) -> Option<Vec<KeyRange>> {
    let types: Vec<FieldType> = columns.iter().map(|column| column.field_type.clone()).collect();
    let encode = |ranges: &[KeyRange]| {
        ranges.iter().map(|range| range.encode(&types).ok()).collect::<Option<Vec<KeyBytes>>>()
    };
    let (left_bytes, right_bytes, mut both) = (encode(left)?, encode(right)?, Vec::new());
    let is_before = |key: &Vec<u8>, end: &Option<Vec<u8>>| end.as_ref().is_none_or(|end| key < end);
    for (range, (start, end)) in left.iter().zip(&left_bytes) {
        for (other, (other_start, other_end)) in right.iter().zip(&right_bytes) {
            if is_before(start, other_end) && is_before(other_start, end) {
                let low = if other_start > start { other } else { range };
                let high =
                    if other_end.as_ref().is_some_and(|key| is_before(key, end)) { other } else { range };
                both.push(KeyRange {
                    high: high.high.clone(),
                    high_inclusive: high.high_inclusive,
                    ..low.clone()
                });
            }
        }
    }
    Some(both)
}

fn derive_conjunction(columns: &[RangeColumn], conditions: &[Expr], ctx: &EvalContext) -> Derived {
    let mut used = vec![false; conditions.len()];
    let mut exact = vec![false; conditions.len()];
    let mut prefixes: Vec<Vec<Datum>> = vec![Vec::new()];
    let mut point_columns = 0;
    for column in columns {
        let Some((allowed, restricting)) = allowed(column, conditions, ctx) else {
            break;
        };
        let (count, all_points) = match &allowed {
            Allowed::Values(values) => (values.len(), true),
            Allowed::Intervals(set) => (set.len(), false),
        };
        if count.saturating_mul(prefixes.len()) > ranges_max(all_points) {
            break;
        }
        for (position, is_exact) in restricting {
            used[position] = true;
            exact[position] = is_exact;
        }
        let values = match allowed {
            Allowed::Values(values) if values.is_empty() => {
                return Derived { ranges: Vec::new(), used, exact, point_columns };
            }
            Allowed::Values(values) => values,
            Allowed::Intervals(set) => {
                let ranges = prefixes
                    .iter()
                    .flat_map(|prefix| set.iter().map(move |interval| range(prefix, interval)));
                let ranges = sorted(ranges.collect(), columns);
                return Derived { ranges, used, exact, point_columns };
            }
        };
        let longer = |prefix: &Vec<Datum>, value: &Datum| [&prefix[..], std::slice::from_ref(value)].concat();
        prefixes = match point_columns {
            0 => values.into_iter().map(|value| vec![value]).collect(),
            _ => {
                prefixes.iter().flat_map(|prefix| values.iter().map(|value| longer(prefix, value))).collect()
            }
        };
        point_columns += 1;
        // Behind a cut value the next column's place is unknown.
        if column.length >= 0 {
            break;
        }
    }
    // Each column's values are in the key's order and differ, and so do their combinations.
    let ranges = if point_columns == 0 {
        vec![KeyRange::full()]
    } else {
        prefixes.into_iter().map(KeyRange::point).collect()
    };
    Derived { ranges, used, exact, point_columns }
}

/// What conditions leave of one column.
enum Allowed {
    Values(Vec<Datum>),
    /// Not all of them are points.
    Intervals(Vec<Interval>),
}

/// With the places of the conditions that restrict the column, and whether each says no more than that.
fn allowed(
    column: &RangeColumn,
    conditions: &[Expr],
    ctx: &EvalContext,
) -> Option<(Allowed, Vec<(usize, bool)>)> {
    let (mut lists, mut sets, mut restricting) = (Vec::new(), Vec::new(), Vec::new());
    for (position, condition) in conditions.iter().enumerate() {
        // An ENUM goes by its members.
        let list = (column.field_type.code != TypeCode::Enum).then(|| listed(condition, column, ctx));
        if let Some(list) = list.flatten() {
            lists.push(list);
            restricting.push((position, column.length < 0));
        } else if let Some(restriction) = restrict(condition, column, ctx) {
            sets.push(restriction.set);
            restricting.push((position, restriction.exact));
        }
    }
    // A list that stands alone may be long, and needs no intervals.
    if restricting.len() == 1
        && let Some(list) = lists.pop()
    {
        return Some((Allowed::Values(list), restricting));
    }
    for list in lists {
        sets.push(points(list, column)?);
    }
    let set = intersect_all(sets)?;
    let allowed = match set.iter().all(Interval::is_point) {
        true => Allowed::Values(set.into_iter().filter_map(|interval| Some(interval.low?.value)).collect()),
        false => Allowed::Intervals(set),
    };
    Some((allowed, restricting))
}

/// The ranges of each alternative of an OR, together, and whether they say all that it says; `None` if one of
/// them has none.
fn derive_alternatives(
    columns: &[RangeColumn],
    condition: &Expr,
    ctx: &EvalContext,
) -> Option<(Vec<KeyRange>, bool)> {
    let alternatives = condition.operands("or");
    if alternatives.len() < 2 {
        return None;
    }
    let (mut ranges, mut all_points, mut exact) = (Vec::new(), true, true);
    for alternative in alternatives {
        let conjuncts: Vec<Expr> = alternative.operands("and").into_iter().cloned().collect();
        let derived = derive_conjunction(columns, &conjuncts, ctx);
        all_points &= derived.ranges.iter().all(KeyRange::is_point);
        exact &= derived.exact.iter().all(|exact| *exact);
        if derived.is_full() || ranges.len() + derived.ranges.len() > ranges_max(all_points) {
            return None;
        }
        ranges.extend(derived.ranges);
    }
    let ranges = sorted(ranges, columns);
    // Values without a place in the key's order leave everything to the filter.
    let exact = exact && !ranges.iter().any(KeyRange::is_full);
    Some((ranges, exact))
}

fn range(prefix: &[Datum], interval: &Interval) -> KeyRange {
    let side = |bound: &Option<Bound>| {
        let mut values = prefix.to_vec();
        match bound {
            Some(bound) => {
                values.push(bound.value.clone());
                (values, bound.inclusive)
            }
            None => (values, true),
        }
    };
    let (low, low_inclusive) = side(&interval.low);
    let (high, high_inclusive) = side(&interval.high);
    KeyRange { low, low_inclusive, high, high_inclusive }
}

/// Where a range's keys start, and where they end.
type KeyBytes = (Vec<u8>, Option<Vec<u8>>);

/// Sorts ranges by where they start and joins those that overlap.
fn sorted(ranges: Vec<KeyRange>, columns: &[RangeColumn]) -> Vec<KeyRange> {
    if ranges.len() < 2 {
        return ranges;
    }
    let types: Vec<FieldType> = columns.iter().map(|column| column.field_type.clone()).collect();
    let mut keyed = Vec::with_capacity(ranges.len());
    for range in &ranges {
        match range.encode(&types) {
            Ok(bytes) => keyed.push((bytes, range.clone())),
            Err(_) => return vec![KeyRange::full()],
        }
    }
    keyed.sort_by(|a, b| a.0.0.cmp(&b.0.0));
    let mut merged: Vec<(KeyBytes, KeyRange)> = Vec::new();
    for (bytes, range) in keyed {
        if let Some((last_bytes, last)) = merged.last_mut() {
            let overlaps = last_bytes.1.as_ref().is_none_or(|end| bytes.0 < *end);
            if overlaps {
                let later = match (&last_bytes.1, &bytes.1) {
                    (None, _) => false,
                    (_, None) => true,
                    (Some(last), Some(next)) => next > last,
                };
                if later {
                    last_bytes.1 = bytes.1;
                    last.high = range.high;
                    last.high_inclusive = range.high_inclusive;
                }
                continue;
            }
        }
        merged.push((bytes, range));
    }
    merged.into_iter().map(|(_, range)| range).collect()
}
