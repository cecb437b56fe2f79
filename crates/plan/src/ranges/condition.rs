//! What one condition says about one column: a set of values.

use tidewater_expr::{EvalContext, Expr, FunctionCall};
use tidewater_types::internal::{floor_of_prefixes, local_part};
use tidewater_types::{Collation, Datum, Decimal, EvalType, FieldType, Time, TypeCode, TypeFlags};

use super::RangeColumn;
use super::interval::{Bound, Interval, Set, intersect_all, union};

/// An index serves `NOT IN` only if the list holds its frequent values, of which there are few.
const EXCLUDED_MAX: usize = 32;

/// A set, and whether it says exactly what the condition says (else the condition must be checked again).
pub(crate) struct Restriction {
    pub(crate) set: Set,
    pub(crate) exact: bool,
}

impl Restriction {
    fn exact(set: Set) -> Option<Self> {
        Some(Restriction { set, exact: true })
    }

    fn nothing() -> Option<Self> {
        Self::exact(Vec::new())
    }
}

/// The restriction of `column` by `condition`; `None` if the condition is of no use for it.
pub(crate) fn restrict(condition: &Expr, column: &RangeColumn, ctx: &EvalContext) -> Option<Restriction> {
    let Expr::Function(call) = condition else {
        // A constant condition is left to the filter.
        return if is_flag(condition, column) { compare("ne", &Datum::Int(0), column) } else { None };
    };
    if column.field_type.code == TypeCode::Enum
        && let Some(members) = super::members::restrict(condition, column, ctx)
    {
        return Some(members);
    }
    match call.function.name {
        "and" => {
            let (mut sets, mut exact) = (Vec::new(), true);
            for operand in condition.operands("and") {
                let restriction = restrict(operand, column, ctx);
                exact &= restriction.as_ref().is_some_and(|restriction| restriction.exact);
                sets.extend(restriction.map(|restriction| restriction.set));
            }
            intersect_all(sets).map(|set| Restriction { set, exact })
        }
        "or" => {
            let (mut intervals, mut exact) = (Vec::new(), true);
            for operand in condition.operands("or") {
                let next = restrict(operand, column, ctx)?;
                intervals.extend(next.set);
                exact &= next.exact;
            }
            Some(Restriction { set: union(intervals), exact })
        }
        "isnull" if is_column(&call.args[0], column) => {
            Restriction::exact(vec![Interval::point(Bound::new(Datum::Null, &column.field_type, true)?)])
        }
        "not" => match &call.args[0] {
            Expr::Function(inner) if inner.function.name == "isnull" && is_column(&inner.args[0], column) => {
                Restriction::exact(vec![Interval::not_null()])
            }
            flag if is_flag(flag, column) => compare("eq", &Datum::Int(0), column),
            list => unlisted(list, column, ctx),
        },
        "eq" | "in" if goes_by_bytes(call, column) => {
            let (operand, values) = call.args.split_first()?;
            let values = match values {
                _ if is_column(operand, column) => values,
                [other] if is_column(other, column) => std::slice::from_ref(operand),
                _ => return None,
            };
            let sets = values.iter().map(|value| same_bytes(constant(value, ctx)?, call.collation, column));
            Some(Restriction { set: union(sets.collect::<Option<Vec<_>>>()?.concat()), exact: false })
        }
        "in" => {
            let set = points(listed(condition, column, ctx)?, column)?;
            Some(Restriction { set, exact: column.length < 0 })
        }
        "like" => like(call, column, ctx),
        name @ ("eq" | "nulleq" | "ne" | "lt" | "le" | "gt" | "ge") if comparable(call, column) => {
            let [left, right] = call.args.as_slice() else {
                return None;
            };
            if is_operand(left, column) {
                compare(name, &constant(right, ctx)?, column)
            } else if is_operand(right, column) {
                compare(flip(name), &constant(left, ctx)?, column)
            } else {
                None
            }
        }
        _ => None,
    }
}

/// The values that an IN list leaves of a column, in the key's order and each once.
pub(super) fn listed(condition: &Expr, column: &RangeColumn, ctx: &EvalContext) -> Option<Vec<Datum>> {
    let call = condition.as_call("in")?;
    if !is_operand(&call.args[0], column) || !comparable(call, column) {
        return None;
    }
    let mut values = Vec::with_capacity(call.args.len() - 1);
    for arg in &call.args[1..] {
        let value = constant(arg, ctx)?;
        if !value.is_null()
            && let Place::Exact(value) = place(&value, &column.field_type)?
        {
            values.push(cut_to_prefix(value, column));
        }
    }
    // Integers have their keys' order, and make the longest lists.
    if column.field_type.is_integer() {
        values.sort_unstable_by_key(whole_number);
        values.dedup_by_key(|value| whole_number(value));
        return Some(values);
    }
    let mut scratch = Vec::new();
    let bounds =
        values.into_iter().map(|value| Bound::encoded_in(&mut scratch, value, &column.field_type, true));
    let mut bounds: Vec<Bound> = bounds.collect::<Option<_>>()?;
    bounds.sort_by(|a, b| a.key.cmp(&b.key));
    bounds.dedup_by(|next, last| next.key == last.key);
    Some(bounds.into_iter().map(|bound| bound.value).collect())
}

/// The values around those of a short IN list. The filter remains, since a NULL in the list rejects all rows.
fn unlisted(list: &Expr, column: &RangeColumn, ctx: &EvalContext) -> Option<Restriction> {
    let own = &column.field_type;
    // A list excludes few rows of a key, whose ranges would only compete with those of better indexes.
    if list.as_call("in")?.args.len() > 1 + EXCLUDED_MAX
        || own.flags.intersects(TypeFlags::PRI_KEY | TypeFlags::UNIQUE_KEY)
        || column.length >= 0
        || !(own.is_integer() || own.is_string())
    {
        return None;
    }
    let (mut set, mut low) = (Vec::new(), Interval::not_null().low);
    for value in listed(list, column, ctx)? {
        let bound = Bound::new(value, own, false)?;
        set.push(Interval { low: low.replace(bound.clone()), high: Some(bound) });
    }
    set.push(Interval { low, high: None });
    Some(Restriction { set, exact: false })
}

/// What [`listed`] gives, as a set.
pub(super) fn points(values: Vec<Datum>, column: &RangeColumn) -> Option<Set> {
    values.into_iter().map(|value| Bound::new(value, &column.field_type, true).map(Interval::point)).collect()
}

/// The operator with its operands swapped.
pub(crate) fn flip(name: &'static str) -> &'static str {
    match name {
        "lt" => "gt",
        "le" => "ge",
        "gt" => "lt",
        "ge" => "le",
        same => same,
    }
}

/// Whether a comparison with this column goes by the index's order.
pub(crate) fn comparable(call: &FunctionCall, column: &RangeColumn) -> bool {
    !column.field_type.is_string()
        || call.collation == column.field_type.collation
        || (column.field_type.collation == Collation::Binary && call.collation.is_binary_comparable())
}

/// Whether a column whose index has weights is compared by its bytes, as in `name = BINARY 'x'`. Texts with the same
/// bytes have the same weights, so the index finds them, among others.
fn goes_by_bytes(call: &FunctionCall, column: &RangeColumn) -> bool {
    column.field_type.is_text() && call.collation.is_bin() && !comparable(call, column)
}

/// Where the texts lie that equal a value by a binary collation.
fn same_bytes(value: Datum, by: Collation, column: &RangeColumn) -> Option<Set> {
    match value {
        // The index tells apart what the comparison does not: spaces at the end.
        Datum::Bytes(text) if by.pad_space() && !column.field_type.collation.pad_space() => {
            beginning_with(by.significant(&text).to_vec(), column)
        }
        value => Some(compare("eq", &value, column)?.set),
    }
}

/// Where the texts with one beginning lie.
fn beginning_with(prefix: Vec<u8>, column: &RangeColumn) -> Option<Set> {
    let Datum::Bytes(prefix) = cut_to_prefix(Datum::Bytes(prefix), column) else { return None };
    let (low, high) = column.field_type.collation.bounds_of_prefix(&prefix);
    Some(vec![Interval {
        low: Some(Bound::new(Datum::Bytes(low), &column.field_type, true)?),
        high: high.and_then(|high| Bound::new(Datum::Bytes(high), &column.field_type, false)),
    }])
}

pub(crate) fn is_column(expr: &Expr, column: &RangeColumn) -> bool {
    matches!(expr, Expr::Column(found) if found.unique_id == column.unique_id)
}

/// Whether a condition is the column itself, and true unless that is 0 or NULL.
fn is_flag(condition: &Expr, column: &RangeColumn) -> bool {
    is_column(condition, column) && column.field_type.is_integer()
}

/// The column, or an integer column as the number that it is to another type: `id = 'undefined'`, `id > 2.5 * ?`.
pub(crate) fn is_operand(expr: &Expr, column: &RangeColumn) -> bool {
    is_column(integer_below_cast(expr).unwrap_or(expr), column)
}

/// The integer that an expression casts to a double, or to a decimal with room for all its values.
pub fn integer_below_cast(expr: &Expr) -> Option<&Expr> {
    let call = expr.as_call("cast")?;
    let (integer, to) =
        (call.args.first().filter(|arg| arg.field_type_ref().is_integer())?, &call.field_type);
    let digits = match integer.field_type_ref() {
        from if from.code == TypeCode::LongLong => 19 + i32::from(from.is_unsigned()),
        _ => 10,
    };
    let has_room = match to.code {
        TypeCode::Double => to.decimals == FieldType::double().decimals,
        TypeCode::NewDecimal => to.length - to.decimals.max(0) >= digits,
        _ => false,
    };
    has_room.then_some(integer)
}

fn constant(expr: &Expr, ctx: &EvalContext) -> Option<Datum> {
    match expr {
        Expr::Literal { value, .. } => Some(value.clone()),
        _ if expr.is_constant() => expr.eval_datum(ctx).ok(),
        _ => None,
    }
}

/// Where a constant lies among the values of a column's type.
enum Place {
    /// It is one.
    Exact(Datum),
    /// Right above this one.
    Above(Datum),
    BelowAll,
    AboveAll,
}

impl Place {
    fn above_if(self, has_fraction: bool) -> Self {
        match self {
            Self::Exact(below) if has_fraction => Self::Above(below),
            place => place,
        }
    }
}

fn compare(name: &str, value: &Datum, column: &RangeColumn) -> Option<Restriction> {
    if value.is_null() {
        return match name {
            "nulleq" => {
                Restriction::exact(vec![Interval::point(Bound::new(Datum::Null, &column.field_type, true)?)])
            }
            _ => Restriction::nothing(),
        };
    }
    // Local times are compared, so these bounds lie before both passes of a repeated hour. A TIMESTAMP of the second
    // pass sorts just after the same time in the first, and would leave nothing between itself and that.
    let value = match (name, value) {
        ("ge" | "lt", Datum::Time(time)) => &Datum::Time(local_part(*time)),
        _ => value,
    };
    let (value, exact) = match place(value, &column.field_type)? {
        Place::Exact(value) => (value, true),
        Place::Above(value) => (value, false),
        Place::BelowAll => {
            return match name {
                "gt" | "ge" | "ne" => Restriction::exact(vec![Interval::not_null()]),
                _ => Restriction::nothing(),
            };
        }
        Place::AboveAll => {
            return match name {
                "lt" | "le" | "ne" => Restriction::exact(vec![Interval::not_null()]),
                _ => Restriction::nothing(),
            };
        }
    };
    if let (Datum::Bytes(text), Ok(length)) = (&value, usize::try_from(column.length))
        && !matches!(name, "eq" | "nulleq")
    {
        return Some(Restriction { set: vec![prefixes_beyond(name, text, length, column)?], exact: false });
    }
    let value = cut_to_prefix(value, column);
    let bound = |inclusive| Bound::new(value.clone(), &column.field_type, inclusive);
    let null = Interval::not_null().low;
    // With a value between two of the type, strict bounds become loose ones.
    let set = match name {
        "eq" | "nulleq" if !exact => Vec::new(),
        "eq" | "nulleq" => vec![Interval::point(bound(true)?)],
        "ne" if !exact => vec![Interval::not_null()],
        "ne" => vec![
            Interval { low: null, high: Some(bound(false)?) },
            Interval { low: Some(bound(false)?), high: None },
        ],
        "gt" => vec![Interval { low: Some(bound(false)?), high: None }],
        "ge" => vec![Interval { low: Some(bound(exact)?), high: None }],
        "lt" => vec![Interval { low: null, high: Some(bound(!exact)?) }],
        "le" => vec![Interval { low: null, high: Some(bound(true)?) }],
        _ => return None,
    };
    // A prefix index cannot tell values apart that agree in the prefix, even if the constant is short.
    Some(Restriction { set, exact: column.length < 0 })
}

/// Where the prefixes of the strings lie that are unequal to a text. A prefix can equal a text that its string exceeds,
/// even a shorter one, as `'Ann '` of `'Ann Lee'` equals `'Ann'`.
fn prefixes_beyond(name: &str, text: &[u8], length: usize, column: &RangeColumn) -> Option<Interval> {
    let collation = column.field_type.collation;
    let bound =
        |text: &[u8], inclusive| Bound::new(Datum::Bytes(text.to_vec()), &column.field_type, inclusive);
    let below = |high| Some(Interval { high, ..Interval::not_null() });
    match name {
        "ne" => Some(Interval::not_null()),
        "gt" | "ge" => {
            Some(Interval { low: Some(bound(floor_of_prefixes(collation, text, length), true)?), high: None })
        }
        // No prefix sorts above its string. A long text is replaced only to keep the key short.
        "lt" | "le" => match prefix_bytes(text, column) {
            end if end == text.len() => below(Some(bound(text, name == "le")?)),
            end => below(collation.bounds_of_prefix(&text[..end]).1.and_then(|high| bound(&high, false))),
        },
        _ => None,
    }
}

fn cut_to_prefix(mut value: Datum, column: &RangeColumn) -> Datum {
    if let Datum::Bytes(bytes) = &mut value {
        bytes.truncate(prefix_bytes(bytes, column));
    }
    value
}

/// How much of a string an entry holds.
fn prefix_bytes(bytes: &[u8], column: &RangeColumn) -> usize {
    let end = match usize::try_from(column.length) {
        Ok(length) if column.field_type.is_binary_string() => Some(length),
        Ok(length) => String::from_utf8_lossy(bytes).char_indices().nth(length).map(|(at, _)| at),
        Err(_) => None,
    };
    end.map_or(bytes.len(), |end| end.min(bytes.len()))
}

/// Finds a constant's place in the column's type. The comparison's casts have left few pairs of types.
fn place(value: &Datum, to: &FieldType) -> Option<Place> {
    match (to.eval_type(), value) {
        (EvalType::Int, Datum::Int(_) | Datum::UInt(_)) => Some(place_int(value, to)),
        // Further out several integers are one double.
        (EvalType::Int, Datum::Double(value)) if value.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64 => {
            Some(place_int(&Datum::Int(value.floor() as i64), to).above_if(value.fract() != 0.0))
        }
        (EvalType::Int, Datum::Decimal(value)) => {
            let floor = value.floor().ok()?;
            Some(match floor.to_i64().map(Datum::Int).or_else(|| floor.to_u64().map(Datum::UInt)) {
                Some(whole) => place_int(&whole, to).above_if(floor != *value),
                None if value.is_negative() => Place::BelowAll,
                None => Place::AboveAll,
            })
        }
        (EvalType::Real, Datum::Double(value)) if to.code == TypeCode::Float => {
            let single = *value as f32;
            Some(if f64::from(single) == *value {
                Place::Exact(Datum::Float(single))
            } else if f64::from(single) < *value {
                Place::Above(Datum::Float(single))
            } else {
                Place::Above(Datum::Float(single.next_down()))
            })
        }
        (EvalType::Real, Datum::Float(value)) if to.code == TypeCode::Double => {
            Some(Place::Exact(Datum::Double(f64::from(*value))))
        }
        (EvalType::Real, Datum::Float(_) | Datum::Double(_)) => Some(Place::Exact(value.clone())),
        (EvalType::Decimal, Datum::Decimal(decimal)) => {
            let scale = to.decimals.clamp(0, 30);
            let cut = decimal.truncate(scale);
            let limit = i32::max(to.length, 1) - scale;
            // Digits before the point that the column does not have.
            let whole = cut.truncate(0).to_string();
            let digits = whole.trim_start_matches('-').trim_start_matches('0').len();
            if digits as i32 > limit {
                return Some(if decimal.is_negative() { Place::BelowAll } else { Place::AboveAll });
            }
            if cut == *decimal {
                Some(Place::Exact(Datum::Decimal(cut)))
            } else if decimal.is_negative() {
                // Truncation went up; ranges want the value below.
                let below = cut.checked_sub(Decimal::from_i128(1, scale as u8)).ok()?;
                let least = Decimal::max_value(to.length.clamp(1, 65) as u8, scale as u8).negate();
                Some(if below < least { Place::BelowAll } else { Place::Above(Datum::Decimal(below)) })
            } else {
                Some(Place::Above(Datum::Decimal(cut)))
            }
        }
        (EvalType::String, Datum::Bytes(_)) => Some(Place::Exact(value.clone())),
        // Such a date has no instant, so no time zone can move it among the stored values.
        (EvalType::DateTime, Datum::Time(time))
            if to.code == TypeCode::Timestamp && !time.is_zero() && !time.is_calendar_date() =>
        {
            Some(Place::Above(Datum::Time(end_of_previous_day(*time).truncate(to.fsp()))))
        }
        (EvalType::DateTime, Datum::Time(time)) => {
            let time = &if to.code == TypeCode::Timestamp { *time } else { local_part(*time) };
            let cut = match to.code {
                TypeCode::Date => time.date(),
                _ => time.truncate(to.fsp()),
            };
            Some(if cut == *time { Place::Exact(Datum::Time(cut)) } else { Place::Above(Datum::Time(cut)) })
        }
        (EvalType::Duration, Datum::Duration(_)) => Some(Place::Exact(value.clone())),
        _ => None,
    }
}

/// The last moment of the calendar before a date such as 2020-00-05 or 2020-02-31, or else the zero date.
fn end_of_previous_day(date: Time) -> Time {
    let (year, month) = match (date.month(), date.day()) {
        (0, _) | (1, 0) => (date.year().checked_sub(1), 12),
        (month, 0) => (Some(date.year()), month - 1),
        (month, _) => (Some(date.year()), month),
    };
    let mut ends = (28..=31).rev().filter_map(|day| Time::from_parts(year?, month, day, 23, 59, 59, 999_999));
    ends.find(|end| end.is_calendar_date()).unwrap_or(Time::ZERO)
}

fn whole_number(value: &Datum) -> i128 {
    match value {
        Datum::Int(value) => i128::from(*value),
        Datum::UInt(value) => i128::from(*value),
        _ => 0,
    }
}

fn place_int(value: &Datum, to: &FieldType) -> Place {
    let number = whole_number(value);
    let unsigned = to.is_unsigned() || matches!(to.code, TypeCode::Bit | TypeCode::Enum | TypeCode::Set);
    // A YEAR is unsigned, but its keys are signed.
    if to.code == TypeCode::Year && number > i128::from(i64::MAX) {
        Place::AboveAll
    } else if unsigned {
        match u64::try_from(number) {
            Ok(number) => Place::Exact(Datum::UInt(number)),
            Err(_) if number < 0 => Place::BelowAll,
            Err(_) => Place::AboveAll,
        }
    } else {
        match i64::try_from(number) {
            Ok(number) => Place::Exact(Datum::Int(number)),
            Err(_) => Place::AboveAll,
        }
    }
}

/// `column LIKE 'x%'`: the strings that start with x.
fn like(call: &FunctionCall, column: &RangeColumn, ctx: &EvalContext) -> Option<Restriction> {
    let is_own = comparable(call, column);
    if !is_column(&call.args[0], column)
        || !column.field_type.is_string()
        || !(is_own || goes_by_bytes(call, column))
    {
        return None;
    }
    let Datum::Bytes(pattern) = constant(&call.args[1], ctx)? else {
        return Restriction::nothing();
    };
    let escape = match call.args.get(2) {
        None => Some(b'\\'),
        Some(arg) => match constant(arg, ctx)? {
            Datum::Bytes(text) if text.len() <= 1 => text.first().copied(),
            Datum::Int(code) => Some(u8::try_from(code).ok()?),
            _ => return None,
        },
    };
    let mut prefix = Vec::new();
    let mut bytes = pattern.iter();
    let mut wildcards = 0;
    let mut only_percent_at_end = true;
    while let Some(&byte) = bytes.next() {
        match byte {
            b'%' | b'_' => {
                wildcards += 1;
                only_percent_at_end = byte == b'%' && bytes.as_slice().is_empty();
                break;
            }
            byte if Some(byte) == escape => prefix.push(bytes.next().copied().unwrap_or(byte)),
            byte => prefix.push(byte),
        }
    }
    let collation = column.field_type.collation;
    if wildcards == 0 {
        // Without wildcards LIKE still differs from =: in trailing spaces, and in that 'ß' is not 'ss'.
        let mut equal = compare("eq", &Datum::Bytes(prefix), column)?;
        equal.exact &= is_own && collation.is_binary_comparable();
        return Some(equal);
    }
    if prefix.is_empty() {
        return Some(Restriction { set: vec![Interval::not_null()], exact: only_percent_at_end });
    }
    // Bytes may end within a character.
    if !is_own && std::str::from_utf8(&prefix).is_err() {
        return None;
    }
    let set = beginning_with(prefix, column)?;
    let exact = is_own && only_percent_at_end && column.length < 0 && collation.is_binary_comparable();
    Some(Restriction { set, exact })
}
