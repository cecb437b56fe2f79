//! JSON_VALUE: one value of a document as an SQL value.
//!
//! `JSON_VALUE(document, path RETURNING type default ON EMPTY default ON ERROR)` comes here as a call of seven
//! arguments: the type is that of a NULL, and each response is a word (`null`, `error`, `default`) and its value.

use tidewater_types::{
    Collation, Datum, ErrorCode, EvalType, FieldType, Json, JsonPath, JsonType, SqlMode, TypeCode, Warnings,
};

use super::json::verify_documents;
use super::string::bytes;
use crate::cast::cast_datum;
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] =
    &[FunctionDef::new("json_value", 2, 7, infer_value, Kernel::Row(json_value))];

/// Characters of the result where the statement names no type, as in MySQL.
const DEFAULT_LENGTH: i32 = 512;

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
    for response in [ON_EMPTY, ON_ERROR] {
        i.cast_as(response + 1, field_type.clone());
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
    if wanted.code == TypeCode::Json {
        return Ok(Datum::Json(value.clone()));
    }
    if value.as_ref().json_type() == JsonType::Null {
        return Ok(Datum::Null);
    }
    let exact = EvalContext {
        warnings: Warnings::default(),
        in_dml: true,
        ignore_errors: false,
        sql_mode: call.eval.sql_mode() | SqlMode::STRICT_ALL_TABLES,
        ..call.eval.clone()
    };
    let text = Datum::Bytes(value.as_ref().unquote().into_bytes());
    cast_datum(&text, &FieldType::string(), wanted, &exact)
}
