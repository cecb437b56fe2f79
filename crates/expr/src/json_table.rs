//! JSON_TABLE: a document as rows.
//!
//! A path leads to values, and each of them is a row. NESTED paths lead on from there: a row comes once for each row
//! that they find. Of several NESTED paths side by side each gives rows of its own, with NULLs in the columns of the
//! others.

use std::sync::Arc;

use tidewater_types::{
    ConvertContext, Datum, ErrorCode, ErrorDefinition, EvalType, FieldType, Json, JsonError, JsonPath,
    JsonRef, JsonType, TypeCode, Warnings,
};

use crate::cast::cast_datum;
use crate::context::EvalContext;
use crate::error::ExprError;

const OUT_OF_RANGE: ErrorDefinition =
    ErrorDefinition::new(3669, b"22003", "Value is out of range for JSON_TABLE's column '%s'");

/// The rows that a path leads to, and their columns.
#[derive(Debug, Clone)]
pub struct JsonTable {
    /// Leads to the rows.
    pub path: JsonPath,
    /// In order; those of nested rows stand in the place of these.
    pub columns: Vec<JsonColumn>,
}

/// A column, or several that come from deeper inside.
#[derive(Debug, Clone)]
pub enum JsonColumn {
    /// FOR ORDINALITY: numbers the rows from 1, anew within each row around.
    Ordinality,
    /// The value at a path.
    Value {
        /// Its name, for messages.
        name: Arc<str>,
        /// Its type.
        field_type: FieldType,
        /// Leads to the value.
        path: JsonPath,
        /// Where there is none.
        on_empty: JsonResponse,
        /// Where it does not fit the type.
        on_error: JsonResponse,
    },
    /// Whether a path leads to a value.
    Exists {
        /// Its type.
        field_type: FieldType,
        /// The path.
        path: JsonPath,
    },
    /// NESTED.
    Nested(JsonTable),
}

/// What stands in for a value.
#[derive(Debug, Clone)]
pub enum JsonResponse {
    /// NULL.
    Null,
    /// An error ends the statement.
    Error,
    /// Another value.
    Default(Json),
}

/// Why there is no value.
enum Lack {
    Missing,
    Container,
    Unfit(ExprError),
}

impl JsonTable {
    /// The types of all columns.
    pub fn field_types(&self) -> Vec<FieldType> {
        let mut types = Vec::new();
        for column in &self.columns {
            match column {
                JsonColumn::Ordinality => types.push(FieldType::int()),
                JsonColumn::Value { field_type, .. } | JsonColumn::Exists { field_type, .. } => {
                    types.push(field_type.clone());
                }
                JsonColumn::Nested(inner) => types.extend(inner.field_types()),
            }
        }
        types
    }

    /// The rows of a document; none for NULL.
    pub fn rows(&self, document: &Datum, ctx: &EvalContext) -> Result<Vec<Vec<Datum>>, ExprError> {
        let document = match document {
            Datum::Null => return Ok(Vec::new()),
            Datum::Json(json) => json.clone(),
            Datum::Bytes(text) => {
                Json::parse(&String::from_utf8_lossy(text)).map_err(|error| in_argument(&error))?
            }
            _ => return Err(ExprError::JsonType { position: 1, function: "json_table" }),
        };
        self.rows_of(document.as_ref(), ctx)
    }

    fn rows_of(&self, document: JsonRef<'_>, ctx: &EvalContext) -> Result<Vec<Vec<Datum>>, ExprError> {
        let mut rows = Vec::new();
        for (number, value) in document.find_all(&self.path).into_iter().enumerate() {
            ctx.check_killed()?;
            // What nested paths find: the place of their columns, and their rows.
            let mut nested: Vec<(usize, Vec<Vec<Datum>>)> = Vec::new();
            let mut row = Vec::with_capacity(self.columns.len());
            for column in &self.columns {
                match column {
                    JsonColumn::Ordinality => row.push(Datum::Int(number as i64 + 1)),
                    JsonColumn::Value { name, field_type, path, on_empty, on_error } => {
                        row.push(read(value, path, name, field_type, [on_empty, on_error], ctx)?);
                    }
                    JsonColumn::Exists { field_type, path } => {
                        let exists = Datum::Int(i64::from(value.find(path).is_some()));
                        row.push(cast_datum(&exists, &FieldType::int(), field_type, ctx)?);
                    }
                    JsonColumn::Nested(inner) => {
                        nested.push((row.len(), inner.rows_of(value, ctx)?));
                        row.resize(row.len() + inner.field_types().len(), Datum::Null);
                    }
                }
            }
            nested.retain(|(_, found)| !found.is_empty());
            if nested.is_empty() {
                rows.push(row);
                continue;
            }
            for (place, found) in nested {
                for inner in found {
                    let mut whole = row.clone();
                    whole.splice(place..place + inner.len(), inner);
                    rows.push(whole);
                }
            }
        }
        Ok(rows)
    }
}

/// The value that a path leads to, as a column has it.
fn read(
    row: JsonRef<'_>,
    path: &JsonPath,
    name: &str,
    field_type: &FieldType,
    [on_empty, on_error]: [&JsonResponse; 2],
    ctx: &EvalContext,
) -> Result<Datum, ExprError> {
    let found = row.find_all(path);
    let value = match found.as_slice() {
        [] => Err(Lack::Missing),
        [value] if value.json_type() == JsonType::Null => Ok(Datum::Null),
        [value] => store(&value.to_json(), name, field_type, ctx),
        // Several values come together, where that is possible.
        values => store(&Json::array(values), name, field_type, ctx),
    };
    let lack = match value {
        Ok(value) => return Ok(value),
        Err(lack) => lack,
    };
    let response = if matches!(lack, Lack::Missing) { on_empty } else { on_error };
    match (response, lack) {
        (JsonResponse::Null, _) => Ok(Datum::Null),
        (JsonResponse::Default(value), _) => store(value, name, field_type, ctx).map_err(|lack| match lack {
            Lack::Unfit(error) => error,
            Lack::Missing | Lack::Container => ExprError::refused(ErrorCode::InvalidDefault, &[&name]),
        }),
        (JsonResponse::Error, Lack::Missing) => {
            Err(ExprError::refused(ErrorCode::MissingJsonTableValue, &[&name]))
        }
        (JsonResponse::Error, Lack::Container) => {
            Err(ExprError::refused(ErrorCode::WrongJsonTableValue, &[&name]))
        }
        (JsonResponse::Error, Lack::Unfit(error)) => Err(error),
    }
}

/// A value as one of the column's type. What does not fit as it is, is an error.
fn store(value: &Json, name: &str, to: &FieldType, ctx: &EvalContext) -> Result<Datum, Lack> {
    if to.code == TypeCode::Json {
        return Ok(Datum::Json(value.clone()));
    }
    let value = value.as_ref();
    let plain = match value.json_type() {
        JsonType::Null => return Ok(Datum::Null),
        JsonType::Object | JsonType::Array => return Err(Lack::Container),
        JsonType::Boolean => value.as_bool().map(|value| Datum::Int(i64::from(value))),
        JsonType::Integer => value.as_i64().map(Datum::Int),
        JsonType::UnsignedInteger => value.as_u64().map(Datum::UInt),
        JsonType::Double => value.as_f64().map(Datum::Double),
        JsonType::Decimal => value.as_decimal().map(Datum::Decimal),
        _ => None,
    };
    let value = match plain {
        Some(plain) if !to.is_string() => plain,
        _ => Datum::Bytes(match value.as_opaque() {
            Some((code, bytes)) if code.is_string() => bytes.to_vec(),
            _ => value.unquote().into_bytes(),
        }),
    };
    if let Datum::Bytes(text) = &value {
        check_number(text, name, to).map_err(Lack::Unfit)?;
        // Unlike `INSERT`, this does not take a blank string for a zero TIME.
        if to.code == TypeCode::Duration && text.trim_ascii().is_empty() {
            return Err(Lack::Unfit(ExprError::defined(OUT_OF_RANGE, &[&name])));
        }
    }
    let exact = ConvertContext {
        sql_mode: ctx.sql_mode(),
        strict: true,
        time_zone: ctx.time_zone().clone(),
        now_micros: ctx.now_micros_to_convert(&value, to),
        warnings: Warnings::default(),
        column: name.into(),
        row: 1,
    };
    tidewater_types::convert(&value, to, &exact)
        .map_err(|_| Lack::Unfit(ExprError::defined(OUT_OF_RANGE, &[&name])))
}

/// Fails if the column is numeric and the text is not one of its numbers. Unlike `INSERT`, this does not round "1.5".
fn check_number(text: &[u8], name: &str, to: &FieldType) -> Result<(), ExprError> {
    let text = String::from_utf8_lossy(text);
    let (kind, is_number) = match to.eval_type() {
        EvalType::Int => ("INTEGER", text.trim_start().parse::<i128>().is_ok()),
        EvalType::Decimal => ("DECIMAL", text.trim().parse::<f64>().is_ok()),
        EvalType::Real => ("DOUBLE", text.trim_start().parse::<f64>().is_ok()),
        _ => return Ok(()),
    };
    if is_number {
        Ok(())
    } else {
        Err(ExprError::refused(ErrorCode::InvalidJsonValueForCast, &[&kind, &name, &1]))
    }
}

fn in_argument(error: &JsonError) -> ExprError {
    match error {
        JsonError::InvalidText { reason, position } => {
            let arguments: [&dyn std::fmt::Display; 4] = [&1, &"json_table", reason, position];
            ExprError::refused(ErrorCode::InvalidJsonTextInParam, &arguments)
        }
        other => ExprError::Json(other.clone()),
    }
}
