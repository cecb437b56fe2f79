//! Text rows: every value as a length-encoded string, NULL as a lone byte.

use bytes::BufMut;
use mysql_common::io::BufMutExt;
use tidewater_types::{Datum, Duration, FieldType, Time, TypeFlags, number};

use super::{
    Column, Values, put_bit, put_decimal, put_enum, put_json, put_number, put_set, put_short, put_vector,
    put_wide_decimal, recode,
};

const NULL: u8 = 0xfb;

/// The columns of a chunk, to be written as text rows.
pub struct TextRows<'a>(pub &'a [Column<'a>]);

impl TextRows<'_> {
    /// Appends one row.
    pub fn write(&self, row: usize, out: &mut Vec<u8>) {
        for column in self.0 {
            if column.is_null(row) {
                out.put_u8(NULL);
            } else {
                let at = out.len();
                write_value(column, row, out);
                if let Some(charset) = column.charset {
                    recode(out, at, charset);
                }
            }
        }
    }
}

fn write_value(column: &Column<'_>, row: usize, out: &mut Vec<u8>) {
    let field_type = column.field_type;
    match &column.values {
        Values::Int(array) => put_number(out, field_type, |out| number::write_i64(array.value(row), out)),
        Values::UInt(array) => put_number(out, field_type, |out| number::write_u64(array.value(row), out)),
        Values::Float(array) if shows_negative_zero(array.value(row).into(), field_type) => {
            out.put_lenenc_str(b"-0")
        }
        Values::Double(array) if shows_negative_zero(array.value(row), field_type) => {
            out.put_lenenc_str(b"-0")
        }
        Values::Float(array) => {
            put_short(out, |out| field_type.write_text(&Datum::Float(array.value(row)), out))
        }
        Values::Double(array) => {
            put_short(out, |out| field_type.write_text(&Datum::Double(array.value(row)), out))
        }
        Values::Decimal(array) => put_decimal(out, array.value(row), array.scale(), field_type),
        Values::WideDecimal(array) => put_wide_decimal(out, array.value(row), array.scale(), field_type),
        Values::Bytes(array) => out.put_lenenc_str(array.value(row)),
        Values::Vector(array) => put_vector(out, array.value(row)),
        Values::Json(array) => put_json(out, array.value(row)),
        Values::Date(array) => put_short(out, |out| packed(array.value(row)).write_date_to(out)),
        Values::DateTime(array) => {
            put_short(out, |out| packed(array.value(row)).write_to(field_type.fsp(), out))
        }
        Values::Duration(array) => {
            put_short(out, |out| {
                Duration::from_micros_clamped(array.value(row)).write_to(field_type.fsp(), out)
            });
        }
        Values::Bit(array) => put_bit(out, array.value(row), field_type),
        Values::Enum(array) => put_enum(out, array.value(row), field_type),
        Values::Set(array) => put_set(out, array.value(row), field_type),
    }
}

/// Only results keep this sign. Conversions to text drop it, because indexes may have stored them.
fn shows_negative_zero(value: f64, field_type: &FieldType) -> bool {
    value == 0.0
        && value.is_sign_negative()
        && !(0..31).contains(&field_type.decimals)
        && !field_type.flags.contains(TypeFlags::ZEROFILL)
}

/// A bit pattern that is no time can only come from a broken store; it shows as the zero date.
fn packed(value: u64) -> Time {
    Time::from_packed(value).unwrap_or_default()
}
