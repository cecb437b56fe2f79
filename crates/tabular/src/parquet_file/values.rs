//! Parquet's logical types, and their values as text.

use std::fmt::Arguments;
use std::io::Write;

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use num_bigint::BigInt;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type};
use parquet::schema::types::ColumnDescriptor;
use tidewater_types::TimeZone;
use tidewater_types::internal::passes;

pub(super) const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Meaning {
    Plain,
    Unsigned,
    Text,
    Json,
    Uuid,
    Decimal { scale: usize },
    Date,
    Time { per_second: i64 },
    Timestamp { per_second: i64, is_utc: bool },
}

impl Meaning {
    pub(super) fn of(column: &ColumnDescriptor) -> Option<Self> {
        let ticks = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000,
            TimeUnit::MICROS => 1_000_000,
            TimeUnit::NANOS => 1_000_000_000,
        };
        use ConvertedType as Old;
        Some(match (column.logical_type_ref(), column.converted_type()) {
            _ if column.max_rep_level() > 0 || column.path().parts().len() > 1 => return None,
            (Some(LogicalType::Timestamp(time)), _) => {
                Self::Timestamp { per_second: ticks(&time.unit), is_utc: time.is_adjusted_to_u_t_c }
            }
            (Some(LogicalType::Time(time)), _) => Self::Time { per_second: ticks(&time.unit) },
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            _ if column.physical_type() == Type::INT96 => {
                Self::Timestamp { per_second: 1_000_000, is_utc: true }
            }
            (_, Old::TIMESTAMP_MILLIS) => Self::Timestamp { per_second: 1_000, is_utc: true },
            (_, Old::TIMESTAMP_MICROS) => Self::Timestamp { per_second: 1_000_000, is_utc: true },
            (_, Old::TIME_MILLIS) => Self::Time { per_second: 1_000 },
            (_, Old::TIME_MICROS) => Self::Time { per_second: 1_000_000 },
            (_, Old::DATE) => Self::Date,
            (_, Old::DECIMAL) => Self::Decimal { scale: u8::try_from(column.type_scale()).ok()?.into() },
            (_, Old::UINT_8 | Old::UINT_16 | Old::UINT_32 | Old::UINT_64) => Self::Unsigned,
            (_, Old::UTF8 | Old::ENUM) => Self::Text,
            (_, Old::JSON) => Self::Json,
            (_, Old::INT_8 | Old::INT_16 | Old::INT_32 | Old::INT_64)
            | (None | Some(LogicalType::Unknown), Old::NONE) => Self::Plain,
            _ => return None,
        })
    }

    /// Returns `None` for text, whose type depends on its length.
    pub(super) fn sql_type(self, column: &ColumnDescriptor) -> Option<String> {
        let name = match (self, column.physical_type()) {
            (Self::Text, _) => return None,
            (Self::Decimal { scale }, _) => {
                return Some(format!("DECIMAL({},{scale})", column.type_precision()));
            }
            (Self::Unsigned, _) => "BIGINT UNSIGNED",
            (Self::Json, _) => "JSON",
            (Self::Uuid, _) => "CHAR(36)",
            (Self::Date, _) => "DATE",
            (Self::Time { .. }, _) => "TIME(6)",
            (Self::Timestamp { .. }, _) => "DATETIME(6)",
            (_, Type::BOOLEAN) => "BOOLEAN",
            (_, Type::INT32) => "INT",
            (_, Type::INT64) => "BIGINT",
            (_, Type::FLOAT) => "FLOAT",
            (_, Type::DOUBLE) => "DOUBLE",
            _ => "LONGBLOB",
        };
        Some(name.to_owned())
    }

    pub(super) fn write_integer(self, value: i64, zone: &TimeZone, out: &mut Vec<u8>) -> Option<()> {
        let micros = |per_second: i64| {
            i64::try_from((i128::from(value) * 1_000_000).div_euclid(per_second.into())).ok()
        };
        let civil = |micros| EPOCH.checked_add(SignedDuration::from_micros(micros)).ok();
        match self {
            Self::Unsigned => put(out, format_args!("{}", value as u64)),
            Self::Decimal { scale } => write_decimal(&value.to_string(), scale, out),
            Self::Date => put(out, format_args!("{}", civil(value.checked_mul(86_400_000_000)?)?.date())),
            Self::Time { per_second } => {
                let time = civil(micros(per_second)?).filter(|time| time.date() == EPOCH.date())?;
                put(out, format_args!("{}", time.time()))
            }
            Self::Timestamp { per_second, is_utc } => {
                let micros = micros(per_second)?;
                let offset = if is_utc { zone.offset_seconds(micros) } else { 0 };
                let time = civil(micros.checked_add(i64::from(offset) * 1_000_000)?)?;
                put(out, format_args!("{} {}", time.date(), time.time()))?;
                // A local time that occurs twice needs its offset to remain the same instant.
                if is_utc && offset % 60 == 0 && passes(zone, zone.local_time(micros)).is_some() {
                    out.extend_from_slice(TimeZone::fixed(offset).name().as_bytes());
                }
                Some(())
            }
            _ => put(out, format_args!("{value}")),
        }
    }

    pub(super) fn write_bytes(self, value: &[u8], out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Decimal { .. } if value.len() > 64 => None,
            Self::Decimal { scale } => {
                write_decimal(&BigInt::from_signed_bytes_be(value).to_string(), scale, out)
            }
            Self::Uuid if value.len() == 16 => {
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&value[group]));
                out.write_all(groups.join("-").as_bytes()).ok()
            }
            _ => out.write_all(value).ok(),
        }
    }
}

pub(super) fn put(out: &mut Vec<u8>, text: Arguments<'_>) -> Option<()> {
    out.write_fmt(text).ok()
}

fn write_decimal(unscaled: &str, scale: usize, out: &mut Vec<u8>) -> Option<()> {
    let (sign, digits) = unscaled.split_at(usize::from(unscaled.starts_with('-')));
    put(out, format_args!("{sign}{digits:0>width$}", width = scale + 1))?;
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
    Some(())
}
