//! Rows of a table in the form of its next description.

use tidewater_catalog::{ColumnChange, ColumnInfo, TableInfo};
use tidewater_types::{
    ConvertContext, ConvertError, Datum, EvalType, FieldType, JsonType, TimeZone, TypeCode, TypeFlags,
    Warning, convert_from,
};

use super::{TableLayout, change_context, moved};
use crate::defaults::null_replacement;
use crate::error::TableError;

/// Converts a value of a column whose type changes. As in MySQL, some pairs of types differ from an assignment.
pub(super) fn convert_column(
    value: &Datum,
    from: &FieldType,
    to: &FieldType,
    context: &ConvertContext,
) -> Result<Datum, ConvertError> {
    let is_number = matches!(from.eval_type(), EvalType::Int | EvalType::Decimal | EvalType::Real)
        && !matches!(from.code, TypeCode::Bit | TypeCode::Enum | TypeCode::Set);
    let is_padded = from.flags.contains(TypeFlags::ZEROFILL);
    let as_text = || {
        let mut text = Vec::new();
        from.write_text(value, &mut text);
        convert_from(&Datum::Bytes(text), None, to, context)
    };
    match (value, to.code) {
        // The digits of the number, not its bytes.
        (Datum::UInt(_), TypeCode::String | TypeCode::VarChar | TypeCode::VarString)
            if from.code == TypeCode::Bit =>
        {
            convert_from(value, None, to, context)
        }
        // The number that a string spells, not its bytes.
        (Datum::Bytes(_), TypeCode::Bit) if from.is_string() => {
            convert_from(&convert_from(value, Some(from), &FieldType::uint(), context)?, None, to, context)
        }
        // The empty value that stands for an invalid one is kept, even in strict mode.
        (Datum::UInt(0), TypeCode::Enum) if from.code == TypeCode::Enum => Ok(Datum::UInt(0)),
        // A number is the name of a member before it is a position.
        (_, TypeCode::Enum | TypeCode::Set) if is_number && !value.is_null() => as_text(),
        // A number is parsed as it is displayed: a FLOAT gains no digits, and 10101 is the date 2010-10-01.
        (Datum::Float(_) | Datum::Double(_) | Datum::Decimal(_), TypeCode::Json) if !is_padded => as_text(),
        (Datum::Int(1..) | Datum::UInt(1..), _) if from.is_integer() && to.is_time() => as_text(),
        // A half is rounded away from zero, as in a text.
        (Datum::Json(json), _) if to.is_integer() && json.as_ref().json_type() == JsonType::Double => {
            as_text()
        }
        // These become integers first, so a fraction is rounded and a time is not stored as its characters.
        (Datum::Float(_) | Datum::Double(_), TypeCode::Bit | TypeCode::Year)
        | (Datum::Time(_) | Datum::Duration(_), TypeCode::Bit) => {
            convert_from(&convert_from(value, Some(from), &FieldType::int(), context)?, None, to, context)
        }
        _ => convert_from(value, Some(from), to, context),
    }
}

/// What NULL becomes in a column that is made NOT NULL, in a row whose TIMESTAMPs are in `zone`. There is no empty
/// geometry. As in MySQL, a TIMESTAMP gets the time of the change.
pub(super) fn replace_null(
    column: &ColumnInfo,
    to: &FieldType,
    context: &ConvertContext,
    zone: &TimeZone,
) -> Result<Datum, TableError> {
    if context.strict || to.code == TypeCode::Geometry {
        return Err(TableError::NullNotAllowed { column: column.name.to_string() });
    }
    if to.code == TypeCode::Timestamp {
        let unit = 10_i64.pow(6 - u32::from(to.fsp()));
        let now = TimeZone::utc().local_time(context.now_micros - context.now_micros.rem_euclid(unit));
        return Ok(Datum::Time(zone.timestamp_to_local(now)));
    }
    context.warnings.push(ConvertError::Truncated.to_sql_error(&context.column, context.row).into());
    Ok(null_replacement(to))
}

/// Converts rows whose columns were added, dropped, moved or given other types.
pub struct RowConverter {
    /// For each new column its offset in the old rows.
    sources: Vec<Option<usize>>,
    /// The offsets of the generated columns that are copied instead of computed.
    kept: Vec<usize>,
    context: ConvertContext,
}

impl RowConverter {
    /// Columns with the same id in both descriptions are the same.
    pub fn new(old: &TableInfo, new: &TableInfo, rules: &ColumnChange) -> Self {
        let sources = new.columns.iter().map(|column| Some(old.column_by_id(column.id)?.offset)).collect();
        Self {
            sources,
            kept: Vec::new(),
            context: ConvertContext { strict: rules.sql_mode.is_strict(), ..change_context(rules) },
        }
    }

    /// Copies the values of the generated columns at these new offsets instead of computing them.
    #[doc(hidden)]
    #[must_use]
    pub fn keeping(self, kept: Vec<usize>) -> Self {
        Self { kept, ..self }
    }

    /// `number` counts the rows from 1; a new AUTO_INCREMENT column gets it.
    pub fn convert(
        &mut self,
        old: &TableLayout,
        new: &TableLayout,
        row: &[Datum],
        number: u64,
    ) -> Result<Vec<Datum>, TableError> {
        let (columns, context) = (&new.info.columns, &mut self.context);
        context.row = number;
        let mut converted = vec![Datum::Null; columns.len()];
        let plain = columns.iter().filter(|column| !column.is_generated());
        for column in plain.chain(columns.iter().filter(|column| column.is_generated())) {
            let (to, name) = (&column.field_type, || column.name.to_string());
            let source = self.sources[column.offset]
                .map(|offset| (&row[offset], &old.info.columns[offset].field_type));
            context.column = column.name.as_str().into();
            let generated = new
                .generated()
                .filter(|_| !self.kept.contains(&column.offset))
                .and_then(|generated| generated.value(column.offset, &converted, context));
            let value = generated.unwrap_or_else(|| match source {
                Some((value, from)) if from == to || value.is_null() => Ok(value.clone()),
                // No hour of a change of clocks is lost by a way through local time.
                Some((value, from)) if from.code == to.code && from.is_time() && from.fsp() == to.fsp() => {
                    Ok(value.clone())
                }
                Some((value, from)) => {
                    convert_column(&moved(value, from, &old.time_zone, &context.time_zone), from, to, context)
                        .map(|value| moved(&value, to, &context.time_zone, &new.time_zone))
                }
                None if column.is_auto_increment() => convert_from(&Datum::UInt(number), None, to, context),
                None => Ok(column.origin_default_datum(&new.convert_context())),
            });
            converted[column.offset] =
                match value.map_err(|source| TableError::Conversion { column: name(), source })? {
                    Datum::Null if to.is_not_null() => replace_null(column, to, context, &new.time_zone)?,
                    value => value,
                };
        }
        if let Some(generated) = new.generated() {
            generated.fill_virtual(&mut converted);
        }
        Ok(converted)
    }

    pub(crate) fn rules(&self) -> &ConvertContext {
        &self.context
    }

    /// What the conversions so far have warned of.
    pub fn into_warnings(self) -> Vec<Warning> {
        self.context.warnings.take()
    }
}
