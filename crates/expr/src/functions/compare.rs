//! Comparison: as what two operands are compared, and the typed loops.

use std::cmp::Ordering;

use arrow::array::{Array, BooleanArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use tidewater_types::internal::{duration_from_decimal, time_from_decimal};
use tidewater_types::{Collation, Datum, Decimal, EvalType, FieldType, JsonRef, SqlMode, TypeCode};

use super::offset_literal::repeated_instant;
use super::refine::refined;
use crate::cast::cast_datum;
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::{build_function, cast_to, conversion, date_fraction_digits};
use crate::kernels;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};
use crate::value::{Decimals, Operand, Strings, Value, constant_mask, is_unsigned};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("eq", 2, 2, |i| infer(i, Op::Eq), Kernel::Vector(|c, a| compare(c, a, Op::Eq))),
    FunctionDef::new("ne", 2, 2, |i| infer(i, Op::Ne), Kernel::Vector(|c, a| compare(c, a, Op::Ne))),
    FunctionDef::new("lt", 2, 2, |i| infer(i, Op::Lt), Kernel::Vector(|c, a| compare(c, a, Op::Lt))),
    FunctionDef::new("le", 2, 2, |i| infer(i, Op::Le), Kernel::Vector(|c, a| compare(c, a, Op::Le))),
    FunctionDef::new("gt", 2, 2, |i| infer(i, Op::Gt), Kernel::Vector(|c, a| compare(c, a, Op::Gt))),
    FunctionDef::new("ge", 2, 2, |i| infer(i, Op::Ge), Kernel::Vector(|c, a| compare(c, a, Op::Ge))),
    FunctionDef::new("nulleq", 2, 2, |i| infer(i, Op::NullEq), Kernel::Vector(null_eq)),
    FunctionDef::new("strcmp", 2, 2, infer_strcmp, Kernel::Vector(strcmp)),
    FunctionDef::new("interval", 2, crate::registry::VARIADIC, infer_interval, Kernel::Row(interval)),
];

/// A comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Op {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    NullEq,
}

impl Op {
    /// The operator with its operands swapped.
    fn flip(self) -> Self {
        match self {
            Self::Lt => Self::Gt,
            Self::Le => Self::Ge,
            Self::Gt => Self::Lt,
            Self::Ge => Self::Le,
            same => same,
        }
    }

    pub(super) fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Eq | Self::NullEq => ordering.is_eq(),
            Self::Ne => ordering.is_ne(),
            Self::Lt => ordering.is_lt(),
            Self::Le => ordering.is_le(),
            Self::Gt => ordering.is_gt(),
            Self::Ge => ordering.is_ge(),
        }
    }
}

/// As what two expressions are compared (MySQL's rules, section "Type Conversion in Expression Evaluation").
pub(crate) fn compare_type(a: &Expr, b: &Expr) -> EvalType {
    let (fa, fb) = (a.field_type_ref(), b.field_type_ref());
    let kind = |ft: &FieldType| match ft.code {
        TypeCode::Enum | TypeCode::Set => EvalType::String,
        _ => ft.eval_type(),
    };
    let (ka, kb) = (kind(fa), kind(fb));
    let int_member = |ft: &FieldType, other: EvalType| {
        matches!(ft.code, TypeCode::Enum | TypeCode::Set)
            && matches!(other, EvalType::Int | EvalType::Decimal | EvalType::Real)
    };
    match (ka, kb) {
        _ if fa.code == TypeCode::Null => kb,
        _ if fb.code == TypeCode::Null => ka,
        (x, y) if x == y => x,
        (EvalType::Json, _) | (_, EvalType::Json) => EvalType::Json,
        (x, y) if int_member(fa, y) || int_member(fb, x) => EvalType::Real,
        (EvalType::Int | EvalType::Decimal, EvalType::Int | EvalType::Decimal) => EvalType::Decimal,
        // A YEAR or a number against a date: MySQL turns a constant into the date's type.
        (EvalType::DateTime, EvalType::String | EvalType::Duration) => EvalType::DateTime,
        (EvalType::String | EvalType::Duration, EvalType::DateTime) => EvalType::DateTime,
        (EvalType::Duration, EvalType::String) if varies(b) => EvalType::String,
        (EvalType::String, EvalType::Duration) if varies(a) => EvalType::String,
        (EvalType::Duration, EvalType::String) | (EvalType::String, EvalType::Duration) => EvalType::Duration,
        _ if takes_temporal_type(b, a) => ka,
        _ if takes_temporal_type(a, b) => kb,
        _ => EvalType::Real,
    }
}

/// Whether a literal or a parameter is compared as the date or time that it spells. Other numbers are compared as
/// numbers, unless the planner has converted them.
fn takes_temporal_type(number: &Expr, other: &Expr) -> bool {
    let literal = match number {
        Expr::Literal { value: Datum::Int(value), .. } => Some(Decimal::from_i64(*value)),
        Expr::Literal { value: Datum::UInt(value), .. } => Some(Decimal::from_u64(*value)),
        Expr::Literal { value: Datum::Decimal(value), .. } => Some(*value),
        Expr::Parameter { .. } if !number.is_implicit_parameter() => None,
        _ => return false,
    };
    let is_valid = match (other.field_type_ref().eval_type(), number.field_type_ref().eval_type()) {
        (EvalType::DateTime, EvalType::Int | EvalType::Decimal) => {
            literal.is_none_or(|value| time_from_decimal(value, 6, SqlMode::empty()).is_ok())
        }
        (EvalType::Duration, EvalType::Int) => {
            literal.is_none_or(|value| duration_from_decimal(value, 6, SqlMode::empty()).is_ok())
        }
        _ => false,
    };
    is_valid && varies(other)
}

/// Whether an operand depends on a row, also of an outer query.
pub(super) fn varies(side: &Expr) -> bool {
    !side.is_constant() || side.is_correlated()
}

/// Whether a constant is read as a value of the other operand's type when the comparison is built. Beside another
/// constant, the value of a variable or a parameter is not, because a cached plan would not know it. Only literals are
/// NOT NULL.
pub(crate) fn is_read_as_literal(constant: &Expr, other: &Expr) -> bool {
    constant.field_type_ref().is_not_null() || varies(other)
}

fn infer(i: &mut Inference<'_>, op: Op) -> Result<FieldType, ExprError> {
    if [0, 1].into_iter().any(|index| is_number(i.arg(index))) {
        i.hex_as_numbers();
    }
    align_year_with_date(i, 0, 1)?;
    align_year_with_date(i, 1, 0)?;
    for (other, op, constant) in [(0, op, 1), (1, op.flip(), 0)] {
        if let Some(refined) = refined(&i.args[other], op, &i.args[constant]) {
            i.args[constant] = refined;
        }
    }
    widen_year(i, 0, 1);
    widen_year(i, 1, 0);
    let eval_type = compare_type(&i.args[0], &i.args[1]);
    if i.args.iter().any(|side| side.field_type_ref().eval_type() == EvalType::Real) {
        crate::fixed_real::align(&mut i.args);
    }

    prepare(i, eval_type)?;
    let mut field_type = i.boolean();
    if op == Op::NullEq {
        field_type = crate::infer::boolean_type(true);
    }
    Ok(field_type)
}

/// As in MySQL, a YEAR is compared with the year of a constant date, and as `YYYY-00-00` with any other date.
fn align_year_with_date(i: &mut Inference<'_>, year: usize, date: usize) -> Result<(), ExprError> {
    if i.arg(year).code != TypeCode::Year || !i.arg(date).is_time() {
        return Ok(());
    }
    if varies(&i.args[date]) {
        // Both sides are then compared as numbers, such as 20240000 and 20240131.
        let scale = if i.arg(date).code == TypeCode::Date { 10_000 } else { 10_000_000_000 };
        i.args[year] = build_function("mul", vec![i.args[year].clone(), Expr::int(scale)], i.ctx)?;
    } else {
        i.args[date] = build_function("year", vec![i.args[date].clone()], i.ctx)?;
    }
    Ok(())
}

/// An operand of BETWEEN or IN, converted in advance if `other` is a date: an invalid one is the zero date there.
pub(super) fn beside_date(operand: &Expr, other: &Expr, ctx: &EvalContext) -> Expr {
    let is_converted = is_string_or_member(operand.field_type_ref()) && other.field_type_ref().is_time();
    match is_converted && repeated_instant(operand, other, ctx).is_none() {
        true => compared_as_date(operand.clone(), ctx),
        false => operand.clone(),
    }
}

/// The operands of BETWEEN, IN or CASE, with each TIME placed on the current date if another operand is a date.
///
/// Unless one is a number, these compare all operands in one type. `=` would instead reduce a constant date to the time
/// of day.
pub fn times_beside_dates(operands: &[Expr], ctx: &EvalContext) -> Option<Vec<Expr>> {
    let has_date = operands.iter().any(|operand| operand.field_type_ref().is_time());
    let has_number = || operands.iter().any(|operand| is_number(operand.field_type_ref()));
    let convert = |own: Expr| if is_duration(&own) { cast_to(own, EvalType::DateTime, ctx) } else { own };
    (has_date && operands.iter().any(is_duration) && !has_number())
        .then(|| operands.iter().cloned().map(convert).collect())
}

/// The operands of BETWEEN, if its TIME operands are not compared as they would be by `>=` and `<=`.
pub(super) fn times_between(operands: &[Expr], ctx: &EvalContext) -> Option<Vec<Expr>> {
    let [value, low, high] = operands else { return None };
    // A column converts two constant bounds to its own type.
    if matches!(value, Expr::Column(_)) && is_duration(value) && !varies(low) && !varies(high) {
        return None;
    }
    times_beside_dates(operands, ctx)
}

fn is_duration(operand: &Expr) -> bool {
    operand.field_type_ref().code == TypeCode::Duration
}

/// An ENUM or SET is compared with a date as its text is.
fn is_string_or_member(field_type: &FieldType) -> bool {
    field_type.is_string() || matches!(field_type.code, TypeCode::Enum | TypeCode::Set)
}

fn compared_as_date(operand: Expr, ctx: &EvalContext) -> Expr {
    let text = cast_to(operand, EvalType::String, ctx);
    let to = FieldType::datetime(date_fraction_digits(&text));
    match cast_for_comparison(text.clone(), EvalType::DateTime, ctx) {
        valid @ Expr::Literal { .. } => valid,
        _ => conversion("cast_compared", text, to),
    }
}

/// Whether hexadecimal literals are numbers to a value of this type.
fn is_number(ft: &FieldType) -> bool {
    !matches!(ft.code, TypeCode::Null | TypeCode::Enum | TypeCode::Set)
        && matches!(ft.eval_type(), EvalType::Int | EvalType::Real | EvalType::Decimal)
}

/// Casts all arguments to what they are compared as, and settles the collation.
pub(crate) fn prepare(i: &mut Inference<'_>, eval_type: EvalType) -> Result<(), ExprError> {
    if eval_type == EvalType::String {
        i.derive_collation()?;
    } else {
        i.collation = Collation::Binary;
        crate::hidden_digits::keep_in_comparison(&mut i.args);
    }
    let is_ready = |arg: &Expr| match (arg, eval_type) {
        (Expr::Literal { field_type, .. }, EvalType::Int) => field_type.is_integer(),
        (Expr::Literal { field_type, .. }, EvalType::String) => field_type.is_string(),
        _ => false,
    };
    for arg in i.args.iter_mut().filter(|arg| !is_ready(arg)) {
        let own = std::mem::replace(arg, Expr::null());
        // An invalid constant that an operator could not reject stays NULL, and so selects no row.
        let is_lenient = eval_type == EvalType::DateTime
            && is_string_or_member(own.field_type_ref())
            && (matches!(i.name, "in" | "between") || varies(&own));
        *arg = if is_lenient {
            compared_as_date(own, i.ctx)
        } else {
            cast_for_comparison(own, eval_type, i.ctx)
        };
    }
    Ok(())
}

/// As [`cast_to`]; a literal is turned at once where that goes without a complaint, so that the planner sees the value.
pub(crate) fn cast_for_comparison(arg: Expr, eval_type: EvalType, ctx: &EvalContext) -> Expr {
    let cast = cast_to(arg, eval_type, ctx);
    let Expr::Function(call) = &cast else { return cast };
    if let (true, Some(Expr::Literal { value, field_type })) =
        (call.function.name == "cast", call.args.first())
    {
        let quiet = EvalContext { warnings: Default::default(), ..ctx.clone() };
        if let Ok(converted) = cast_datum(value, field_type, &call.field_type, &quiet)
            && quiet.warnings.count() == 0
        {
            return Expr::Literal { value: converted, field_type: call.field_type.clone() };
        }
    }
    cast
}

fn compare(call: &CallContext<'_>, args: &[Value], op: Op) -> Result<Value, ExprError> {
    let types = (call.call.args[0].field_type_ref(), call.call.args[1].field_type_ref());
    Ok(Value::Boolean(compare_values(
        &args[0],
        types.0,
        &args[1],
        types.1,
        call.call.collation,
        op,
        call.rows,
    )))
}

fn null_eq(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let types = (call.call.args[0].field_type_ref(), call.call.args[1].field_type_ref());
    let rows = call.rows;
    let mask = compare_values(&args[0], types.0, &args[1], types.1, call.call.collation, Op::NullEq, rows);
    let (a, b) = (validity(&args[0], rows), validity(&args[1], rows));
    let both_null = !&(&a | &b);
    let equal = match mask.nulls().map(NullBuffer::inner) {
        Some(valid) => mask.values() & valid,
        None => mask.values().clone(),
    };
    Ok(Value::Boolean(BooleanArray::new(&equal | &both_null, None)))
}

fn validity(value: &Value, rows: usize) -> BooleanBuffer {
    let nulls = match value {
        Value::Array(array) => array.nulls().cloned(),
        Value::Boolean(mask) => mask.nulls().cloned(),
        Value::Constant(Datum::Null) => return BooleanBuffer::new_unset(rows),
        Value::Constant(_) => None,
    };
    nulls.map_or_else(|| BooleanBuffer::new_set(rows), NullBuffer::into_inner)
}

/// The mask of a comparison of two values that were cast to what they are compared as.
pub(crate) fn compare_values(
    a: &Value,
    a_type: &FieldType,
    b: &Value,
    b_type: &FieldType,
    collation: Collation,
    op: Op,
    rows: usize,
) -> BooleanArray {
    if a.is_null_constant()
        || b.is_null_constant()
        || a_type.code == TypeCode::Null
        || b_type.code == TypeCode::Null
    {
        return BooleanArray::new_null(rows);
    }
    match a_type.eval_type() {
        EvalType::Int => match (is_unsigned(a_type), is_unsigned(b_type)) {
            (false, false) => ordered(a.ints(), b.ints(), op, rows),
            (true, true) => ordered(a.uints(), b.uints(), op, rows),
            (false, true) => kernels::compare(a.ints(), b.uints(), rows, |x, y| {
                op.holds(i128::from(x).cmp(&i128::from(y)))
            }),
            (true, false) => kernels::compare(a.uints(), b.ints(), rows, |x, y| {
                op.holds(i128::from(x).cmp(&i128::from(y)))
            }),
        },
        EvalType::Real => ordered(a.doubles(), b.doubles(), op, rows),
        EvalType::Decimal => compare_decimals(a.decimals(), b.decimals(), op, rows),
        EvalType::String => compare_strings(a.strings(), b.strings(), collation, op, rows),
        EvalType::DateTime => ordered(a.uints(), b.uints(), op, rows),
        EvalType::Duration => ordered(a.ints(), b.ints(), op, rows),
        EvalType::Json => by_row(rows, |row| {
            let (a, b) = (a.strings().get(row)?, b.strings().get(row)?);
            let (a, b) = (JsonRef::from_binary(a).ok()?, JsonRef::from_binary(b).ok()?);
            Some(op.holds(a.compare(b)))
        }),
    }
}

fn by_row(rows: usize, test: impl Fn(usize) -> Option<bool>) -> BooleanArray {
    (0..rows).map(test).collect()
}

/// One loop per operator, so that the compiler can vectorise each.
fn ordered<T: Copy + PartialOrd>(a: Operand<'_, T>, b: Operand<'_, T>, op: Op, rows: usize) -> BooleanArray {
    match op {
        Op::Eq | Op::NullEq => kernels::compare(a, b, rows, |x, y| x == y),
        Op::Ne => kernels::compare(a, b, rows, |x, y| x != y),
        Op::Lt => kernels::compare(a, b, rows, |x, y| x < y),
        Op::Le => kernels::compare(a, b, rows, |x, y| x <= y),
        Op::Gt => kernels::compare(a, b, rows, |x, y| x > y),
        Op::Ge => kernels::compare(a, b, rows, |x, y| x >= y),
    }
}

fn compare_decimals(a: Decimals<'_>, b: Decimals<'_>, op: Op, rows: usize) -> BooleanArray {
    match (a, b) {
        (Decimals::Narrow(a), Decimals::Narrow(b)) if a.scale() == b.scale() => {
            return ordered(
                Operand::Column(a.values(), a.nulls()),
                Operand::Column(b.values(), b.nulls()),
                op,
                rows,
            );
        }
        (Decimals::Narrow(a), Decimals::Constant(Some(b))) => {
            if let Some((scaled, op)) = scale_bound(b, a.scale() as u8, op) {
                return ordered(
                    Operand::Column(a.values(), a.nulls()),
                    Operand::Constant(Some(scaled)),
                    op,
                    rows,
                );
            }
        }
        (Decimals::Constant(Some(a)), Decimals::Narrow(b)) => {
            if let Some((scaled, op)) = scale_bound(a, b.scale() as u8, op.flip()) {
                return ordered(
                    Operand::Column(b.values(), b.nulls()),
                    Operand::Constant(Some(scaled)),
                    op,
                    rows,
                );
            }
        }
        (Decimals::Constant(Some(a)), Decimals::Constant(Some(b))) => {
            return constant_mask(Some(op.holds(a.cmp(&b))), rows);
        }
        _ => {}
    }
    by_row(rows, |row| Some(op.holds(a.get(row)?.cmp(&b.get(row)?))))
}

/// The constant as a scaled integer of the column's scale. One with more digits is cut down and the operator adjusted:
/// `x < 0.055` is `x <= 0.05` for a column of two digits.
fn scale_bound(constant: Decimal, scale: u8, op: Op) -> Option<(i128, Op)> {
    let floor = if constant.scale() <= scale {
        return Some((constant.rescale(tidewater_types::MAX_PRECISION, scale).ok()?.to_i128()?, op));
    } else {
        let cut = constant.truncate(i32::from(scale));
        if cut == constant {
            return Some((cut.rescale(tidewater_types::MAX_PRECISION, scale).ok()?.to_i128()?, op));
        }
        let cut = cut.rescale(tidewater_types::MAX_PRECISION, scale).ok()?.to_i128()?;
        if constant.is_negative() { cut - 1 } else { cut }
    };
    match op {
        Op::Lt | Op::Le => Some((floor, Op::Le)),
        Op::Gt | Op::Ge => Some((floor, Op::Gt)),
        Op::Eq | Op::Ne | Op::NullEq => None,
    }
}

/// The bytes that decide, under a `_bin` collation.
#[inline]
pub(crate) fn significant(collation: Collation, text: &[u8]) -> &[u8] {
    if text.last() == Some(&b' ') { collation.significant(text) } else { text }
}

fn compare_strings(
    a: Strings<'_>,
    b: Strings<'_>,
    collation: Collation,
    op: Op,
    rows: usize,
) -> BooleanArray {
    let binary = collation.is_bin();
    match (a, b) {
        (Strings::Column(column), Strings::Constant(Some(constant))) if binary => {
            compare_column(column, constant, collation, op)
        }
        (Strings::Constant(Some(constant)), Strings::Column(column)) if binary => {
            compare_column(column, constant, collation, op.flip())
        }
        (Strings::Constant(Some(a)), Strings::Constant(Some(b))) => {
            constant_mask(Some(op.holds(collation.compare(a, b))), rows)
        }
        (Strings::Constant(None), _) | (_, Strings::Constant(None)) => BooleanArray::new_null(rows),
        _ => {
            let nulls = NullBuffer::union(a.nulls(), b.nulls());
            let test = |row: usize| match (a.get(row), b.get(row)) {
                (Some(a), Some(b)) if binary => {
                    op.holds(significant(collation, a).cmp(significant(collation, b)))
                }
                (Some(a), Some(b)) => op.holds(collation.compare(a, b)),
                _ => false,
            };
            BooleanArray::new(BooleanBuffer::collect_bool(rows, test), nulls)
        }
    }
}

fn compare_column(
    column: &arrow::array::BinaryArray,
    constant: &[u8],
    collation: Collation,
    op: Op,
) -> BooleanArray {
    let constant = significant(collation, constant);
    let rows = column.len();
    let bits = match op {
        Op::Eq | Op::NullEq => equal_texts(column, constant, collation),
        Op::Ne => !&equal_texts(column, constant, collation),
        _ => BooleanBuffer::collect_bool(rows, |i| {
            op.holds(significant(collation, column.value(i)).cmp(constant))
        }),
    };
    BooleanArray::new(bits, column.nulls().cloned())
}

/// Decides most rows by their length and first eight bytes, without a branch that depends on the result.
fn equal_texts(column: &arrow::array::BinaryArray, constant: &[u8], collation: Collation) -> BooleanBuffer {
    let (data, offsets) = (column.value_data(), column.value_offsets());
    let head = tidewater_chunk::text_word(constant, 0, constant.len());
    BooleanBuffer::collect_bool(column.len(), |row| {
        let (start, end) = (offsets[row] as usize, offsets[row + 1] as usize);
        let is_alike =
            (end - start == constant.len()) & (tidewater_chunk::text_word(data, start, end) == head);
        if data.get(end.wrapping_sub(1)) == Some(&b' ') || (constant.len() > size_of::<u64>() && is_alike) {
            return significant(collation, &data[start..end]) == constant;
        }
        is_alike
    })
}

fn infer_strcmp(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.derive_collation()?;
    i.cast_all(EvalType::String);
    Ok(FieldType::int())
}

fn strcmp(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let (a, b) = (args[0].strings(), args[1].strings());
    let compared =
        (0..call.rows).map(|row| Some(call.call.collation.compare(a.get(row)?, b.get(row)?) as i64));
    Ok(kernels::ints(compared.collect()))
}

/// Whether all operands are integers or decimals, which lose digits when they are compared as doubles.
pub(super) fn are_exact(operands: &[Expr]) -> bool {
    let is_exact =
        |own: &FieldType| own.is_integer() || matches!(own.code, TypeCode::NewDecimal | TypeCode::Null);
    operands.iter().map(Expr::field_type_ref).all(is_exact)
}

fn infer_interval(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(if are_exact(&i.args) { EvalType::Decimal } else { EvalType::Real });
    Ok(FieldType::int().not_null())
}

fn interval(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    if args[0].is_null() {
        return Ok(Datum::Int(-1));
    }
    let is_below = |bound: &&Datum| match (*bound, &args[0]) {
        (Datum::Double(bound), Datum::Double(value)) => bound <= value,
        (Datum::Decimal(bound), Datum::Decimal(value)) => bound <= value,
        // NULL bounds count as smaller than anything.
        _ => true,
    };
    Ok(Datum::Int(args[1..].iter().take_while(is_below).count() as i64))
}

/// A YEAR is compared with the year that it would store for a constant of two digits.
fn widen_year(i: &mut Inference<'_>, column: usize, constant: usize) {
    if i.arg(column).code != TypeCode::Year || !is_read_as_literal(&i.args[constant], &i.args[column]) {
        return;
    }
    let short = match i.args[constant] {
        Expr::Literal { value: Datum::Int(year @ 1..=99), .. } => year,
        Expr::Literal { value: Datum::UInt(year @ 1..=99), .. } => year as i64,
        _ => return,
    };
    i.args[constant] = Expr::int(short + if short < 70 { 2000 } else { 1900 });
}
