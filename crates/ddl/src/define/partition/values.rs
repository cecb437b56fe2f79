//! VALUES LESS THAN and VALUES IN: constants become the texts that a description keeps.

use tidewater_catalog::{PartitionInfo, PartitionValue, partition_value_text};
use tidewater_expr::EvalContext;
use tidewater_parser::ast::Expr;
use tidewater_planner::constant;
use tidewater_types::{ConvertContext, Datum, ErrorCode, FieldType, TypeCode, convert_from};

use super::super::check::refuse;
use super::super::table::DefineContext;
use crate::error::DdlError;

/// Reads the values of one partition.
pub(super) struct Values<'a> {
    pub(super) ctx: &'a DefineContext<'a>,
    pub(super) info: &'a PartitionInfo,
    /// The types of the values that assign rows.
    pub(super) types: &'a [FieldType],
    /// Its name, for messages.
    pub(super) partition: &'a str,
}

impl Values<'_> {
    /// One bound for each column.
    pub(super) fn less_than(&self, bounds: &[Option<Expr>]) -> Result<Vec<String>, DdlError> {
        if bounds.len() != self.types.len() {
            return Err(match self.info.columns.is_empty() {
                true => refuse(ErrorCode::TooManyValuesError, &[&"RANGE"]),
                false => refuse(ErrorCode::PartitionColumnListError, &[]),
            });
        }
        let mut texts = Vec::with_capacity(bounds.len());
        for (bound, field_type) in bounds.iter().zip(self.types) {
            let value = match bound {
                None => PartitionValue::Max,
                Some(expr) => match self.value(expr, field_type)? {
                    Datum::Null => return Err(refuse(ErrorCode::NullInValuesLessThan, &[])),
                    value => PartitionValue::Value(value),
                },
            };
            texts.push(partition_value_text(&value, field_type));
        }
        Ok(texts)
    }

    /// Lists of one value for each column; DEFAULT stands alone.
    pub(super) fn in_lists(&self, list: &[Expr]) -> Result<Vec<Vec<String>>, DdlError> {
        list.iter().map(|member| self.row(member)).collect()
    }

    fn row(&self, member: &Expr) -> Result<Vec<String>, DdlError> {
        let row = match member {
            Expr::Default(None) => {
                return Ok(vec![partition_value_text(&PartitionValue::Default, &self.types[0])]);
            }
            Expr::Row(_) if self.info.columns.len() < 2 => {
                return Err(refuse(ErrorCode::RowSinglePartitionFieldError, &[]));
            }
            Expr::Row(row) => row.as_slice(),
            single => std::slice::from_ref(single),
        };
        if row.len() != self.types.len() {
            return Err(refuse(ErrorCode::PartitionColumnListError, &[]));
        }
        let texts = row.iter().zip(self.types).map(|(expr, field_type)| {
            Ok(partition_value_text(&PartitionValue::Value(self.value(expr, field_type)?), field_type))
        });
        texts.collect()
    }

    fn value(&self, expr: &Expr, field_type: &FieldType) -> Result<Datum, DdlError> {
        super::function::check_repeatable(expr)?;

        let convert = &self.ctx.convert;
        let (value, from) = evaluate(self.ctx, expr)?;
        if value.is_null() {
            return Ok(Datum::Null);
        }
        if self.info.columns.is_empty() {
            return self.integer(value, field_type);
        }
        let wrong_type = || refuse(ErrorCode::WrongTypeColumnValueError, &[]);
        let is_text = from.is_string();
        let fits = match field_type.code {
            TypeCode::Date | TypeCode::DateTime | TypeCode::Duration => {
                (is_text && !is_hex(expr)) || from.code == field_type.code
            }
            _ if field_type.is_integer() => from.is_integer() && !is_hex(expr),
            _ => {
                is_text
                    || is_hex(expr)
                    || (from.is_integer() && self.info.method == tidewater_catalog::PartitionMethod::List)
            }
        };
        if !fits {
            return Err(wrong_type());
        }
        let context = ConvertContext { strict: true, ..convert.clone() };
        // A hexadecimal literal holds bytes of the column's character set.
        let bytes = is_hex(expr).then(FieldType::binary_string);
        convert_from(&value, bytes.as_ref(), field_type, &context).map_err(|_| wrong_type())
    }

    /// A value of an expression: any integer.
    fn integer(&self, value: Datum, field_type: &FieldType) -> Result<Datum, DdlError> {
        match value {
            Datum::Int(value) if field_type.is_unsigned() => match u64::try_from(value) {
                Ok(value) => Ok(Datum::UInt(value)),
                Err(_) => Err(refuse(ErrorCode::PartitionConstDomainError, &[])),
            },
            Datum::UInt(value) if !field_type.is_unsigned() => {
                // Above all values that there are.
                Ok(Datum::Int(i64::try_from(value).unwrap_or(i64::MAX)))
            }
            Datum::Int(_) | Datum::UInt(_) => Ok(value),
            _ => Err(refuse(ErrorCode::ValuesIsNotIntTypeError, &[&self.partition])),
        }
    }
}

/// The value of a constant in a definition.
pub(crate) fn evaluate(ctx: &DefineContext<'_>, expr: &Expr) -> Result<(Datum, FieldType), DdlError> {
    let ConvertContext { sql_mode, ref time_zone, now_micros, .. } = ctx.convert;
    let eval = EvalContext { sql_mode, time_zone: time_zone.clone(), now_micros, ..EvalContext::default() };
    constant(expr, &eval).map_err(|error| DdlError::Rejected(error.to_sql_error()))
}

fn is_hex(expr: &Expr) -> bool {
    use tidewater_parser::ast::Literal;
    matches!(expr, Expr::Literal(Literal::Hex(_) | Literal::Bit(_)))
}
