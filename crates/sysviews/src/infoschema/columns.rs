//! COLUMNS.

use tidewater_catalog::{ColumnInfo, DefaultValue, TableInfo};
use tidewater_parser::ast::{Expr, Literal, StringLiteral};
use tidewater_types::{Datum, FieldType, TimeZone, TypeCode};

use super::{Located, Row, Source, optional, text};

pub(super) fn columns(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for &(database, table) in tables {
        // As in MySQL, an invalid view has no columns.
        let Ok(table) = &source.current((database, table)) else { continue };
        for column in table.public_columns() {
            let rights =
                source.privileges.on_column(database.name.lower(), table.name.lower(), column.name.lower());
            if !rights.is_empty() {
                rows.push(column_row(database.name.as_str(), table, column, rights, &source.time_zone));
            }
        }
    }
    rows
}

pub(super) fn geometry_columns(_: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let rows = tables.iter().flat_map(|(database, table)| {
        table.public_columns().filter(|column| column.field_type.code == TypeCode::Geometry).map(|column| {
            let names = ["def", database.name.as_str(), table.name.as_str(), column.name.as_str()].map(text);
            let system = column.field_type.srid().and_then(tidewater_spatial::ReferenceSystem::find);
            let system = system.map_or(Datum::Null, |system| text(system.name));
            names.into_iter().chain([system, srid(column), text(column.field_type.to_sql())]).collect()
        })
    });
    rows.collect()
}

fn srid(column: &ColumnInfo) -> Datum {
    column.field_type.srid().map_or(Datum::Null, |srid| Datum::UInt(srid.into()))
}

/// DATA_TYPE to COLUMN_TYPE, which parameters of routines have, too.
pub(super) fn type_cells(field_type: &FieldType) -> [Datum; 9] {
    let (chars, bytes) = string_lengths(field_type);
    let (precision, scale) = number_sizes(field_type);
    let is_text = field_type.is_text() || matches!(field_type.code, TypeCode::Enum | TypeCode::Set);
    let fsp = matches!(field_type.code, TypeCode::DateTime | TypeCode::Timestamp | TypeCode::Duration)
        .then(|| u64::from(field_type.fsp()));
    let number = |value: Option<u64>| value.map_or(Datum::Null, Datum::UInt);
    [
        text(type_word(field_type)),
        number(chars),
        number(bytes),
        number(precision),
        number(scale),
        number(fsp),
        optional(is_text.then(|| field_type.charset().name())),
        optional(is_text.then(|| field_type.collation.name())),
        text(field_type.to_sql()),
    ]
}

fn column_row(
    database: &str,
    table: &TableInfo,
    column: &ColumnInfo,
    rights: tidewater_accounts::Rights,
    zone: &TimeZone,
) -> Row {
    let mut row = vec![
        text("def"),
        text(database),
        text(table.name.as_str()),
        text(column.name.as_str()),
        Datum::UInt(column.offset as u64 + 1),
        optional(default_text(column, zone)),
        text(if column.field_type.is_not_null() { "NO" } else { "YES" }),
    ];
    row.extend(type_cells(&column.field_type));
    row.extend([
        text(table.key_word(column)),
        text(extra(table, column)),
        text(rights.names().join(",").to_lowercase()),
        text(column.comment.as_str()),
        text(if column.is_generated() { expression_text(&column.generated_expr) } else { String::new() }),
        srid(column),
    ]);
    row
}

/// What `SHOW COLUMNS` prints under `Default`.
pub(crate) fn default_text(column: &ColumnInfo, zone: &TimeZone) -> Option<String> {
    match column.default() {
        DefaultValue::Missing | DefaultValue::Null | DefaultValue::AutoIncrement => None,
        DefaultValue::CurrentTimestamp => column.default_value.clone(),
        DefaultValue::Expression(_) if column.default_sequence.is_some() => column.default_value.clone(),
        DefaultValue::Expression(_) => column.default_value.as_deref().map(expression_text),
        DefaultValue::Literal(bytes)
            if has_parenthesized_literal(column) && column.default_bytes.is_none() =>
        {
            let literal = Expr::Literal(Literal::String(StringLiteral::new(String::from_utf8_lossy(bytes))));
            Some(expression_text(&literal.to_string()))
        }
        DefaultValue::Literal(bytes) if column.field_type.code == TypeCode::Bit => {
            let bits = bytes.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte));
            Some(format!("b'{bits:b}'"))
        }
        DefaultValue::Literal(bytes)
            if !bytes.is_empty()
                && (column.default_bytes.is_some() || column.field_type.is_binary_string()) =>
        {
            let is_padded = column.field_type.code == TypeCode::String;
            let padding = bytes.iter().rev().take_while(|byte| is_padded && **byte == 0).count();
            Some(format!("0x{}", hex::encode_upper(&bytes[..bytes.len() - padding])))
        }
        DefaultValue::Literal(bytes) => Some(column.shown_default(&String::from_utf8_lossy(bytes), zone)),
    }
}

/// BLOB, TEXT and JSON accept a default only as an expression.
fn has_parenthesized_literal(column: &ColumnInfo) -> bool {
    (column.field_type.is_blob() || column.field_type.code == TypeCode::Json)
        && matches!(column.default(), DefaultValue::Literal(bytes) if !bytes.is_empty())
}

/// A stored expression as MySQL's data dictionary shows it. Clients expect its escaped quotes, and remove the escapes.
pub(super) fn expression_text(stored: &str) -> String {
    tidewater_ddl::internal::catalog_text(stored).replace('\\', "\\\\").replace('\'', "\\'")
}

/// What `SHOW COLUMNS` prints under `Extra`.
pub(crate) fn extra(table: &TableInfo, column: &ColumnInfo) -> String {
    let mut words = Vec::new();
    if column.is_auto_increment() && !table.is_view() {
        words.push("auto_increment".to_owned());
    }
    if matches!(column.default(), DefaultValue::CurrentTimestamp | DefaultValue::Expression(_))
        || has_parenthesized_literal(column)
    {
        words.push("DEFAULT_GENERATED".to_owned());
    }
    if column.is_on_update_now() {
        words.push(match column.field_type.fsp() {
            0 => "on update CURRENT_TIMESTAMP".to_owned(),
            fsp => format!("on update CURRENT_TIMESTAMP({fsp})"),
        });
    }
    if column.is_generated() {
        words.push(if column.generated_stored { "STORED GENERATED" } else { "VIRTUAL GENERATED" }.to_owned());
    }
    if column.invisible {
        words.push("INVISIBLE".to_owned());
    }
    words.join(" ")
}

/// The bare word of a type.
fn type_word(field_type: &FieldType) -> String {
    let sql = field_type.to_sql();
    sql.split(['(', ' ']).next().unwrap_or_default().to_owned()
}

fn string_lengths(field_type: &FieldType) -> (Option<u64>, Option<u64>) {
    let is_list = matches!(field_type.code, TypeCode::Enum | TypeCode::Set);
    if (!field_type.is_string() && !is_list)
        || field_type.code == TypeCode::Geometry
        || field_type.is_vector()
    {
        return (None, None);
    }
    if field_type.code == TypeCode::LongBlob {
        return (Some(u64::from(u32::MAX)), Some(u64::from(u32::MAX)));
    }
    let length = field_type.length.max(0) as u64;
    if field_type.is_blob() {
        return (Some(length), Some(length));
    }
    (Some(length), Some(length * field_type.charset().max_bytes() as u64))
}

fn number_sizes(field_type: &FieldType) -> (Option<u64>, Option<u64>) {
    match field_type.code {
        TypeCode::Tiny => (Some(3), Some(0)),
        TypeCode::Short => (Some(5), Some(0)),
        TypeCode::Int24 => (Some(7), Some(0)),
        TypeCode::Long => (Some(10), Some(0)),
        TypeCode::LongLong => (Some(if field_type.is_unsigned() { 20 } else { 19 }), Some(0)),
        TypeCode::NewDecimal => {
            (Some(field_type.length.max(0) as u64), Some(field_type.decimals.max(0) as u64))
        }
        TypeCode::Float | TypeCode::Double => {
            (u64::try_from(field_type.length).ok(), u64::try_from(field_type.decimals).ok())
        }
        TypeCode::Bit => (Some(field_type.length.max(0) as u64), None),
        _ => (None, None),
    }
}
