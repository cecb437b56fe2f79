//! The values columns have when nobody says anything.

use tidewater_catalog::{ColumnInfo, DefaultValue};
use tidewater_types::{
    ConvertContext, Datum, Decimal, Duration, FieldType, Json, SqlMode, Time, TimeZone, TypeCode,
};

/// What NULL becomes in a NOT NULL column. An ENUM gets the empty value, since its first member would pass for data.
pub fn null_replacement(field_type: &FieldType) -> Datum {
    if field_type.code == TypeCode::Enum { Datum::UInt(0) } else { implicit_default(field_type) }
}

/// MySQL's implicit default of a NOT NULL column: zero, the empty string, the zero date, an ENUM's first member.
pub fn implicit_default(field_type: &FieldType) -> Datum {
    match field_type.code {
        TypeCode::Tiny | TypeCode::Short | TypeCode::Int24 | TypeCode::Long | TypeCode::LongLong => {
            if field_type.is_unsigned() {
                Datum::UInt(0)
            } else {
                Datum::Int(0)
            }
        }
        TypeCode::Year => Datum::Int(0),
        TypeCode::Float => Datum::Float(0.0),
        TypeCode::Double => Datum::Double(0.0),
        TypeCode::NewDecimal => {
            let zero = Decimal::from_i64(0);
            let precision = u8::try_from(field_type.length).unwrap_or(10);
            let scale = u8::try_from(field_type.decimals).unwrap_or(0);
            Datum::Decimal(zero.rescale(precision, scale).unwrap_or(zero))
        }
        TypeCode::Date | TypeCode::DateTime | TypeCode::Timestamp => {
            Time::from_packed(0).map_or(Datum::Null, Datum::Time)
        }
        TypeCode::Duration => Datum::Duration(Duration::from_micros_clamped(0)),
        TypeCode::Enum => Datum::UInt(1),
        TypeCode::Set | TypeCode::Bit => Datum::UInt(0),
        TypeCode::Json => Datum::Json(Json::null()),
        TypeCode::Null => Datum::Null,
        _ if field_type.is_vector() => Datum::Bytes(tidewater_types::vector::zero(field_type)),
        TypeCode::String if field_type.is_binary_string() => {
            Datum::Bytes(vec![0; usize::try_from(field_type.length).unwrap_or(0)])
        }
        TypeCode::VarChar
        | TypeCode::VarString
        | TypeCode::String
        | TypeCode::TinyBlob
        | TypeCode::Blob
        | TypeCode::MediumBlob
        | TypeCode::LongBlob
        | TypeCode::Geometry => Datum::Bytes(Vec::new()),
    }
}

/// What the DEFAULT clause of a column gives, if it is a plain value; `None` when it has to be computed or is missing.
pub fn literal_default(column: &ColumnInfo, time_zone: &TimeZone) -> Option<Datum> {
    match column.default() {
        DefaultValue::Null => Some(Datum::Null),
        DefaultValue::Literal(text) => {
            let context =
                ConvertContext { time_zone: time_zone.clone(), ..ConvertContext::new(SqlMode::empty()) };
            Some(column.literal_datum(text.to_vec(), &context).unwrap_or(Datum::Null))
        }
        DefaultValue::Missing
        | DefaultValue::CurrentTimestamp
        | DefaultValue::Expression(_)
        | DefaultValue::AutoIncrement => None,
    }
}
