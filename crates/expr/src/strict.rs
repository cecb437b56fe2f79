//! Calls that could be evaluated, but that MySQL rejects.
//!
//! These checks are separate from building a call, so that a stored definition that fails them stays usable.

use tidewater_types::{Datum, ErrorCode, SqlError, Time, TypeCode};

use crate::cast::lenient;
use crate::collate;
use crate::context::EvalContext;
use crate::display::operator;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::functions::is_read_as_literal;
use crate::registry::function;

/// Functions whose number of arguments is part of MySQL's grammar.
const IN_GRAMMAR: &str = "ascii char charset coalesce collation curdate current_user curtime database date day format \
    hour if insert interval left linestring microsecond minute mod month multilinestring multipoint multipolygon now \
    point polygon quarter repeat replace reverse right row_count second substring sysdate time timestamp truncate user \
    utc_date utc_time utc_timestamp week year";

/// Functions that compute with their arguments or order them.
const WITHOUT_GEOMETRY: &str = "plus minus mul div intdiv mod unaryminus lt le gt ge between greatest least bitand \
    bitor bitxor bitneg leftshift rightshift abs sign ceil ceiling floor round truncate pow power sqrt exp ln log log2 \
    log10 sin cos tan cot asin acos atan atan2 degrees radians rand conv bin oct format point sum avg min max \
    stddev_pop stddev_samp var_pop var_samp bit_and bit_or bit_xor";

/// Returns the error with which MySQL rejects a call of this scalar or aggregate function, beyond those that
/// [`build_function`](crate::build_function) reports. The name is in lower case.
pub fn check_call(name: &str, args: &[Expr], ctx: &EvalContext) -> Result<(), ExprError> {
    let is_among = |names: &str| names.split(' ').any(|own| own == name);
    if args.iter().any(|arg| arg.field_type_ref().code == TypeCode::Geometry) && is_among(WITHOUT_GEOMETRY) {
        return Err(ExprError::WrongArguments { function: operator(name).unwrap_or(name).to_owned() });
    }
    match (name, args) {
        ("and" | "or" | "in" | "plus" | "minus", _) => Ok(()),
        ("eq" | "ne" | "lt" | "le" | "gt" | "ge" | "nulleq" | "nullif", [left, right]) => {
            check_date(left, right, ctx).and_then(|()| check_date(right, left, ctx))
        }
        ("now" | "curtime" | "sysdate" | "utc_time" | "utc_timestamp", [digits])
            if !matches!(digits, Expr::Literal { value: Datum::Int(0..=0x7fff_ffff), .. }) =>
        {
            Err(syntax_error(name))
        }
        ("like", [_, _, escape]) => check_escape(escape),
        ("json_quote" | "json_unquote" | "json_objectagg", [text, ..])
            if text.field_type_ref().is_binary_string() =>
        {
            Err(ExprError::refused(ErrorCode::InvalidJsonCharset, &[&"binary"]))
        }
        ("between" | "coalesce" | "ifnull" | "group_concat", [_, _, ..]) => {
            check_collations(name, args.iter())
        }
        ("if", [_, _, _]) | ("case", _) => check_collations(name, args.chunks(2).filter_map(<[Expr]>::last)),
        _ if function(name).is_some_and(|def| !(def.min_args..=def.max_args).contains(&args.len()))
            && is_among(IN_GRAMMAR) =>
        {
            Err(syntax_error(name))
        }
        _ => Ok(()),
    }
}

fn syntax_error(function: &str) -> ExprError {
    let message = format!("You have an error in your SQL syntax; check the arguments of '{function}'");
    ExprError::Refused(Box::new(SqlError::new(ErrorCode::ParseError, message)))
}

/// A statement that writes reports an invalid date when it converts it, as the SQL mode decides.
fn check_date(date: &Expr, other: &Expr, ctx: &EvalContext) -> Result<(), ExprError> {
    let type_name = match date.field_type_ref().code {
        TypeCode::Date => "DATE",
        TypeCode::DateTime => "DATETIME",
        TypeCode::Timestamp => "TIMESTAMP",
        _ => return Ok(()),
    };
    if let Expr::Literal { value: Datum::Bytes(text), .. } = other
        && let text = String::from_utf8_lossy(text)
        && !ctx.in_dml
        && is_read_as_literal(other, date)
        && Time::parse(&text, 6, lenient(ctx)).is_err()
    {
        return Err(ExprError::refused(ErrorCode::WrongPartitionValue, &[&type_name, &text]));
    }
    Ok(())
}

fn check_escape(escape: &Expr) -> Result<(), ExprError> {
    let is_valid = match escape {
        Expr::Literal { value, .. } => String::from_utf8_lossy(&value.to_text()).chars().count() <= 1,
        other => !other.contains(&|part| part.as_call("rand").is_some()),
    };
    if is_valid { Ok(()) } else { Err(ExprError::WrongArguments { function: "ESCAPE".to_owned() }) }
}

fn check_collations<'e>(name: &str, args: impl Iterator<Item = &'e Expr> + Clone) -> Result<(), ExprError> {
    let mut collations =
        args.clone().map(Expr::field_type_ref).filter(|own| own.is_text()).map(|own| own.collation);
    if collations.next().is_some_and(|first| collations.any(|other| other != first)) {
        collate::derive(name, &args.cloned().collect::<Vec<_>>())?;
    }
    Ok(())
}
