//! Constants.

use std::borrow::Cow;

use tidewater_expr::internal::not_boolean;
use tidewater_expr::{EvalContext, Expr, ExprError, date_literal, time_literal, timestamp_literal};
use tidewater_parser::ast;
use tidewater_types::{Charset, Collation, Datum, Decimal, ErrorCode, FieldType, SqlMode, TypeFlags};

use super::Binder;
use crate::PlanError;

impl Binder<'_> {
    pub(super) fn bind_literal(&self, literal: &ast::Literal) -> Result<Expr, PlanError> {
        let (value, field_type) = match literal {
            ast::Literal::Null => {
                return Ok(Expr::Literal { value: Datum::Null, field_type: FieldType::null() });
            }
            ast::Literal::Bool(value) => (Datum::Int(i64::from(*value)), sized(FieldType::int(), 1)),
            ast::Literal::Int(value) => return Ok(integer_literal(*value, FieldType::int())),
            ast::Literal::UInt(value) => (Datum::UInt(*value), sized(FieldType::uint(), digits(*value))),
            ast::Literal::Decimal(text) => decimal_literal(text)?,
            ast::Literal::Double(value) if !value.is_finite() => {
                return Err(ExprError::refused(ErrorCode::IllegalValueForType, &[&"double", value]).into());
            }
            ast::Literal::Double(value) => (Datum::Double(*value), FieldType::double()),
            ast::Literal::String(string) => {
                let (collation, value) = match &string.charset {
                    // The stored text of a view or column has this introducer before each string that had none.
                    Some(name) if (self.in_stored_expr || !self.views.is_empty()) && name == "utf8mb4" => {
                        let (default, text) = self.introduced(&string.value, name)?;
                        let connection = self.cx.eval.collation();
                        (if connection.charset() == Charset::Utf8mb4 { connection } else { default }, text)
                    }
                    // The text of such a client is not converted, and may contain any bytes.
                    Some(name) if self.cx.eval.client_charset().is_utf8() => {
                        self.introduced(&string.value, name)?
                    }
                    Some(name) => {
                        // The client's bytes are read anew.
                        let sent = self.cx.eval.client_charset().encode(&string.value);
                        self.introduced(&sent, name)?
                    }
                    None => (self.cx.eval.collation(), self.connection_text(&string.value)),
                };
                string_literal(value, collation)
            }
            ast::Literal::Hex(bytes) | ast::Literal::Bit(bytes) => {
                let (collation, value) = match &bytes.charset {
                    Some(name) => self.introduced(&bytes.value, name)?,
                    None => (Collation::Binary, bytes.value.clone()),
                };
                let field_type = FieldType::varchar(0).with_collation(collation);
                // Without a charset it is a number wherever one is wanted: MySQL's UNSIGNED at a string says so.
                let field_type = match &bytes.charset {
                    Some(_) => field_type,
                    None => field_type.with_flags(TypeFlags::UNSIGNED),
                };
                let length = value.len();
                (Datum::Bytes(value), sized(field_type, length))
            }
            ast::Literal::Date(text) => date_literal(text, &self.date_context())?,
            ast::Literal::Timestamp(text) => timestamp_literal(text, &self.date_context())?,
            ast::Literal::Time(text) => time_literal(text)?,
        };
        Ok(Expr::Literal { value, field_type: field_type.with_flags(TypeFlags::NOT_NULL) })
    }

    /// A table stays usable with the zero dates that the SQL mode of its definition allowed.
    fn date_context(&self) -> Cow<'_, EvalContext> {
        let mut eval = Cow::Borrowed(self.cx.eval);
        if self.in_stored_expr {
            eval.to_mut().sql_mode.remove(SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE);
        }
        eval
    }

    /// The text that bytes are in the charset of an introducer.
    fn introduced(&self, bytes: &[u8], name: &str) -> Result<(Collation, Vec<u8>), PlanError> {
        let charset = charset(name)?;
        let text = charset.decode(bytes).map_err(|valid| PlanError::InvalidText {
            charset: charset.name(),
            value: bytes[valid..].iter().take(INVALID_SHOWN_MAX).map(|byte| format!("{byte:02X}")).collect(),
        })?;
        Ok((self.cx.eval.default_collation(charset), text.into_owned()))
    }

    /// A string of the statement in `character_set_connection`.
    fn connection_text(&self, text: &[u8]) -> Vec<u8> {
        let (client, connection) = (self.cx.eval.client_charset(), self.cx.eval.collation().charset());
        match client.convert(text, connection) {
            Ok(text) if !connection.is_unicode() => text.into_owned(),
            // Between quotes drivers write binary values as they are.
            _ => text.to_vec(),
        }
    }

    /// A `?`: its value, or itself in a plan that is to be used again.
    pub(super) fn bind_parameter(&mut self, index: usize) -> Result<Expr, PlanError> {
        let mut field_type = self.cx.param_types.get(index).cloned().map(not_boolean);
        field_type.iter_mut().for_each(|own| own.flags.remove(TypeFlags::UNTYPED));
        if let Some(own) = field_type.as_ref().filter(|own| own.has_charset()) {
            self.computed.note_parameter(own.collation, self.cx.eval.collation());
        }
        if self.cx.vars.keep_parameters {
            let field_type = field_type.unwrap_or_else(FieldType::string);
            let field_type = if let Some(template) = &self.template {
                template.parameter_type(field_type)
            } else {
                field_type
            };
            return Ok(Expr::Parameter { index, field_type });
        }
        self.cacheable &= self.has_fixed_values;
        let value = self.cx.eval.params.get(index).cloned();
        let value = value.ok_or_else(|| PlanError::UndeclaredParameter(format!("parameter {index}")))?;
        let field_type = field_type.unwrap_or_else(|| type_of_datum(&value));
        Ok(Expr::Literal { value, field_type })
    }
}

/// Bytes of a wrong string that its message shows.
const INVALID_SHOWN_MAX: usize = 6;

/// A signed integer, in the width that it has as a literal of this type.
pub(super) fn integer_literal(value: i64, integer: FieldType) -> Expr {
    Expr::Literal { value: Datum::Int(value), field_type: integer_type(value, integer) }
}

pub(crate) fn integer_type(value: i64, integer: FieldType) -> FieldType {
    // With room for a sign: one character wide are booleans only.
    sized(integer, 1 + digits(value.unsigned_abs())).with_flags(TypeFlags::NOT_NULL)
}

pub(crate) fn decimal_literal(text: &str) -> Result<(Datum, FieldType), PlanError> {
    let Ok(value) = text.parse::<Decimal>() else {
        // More digits than DECIMAL has: MySQL takes the number as approximate.
        let value =
            text.parse().map_err(|_| PlanError::WrongValue { kind: "DECIMAL", value: text.to_owned() })?;
        return Ok((Datum::Double(value), FieldType::double()));
    };
    let digits = text.bytes().filter(u8::is_ascii_digit).count().clamp(1, 65);
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len().min(30));
    Ok((Datum::Decimal(value), FieldType::decimal(digits.max(scale).max(1) as u8, scale as u8)))
}

pub(crate) fn string_literal(value: Vec<u8>, collation: Collation) -> (Datum, FieldType) {
    let length = match collation {
        _ if collation == Collation::Binary || value.is_ascii() => value.len(),
        _ => String::from_utf8_lossy(&value).chars().count(),
    };
    (Datum::Bytes(value), sized(FieldType::varchar(0).with_collation(collation), length))
}

/// Decimal digits of a number.
fn digits(value: u64) -> usize {
    value.checked_ilog10().map_or(1, |log| log as usize + 1)
}

/// The character set of this name.
pub(super) fn charset(name: &str) -> Result<Charset, PlanError> {
    Charset::from_name(name).ok_or_else(|| PlanError::UnknownCharset(name.to_owned()))
}

fn sized(mut field_type: FieldType, length: usize) -> FieldType {
    field_type.length = i32::try_from(length).unwrap_or(i32::MAX);
    field_type
}

/// The type of a value that came without one.
pub(crate) fn type_of_datum(value: &Datum) -> FieldType {
    match value {
        Datum::Null => FieldType::null(),
        Datum::Int(_) => FieldType::int(),
        Datum::UInt(_) => FieldType::uint(),
        Datum::Float(_) => FieldType::float(),
        Datum::Double(_) => FieldType::double(),
        Datum::Decimal(value) => {
            let scale = value.scale();
            FieldType::decimal(65, scale)
        }
        Datum::Bytes(bytes) => sized(FieldType::varchar(0), String::from_utf8_lossy(bytes).chars().count()),
        Datum::Time(_) => FieldType::datetime(6),
        Datum::Duration(_) => FieldType::duration(6),
        Datum::Json(_) => FieldType::json(),
    }
}
