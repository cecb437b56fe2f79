//! JSON_VALUE: one value of a document as an SQL value.
//!
//! `JSON_VALUE(document, path RETURNING type default ON EMPTY default ON ERROR)` comes here as a call of seven
//! arguments: the type is that of a NULL, and each response is a word (`null`, `error`, `default`) and its value.

use tidewater_types::{
    Collation, Datum, ErrorCode, ErrorDefinition, EvalType, FieldType, Json, JsonPath, JsonType, SqlMode,
    TypeCode, Warnings, number,
};

use super::json::verify_documents;
use super::string::bytes;
use crate::cast::{cast_datum, json_number};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::forced_cast;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] =
    &[FunctionDef::new("json_value", 2, 7, infer_value, Kernel::Row(json_value))];

/// Characters of the result where the statement names no type, as in MySQL.
const DEFAULT_LENGTH: i32 = 512;

const INVALID_FOR_CAST: ErrorDefinition =
    ErrorDefinition::new(3156, b"22018", "Invalid JSON value for the RETURNING type of json_value: '%s'");

const ON_EMPTY: usize = 3;
const ON_ERROR: usize = 5;

fn infer_value(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    if !matches!(i.args.len(), 2 | 7) {
        return Err(ExprError::WrongArgumentCount { name: i.name.to_owned() });
    }
    verify_documents(i, [0])?;
    i.cast(1, EvalType::String);
    let named = i.args.get(2).map(Expr::field_type).filter(|field_type| field_type.code != TypeCode::Null);
    let text = FieldType::varchar(DEFAULT_LENGTH).with_collation(Collation::Utf8mb4Bin);
    let field_type = named.unwrap_or(text);
    if field_type.is_string() {
        i.collation = field_type.collation;
    }
    // Conditions are folded, and must equal the expression of an index to use it.
    for default in i.args.iter_mut().skip(ON_EMPTY + 1).step_by(ON_ERROR - ON_EMPTY) {
        *default = forced_cast(std::mem::replace(default, Expr::null()), field_type.clone()).fold(i.ctx);
    }
    Ok(field_type)
}

fn json_value(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    if args[..2].iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    // A wrong path is a mistake of the statement, not of the document.
    let path = JsonPath::parse(&String::from_utf8_lossy(bytes(&args[1])))?;
    let shown = || call.call.function.name;
    match find(&args[0], &path) {
        Ok(None) => respond(args, ON_EMPTY, ExprError::refused(ErrorCode::MissingJsonValue, &[&shown()])),
        Ok(Some(value)) => match convert(call, &value) {
            Ok(value) => Ok(value),
            Err(error) => respond(args, ON_ERROR, error),
        },
        Err(error) => respond(args, ON_ERROR, error),
    }
}

/// NULL, the error, or a value of the statement's.
fn respond(args: &[Datum], response: usize, error: ExprError) -> Result<Datum, ExprError> {
    match args.get(response).map_or(&b"null"[..], bytes) {
        b"error" => Err(error),
        b"default" => Ok(args.get(response + 1).cloned().unwrap_or(Datum::Null)),
        _ => Ok(Datum::Null),
    }
}

fn find(document: &Datum, path: &JsonPath) -> Result<Option<Json>, ExprError> {
    let document = match document {
        Datum::Json(json) => json.clone(),
        text => Json::parse(&String::from_utf8_lossy(bytes(text)))?,
    };
    let found = document.as_ref().extract(std::slice::from_ref(path));
    if !path.is_wildcard() {
        return Ok(found);
    }
    // Several places come as an array of their values.
    match found {
        Some(found) if found.as_ref().length() > 1 => {
            Err(ExprError::refused(ErrorCode::MultipleJsonValues, &[&"json_value"]))
        }
        Some(found) => Ok(found.as_ref().element(0).map(|value| value.to_json())),
        None => Ok(None),
    }
}

/// What does not fit the type as it is, is an error.
fn convert(call: &CallContext<'_>, value: &Json) -> Result<Datum, ExprError> {
    let wanted = call.field_type();
    if value.as_ref().json_type() == JsonType::Null {
        return Ok(Datum::Null);
    }
    if wanted.code == TypeCode::Json {
        return Ok(Datum::Json(value.clone()));
    }
    let exact = EvalContext {
        warnings: Warnings::default(),
        in_dml: true,
        ignore_errors: false,
        sql_mode: call.eval.sql_mode() | SqlMode::STRICT_ALL_TABLES | SqlMode::TIME_TRUNCATE_FRACTIONAL,
        ..call.eval.clone()
    };
    let text = value.as_ref().unquote();
    if !is_convertible(value.as_ref().json_type(), &text, wanted) {
        return Err(ExprError::defined(INVALID_FOR_CAST, &[&text]));
    }
    let is_numeric = matches!(wanted.eval_type(), EvalType::Int | EvalType::Real | EvalType::Decimal);
    let number = json_number(value).or_else(|| value.as_ref().as_decimal().map(Datum::Decimal));
    match number.filter(|_| is_numeric) {
        Some(number) => cast_datum(&number, &FieldType::json(), wanted, &exact),
        None => cast_datum(&Datum::Bytes(text.into_bytes()), &FieldType::string(), wanted, &exact),
    }
}

/// Excludes the values that a cast would wrap around, reinterpret or replace without a warning.
fn is_convertible(from: JsonType, text: &str, to: &FieldType) -> bool {
    let has_date = matches!(from, JsonType::Date | JsonType::DateTime | JsonType::Timestamp);
    match to.eval_type() {
        _ if to.code == TypeCode::Year => matches!(text.parse::<u16>(), Ok(0 | 1901..=2155)),
        EvalType::Int if to.is_unsigned() => !number::parse_decimal(text.as_bytes()).value.is_negative(),
        EvalType::Int => number::parse_decimal(text.as_bytes()).value.to_i64().is_some(),
        EvalType::DateTime => from == JsonType::String || has_date,
        EvalType::Duration => matches!(from, JsonType::String | JsonType::Time) || has_date,
        EvalType::String => to.charset().accepts(text.as_bytes()).is_ok(),
        EvalType::Real | EvalType::Decimal | EvalType::Json => true,
    }
}
