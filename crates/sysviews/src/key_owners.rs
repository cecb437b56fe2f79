//! Mapping storage keys to tables, indexes and column values.

use std::ops::Range;
use std::sync::OnceLock;

use serde_json::json;
use tidewater_catalog::{IndexInfo, InfoSchema, PartitionDefinition, TableInfo};
use tidewater_codec::datum::decode_key_datum;
use tidewater_codec::physical_key::{self, TableKeyKind};
use tidewater_codec::{Handle, Key, PhysicalTableId};
use tidewater_types::{Datum, FieldType};

/// The ranges of all tables and indexes, disjoint and in key order.
pub(crate) struct Owners<'s> {
    schema: &'s InfoSchema,
    /// Built on first use, because the lock tables are polled often and are mostly empty.
    sorted: OnceLock<Vec<Owner<'s>>>,
}

/// The rows of a table or partition, or one of its indexes.
pub(crate) struct Owner<'s> {
    /// Encoded like the bounds of regions.
    range: Range<Vec<u8>>,
    physical: PhysicalTableId,
    pub(crate) database: &'s str,
    pub(crate) table: &'s TableInfo,
    pub(crate) index: Option<&'s IndexInfo>,
}

impl<'s> Owners<'s> {
    pub(crate) fn new(schema: &'s InfoSchema) -> Self {
        Self { schema, sorted: OnceLock::new() }
    }

    fn list(schema: &'s InfoSchema) -> Vec<Owner<'s>> {
        let mut owners = Vec::new();
        for database in schema.databases().map(|database| database.name.as_str()) {
            for table in schema.tables(database).filter(|table| table.is_base_table()) {
                let mut own = |range: Range<Key>, physical, index| {
                    let range = encoded(range.start.as_bytes())..encoded(range.end.as_bytes());
                    owners.push(Owner { range, physical, database, table, index });
                };
                for physical in table.physical_tables() {
                    own(physical_key::row_range(physical), physical, None);
                    // A clustered primary key is the rows themselves.
                    for index in
                        table.public_indices().filter(|index| !(index.primary && table.is_common_handle))
                    {
                        let place = table.place_of_entries(index, physical);
                        own(physical_key::index_range(place, index.id), place, Some(index));
                    }
                }
            }
        }
        owners.sort_by(|one, other| one.range.start.cmp(&other.range.start));
        owners.dedup_by(|one, other| one.range == other.range);
        owners
    }

    /// Returns those that overlap a range of encoded keys. An empty end is unbounded.
    pub(crate) fn within(&self, start: &[u8], end: &[u8]) -> &[Owner<'s>] {
        let all = self.sorted.get_or_init(|| Self::list(self.schema));
        let rest = &all[all.partition_point(|owner| owner.range.end[..] <= *start)..];
        &rest[..rest.partition_point(|owner| end.is_empty() || owner.range.start[..] < *end)]
    }

    /// Returns the owner of a raw key. Metadata and dropped tables have none.
    pub(crate) fn of_key(&self, key: &[u8]) -> Option<&Owner<'s>> {
        let key = encoded(key);
        self.within(&key, &[]).first().filter(|owner| owner.range.contains(&key))
    }
}

/// Encodes a raw key. An empty bound stays empty.
pub(crate) fn encoded(key: &[u8]) -> Vec<u8> {
    if key.is_empty() { Vec::new() } else { Key::new(key.to_vec()).encode().into_bytes() }
}

impl<'s> Owner<'s> {
    pub(crate) fn partition(&self) -> Option<&'s PartitionDefinition> {
        self.table.partitions().iter().find(|partition| partition.id == self.physical)
    }

    /// Returns InnoDB's name for the index that holds the keys.
    pub(crate) fn index_name(&self) -> &'s str {
        match self.index {
            Some(index) => index.name.as_str(),
            None if self.table.is_clustered() => "PRIMARY",
            None => "GEN_CLUST_INDEX",
        }
    }

    /// Returns `` `database`.`table` ``.
    pub(crate) fn quoted_name(&self) -> String {
        [self.database, self.table.name.as_str()]
            .map(|name| tidewater_catalog::quote_identifier(name, '`'))
            .join(".")
    }

    /// Returns the names of the columns whose values [`Self::values`] returns.
    pub(crate) fn column_names(&self) -> Vec<&'s str> {
        let table = self.table;
        let primary = || table.public_indices().find(|index| index.primary && table.is_common_handle);
        let Some(index) = self.index.or_else(primary) else {
            return vec![table.handle_column().map_or("_tidb_rowid", |column| column.name.as_str())];
        };
        index.columns.iter().filter_map(|part| Some(table.columns.get(part.offset)?.name.as_str())).collect()
    }

    /// Returns the column values in a raw key.
    pub(crate) fn values(&self, key: &[u8]) -> Vec<String> {
        let (index, mut values) = match physical_key::decode_table_key(key) {
            Ok((_, TableKeyKind::Index { values, .. })) => (self.index, values),
            Ok((_, TableKeyKind::Row { handle })) if self.table.is_common_handle => {
                (self.table.public_indices().find(|index| index.primary), handle)
            }
            Ok((_, TableKeyKind::Row { handle })) => {
                let Ok(Handle::Int(id)) = physical_key::decode_handle(handle) else { return Vec::new() };
                let is_unsigned =
                    self.table.handle_column().is_some_and(|column| column.field_type.is_unsigned());
                return vec![if is_unsigned { (id as u64).to_string() } else { id.to_string() }];
            }
            Err(_) => return Vec::new(),
        };
        let texts = index.into_iter().flat_map(|index| &index.columns).map_while(|part| {
            let field_type = &self.table.columns.get(part.offset)?.field_type;
            Some(value_text(&decode_key_datum(&mut values, field_type).ok()?, field_type))
        });
        texts.collect()
    }

    /// Returns TiDB's `KEY_INFO` of a raw key.
    pub(crate) fn key_info(&self, key: &[u8]) -> String {
        let (id, name) = (self.table.id.0, self.table.name.as_str());
        let mut info = json!({ "db_name": self.database, "table_id": id, "table_name": name });
        if let Some(partition) = self.partition() {
            info["partition_id"] = json!(partition.id.0);
            info["partition_name"] = json!(partition.name.as_str());
        }
        let values = self.values(key);
        if let Some(index) = self.index {
            info["index_id"] = json!(index.id.0);
            info["index_name"] = json!(index.name.as_str());
            info["index_values"] = json!(values);
        } else if self.table.is_common_handle {
            info["handle_type"] = json!("common");
            info["handle_value"] = json!(format!("{{{}}}", values.join(", ")));
        } else {
            info["handle_type"] = json!("int");
            info["handle_value"] = json!(values.concat());
        }
        info.to_string()
    }
}

/// A key holds the collation weights of a string. They are shown in hexadecimal if no equal string is found.
fn value_text(value: &Datum, field_type: &FieldType) -> String {
    match value {
        Datum::Null => "NULL".to_owned(),
        Datum::Bytes(bytes) => match crate::key_strings::equal_string(field_type.collation, bytes) {
            Some(text) => format!("'{}'", text.replace('\'', "''")),
            None => format!("0x{}", hex::encode_upper(bytes)),
        },
        value => tidewater_table::datum_text(value, field_type),
    }
}
