//! Turns values in MySQL's notation into a column.

use tidewater_chunk::ColumnBuilder;
use tidewater_types::{ConvertContext, Datum, FieldType, SqlMode, TimeZone, TypeCode, convert_from};

use crate::columns::Column;

/// Converts strictly, whatever `sql_mode` says.
pub(crate) struct Converter {
    pub(crate) column: Column,
    context: ConvertContext,
    source_type: FieldType,
    /// Spares an allocation per value.
    buffer: Vec<u8>,
}

impl Converter {
    pub(crate) fn new(column: &Column, zone: &TimeZone) -> Self {
        let context =
            ConvertContext { time_zone: zone.clone(), ..ConvertContext::new(SqlMode::STRICT_ALL_TABLES) };
        let is_binary =
            !column.1.is_vector() && (column.1.is_binary_string() || column.1.code == TypeCode::Geometry);
        let source_type = if is_binary { FieldType::binary_string() } else { FieldType::string() };
        Self { column: column.clone(), context, source_type, buffer: Vec::new() }
    }

    /// Appends a value, or returns why the column cannot hold it.
    pub(crate) fn append(&mut self, value: Option<&[u8]>, builder: &mut ColumnBuilder) -> Result<(), String> {
        let Some(value) = value else {
            builder.append_null();
            return Ok(());
        };
        value.clone_into(&mut self.buffer);
        let text = Datum::Bytes(std::mem::take(&mut self.buffer));
        let converted = convert_from(&text, Some(&self.source_type), &self.column.1, &self.context);
        if let Datum::Bytes(buffer) = text {
            self.buffer = buffer;
        }
        let problem = match converted {
            Ok(_) if self.drops_digits(value) => "it would be rounded".to_owned(),
            Ok(converted) => {
                builder.append(&converted);
                return Ok(());
            }
            Err(error) => error.to_string(),
        };
        let (value, sql_type) = (String::from_utf8_lossy(value), self.column.1.to_sql());
        Err(format!("cannot read '{value:.64}' as {sql_type}: {problem}"))
    }

    /// Whether a valid value is more precise than the column, which happens only if the user chose the type.
    fn drops_digits(&self, value: &[u8]) -> bool {
        let field_type = &self.column.1;
        let after =
            |mark: u8| value.iter().position(|byte| *byte == mark).map_or(&[][..], |at| &value[at + 1..]);
        let is_significant = |digit: &u8| matches!(digit, b'1'..=b'9');
        match field_type.code {
            TypeCode::Date => after(b' ').iter().any(is_significant),
            TypeCode::NewDecimal if value.contains(&b'e') || value.contains(&b'E') => {
                let exact = String::from_utf8_lossy(value).parse::<tidewater_types::Decimal>();
                exact.is_ok_and(|exact| self.drops_digits(exact.to_string().as_bytes()))
            }
            TypeCode::NewDecimal | TypeCode::DateTime | TypeCode::Duration => {
                let fraction = after(b'.').iter().take_while(|byte| byte.is_ascii_digit());
                fraction.skip(field_type.decimals.max(0) as usize).any(is_significant)
            }
            _ => false,
        }
    }
}
