//! The payloads the server sends besides rows: OK, ERR, EOF, column definitions, prepared statement heads.

use bytes::BufMut;
use mysql_common::constants::{CapabilityFlags, SessionStateType};
use mysql_common::io::BufMutExt;
use tidewater_session::{OkResult, PreparedInfo, ResultField, StateChange, StatusFlags};
use tidewater_types::{Charset, Collation, EvalType, FieldType, SqlError, TypeCode, TypeFlags};

const OK_HEADER: u8 = 0x00;
const EOF_HEADER: u8 = 0xfe;
const ERR_HEADER: u8 = 0xff;
const LOCAL_INFILE_HEADER: u8 = 0xfb;

/// The catalog of every column definition.
const CATALOG: &[u8] = b"def";
/// Length of the fixed part of a column definition.
const COLUMN_FIXED_LEN: u8 = 0x0c;
/// Decimals of a type that has no fixed number of them.
const DECIMALS_NOT_FIXED: u8 = 0x1f;

/// An OK packet. `changes` must be empty unless the client has `CLIENT_SESSION_TRACK`.
pub fn ok(out: &mut Vec<u8>, result: &OkResult, terminator: Terminator, changes: &[StateChange]) {
    let mut status = result.status;
    status.set(StatusFlags::SESSION_STATE_CHANGED, !changes.is_empty());
    out.clear();
    out.put_u8(match terminator {
        Terminator::Statement => OK_HEADER,
        Terminator::Rows => EOF_HEADER,
    });
    out.put_lenenc_int(result.affected_rows);
    out.put_lenenc_int(result.last_insert_id);
    out.put_u16_le(status.bits());
    out.put_u16_le(result.warnings);
    if !result.info.is_empty() || !changes.is_empty() {
        out.put_lenenc_str(result.info.as_bytes());
    }
    if !changes.is_empty() {
        let mut encoded = Vec::new();
        changes.iter().for_each(|change| state_change(&mut encoded, change));
        out.put_lenenc_str(&encoded);
    }
}

fn state_change(out: &mut Vec<u8>, change: &StateChange) {
    let mut data = Vec::new();
    let kind = match change {
        StateChange::Variable(name, value) => {
            data.put_lenenc_str(name.as_bytes());
            data.put_lenenc_str(value.as_bytes());
            SessionStateType::SESSION_TRACK_SYSTEM_VARIABLES
        }
        StateChange::Schema(name) => {
            data.put_lenenc_str(name.as_bytes());
            SessionStateType::SESSION_TRACK_SCHEMA
        }
        StateChange::State => {
            data.put_u8(b'1');
            SessionStateType::SESSION_TRACK_STATE_CHANGE
        }
        StateChange::TransactionState(flags) => {
            data.put_lenenc_str(flags);
            SessionStateType::SESSION_TRACK_TRANSACTION_STATE
        }
        StateChange::TransactionCharacteristics(sql) => {
            data.put_lenenc_str(sql.as_bytes());
            SessionStateType::SESSION_TRACK_TRANSACTION_CHARACTERISTICS
        }
        _ => return,
    };
    out.put_u8(kind as u8);
    out.put_lenenc_str(&data);
}

/// What an OK packet ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Terminator {
    /// A statement without rows.
    Statement,
    /// The rows of a result.
    Rows,
}

/// The old end-of-rows packet.
pub fn eof(out: &mut Vec<u8>, warnings: u16, status: StatusFlags) {
    out.clear();
    out.put_u8(EOF_HEADER);
    out.put_u16_le(warnings);
    out.put_u16_le(status.bits());
}

/// An error packet for a client that reads text in `results`.
pub fn error(out: &mut Vec<u8>, error: &SqlError, results: Charset) {
    out.clear();
    out.put_u8(ERR_HEADER);
    out.put_u16_le(error.code);
    out.put_u8(b'#');
    out.put_slice(&error.sqlstate);
    out.put_slice(&results.encode(error.message.as_bytes()));
}

/// An error in place of the greeting. The client has not said yet that it knows SQLSTATEs: there is none.
pub fn error_before_greeting(out: &mut Vec<u8>, error: &SqlError) {
    out.clear();
    out.put_u8(ERR_HEADER);
    out.put_u16_le(error.code);
    out.put_slice(error.message.as_bytes());
}

/// Asks the client for a file.
pub fn local_infile(out: &mut Vec<u8>, file_name: &str) {
    out.clear();
    out.put_u8(LOCAL_INFILE_HEADER);
    out.put_slice(file_name.as_bytes());
}

/// The number of columns that begins a result.
pub fn column_count(out: &mut Vec<u8>, count: usize) {
    out.clear();
    out.put_lenenc_int(count as u64);
}

/// The head of the answer to `COM_STMT_PREPARE`.
pub fn prepared(out: &mut Vec<u8>, info: &PreparedInfo) {
    out.clear();
    out.put_u8(OK_HEADER);
    out.put_u32_le(info.id);
    out.put_u16_le(info.columns.len() as u16);
    out.put_u16_le(info.params.len() as u16);
    out.put_u8(0);
    out.put_u16_le(info.warnings);
}

/// A column definition (protocol 4.1) for a client that reads text in `results`, or unconverted if that is `None`.
/// `with_default` adds the empty default value of `COM_FIELD_LIST`.
pub fn column(out: &mut Vec<u8>, field: &ResultField, with_default: bool, results: Option<Collation>) {
    out.clear();
    out.put_lenenc_str(CATALOG);
    let charset = results.map_or(Charset::Binary, Collation::charset);
    for name in [&field.db, &field.table, &field.org_table, &field.name, &field.org_name] {
        out.put_lenenc_str(&charset.encode(name.as_bytes()));
    }
    let field_type = &field.field_type;
    out.put_u8(COLUMN_FIXED_LEN);
    out.put_u16_le(wire_collation(field, results).id());
    out.put_u32_le(wire_length(field_type, results));
    out.put_u8(wire_code(field_type) as u8);
    out.put_u16_le(wire_flags(field).bits() as u16);
    out.put_u8(wire_decimals(field));
    out.put_u16_le(0);
    if with_default {
        out.put_u8(0xfb);
    }
}

/// The parts of a column definition that drivers report.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ColumnDescription {
    /// The type on the wire.
    pub code: TypeCode,
    /// The display length in bytes.
    pub length: u32,
    /// The digits after the decimal point, or 31 if their number is not fixed.
    pub decimals: u8,
    /// Whether the column can be NULL.
    pub is_nullable: bool,
    /// Whether the values are sent as text in the character set of the results.
    pub is_text: bool,
}

/// Describes a column as for a client that reads text in `utf8mb4`.
pub fn describe_column(field: &ResultField) -> ColumnDescription {
    let field_type = &field.field_type;
    ColumnDescription {
        code: wire_code(field_type),
        length: wire_length(field_type, Some(Charset::Utf8mb4.default_collation())),
        decimals: wire_decimals(field),
        is_nullable: !field_type.flags.contains(TypeFlags::NOT_NULL),
        is_text: wire_charset(field_type, Charset::Utf8mb4) != Charset::Binary,
    }
}

/// In which charset a value goes out: text in `results`, or in its own if that is `binary`
/// (`character_set_results = NULL`); everything that is not text is binary.
pub fn wire_charset(field_type: &FieldType, results: Charset) -> Charset {
    let is_text = field_type.is_text()
        || field_type.is_vector()
        || matches!(field_type.code, TypeCode::Enum | TypeCode::Set | TypeCode::Json);
    match results {
        _ if !is_text => Charset::Binary,
        Charset::Binary if field_type.code == TypeCode::Json || field_type.is_vector() => Charset::Utf8mb4,
        Charset::Binary => field_type.charset(),
        results => results,
    }
}

fn is_table_column(field: &ResultField) -> bool {
    !field.org_table.is_empty()
}

/// Drivers decode text by this number, so it must be one of the charset that the text goes out in.
fn wire_collation(field: &ResultField, results: Option<Collation>) -> Collation {
    let field_type = &field.field_type;
    match wire_charset(field_type, Charset::Binary) {
        Charset::Binary => Collation::Binary,
        // Drivers recognize these by their type.
        _ if field_type.code == TypeCode::Json && is_table_column(field) => Collation::Binary,
        own if own == field_type.charset() => results.unwrap_or(field_type.collation.current()),
        own => results.unwrap_or(own.default_collation()),
    }
}

/// ENUM and SET are announced as strings with a flag; TINYBLOB and its kin all as BLOB, as MySQL does.
fn wire_code(field_type: &FieldType) -> TypeCode {
    match field_type.code {
        TypeCode::Enum | TypeCode::Set => TypeCode::String,
        TypeCode::TinyBlob | TypeCode::MediumBlob | TypeCode::LongBlob => TypeCode::Blob,
        TypeCode::VarChar => TypeCode::VarString,
        code => code,
    }
}

fn wire_flags(field: &ResultField) -> TypeFlags {
    let (field_type, is_column) = (&field.field_type, is_table_column(field));
    // Client libraries set NUM themselves.
    let mut flags = field_type.flags - TypeFlags::NUM - TypeFlags::TIMESTAMP;
    if !is_column {
        flags &= TypeFlags::NOT_NULL | TypeFlags::UNSIGNED | TypeFlags::ZEROFILL;
    }
    if field_type.code != TypeCode::Timestamp {
        flags -= TypeFlags::ON_UPDATE_NOW;
    }
    flags |= match field_type.code {
        TypeCode::Enum => TypeFlags::ENUM,
        TypeCode::Set => TypeFlags::SET,
        TypeCode::Bit => TypeFlags::UNSIGNED,
        TypeCode::Year if is_column => TypeFlags::UNSIGNED | TypeFlags::ZEROFILL,
        TypeCode::Year => TypeFlags::UNSIGNED,
        TypeCode::Timestamp if is_column => field_type.flags & TypeFlags::TIMESTAMP,
        _ => TypeFlags::empty(),
    };
    flags.set(TypeFlags::BLOB, is_column && (field_type.is_blob() || field_type.code == TypeCode::Json));
    let is_binary = match field_type.code {
        TypeCode::Bit => false,
        TypeCode::Json => true,
        _ if field_type.is_vector() => false,
        // The session decides this for the columns of tables. Expressions have a `_bin` collation by default here,
        // and drivers that go by the flag (sqlx) would take them for bytes.
        _ if wire_charset(field_type, Charset::Utf8mb4) != Charset::Binary => {
            flags.contains(TypeFlags::BINARY)
        }
        _ => {
            !is_column
                || !matches!(field_type.eval_type(), EvalType::Int | EvalType::Real | EvalType::Decimal)
        }
    };
    flags.set(TypeFlags::BINARY, is_binary);
    flags
}

/// The display length in bytes: characters times the width of the character set for text.
fn wire_length(field_type: &FieldType, results: Option<Collation>) -> u32 {
    let width = || results.unwrap_or(field_type.collation).charset().max_bytes() as u64;
    let length = u64::try_from(field_type.length).unwrap_or_else(|_| unspecified_length(field_type.code));
    let bytes = match field_type.code {
        TypeCode::NewDecimal => {
            let point = u64::from(field_type.decimals > 0);
            let sign = u64::from(!field_type.is_unsigned());
            length + point + sign
        }
        // Their lengths do not fit the field of the type.
        TypeCode::LongBlob | TypeCode::Geometry if field_type.length == i32::MAX => u64::MAX,
        // The length of TEXT is in bytes, each of which may be a character to convert.
        _ if field_type.is_text() && (results.is_some() || !field_type.is_blob()) => length * width(),
        TypeCode::Enum | TypeCode::Set => length * width(),
        _ => length,
    };
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

fn unspecified_length(code: TypeCode) -> u64 {
    match code {
        TypeCode::Tiny => 4,
        TypeCode::Short => 6,
        TypeCode::Int24 => 9,
        TypeCode::Long => 11,
        TypeCode::LongLong => 20,
        TypeCode::Float => 12,
        TypeCode::Double => 22,
        TypeCode::NewDecimal => 11,
        TypeCode::Null => 0,
        TypeCode::Timestamp | TypeCode::DateTime => 19,
        TypeCode::Date | TypeCode::Duration => 10,
        TypeCode::Year => 4,
        TypeCode::Bit => 1,
        TypeCode::TinyBlob => 255,
        TypeCode::Blob | TypeCode::VarChar | TypeCode::VarString | TypeCode::String => 65_535,
        TypeCode::MediumBlob => 16_777_215,
        TypeCode::LongBlob | TypeCode::Geometry | TypeCode::Json | TypeCode::Enum | TypeCode::Set => {
            u64::from(u32::MAX)
        }
    }
}

fn wire_decimals(field: &ResultField) -> u8 {
    let field_type = &field.field_type;
    match field_type.code {
        TypeCode::Float | TypeCode::Double => u8::try_from(field_type.decimals).unwrap_or(DECIMALS_NOT_FIXED),
        TypeCode::NewDecimal | TypeCode::DateTime | TypeCode::Timestamp | TypeCode::Duration => {
            u8::try_from(field_type.decimals).unwrap_or(0)
        }
        _ if is_table_column(field) => 0,
        TypeCode::Enum | TypeCode::Set | TypeCode::Json => DECIMALS_NOT_FIXED,
        _ if field_type.is_string() => DECIMALS_NOT_FIXED,
        _ => 0,
    }
}

/// A database name as a handshake carries it; empty means none.
pub fn database_name(name: Option<&[u8]>) -> Option<String> {
    name.filter(|name| !name.is_empty()).map(|name| String::from_utf8_lossy(name).into_owned())
}

/// Whether rows end with an OK packet, as new clients want it, or with the old EOF packet.
pub fn deprecates_eof(capabilities: CapabilityFlags) -> bool {
    capabilities.contains(CapabilityFlags::CLIENT_DEPRECATE_EOF)
}

#[cfg(test)]
mod tests {
    use super::*;
    use mysql_common::io::ParseBuf;
    use mysql_common::packets::Column;
    use mysql_common::proto::MyDeserialize;

    fn as_client_sees(field_type: FieldType) -> Column {
        let mut out = Vec::new();
        column(&mut out, &ResultField::computed("c", field_type), false, Some(Collation::Utf8mb4Bin));
        Column::deserialize((), &mut ParseBuf(&out)).expect("a column definition")
    }

    #[test]
    fn column_definitions_say_what_mysql_says() {
        let int = as_client_sees(FieldType::int());
        assert_eq!((int.character_set(), int.column_length()), (63, 20));
        let text = as_client_sees(FieldType::varchar(10));
        assert_eq!((text.column_type() as u8, text.column_length()), (253, 40));
        let decimal = as_client_sees(FieldType::decimal(15, 2));
        assert_eq!((decimal.column_length(), decimal.decimals()), (17, 2));
    }

    /// Type, collation, length, flags and decimals.
    fn described(table: &str, field_type: FieldType, results: Option<Collation>) -> (u8, u16, u32, u16, u8) {
        let field = ResultField { org_table: table.to_owned(), ..ResultField::computed("c", field_type) };
        let mut out = Vec::new();
        column(&mut out, &field, false, results);
        let seen = Column::deserialize((), &mut ParseBuf(&out)).expect("a column definition");
        (
            seen.column_type() as u8,
            seen.character_set(),
            seen.column_length(),
            seen.flags().bits(),
            seen.decimals(),
        )
    }

    #[test]
    fn table_columns_and_expressions_differ_as_in_mysql() {
        let (utf8, new) = (Some(Collation::Utf8GeneralCi), FieldType::new);
        let text = |field_type: FieldType| field_type.with_collation(Collation::Utf8mb4_0900AiCi);
        let bytes = new(TypeCode::LongBlob).with_collation(Collation::Binary);
        for (table, field_type, results, expected) in [
            ("t", new(TypeCode::Long), utf8, (3, 63, 11, 0, 0)),
            ("", new(TypeCode::Long).with_flags(TypeFlags::PRI_KEY), utf8, (3, 63, 11, 128, 0)),
            ("t", new(TypeCode::Year), utf8, (13, 63, 4, 96, 0)),
            ("t", new(TypeCode::Bit), utf8, (16, 63, 1, 32, 0)),
            ("t", FieldType::timestamp(0), utf8, (7, 63, 19, 128, 0)),
            ("t", FieldType::json(), utf8, (245, 63, u32::MAX, 144, 0)),
            ("t", bytes, utf8, (252, 63, u32::MAX, 144, 0)),
            ("t", text(FieldType::varchar(10)), utf8, (253, 33, 30, 0, 0)),
            ("", text(FieldType::varchar(10)), utf8, (253, 33, 30, 0, 31)),
            ("t", text(FieldType::varchar(10)), None, (253, 255, 40, 0, 0)),
            ("t", text(FieldType::varchar(10)), Some(Collation::Binary), (253, 63, 10, 0, 0)),
            ("t", text(new(TypeCode::Blob)), utf8, (252, 33, 196_605, 16, 0)),
            ("t", text(new(TypeCode::Blob)), None, (252, 255, 65_535, 16, 0)),
        ] {
            assert_eq!(described(table, field_type.clone(), results), expected, "{table} {field_type:?}");
        }
    }

    #[test]
    fn only_what_is_no_text_is_announced_as_binary() {
        let is_binary = |field_type: FieldType| {
            as_client_sees(field_type).flags().contains(mysql_common::constants::ColumnFlags::BINARY_FLAG)
        };
        assert!(!is_binary(FieldType::varchar(10).with_collation(Collation::Utf8mb4Bin)));
        assert!(is_binary(FieldType::varchar(10).with_collation(Collation::Binary)));
        assert!(is_binary(FieldType::int()));
    }
}
