//! Parquet's logical types, and the SQL types that hold them.

use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type};
use parquet::schema::types::ColumnDescriptor;

pub(super) const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// How the stored values of a leaf are interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Meaning {
    /// A Boolean, a signed integer, a floating-point number or bytes. This includes unknown logical types.
    Plain,
    /// An unsigned integer.
    Unsigned,
    /// UTF-8.
    Text,
    /// JSON text.
    Json,
    /// 16 bytes.
    Uuid,
    /// A floating-point number of two bytes.
    Half,
    /// An unscaled integer.
    Decimal {
        /// The number of fractional digits.
        scale: usize,
    },
    /// Days since 1970.
    Date,
    /// A time of day.
    Time {
        /// The ticks in a second.
        per_second: i64,
    },
    /// An elapsed time.
    Duration {
        /// The ticks in a second.
        per_second: i64,
    },
    /// Ticks since 1970, or an INT96.
    Timestamp {
        /// The ticks in a second.
        per_second: i64,
        /// Whether it is an instant rather than a local time.
        is_utc: bool,
    },
    /// Months, days and milliseconds.
    Interval,
    /// Well-known binary.
    Geometry {
        /// The reference system; 0 if it is unknown.
        srid: u32,
    },
}

impl Meaning {
    /// Takes the unit of a duration and the SRID of a geometry, which the schema alone does not give.
    pub(super) fn of(column: &ColumnDescriptor, per_second: Option<i64>, srid: Option<u32>) -> Self {
        let ticks = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000,
            TimeUnit::MICROS => 1_000_000,
            TimeUnit::NANOS => NANOS_PER_SECOND,
        };
        match (column.physical_type(), per_second, srid) {
            (Type::INT96, ..) => return Self::Timestamp { per_second: NANOS_PER_SECOND, is_utc: true },
            (Type::INT64, Some(per_second), _) => return Self::Duration { per_second },
            (Type::BYTE_ARRAY, _, Some(srid)) => return Self::Geometry { srid },
            _ => {}
        }
        use ConvertedType as Old;
        match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Timestamp(time)), _) => {
                Self::Timestamp { per_second: ticks(&time.unit), is_utc: time.is_adjusted_to_u_t_c }
            }
            (Some(LogicalType::Time(time)), _) => Self::Time { per_second: ticks(&time.unit) },
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Float16), _) => Self::Half,
            (_, Old::TIMESTAMP_MILLIS) => Self::Timestamp { per_second: 1_000, is_utc: true },
            (_, Old::TIMESTAMP_MICROS) => Self::Timestamp { per_second: 1_000_000, is_utc: true },
            (_, Old::TIME_MILLIS) => Self::Time { per_second: 1_000 },
            (_, Old::TIME_MICROS) => Self::Time { per_second: 1_000_000 },
            (_, Old::DATE) => Self::Date,
            (_, Old::DECIMAL) => Self::Decimal { scale: column.type_scale().unsigned_abs() as usize },
            (_, Old::UINT_8 | Old::UINT_16 | Old::UINT_32 | Old::UINT_64) => Self::Unsigned,
            (_, Old::UTF8 | Old::ENUM) => Self::Text,
            (_, Old::JSON) => Self::Json,
            (_, Old::INTERVAL) => Self::Interval,
            _ => Self::Plain,
        }
    }

    /// Returns `None` for text, whose type depends on its length. A number that DECIMAL cannot hold is text too.
    pub(super) fn sql_type(self, column: &ColumnDescriptor) -> Option<String> {
        let name = match (self, column.physical_type()) {
            (Self::Text, _) => return None,
            (Self::Decimal { scale }, _) => {
                let precision = column.type_precision();
                return (precision <= 65 && scale <= 30).then(|| format!("DECIMAL({precision},{scale})"));
            }
            (Self::Unsigned, _) => "BIGINT UNSIGNED",
            (Self::Json | Self::Interval, _) => "JSON",
            (Self::Uuid, _) => "CHAR(36)",
            (Self::Date, _) => "DATE",
            (Self::Time { .. } | Self::Duration { .. }, _) => "TIME(6)",
            (Self::Timestamp { .. }, _) => "DATETIME(6)",
            (Self::Geometry { .. }, _) => "GEOMETRY",
            (Self::Half, _) | (_, Type::FLOAT) => "FLOAT",
            (_, Type::BOOLEAN) => "BOOLEAN",
            (_, Type::INT32) => "INT",
            (_, Type::INT64) => "BIGINT",
            (_, Type::DOUBLE) => "DOUBLE",
            _ => "LONGBLOB",
        };
        Some(name.to_owned())
    }
}
