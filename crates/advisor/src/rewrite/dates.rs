//! Conditions on a function of a date column, written as conditions on the column itself.

use tidewater_expr::EvalContext;
use tidewater_parser::ast::{BinaryOp, Expr, TypeName};
use tidewater_types::{IntervalUnit, TypeCode};

use super::syntax::{Test, evaluated, flipped, integer, is_constant, is_literal, parsed, quoted, string};

const ZERO_DATES: &str = "The rows are the same, unless the column holds dates with a zero month or day.";
const CLOCK_CHANGES: &str = "The rows are the same, except near a change to or from daylight saving time.";

/// The first moment at which a function is at least some value, and the first at which it is greater.
type Bounds = (String, String);

/// Returns a condition on `column`, and how it differs. `subject` contains no other column.
pub(super) fn rewrite(
    subject: &Expr,
    test: Test<'_>,
    column: &str,
    eval: &EvalContext,
) -> Option<(String, &'static str)> {
    let days = |test: Test<'_>| range(test, column, &|value| day(value, eval));
    let sql = match (subject, test) {
        (Expr::Column(_), Test::Like(pattern)) => {
            let (start, next) =
                period(string(pattern)?.strip_suffix('%')?.trim_end_matches(['-', ' ']), eval)?;
            format!("{column} >= {start} AND {column} < {next}")
        }
        (_, Test::Like(_)) => return None,
        (Expr::Cast { expr, to, .. }, _)
            if to.name == TypeName::Date && matches!(**expr, Expr::Column(_)) =>
        {
            days(test)?
        }
        (Expr::Function(call), _) if call.schema.is_none() => {
            match (call.name.as_str(), &call.args[..], test) {
                ("date", [Expr::Column(_)], _) => days(test)?,
                ("year", [Expr::Column(_)], _)
                | ("extract", [Expr::Unit(IntervalUnit::Year), Expr::Column(_)], _) => {
                    range(test, column, &|value| year(value, eval))?
                }
                ("date_format", [Expr::Column(_), format], _) => {
                    let formats = [("%Y", 4), ("%Y-%m", 7), ("%Y-%m-%d", 10)];
                    let (_, length) = formats.into_iter().find(|(own, _)| Some(*own) == string(format))?;
                    range(test, column, &|value| {
                        period(string(value).filter(|text| text.len() == length)?, eval)
                    })?
                }
                ("datediff", [from, Expr::Column(_)], Test::Compare(op, count)) => {
                    let date = parsed(&format!("DATE({from}) - INTERVAL {} DAY", integer(count, eval)?))?;
                    days(Test::Compare(flipped(op), &date))?
                }
                ("datediff", [Expr::Column(_), from], Test::Compare(op, count)) => {
                    let date = parsed(&format!("DATE({from}) + INTERVAL {} DAY", integer(count, eval)?))?;
                    days(Test::Compare(op, &date))?
                }
                (name @ ("date_add" | "date_sub"), [Expr::Column(_), interval], _)
                    if is_fixed_length(interval, eval) =>
                {
                    let inverse = if name == "date_add" { "date_sub" } else { "date_add" };
                    test.sql(column, &|value| {
                        let shifted = Expr::call(inverse, vec![value.clone(), interval.clone()]);
                        evaluated(&shifted, eval).map(|_| shifted.to_string())
                    })?
                }
                ("unix_timestamp", [Expr::Column(_)], _) => {
                    // Outside of this range, UNIX_TIMESTAMP returns 0.
                    let is_in_range = |text: String| text.parse::<u32>().is_ok_and(|secs| secs > 0);
                    let time = |value: &Expr| {
                        is_in_range(evaluated(value, eval)?.0).then(|| format!("FROM_UNIXTIME({value})"))
                    };
                    return Some((test.sql(column, &time)?, CLOCK_CHANGES));
                }
                _ => return None,
            }
        }
        _ => return None,
    };
    Some((sql, ZERO_DATES))
}

/// Adding months cannot be undone: several days lead to the last day of February.
fn is_fixed_length(interval: &Expr, eval: &EvalContext) -> bool {
    use IntervalUnit::{Day, Hour, Minute, Second, Week};
    matches!(interval, Expr::Interval { value, unit: Second | Minute | Hour | Day | Week }
        if integer(value, eval).is_some())
}

fn range(test: Test<'_>, column: &str, bounds: &dyn Fn(&Expr) -> Option<Bounds>) -> Option<String> {
    let between = |low: &Expr, high: &Expr| {
        Some(format!("{column} >= {} AND {column} < {}", bounds(low)?.0, bounds(high)?.1))
    };
    Some(match test {
        Test::Compare(BinaryOp::Eq, value) => between(value, value)?,
        Test::Compare(BinaryOp::Lt, value) => format!("{column} < {}", bounds(value)?.0),
        Test::Compare(BinaryOp::Le, value) => format!("{column} < {}", bounds(value)?.1),
        Test::Compare(BinaryOp::Gt, value) => format!("{column} >= {}", bounds(value)?.1),
        Test::Compare(BinaryOp::Ge, value) => format!("{column} >= {}", bounds(value)?.0),
        Test::Between(low, high) => between(low, high)?,
        Test::In(list) => {
            list.iter().map(|value| between(value, value)).collect::<Option<Vec<_>>>()?.join(" OR ")
        }
        Test::Compare(..) | Test::Like(_) => return None,
    })
}

fn day(value: &Expr, eval: &EvalContext) -> Option<Bounds> {
    let (_, field_type) = evaluated(value, eval)?;
    if !field_type.is_time() && !field_type.is_string() {
        return None;
    }
    let (start, next) = if field_type.code == TypeCode::Date {
        (format!("({value})"), format!("({value}) + INTERVAL 1 DAY"))
    } else {
        // A date is at least a time of day only from the next day on.
        let start = format!("DATE(({value}) - INTERVAL 1 MICROSECOND) + INTERVAL 1 DAY");
        (start, format!("DATE({value}) + INTERVAL 1 DAY"))
    };
    let dates = (literal(&start, eval)?, literal(&next, eval)?);
    Some(if is_literal(value) { dates } else { (start, next) })
}

fn year(value: &Expr, eval: &EvalContext) -> Option<Bounds> {
    let (text, field_type) = evaluated(value, eval)?;
    let dates = period(&text, eval).filter(|_| text.len() == 4)?;
    if is_literal(value) {
        return Some(dates);
    }
    (is_constant(value) && !field_type.is_string())
        .then(|| (format!("MAKEDATE({value}, 1)"), format!("MAKEDATE(({value}) + 1, 1)")))
}

/// The bounds of `2024`, `2024-03` or `2024-03-05`.
fn period(text: &str, eval: &EvalContext) -> Option<Bounds> {
    let (rest, unit) = match text.len() {
        4 => ("-01-01", "YEAR"),
        7 => ("-01", "MONTH"),
        10 => ("", "DAY"),
        _ => return None,
    };
    let start = quoted(&format!("{text}{rest}"));
    let date = format!("CAST({start} AS DATE)");
    let next = literal(&format!("{date} + INTERVAL 1 {unit}"), eval)?;
    (literal(&date, eval)? == start && !text.starts_with('0')).then_some((start, next))
}

fn literal(sql: &str, eval: &EvalContext) -> Option<String> {
    Some(quoted(&evaluated(&parsed(sql)?, eval)?.0))
}
