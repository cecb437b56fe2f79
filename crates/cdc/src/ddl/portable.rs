//! Reduces a table definition to what MySQL accepts and a replica should have.

use tidewater_catalog::{Caching, CiName, IndexInfo, InfoSchema, TableInfo};
use tidewater_codec::IndexId;
use tidewater_parser::internal::{TokenKind, tokens};
use tidewater_portable::{partitioning_obstacle, printable_table};
use tidewater_types::{Collation, FieldType, SqlMode, TypeCode};

pub(super) fn portable(schema: &InfoSchema, database: &CiName, table: &TableInfo) -> TableInfo {
    let table = printable_table(schema, database.as_str(), table);
    // Expired rows arrive as deletes, so a replica must not expire them itself.
    let mut table = TableInfo { ttl: None, placement_policy: None, caching: Caching::default(), ..table };
    table.foreign_keys.retain(|key| key.state.is_public());
    table.checks.retain(|check| check.state.is_public());
    table.checks.iter_mut().for_each(super::checks::make_portable);
    table.indices.retain(|index| {
        index.state.is_public() && index.condition.is_none() && index.vector_metric().is_none()
    });
    // Keys and columns matter more than partitions.
    if partitioning_obstacle(&table).is_some() {
        table.partition = None;
    }
    table.indices.iter_mut().for_each(|index| index.global = false);
    for partition in table.partition.iter_mut().flat_map(|info| &mut info.definitions) {
        partition.placement_policy = None;
    }
    for column in &mut table.columns {
        if column.default_sequence.take().is_some() || column.field_type.is_vector() {
            (column.default_value, column.default_bytes, column.default_is_expr) = (None, None, false);
        }
        if column.field_type.is_vector() {
            let blob = FieldType::new(TypeCode::LongBlob).with_collation(Collation::Binary);
            column.field_type = if column.field_type.is_not_null() { blob.not_null() } else { blob };
        }
    }
    add_required_indexes(schema, &mut table);
    table
}

/// Hides the introducers of non-ASCII strings from MariaDB, which corrupts such strings in the expressions of a table.
pub(super) fn hide_introducers(sql: &str) -> String {
    let (mut text, mut copied) = (String::with_capacity(sql.len()), 0);
    for pair in tokens(sql, SqlMode::empty()).windows(2) {
        if (pair[0].kind, pair[0].name.as_str()) == (TokenKind::Word, "_utf8mb4")
            && pair[1].kind == TokenKind::String
            && !sql[pair[1].range.clone()].is_ascii()
        {
            text.push_str(&sql[copied..pair[0].range.start]);
            text.push_str("/*!80000 _utf8mb4*/");
            copied = pair[0].range.end;
        }
    }
    text + &sql[copied..]
}

/// MySQL needs an index for AUTO_INCREMENT and for both sides of a foreign key, also between the two steps of an ALTER
/// TABLE that replaces it. A stand-in exists for as long as no other index serves.
fn add_required_indexes(schema: &InfoSchema, table: &mut TableInfo) {
    let mut required: Vec<Vec<CiName>> = table.foreign_keys.iter().map(|key| key.columns.clone()).collect();
    required.extend(table.auto_increment_column().map(|column| vec![column.name.clone()]));
    if let Some((database, _)) = schema.located_table(table.id) {
        required.extend(
            schema.references_to(database, &table.name).iter().map(|(.., key)| key.ref_columns.clone()),
        );
    }
    for names in required {
        let serves =
            |index: &IndexInfo| index.columns.iter().map(|part| &part.name).take(names.len()).eq(&names);
        let is_handle = table.handle_column().is_some_and(|column| names.iter().eq([&column.name]));
        let parts = names.iter().map(|name| Some((name.as_str(), table.public_column(name.lower())?.offset)));
        if !is_handle
            && !table.indices.iter().any(serves)
            && let Some(parts) = parts.collect::<Option<Vec<_>>>()
        {
            let suffix: Vec<_> = parts.iter().map(|(_, offset)| offset.to_string()).collect();
            table.indices.push(IndexInfo::new(
                IndexId(-1),
                format!("_tidewater_{}", suffix.join("_")),
                parts,
            ));
        }
    }
}
