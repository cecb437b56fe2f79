//! Matches row events with local tables, and decodes them. Columns are matched by position, as in MySQL.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use tidewater_binlog_client::{Image, TableMap};
use tidewater_catalog::{ColumnInfo, IndexInfo, InfoSchema, TableInfo};
use tidewater_rows::{ImageChange, RowImage};
use tidewater_statement::error::{no_such_table, tidb_error};
use tidewater_types::{FieldType, SqlError};

use crate::failure::fatal;
use crate::progress::Unit;
use crate::run::Context;

const CONVERSION_FAILED: u16 = 13146;
/// The kind of an index with `USING HASH`.
const HASH_INDEX: u8 = 2;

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
        let (schema, mut changes, mut mappings) = (cx.db.info_schema(), Self::default(), BTreeMap::new());
        for event in units.iter().flat_map(|unit| &unit.rows) {
            let logged = &event.table;
            let database = cx.channel.config.filter.rewrite(&logged.database);
            let mapping = match mappings.entry(Arc::as_ptr(logged)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(slot) => slot.insert(changes.map(&schema, database, logged)?),
            };
            changes.uses_foreign_keys |= mapping.has_foreign_keys && event.checks_foreign_keys();
            let rows = event.decode(&mapping.types);
            for row in rows.map_err(|error| fatal(format!("table {database}.{}: {error}", logged.name)))? {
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
        // MariaDB logs a hidden column for each unique key that it enforces through a hash.
        let is_hashed = |index: &&IndexInfo| {
            let is_hidden =
                |offset| info.columns.get(offset).is_some_and(|column: &ColumnInfo| column.hidden);
            index.unique
                && (index.kind == HASH_INDEX || index.columns.iter().any(|part| is_hidden(part.offset)))
        };
        let hashes = columns.len()..wanted;
        if hashes.len() > info.indices.iter().filter(is_hashed).count()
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

impl Mapping {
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
