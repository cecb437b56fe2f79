//! The TABLE_MAP event, with the metadata of `binlog_row_metadata = FULL`.

use std::collections::BTreeMap;

use tidewater_cdc::Table;
use tidewater_types::{FieldType, TypeCode as T};

use super::value::{blob_length_bytes, decimal_digits, member_bytes, string_bytes_max};
use super::{write_bitmap, write_packed};

const TIMESTAMP2: u8 = 17;
const DATETIME2: u8 = 18;
const TIME2: u8 = 19;

const SIGNEDNESS: u8 = 1;
const COLUMN_CHARSET: u8 = 3;
const COLUMN_NAME: u8 = 4;
const SET_VALUES: u8 = 5;
const ENUM_VALUES: u8 = 6;
const GEOMETRY_TYPE: u8 = 7;
const SIMPLE_PRIMARY_KEY: u8 = 8;
/// Debezium 2.7 cannot parse the alternative, a list with one collation per column.
const ENUM_AND_SET_DEFAULT_CHARSET: u8 = 10;
const COLUMN_VISIBILITY: u8 = 12;

pub(super) fn body(table: &Table) -> Vec<u8> {
    let mut out = table.info().id.0.to_le_bytes()[..6].to_vec();
    out.extend([1, 0]); // The lengths of BIT columns are exact.
    for name in [table.database(), table.name()] {
        write_string(name.as_bytes(), &mut out);
        out.push(0);
    }
    let (types, parameters): (Vec<_>, Vec<_>) =
        table.columns().map(|column| column_type(&column.field_type)).unzip();
    write_string(&types, &mut out);
    write_string(&parameters.concat(), &mut out);
    write_bitmap(table.columns().map(|column| !column.field_type.is_not_null()), &mut out);
    for (kind, value) in optional_metadata(table).into_iter().filter(|(_, value)| !value.is_empty()) {
        out.push(kind);
        write_string(&value, &mut out);
    }
    out
}

fn column_type(column: &FieldType) -> (u8, Vec<u8>) {
    let code = u8::from(column.code);
    if let Some(bytes) = blob_length_bytes(column) {
        return (
            if matches!(column.code, T::Json | T::Geometry) { code } else { T::Blob.into() },
            vec![bytes as u8],
        );
    }
    let [low, high] = (string_bytes_max(column) as u16).to_le_bytes();
    match column.code {
        T::Float => (code, vec![4]),
        T::Double => (code, vec![8]),
        T::NewDecimal => (code, decimal_digits(column).to_vec()),
        T::Timestamp => (TIMESTAMP2, vec![column.fsp()]),
        T::DateTime => (DATETIME2, vec![column.fsp()]),
        T::Duration => (TIME2, vec![column.fsp()]),
        T::Bit => (code, vec![column.length.max(1) as u8 % 8, column.length.max(1) as u8 / 8]),
        T::Enum | T::Set => (T::String.into(), vec![code, member_bytes(column) as u8]),
        T::VarChar | T::VarString => (T::VarChar.into(), vec![low, high]),
        // The two high bits of the length are stored inverted in the type.
        T::String => (code, vec![code ^ (high << 4), low]),
        _ => (code, Vec::new()),
    }
}

fn optional_metadata(table: &Table) -> BTreeMap<u8, Vec<u8>> {
    let (mut fields, mut unsigned) = (BTreeMap::<u8, Vec<u8>>::new(), Vec::new());
    let mut member_collations = Vec::new();
    for column in table.columns() {
        write_string(column.name.as_str().as_bytes(), fields.entry(COLUMN_NAME).or_default());
        let own = &column.field_type;
        let collation = usize::from(own.collation.current().id());
        match own.code {
            T::Tiny | T::Short | T::Int24 | T::Long | T::LongLong | T::Float | T::Double | T::NewDecimal => {
                unsigned.push(own.is_unsigned())
            }
            T::Year => unsigned.push(true),
            T::Enum | T::Set => {
                member_collations.push(collation);
                let members =
                    fields.entry(if own.code == T::Set { SET_VALUES } else { ENUM_VALUES }).or_default();
                write_packed(own.elements.len(), members);
                own.elements
                    .iter()
                    .for_each(|member| write_string(&own.charset().encode(member.as_bytes()), members));
            }
            T::Geometry => write_packed(
                own.geometry_kind().map_or(0, |kind| kind as usize),
                fields.entry(GEOMETRY_TYPE).or_default(),
            ),
            _ if own.is_string() => write_packed(collation, fields.entry(COLUMN_CHARSET).or_default()),
            _ => {}
        }
    }
    if let Some(&default) = member_collations.first() {
        let exceptions = member_collations.into_iter().enumerate().filter(|(_, own)| *own != default);
        for number in [default].into_iter().chain(exceptions.flat_map(<[usize; 2]>::from)) {
            write_packed(number, fields.entry(ENUM_AND_SET_DEFAULT_CHARSET).or_default());
        }
    }
    for key in table.info().primary_key_columns() {
        if let Some(position) = table.columns().position(|column| column.id == key.id) {
            write_packed(position, fields.entry(SIMPLE_PRIMARY_KEY).or_default());
        }
    }
    for (kind, bits) in [
        (SIGNEDNESS, unsigned),
        (COLUMN_VISIBILITY, table.columns().map(|column| !column.invisible).collect()),
    ] {
        let bitmap = fields.entry(kind).or_default();
        write_bitmap(bits.into_iter(), bitmap);
        bitmap.iter_mut().for_each(|byte| *byte = byte.reverse_bits());
    }
    fields
}

fn write_string(bytes: &[u8], out: &mut Vec<u8>) {
    write_packed(bytes.len(), out);
    out.extend(bytes);
}
