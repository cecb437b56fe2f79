//! GREATEST and LEAST.
//!
//! Numbers are compared as numbers. If any argument is a date, all are compared as dates. Any other mixture is
//! compared as strings.

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{Float32Type, Float64Type};
use tidewater_chunk::{ColumnBuilder, concat_arrays, take_array};
use tidewater_types::{Datum, EvalType, FieldType, TypeCode};

use super::compare::{Op, compare_values};
use crate::cast::{text_of, to_time};
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::date_fraction_digits;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel, VARIADIC};
use crate::result_type::common_type_of;
use crate::value::Value;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("greatest", 2, VARIADIC, infer_extreme, Kernel::Vector(|c, a| extreme(c, a, Op::Gt))),
    FunctionDef::new("least", 2, VARIADIC, infer_extreme, Kernel::Vector(|c, a| extreme(c, a, Op::Lt))),
];

fn infer_extreme(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let field_type = common_type_of(&i.args);
    if !field_type.has_charset() && field_type.code != TypeCode::Json {
        for index in 0..i.args.len() {
            super::control::refuse_overflow(i, index, &field_type);
            i.cast_as(index, field_type.clone());
        }
        return Ok(field_type);
    }
    i.derive_collation()?;
    if has_date(&i.args) {
        return Ok(i.text(if field_type.length < 0 {
            -1
        } else {
            field_type.length.max(date_type(&i.args).length)
        }));
    }
    i.cast_all(EvalType::String);
    Ok(common_type_of(&i.args).with_collation(i.collation))
}

fn has_date(args: &[Expr]) -> bool {
    args.iter().any(|arg| arg.field_type_ref().is_time())
}

/// The form in which the result of dates mixed with other types is written.
fn date_type(args: &[Expr]) -> FieldType {
    match args.iter().any(|arg| matches!(arg.field_type_ref().code, TypeCode::DateTime | TypeCode::Timestamp))
    {
        true => FieldType::datetime(args.iter().map(date_fraction_digits).max().unwrap_or(0)),
        false => FieldType::date(),
    }
}

/// A value that is not a date sorts first. If it would be the result, the arguments are compared as strings instead.
fn mixed_dates(call: &CallContext<'_>, args: &[Value], op: Op) -> Result<Value, ExprError> {
    let (exact, written) = (FieldType::datetime(6), date_type(&call.call.args));
    let mut builder = ColumnBuilder::new(call.field_type(), call.rows);
    for row in 0..call.rows {
        let types = call.call.args.iter().map(Expr::field_type_ref);
        let values: Vec<_> = args.iter().zip(types).map(|(arg, own)| (arg.datum(row, own), own)).collect();
        if values.iter().any(|(value, _)| value.is_null()) {
            builder.append_null();
            continue;
        }
        let times = values.iter().map(|(value, own)| to_time(value, own, &exact, call.eval));
        let times = times.collect::<Result<Vec<_>, _>>()?.into_iter();
        let best = if op == Op::Gt { times.max() } else { times.min() };
        let text = match best.flatten().filter(|time| time.check(call.eval.sql_mode()).is_ok()) {
            Some(time) => Some(text_of(&Datum::Time(time), &written)),
            None => values.iter().map(|(value, own)| text_of(value, own)).reduce(|best, other| {
                if op.holds(call.call.collation.compare(&other, &best)) { other } else { best }
            }),
        };
        builder.append_bytes(&text.unwrap_or_default());
    }
    Ok(Value::Array(builder.finish()))
}

fn extreme(call: &CallContext<'_>, args: &[Value], op: Op) -> Result<Value, ExprError> {
    if args.iter().any(Value::is_null_constant) {
        return Ok(Value::NULL);
    }
    let ft = call.field_type();
    if ft.is_string() && has_date(&call.call.args) {
        return mixed_dates(call, args, op);
    }
    // Of strings that are equal under the collation, MySQL's GREATEST returns the last, and its LEAST the first.
    let op = if op == Op::Gt && ft.is_string() { Op::Ge } else { op };
    let mut best = args[0].clone().spread(ft, call.rows)?;
    for arg in &args[1..] {
        let other = arg.clone().spread(ft, call.rows)?;
        let (a, b) = (comparable(&other), comparable(&best));
        let better = compare_values(&a, ft, &b, ft, call.call.collation, op, call.rows);
        let valid = NullBuffer::union(best.nulls(), other.nulls());
        let both: Vec<&dyn Array> = vec![best.as_ref(), other.as_ref()];
        let all = concat_arrays(&both);
        let rows = call.rows as u32;
        let indices: UInt32Array = (0..rows)
            .map(|row| {
                let is_valid = valid.as_ref().is_none_or(|v| v.is_valid(row as usize));
                is_valid.then(|| {
                    if better.is_valid(row as usize) && better.value(row as usize) { rows + row } else { row }
                })
            })
            .collect();
        best = take_array(&all, &indices);
    }
    Ok(Value::Array(best))
}

/// Comparisons have no kernel for FLOAT.
fn comparable(array: &ArrayRef) -> Value {
    match array.as_primitive_opt::<Float32Type>() {
        Some(floats) => crate::kernels::doubles(floats.unary::<_, Float64Type>(f64::from)),
        None => Value::Array(array.clone()),
    }
}
