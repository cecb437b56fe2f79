//! Matches row events with local tables, and decodes them. Columns are matched by position, as in MySQL.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use tidewater_binlog_client::{Image, RowsEvent, TableMap};
use tidewater_catalog::{ColumnInfo, IndexInfo, InfoSchema, TableInfo};
use tidewater_rows::{ImageChange, RowImage};
use tidewater_statement::error::{no_such_table, tidb_error};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::cascades::check_cascades;
use crate::failure::fatal;
use crate::progress::Unit;
use crate::run::Context;
use crate::statement::check_spelling;

const CONVERSION_FAILED: u16 = 13146;
/// The kind of an index with `USING HASH`.
const HASH_INDEX: u8 = 2;
/// The lowest limit on the size of a key among MariaDB's engines, that of MyISAM.
const UNHASHED_KEY_BYTES_MAX: usize = 1000;

/// The rows of a batch.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) tables: Vec<Arc<TableInfo>>,
    pub(crate) rows: Vec<ImageChange>,
    pub(crate) uses_foreign_keys: bool,
}

/// The local counterpart of a logged table.
struct Mapping {
    /// The position in [`Changes::tables`].
    table: usize,
    types: Vec<FieldType>,
    offsets: Vec<usize>,
    has_foreign_keys: bool,
}

impl Changes {
    pub(crate) fn decode(cx: &Context, units: &[Unit]) -> Result<Self, SqlError> {
        let schema = cx.db.info_schema();
        for change in units.iter().flat_map(|unit| &unit.filtered) {
            check_cascades(cx.filter(), &schema, change)?;
        }
        Self::of_events(cx, &mut units.iter().flat_map(|unit| &unit.rows))
    }

    pub(crate) fn of_events(
        cx: &Context,
        events: &mut dyn Iterator<Item = &RowsEvent>,
    ) -> Result<Self, SqlError> {
        let (schema, mut changes, mut mappings) = (cx.db.info_schema(), Self::default(), BTreeMap::new());
        for event in events {
            let logged = &event.table;
            let database = cx.filter().rewrite(&logged.database);
            let mapping = match mappings.entry(Arc::as_ptr(logged)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(slot) => {
                    check_spelling(cx.filter(), &schema, database, Some(&logged.name))?;
                    slot.insert(changes.map(&schema, database, logged)?)
                }
            };
            changes.uses_foreign_keys |= mapping.has_foreign_keys && event.checks_foreign_keys();
            let rows = event.decode(&mapping.types).map_err(|error| {
                let cause = mapping.invalid_text(event, &changes.tables[mapping.table]);
                fatal(format!(
                    "table {database}.{}: {}",
                    logged.name,
                    cause.unwrap_or_else(|| error.to_string())
                ))
            })?;
            for row in rows {
                let mut change = ImageChange::default();
                change.table = mapping.table;
                change.before = row.before.map(|image| mapping.arrange(image));
                change.after = row.after.map(|image| mapping.arrange(image));
                change.enforces_foreign_keys = event.checks_foreign_keys();
                changes.rows.push(change);
            }
        }
        Ok(changes)
    }

    fn map(&mut self, schema: &InfoSchema, database: &str, logged: &TableMap) -> Result<Mapping, SqlError> {
        let name = &logged.name;
        let info = schema.table(database, name).ok_or_else(|| no_such_table(database, name))?;
        if info.is_view() || info.is_virtual() || info.sequence.is_some() {
            return Err(fatal(format!("'{database}.{name}' is not a base table")));
        }
        let mismatch =
            |what: String| tidb_error(CONVERSION_FAILED, format!("Table '{database}.{name}': {what}"));
        let wanted = logged.column_count();
        let columns: Vec<&ColumnInfo> =
            info.public_columns().filter(|column| !column.hidden).take(wanted).collect();
        let hashes = columns.len()..wanted;
        if hashes.len() > info.indices.iter().filter(|index| may_be_hashed(info, index)).count()
            || !hashes.clone().all(|index| logged.may_be_key_hash(index))
        {
            return Err(mismatch(format!(
                "there are {} columns here, but {wanted} on the source",
                columns.len()
            )));
        }
        for (index, ColumnInfo { name, field_type, .. }) in columns.iter().copied().enumerate() {
            logged.check_column(index, name.as_str(), field_type).map_err(|source| {
                let charset = if field_type.is_text() {
                    format!(" in {}", field_type.charset().name())
                } else {
                    String::new()
                };
                mismatch(format!(
                    "column '{name}' is {}{charset} here, but {source} on the source",
                    field_type.to_sql()
                ))
            })?;
        }
        let table = self.tables.iter().position(|known| known.id == info.id).unwrap_or(self.tables.len());
        if table == self.tables.len() {
            self.tables.push(Arc::clone(info));
        }
        Ok(Mapping {
            table,
            types: (columns.iter().map(|column| column.field_type.clone()))
                .chain(hashes.map(|_| FieldType::uint()))
                .collect(),
            offsets: columns.iter().map(|column| column.offset).collect(),
            has_foreign_keys: !info.foreign_keys.is_empty()
                || !schema.references_to(&database.into(), &info.name).is_empty(),
        })
    }
}

/// Whether MariaDB may enforce the index through a hash, which it logs as a further column.
fn may_be_hashed(table: &TableInfo, index: &IndexInfo) -> bool {
    let columns = || index.columns.iter().filter_map(|part| table.columns.get(part.offset));
    let bytes = columns().map(|ColumnInfo { field_type, .. }| {
        (field_type.length.max(0) as usize).saturating_mul(field_type.charset().max_bytes())
    });
    let is_long = bytes.fold(0, usize::saturating_add) > UNHASHED_KEY_BYTES_MAX;
    index.unique
        && !index.primary
        && (index.kind == HASH_INDEX || is_long || columns().any(|column| column.hidden))
}

impl Mapping {
    /// Describes the first text that cannot be stored exactly, with its column and row.
    fn invalid_text(&self, event: &RowsEvent, table: &TableInfo) -> Option<String> {
        let as_bytes = |to: &FieldType| if to.is_text() { FieldType::binary_string() } else { to.clone() };
        let mut types: Vec<FieldType> = self.types.iter().map(as_bytes).collect();
        let mut invalid = Vec::new();
        for (index, offset) in
            self.offsets.iter().enumerate().filter(|(index, _)| self.types[*index].is_text())
        {
            types[index] = self.types[index].clone();
            if event.decode(&types).is_err() {
                types[index] = FieldType::binary_string();
                invalid.push(&table.columns[*offset]);
            }
        }
        event.decode(&types).ok()?.into_iter().find_map(|row| {
            let logged = row.before.into_iter().chain(row.after);
            describe_invalid(table, &invalid, &logged.map(|image| self.arrange(image)).collect::<Vec<_>>())
        })
    }

    /// Leaves gaps for hidden columns and for those that a schema change is working on.
    fn arrange(&self, image: Image) -> RowImage {
        let width = self.offsets.last().map_or(0, |last| last + 1);
        if width == image.len() && width == self.offsets.len() {
            return image;
        }
        let mut arranged = vec![None; width];
        for (offset, value) in self.offsets.iter().zip(image) {
            arranged[*offset] = value;
        }
        arranged
    }
}

/// `images` belong to one row, and have the source's bytes in the `invalid` columns.
fn describe_invalid(table: &TableInfo, invalid: &[&ColumnInfo], images: &[RowImage]) -> Option<String> {
    let values = |offset: usize| images.iter().filter_map(move |image| image.get(offset)?.as_ref());
    let (column, code) = invalid.iter().find_map(|column| {
        Some((column, values(column.offset).find_map(|value| invalid_code(value, &column.field_type))?))
    })?;
    let part = |part: &ColumnInfo| {
        Some(format!("{} = {}", part.name, shown(values(part.offset).next()?, &part.field_type)))
    };
    let key: Vec<String> = table.primary_key_columns().into_iter().filter_map(part).collect();
    let row = if key.is_empty() { String::new() } else { format!(" of the row with {}", key.join(", ")) };
    Some(format!(
        "column '{}'{row} contains the {} code 0x{code}, which Unicode cannot represent distinctly; store such \
         values in a binary or utf8mb4 column on the source, and copy the table again",
        column.name,
        column.field_type.charset().name()
    ))
}

/// Returns, in hexadecimal, the first code of a logged text that would not be read back as it is.
fn invalid_code(value: &Datum, to: &FieldType) -> Option<String> {
    let Datum::Bytes(bytes) = value else { return None };
    let (charset, mut rest) = (to.charset(), bytes.as_slice());
    while !rest.is_empty() {
        let code = rest.split_off(..charset.code_length(rest).clamp(1, rest.len()))?;
        if charset.decode_reversibly(code).is_none() {
            return Some(hexadecimal(code));
        }
    }
    None
}

/// Bytes that are not UTF-8 are shown in hexadecimal.
fn shown(value: &Datum, to: &FieldType) -> String {
    let mut text = Vec::new();
    to.write_text(value, &mut text);
    String::from_utf8(text).unwrap_or_else(|error| format!("0x{}", hexadecimal(error.as_bytes())))
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect()
}
