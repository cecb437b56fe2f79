//! A value of a recursive query block, as a column with the type of the non-recursive block stores it.
//!
//! A cast would replace a value that does not fit, and all later iterations would continue from the replacement.

use tidewater_types::{
    ConvertContext, Datum, ErrorCode, EvalType, FieldType, SqlError, TypeCode, convert_from,
};

use super::string::bytes;
use crate::collate;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall, Prepared};
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Kernel};

/// It is in no table of functions, so SQL cannot call it and stores cannot evaluate it.
static FUNCTION: FunctionDef =
    FunctionDef::new("recursive_value", 2, 2, |i| Ok(i.arg(0).clone()), Kernel::Strict(store))
        .with(FunctionTraits::SESSION);

/// Converts `value` for the column `name` as an `INSERT` would. Returns it unchanged if a cast is sufficient.
pub fn recursive_value(value: Expr, name: &str, column: &FieldType) -> Expr {
    if needs_no_check(value.field_type_ref(), column) {
        return value;
    }
    let (_, coercibility) = collate::of(&value);
    Expr::Function(Box::new(FunctionCall {
        function: &FUNCTION,
        args: vec![value, Expr::literal(Datum::Bytes(name.into()), FieldType::string())],
        collation: column.collation,
        field_type: column.clone(),
        coercibility,
        prepared: Prepared::default(),
    }))
}

fn needs_no_check(from: &FieldType, to: &FieldType) -> bool {
    let is_alike = (from.code, from.is_unsigned()) == (to.code, to.is_unsigned());
    match to.eval_type() {
        _ if from.code == TypeCode::Null => true,
        _ if to.code == TypeCode::Null => false,
        // Strings have no limit here, but can have characters that the column lacks.
        EvalType::String => !from.is_string() || to.is_binary_string() || from.charset() == to.charset(),
        // A cast to JSON fails by itself, and only a cast keeps the instant of a TIMESTAMP.
        EvalType::Json => true,
        _ if to.code == TypeCode::Timestamp => true,
        _ if from.is_integer() && to.is_integer() => {
            from.integer_max() <= to.integer_max() && (from.is_unsigned() || !to.is_unsigned())
        }
        EvalType::Real => matches!(from.eval_type(), EvalType::Int | EvalType::Decimal | EvalType::Real),
        EvalType::DateTime => from.is_time(),
        _ => is_alike && from.decimals == to.decimals && from.length <= to.length,
    }
}

fn store(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (ctx, to, name) = (call.eval, call.field_type(), String::from_utf8_lossy(bytes(&args[1])));
    let sql_mode = ctx.sql_mode();
    let strict = sql_mode.is_strict() && !ctx.ignore_errors;
    // The column of a NULL is a BINARY(0) in MySQL.
    if to.code == TypeCode::Null {
        let error = SqlError::with(ErrorCode::DataTooLong, &[&name, &1]);
        if strict {
            return Err(ExprError::Refused(Box::new(error)));
        }
        ctx.warnings.push(error.into());
        return Ok(Datum::Null);
    }
    let convert = ConvertContext {
        sql_mode,
        strict,
        time_zone: ctx.time_zone().clone(),
        now_micros: ctx.now_micros_to_convert(&args[0], to),
        warnings: ctx.warnings.clone(),
        column: (*name).into(),
        row: 1,
    };
    convert_from(&args[0], Some(call.call.args[0].field_type_ref()), to, &convert)
        .map_err(|error| ExprError::Refused(Box::new(error.to_sql_error(&name, 1))))
}
