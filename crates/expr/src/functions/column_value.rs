//! What a generated column holds: the value of its expression as storing it would leave it.
//!
//! A virtual column is computed where it is read, its index entries where rows are written. Both must come to one
//! value, whatever the session's `sql_mode` makes of a value that does not fit.

use tidewater_types::{ConvertContext, Datum, FieldType, SqlMode, TypeCode, convert_from};

use crate::collate;
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall, Prepared};
use crate::registry::{CallContext, FunctionDef, Kernel, function};

const NAME: &str = "column_value";

pub(crate) const FUNCTIONS: &[FunctionDef] =
    // Built by `build_column_value`, which knows the column.
    &[FunctionDef::new(NAME, 1, 1, |i| Ok(i.arg(0).clone()), Kernel::Row(column_value))];

/// The expression as a generated column of this type holds it.
pub fn build_column_value(expr: Expr, column: FieldType) -> Expr {
    if is_stored_as_it_is(expr.field_type_ref(), &column) {
        return expr;
    }
    let (_, coercibility) = collate::of(&expr);
    let function = function(NAME).expect("it is in the table above");
    Expr::Function(Box::new(FunctionCall {
        function,
        args: vec![expr],
        collation: column.collation,
        field_type: column,
        coercibility,
        prepared: Prepared::default(),
    }))
}

/// A value of type `from` as a column of type `to` holds it: the nearest value, and NULL if there is none.
pub fn to_column_value(value: &Datum, from: &FieldType, to: &FieldType, ctx: &EvalContext) -> Datum {
    if value.is_null() {
        return Datum::Null;
    }
    let convert = ConvertContext {
        time_zone: ctx.time_zone().clone(),
        now_micros: ctx.now_micros_to_convert(value, to),
        ..ConvertContext::new(SqlMode::empty())
    };
    // Strings of any charset are texts here, for JSON too.
    let from = Some(from).filter(|from| !from.is_string() || from.is_vector());
    convert_from(value, from, to, &convert).unwrap_or(Datum::Null)
}

fn column_value(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(to_column_value(&args[0], &call.arg_type(0), call.field_type(), call.eval))
}

/// The commonest cases in which no value of `from` changes when it is stored.
fn is_stored_as_it_is(from: &FieldType, to: &FieldType) -> bool {
    if from.is_vector() || to.is_vector() {
        return from.elements == to.elements;
    }
    if from.code != to.code || from.is_unsigned() != to.is_unsigned() {
        return false;
    }
    match to.code {
        TypeCode::LongLong | TypeCode::Json => true,
        TypeCode::Double => to.decimals < 0,
        TypeCode::NewDecimal => (from.length, from.decimals) == (to.length, to.decimals),
        TypeCode::VarChar => from.collation == to.collation && from.length >= 0 && from.length <= to.length,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_those_that_a_lax_insert_would_leave() {
        let tiny = FieldType::new(TypeCode::Tiny);
        let ctx = EvalContext::default();
        let hold = |value: Datum, from: FieldType, to: &FieldType| to_column_value(&value, &from, to, &ctx);
        assert_eq!(hold(Datum::Int(300), FieldType::int(), &tiny), Datum::Int(127));
        assert_eq!(hold(Datum::from("12x"), FieldType::string(), &tiny), Datum::Int(12));
        assert_eq!(
            hold(Datum::from("abcdef"), FieldType::string(), &FieldType::varchar(3)),
            Datum::from("abc")
        );
        assert_eq!(ctx.warnings.count(), 0);
    }
}
