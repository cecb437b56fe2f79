//! Index definitions.

use std::borrow::Cow;

use tidewater_catalog::{CiName, ColumnInfo, FULL_LENGTH, IndexColumn, IndexInfo, TableInfo};
use tidewater_codec::IndexId;
use tidewater_parser::ast::{
    ColumnDef, ColumnOption, IndexDef, IndexKind, IndexOptions, IndexPart, IndexPartKey,
};
use tidewater_types::{ErrorCode, FieldType, SqlError, TypeCode, TypeFlags};

use crate::error::{DdlError, reject};

use super::expression_index::{UNNAMED, has_expression, hide_expressions};
use super::index_rules::{check_index_name, check_kind};
use super::{refuse, vector_index};

/// Most bytes of an index key.
pub(super) const KEY_BYTES_MAX: usize = 3072;
/// Most indexes of a table.
const KEYS_MAX: usize = 64;
/// Most columns of an index.
const KEY_PARTS_MAX: usize = 16;

/// Checks an index definition against its table and appends it; ids come from the table's counter.
/// Expressions go by `time_zone`.
pub fn add_index_in_zone<'t>(
    table: &'t mut TableInfo,
    definition: &IndexDef,
    time_zone: &str,
) -> Result<&'t mut IndexInfo, DdlError> {
    let primary = definition.kind == IndexKind::Primary;
    if primary && (table.pk_is_handle || table.primary_index().is_some()) {
        return Err(reject(ErrorCode::MultiplePriKey, "Multiple primary key defined".to_owned()));
    }

    if !primary && definition.options.clustered.is_some() {
        return Err(reject(
            ErrorCode::UnsupportedDdlOperation,
            "CLUSTERED/NONCLUSTERED keyword is only supported for primary key",
        ));
    }
    if table.indices.len() + usize::from(table.pk_is_handle) >= KEYS_MAX {
        return Err(reject(
            ErrorCode::TooManyKeys,
            format!("Too many keys specified; max {KEYS_MAX} keys allowed"),
        ));
    }
    if definition.is_vector() {
        return vector_index::add(table, definition);
    }
    check_kind(table, definition)?;
    let (definition, condition) = &with_condition(table, definition)?;
    let unnamed = has_expression(definition).then(|| free_index_name(table, UNNAMED));
    let (definition, expressions) = match &unnamed {
        None => (Cow::Borrowed(definition), Vec::new()),
        Some(unnamed) => {
            let name = definition.name.as_ref().map_or(unnamed.as_str(), |name| name.as_str());
            let (definition, hidden) = hide_expressions(table, definition, name, time_zone)?;
            (Cow::Owned(definition), hidden)
        }
    };
    let fulltext = (definition.kind == IndexKind::FullText).then(|| parser_name(&definition)).transpose()?;
    let geometry = spatial_column(table, &definition)?;
    let spatial = geometry.is_some();
    let columns = if let Some(column) = geometry {
        vec![column]
    } else if fulltext.is_some() {
        fulltext_columns(table, &definition.parts)?
    } else {
        check_index_columns(table, &definition.parts)?
    };
    let name = match (&definition.name, primary) {
        (_, true) => CiName::new("PRIMARY"),
        (Some(name), false) => {
            check_index_name(name)?;
            if table.index(name).is_some() {
                return Err(reject(ErrorCode::DupKeyname, format!("Duplicate key name '{}'", name.as_str())));
            }
            CiName::new(name.as_str())
        }
        (None, false) => unnamed.unwrap_or_else(|| free_index_name(table, columns[0].name.as_str())),
    };
    if primary {
        for part in &columns {
            table.columns[part.offset].field_type.flags |= TypeFlags::NOT_NULL;
        }
    }
    table.max_index_id += 1;
    table.indices.push(IndexInfo {
        id: IndexId(table.max_index_id),
        name,
        table: table.name.clone(),
        columns,
        state: tidewater_catalog::SchemaState::Public,
        comment: definition.options.comment.clone().unwrap_or_default(),
        kind: match definition.options.using.as_deref() {
            Some("hash") => 2,
            Some("rtree") => 3,
            _ => 1,
        },
        unique: primary || definition.kind == IndexKind::Unique,
        primary,
        invisible: definition.options.visible == Some(false),
        backfill_state: Some(0),
        global: definition.options.global == Some(true),
        condition: condition.clone(),
        multi_valued: expressions.iter().any(|column| column.is_array),
        spatial,
        descending: (0..)
            .zip(&definition.parts)
            .filter(|(_, part)| part.descending)
            .map(|(position, _)| position)
            .collect(),
        fulltext,
        expressions,
    });
    Ok(table.indices.last_mut().expect("just pushed"))
}

/// A partial index gets the test of its condition as a last part, so that the hidden column comes and goes with it.
fn with_condition(table: &TableInfo, definition: &IndexDef) -> Result<(IndexDef, Option<String>), DdlError> {
    let mut definition = definition.clone();
    let Some(text) = definition.options.condition.take() else { return Ok((definition, None)) };
    let unsupported = || refuse(ErrorCode::UnsupportedDdlOperation, &[&"WHERE in this kind of index"]);
    let are_columns = definition.parts.iter().all(|part| matches!(part.key, IndexPartKey::Column { .. }));
    let (IndexKind::Plain | IndexKind::Unique, true, Some(IndexPartKey::Column { name, .. })) =
        (definition.kind, are_columns, definition.parts.first().map(|part| &part.key))
    else {
        return Err(unsupported());
    };
    definition.name.get_or_insert_with(|| free_index_name(table, name).as_str().into());
    let parse = |text: &str| super::parse_expression(text).ok_or_else(unsupported);
    definition
        .parts
        .push(IndexPart { key: IndexPartKey::Expr(parse(&format!("({text}) IS TRUE"))?), descending: false });
    Ok((definition, Some(super::default_text::default_text(&parse(&text)?))))
}

/// The key that is written at a column.
pub(crate) fn column_key(kind: IndexKind, column: &ColumnDef) -> IndexDef {
    let key = IndexPartKey::Column { name: column.name.clone(), length: None };
    let options = IndexOptions {
        global: column.options.contains(&ColumnOption::Global).then_some(true),
        ..IndexOptions::default()
    };
    IndexDef {
        kind,
        name: None,
        if_not_exists: false,
        parts: vec![IndexPart { key, descending: false }],
        options,
    }
}

/// The column of a spatial index. As in MySQL a plain KEY on a whole geometry is one.
fn spatial_column(table: &TableInfo, definition: &IndexDef) -> Result<Option<IndexColumn>, DdlError> {
    let is_declared = definition.kind == IndexKind::Spatial;
    let [IndexPart { key: IndexPartKey::Column { name, length }, .. }] = &definition.parts[..] else {
        return if is_declared { Err(refuse(ErrorCode::TooManyKeyParts, &[&1])) } else { Ok(None) };
    };
    let is_implied = |column: &ColumnInfo| {
        definition.kind == IndexKind::Plain
            && length.is_none()
            && column.field_type.code == TypeCode::Geometry
    };
    let Some(column) = table.column(name).filter(|column| is_declared || is_implied(column)) else {
        return Ok(None);
    };
    check_spatial(column)?;
    Ok(Some(IndexColumn { name: column.name.clone(), offset: column.offset, length: FULL_LENGTH }))
}

fn check_spatial(column: &ColumnInfo) -> Result<(), DdlError> {
    if column.field_type.code != TypeCode::Geometry {
        return Err(refuse(ErrorCode::SpatialMustHaveGeomCol, &[]));
    }
    if column.field_type.is_not_null() { Ok(()) } else { Err(refuse(ErrorCode::SpatialCantHaveNull, &[])) }
}

fn parser_name(definition: &IndexDef) -> Result<String, DdlError> {
    let name = definition.options.parser.as_ref().map(|name| name.lower()).unwrap_or_default();
    if name.is_empty() || name == "ngram" || name == tidewater_expr::fulltext::NO_STOPWORDS_PARSER {
        Ok(name)
    } else {
        Err(refuse(ErrorCode::FunctionNotDefined, &[&name]))
    }
}

/// Stored texts of one collation. Lengths of prefixes mean nothing here, as in MySQL.
fn fulltext_columns(table: &TableInfo, parts: &[IndexPart]) -> Result<Vec<IndexColumn>, DdlError> {
    let (mut columns, mut collation) = (Vec::<IndexColumn>::new(), None);
    for part in parts {
        let IndexPartKey::Column { name, .. } = &part.key else { continue };
        let column =
            table.column(name).ok_or_else(|| refuse(ErrorCode::KeyColumnDoesNotExist, &[&name.0]))?;
        check_searched_column(column, &mut collation)?;
        if columns.iter().any(|other| other.name == column.name) {
            return Err(refuse(ErrorCode::DupFieldname, &[&column.name]));
        }
        columns.push(IndexColumn { name: column.name.clone(), offset: column.offset, length: FULL_LENGTH });
    }
    Ok(columns)
}

/// Checks a column of a full-text index. `collation` is that of the preceding ones.
pub(super) fn check_searched_column(
    column: &ColumnInfo,
    collation: &mut Option<tidewater_types::Collation>,
) -> Result<(), DdlError> {
    let own = column.field_type.collation.current();
    if !column.field_type.is_text() || own.charset().is_wide() || *collation.get_or_insert(own) != own {
        return Err(refuse(ErrorCode::BadFtColumn, &[&column.name]));
    }
    Ok(())
}

/// Whether a column's new type can be in the indexes on it.
pub(crate) fn check_indexed_type(
    table: &TableInfo,
    old_name: &CiName,
    column: &ColumnInfo,
) -> Result<(), DdlError> {
    let (searched, ordered): (Vec<_>, Vec<_>) =
        table.indices.iter().partition(|index| index.fulltext.is_some());
    if !column.field_type.is_text()
        && searched.iter().flat_map(|index| &index.columns).any(|part| part.name == *old_name)
    {
        return Err(refuse(ErrorCode::BadFtColumn, &[&column.name]));
    }
    if ordered.iter().any(|index| index.spatial && index.columns[0].name == *old_name) {
        check_spatial(column)?;
    }
    if ordered.iter().any(|index| index.vector_metric().is_some() && index.columns[0].name == *old_name) {
        return vector_index::check_column(column);
    }
    let parts = ordered
        .iter()
        .filter(|index| !index.spatial)
        .flat_map(|index| &index.columns)
        .filter(|part| part.name == *old_name);
    for part in parts {
        vector_index::check_not_vector(column)?;
        if column.field_type.code == TypeCode::Json {
            return Err(json_as_key(column));
        }
        if column.field_type.is_blob() && !part.is_prefix() {
            return Err(blob_without_length(column));
        }
        if column.field_type.is_string() && column.field_type.length == 0 {
            return Err(if part.is_prefix() {
                wrong_sub_key()
            } else {
                refuse(ErrorCode::WrongKeyColumn, &[&column.name])
            });
        }
    }
    Ok(())
}

fn json_as_key(column: &ColumnInfo) -> DdlError {
    super::refuse(ErrorCode::JsonUsedAsKey, &[&column.name])
}

fn blob_without_length(column: &ColumnInfo) -> DdlError {
    reject(
        ErrorCode::BlobKeyWithoutLength,
        format!("BLOB/TEXT column '{}' used in key specification without a key length", column.name),
    )
}

/// The columns of an index, checked.
pub fn check_index_columns(table: &TableInfo, parts: &[IndexPart]) -> Result<Vec<IndexColumn>, DdlError> {
    if parts.len() > KEY_PARTS_MAX {
        return Err(reject(
            ErrorCode::TooManyKeyParts,
            format!("Too many key parts specified; max {KEY_PARTS_MAX} parts allowed"),
        ));
    }
    let mut columns: Vec<IndexColumn> = Vec::with_capacity(parts.len());
    let mut key_bytes = 0;
    for part in parts {
        let (name, length) = match &part.key {
            IndexPartKey::Column { name, length } => (name, *length),
            IndexPartKey::Expr(_) => {
                return Err(reject(
                    ErrorCode::NotSupportedYet,
                    "This version of Tidewater doesn't yet support 'expression indexes'".to_owned(),
                ));
            }
        };
        let Some(column) = table.column(name) else {
            return Err(reject(
                ErrorCode::KeyColumnDoesNotExist,
                format!("Key column '{}' doesn't exist in table", name.as_str()),
            ));
        };
        vector_index::check_not_vector(column)?;
        if columns.iter().any(|other| other.name == column.name) {
            return Err(reject(
                ErrorCode::DupFieldname,
                format!("Duplicate column name '{}'", name.as_str()),
            ));
        }
        let field_type = &column.field_type;
        if field_type.code == TypeCode::Json {
            return Err(json_as_key(column));
        }
        let length = match length {
            Some(0) => {
                return Err(reject(
                    ErrorCode::KeyPart0,
                    format!("Key part '{}' length cannot be 0", column.name),
                ));
            }
            Some(length) if field_type.is_string() => {
                let length = i32::try_from(length).unwrap_or(i32::MAX);
                if !field_type.is_blob() && length > field_type.length {
                    return Err(wrong_sub_key());
                }
                // A prefix as long as the column is the whole column.
                if !field_type.is_blob() && length == field_type.length { FULL_LENGTH } else { length }
            }
            Some(_) => return Err(wrong_sub_key()),
            None if field_type.is_blob() => return Err(blob_without_length(column)),
            None => FULL_LENGTH,
        };
        if field_type.is_string() && !field_type.is_blob() && field_type.length == 0 {
            return Err(reject(
                ErrorCode::WrongKeyColumn,
                format!("The used storage engine can't index column '{}'", column.name),
            ));
        }
        key_bytes += part_bytes(field_type, length);
        columns.push(IndexColumn { name: column.name.clone(), offset: column.offset, length });
    }
    check_key_bytes(key_bytes)?;
    Ok(columns)
}

fn check_key_bytes(key_bytes: usize) -> Result<(), DdlError> {
    if key_bytes <= KEY_BYTES_MAX {
        return Ok(());
    }
    Err(DdlError::Rejected(key_too_long(KEY_BYTES_MAX)))
}

pub(super) fn key_too_long(limit: usize) -> SqlError {
    SqlError::with(ErrorCode::TooLongKey, &[&limit])
}

/// What a value takes in MySQL's keys: its longest text, or the bytes of its type.
pub(super) fn part_bytes(field_type: &FieldType, length: i32) -> usize {
    if field_type.is_string() {
        let chars = if length == FULL_LENGTH { field_type.length } else { length };
        return chars.max(0) as usize * field_type.charset().max_bytes();
    }
    match field_type.code {
        TypeCode::Tiny | TypeCode::Year => 1,
        TypeCode::Short | TypeCode::Enum => 2,
        TypeCode::Int24 | TypeCode::Date | TypeCode::Duration => 3,
        TypeCode::Long | TypeCode::Float | TypeCode::Timestamp => 4,
        TypeCode::Bit => (field_type.length.clamp(1, 64) as usize).div_ceil(8),
        TypeCode::NewDecimal => {
            // Nine digits take four bytes.
            let packed = |digits: usize| digits / 9 * 4 + (digits % 9).div_ceil(2);
            let scale = field_type.decimals.max(0) as usize;
            packed((field_type.length.max(0) as usize).saturating_sub(scale)) + packed(scale)
        }
        _ => 8,
    }
}

/// Error 1071 if a column's new type makes the key of an index too long.
pub(crate) fn check_key_lengths(table: &TableInfo, column: &CiName) -> Result<(), DdlError> {
    let on_column = |index: &&IndexInfo| index.columns.iter().any(|part| part.name == *column);
    table.ordered_indices().filter(on_column).try_for_each(|index| {
        let parts = index.columns.iter().filter_map(|part| Some((table.columns.get(part.offset)?, part)));
        check_key_bytes(parts.map(|(column, part)| part_bytes(&column.field_type, part.length)).sum())
    })
}

/// The name MySQL gives an index without one: that of its first column, with `_2`, `_3`, ... when taken.
pub fn free_index_name(table: &TableInfo, base: &str) -> CiName {
    let base = if base.eq_ignore_ascii_case("primary") { "primary_2" } else { base };
    if table.index(base).is_none() {
        return CiName::new(base);
    }
    let mut number = 2;
    loop {
        let name = format!("{base}_{number}");
        if table.index(&name).is_none() {
            return CiName::new(name);
        }
        number += 1;
    }
}

pub(super) fn wrong_sub_key() -> DdlError {
    reject(
        ErrorCode::WrongSubKey,
        "Incorrect prefix key; the used key part isn't a string, the used length is longer than the key part, \
         or the storage engine doesn't support unique prefix keys"
            .to_owned(),
    )
}

/// As [`add_index_in_zone`], with expressions that are computed in UTC.
pub fn add_index<'t>(table: &'t mut TableInfo, definition: &IndexDef) -> Result<&'t mut IndexInfo, DdlError> {
    add_index_in_zone(table, definition, "")
}
