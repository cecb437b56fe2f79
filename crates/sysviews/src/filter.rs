//! The part of a query's conditions that a table can use to compute fewer rows.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use tidewater_expr::{EvalContext, Expr};
use tidewater_planner::{ScanColumn, VirtualTableScan};
use tidewater_types::{Collation, Datum, Time, TimeZone, TypeCode};

const SECOND_MICROS: i64 = 1_000_000;
const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;

/// Which rows and columns a scan needs. It never rejects a row that the query would return, but may admit others:
/// the plan checks all conditions again. Column names are matched without regard to case.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Filter {
    conditions: Vec<(String, Condition)>,
    /// `None` means all.
    columns: Option<Vec<String>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum Condition {
    /// The values are sorted by the collation.
    Texts(Collation, Vec<Vec<u8>>),
    /// Sorted.
    Integers(Vec<i128>),
    /// Microseconds since the epoch.
    Times(RangeInclusive<i64>),
}

impl Filter {
    /// Extracts equalities, `IN` lists and time ranges from the conditions of a scan.
    pub fn of_scan(scan: &VirtualTableScan, eval: &EvalContext) -> Self {
        let name = |column: &ScanColumn| match column {
            ScanColumn::Column(offset) => Some(scan.table.info.columns.get(*offset)?.name.to_string()),
            ScanColumn::RowId | ScanColumn::Partition => None,
        };
        // The selection above the scan reports the warnings.
        let mut eval = eval.clone();
        eval.warnings = Default::default();
        let conditions = scan.hints.iter().flat_map(|hint| hint.operands("and")).filter_map(|hint| {
            let (column, condition) = Condition::of(hint, &eval)?;
            Some((name(scan.columns.get(column)?)?, condition))
        });
        Self {
            conditions: conditions.collect(),
            columns: Some(scan.columns.iter().filter_map(name).collect()),
        }
    }

    /// Whether the query uses a column. The others can be left NULL.
    pub fn reads(&self, column: &str) -> bool {
        self.columns.as_ref().is_none_or(|read| read.iter().any(|name| name.eq_ignore_ascii_case(column)))
    }

    /// Whether a row with this value in a text column can match.
    pub fn admits_text(&self, column: &str, value: &str) -> bool {
        self.on(column).all(|condition| condition.admits_text(value.as_bytes()))
    }

    /// Whether a row with this value in an integer column can match.
    pub fn admits_int(&self, column: &str, value: i128) -> bool {
        self.on(column).all(|condition| match condition {
            Condition::Integers(values) => values.binary_search(&value).is_ok(),
            _ => true,
        })
    }

    /// Returns the values of a time column that can match, in microseconds since the epoch.
    pub fn time_range(&self, column: &str) -> RangeInclusive<i64> {
        self.on(column).fold(i64::MIN..=i64::MAX, |range, condition| match condition {
            Condition::Times(own) => *range.start().max(own.start())..=*range.end().min(own.end()),
            _ => range,
        })
    }

    pub(crate) fn admits(&self, column: &str, value: &Datum) -> bool {
        match value {
            Datum::Bytes(text) => self.on(column).all(|condition| condition.admits_text(text)),
            Datum::Int(value) => self.admits_int(column, (*value).into()),
            Datum::UInt(value) => self.admits_int(column, (*value).into()),
            _ => true,
        }
    }

    fn on(&self, column: &str) -> impl Iterator<Item = &Condition> {
        let own = self.conditions.iter().filter(move |(name, _)| name.eq_ignore_ascii_case(column));
        own.map(|(_, condition)| condition)
    }
}

impl Condition {
    /// Recognizes a comparison of a column with constants of its own type. Returns the column's position in the scan.
    fn of(expr: &Expr, eval: &EvalContext) -> Option<(usize, Self)> {
        let Expr::Function(call) = expr else { return None };
        let (column, operator, constants) = match (call.function.name, &call.args[..]) {
            ("eq" | "in", [Expr::Column(column), rest @ ..]) | ("eq", [rest @ .., Expr::Column(column)]) => {
                (column, Comparison::OneOf, rest)
            }
            ("gt" | "ge", [Expr::Column(column), rest @ ..])
            | ("lt" | "le", [rest @ .., Expr::Column(column)]) => (column, Comparison::AtLeast, rest),
            ("lt" | "le", [Expr::Column(column), rest @ ..])
            | ("gt" | "ge", [rest @ .., Expr::Column(column)]) => (column, Comparison::AtMost, rest),
            _ => return None,
        };
        let value = |expr: &Expr| expr.is_constant().then(|| expr.eval_datum(eval).ok())?;
        let values: Vec<Datum> = constants.iter().map(value).collect::<Option<_>>()?;
        let values = values.into_iter().filter(|value| !value.is_null());
        let condition = match (column.field_type.code, operator) {
            (TypeCode::DateTime, _) => {
                let ranges = values.map(|value| match value {
                    Datum::Time(time) => instants(time, &eval.time_zone),
                    _ => None,
                });
                let (starts, ends): (Vec<_>, Vec<_>) = ranges.collect::<Option<_>>()?;
                let (start, end) = (starts.into_iter().min()?, ends.into_iter().max()?);
                Self::Times(match operator {
                    Comparison::OneOf => start..=end,
                    Comparison::AtLeast => start..=i64::MAX,
                    Comparison::AtMost => i64::MIN..=end,
                })
            }
            (TypeCode::LongLong, Comparison::OneOf) => {
                let integers = values.map(|value| match value {
                    Datum::Int(value) => Some(value.into()),
                    Datum::UInt(value) => Some(value.into()),
                    _ => None,
                });
                let mut integers: Vec<i128> = integers.collect::<Option<_>>()?;
                integers.sort_unstable();
                Self::Integers(integers)
            }
            (_, Comparison::OneOf) if column.field_type.is_string() => {
                let texts =
                    values.map(|value| if let Datum::Bytes(text) = value { Some(text) } else { None });
                let mut texts: Vec<Vec<u8>> = texts.collect::<Option<_>>()?;
                texts.sort_by(|one, other| call.collation.compare(one, other));
                Self::Texts(call.collation, texts)
            }
            _ => return None,
        };
        Some((column.index, condition))
    }

    fn admits_text(&self, text: &[u8]) -> bool {
        let Self::Texts(collation, values) = self else { return true };
        values.binary_search_by(|value| collation.compare(value, text)).is_ok()
    }
}

#[derive(Clone, Copy)]
enum Comparison {
    OneOf,
    AtLeast,
    AtMost,
}

/// Bounds the instants that can be displayed as `local`. A local time is ambiguous when daylight saving time ends,
/// and a column may omit fractions of a second.
fn instants(local: Time, zone: &TimeZone) -> Option<(i64, i64)> {
    let local = local.micros_since_epoch()?;
    let [before, after] = [local - DAY_MICROS, local + DAY_MICROS]
        .map(|near| local - i64::from(zone.offset_seconds(near)) * SECOND_MICROS);
    Some((before.min(after), before.max(after) + SECOND_MICROS - 1))
}
