//! What makes a table a materialized view. Both records are stored apart from the table.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};
use tidewater_codec::TimeStamp;
use tidewater_types::internal::portable_name;
use tidewater_types::{TimeZone, TypeFlags};

use crate::{CiName, Definer, InfoSchema, TableInfo};

/// The definition of a materialized view. It is part of the schema.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MaterializedView {
    /// The format of this record and of the view's table.
    pub format: u32,
    /// The query, with all tables qualified.
    pub select: String,
    /// For a view that is refreshed incrementally, the query with the additional items that this needs. Its items
    /// are the columns of the table, which has [`Self::KEY_COLUMN`] after them.
    pub fast_select: Option<String>,
    /// Why the view cannot be refreshed incrementally, unless its creator chose that.
    pub reason: Option<String>,
    /// When it is refreshed.
    pub schedule: RefreshSchedule,
    /// Whether the optimizer may answer other queries from it.
    pub allows_rewrite: bool,
    /// The account with whose privileges the query runs. `None` stands for a session without an account.
    pub definer: Option<Definer>,
    /// The database and name of each table in `FROM`, in order, if the view is refreshed incrementally.
    pub sources: Vec<(CiName, CiName)>,
    /// The values of the session variables that affect the result of the query.
    pub settings: BTreeMap<String, String>,
}

/// When a materialized view is refreshed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefreshSchedule {
    /// Soon after each change.
    Continuous,
    /// Only by `REFRESH MATERIALIZED VIEW`.
    #[default]
    OnDemand,
    /// Whenever its rows are this many seconds old.
    Every(u64),
}

/// The progress of a materialized view. It commits together with the view's rows, and backups omit it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RefreshState {
    /// The format of this record.
    pub format: u32,
    /// The rows are the result of the query at this timestamp. Zero if that is unknown.
    pub timestamp: u64,
    /// The [`MaterializedView::signature`] at that timestamp.
    pub signature: Option<u64>,
    /// The number of incremental refreshes that found changes.
    pub fast_refreshes: u64,
    /// The number of complete refreshes.
    pub complete_refreshes: u64,
    /// Why the last refresh failed.
    pub error: Option<String>,
}

impl MaterializedView {
    /// The format that this release writes.
    pub const FORMAT: u32 = 1;
    /// The primary key of a view that is refreshed incrementally.
    pub const KEY_COLUMN: &str = "_tidewater_key";

    /// Returns the time zone in which the query runs.
    pub fn time_zone(&self) -> Option<TimeZone> {
        TimeZone::parse(self.settings.get("time_zone")?).ok()
    }

    /// Returns a hash of the storage and columns of the source tables, or `None` if one is missing.
    ///
    /// While it stays the same, only committed writes can change the result of the query. Hashes may differ between
    /// releases, which costs a complete refresh.
    pub fn signature(&self, schema: &InfoSchema) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        // SYSTEM can mean another zone on another node.
        self.time_zone().as_ref().map(portable_name).hash(&mut hasher);
        for (database, table) in &self.sources {
            hash_table(schema.table(database.lower(), table.lower())?, &mut hasher);
        }
        Some(hasher.finish())
    }
}

impl RefreshState {
    /// Returns the timestamp of the rows, if they were computed from tables with this signature.
    pub fn rows_at(&self, signature: Option<u64>) -> Option<TimeStamp> {
        let is_valid = self.format == MaterializedView::FORMAT && self.timestamp != 0;
        (is_valid && signature.is_some() && signature == self.signature).then(|| self.timestamp.into())
    }
}

fn hash_table(table: &TableInfo, hasher: &mut DefaultHasher) {
    let places: Vec<i64> = table.physical_tables().map(|place| place.0).collect();
    (table.id.0, places, table.is_clustered(), table.row_ids_repeat).hash(hasher);
    for column in table.public_columns() {
        let own = &column.field_type;
        (column.id.0, column.name.lower(), &column.generated_expr).hash(hasher);
        let flags = own.flags & (TypeFlags::NOT_NULL | TypeFlags::UNSIGNED | TypeFlags::ZEROFILL);
        (own.code as u8, flags.bits(), own.length, own.decimals, &own.elements[..]).hash(hasher);
        (own.collation.name(), own.collation.version()).hash(hasher);
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::{DbId, TableId};
    use tidewater_types::FieldType;

    use super::*;
    use crate::{DbInfo, InfoSchemaBuilder};

    #[test]
    fn the_signature_covers_columns_and_storage_but_not_indexes() {
        let view = MaterializedView { sources: vec![("d".into(), "t".into())], ..Default::default() };
        let signature = |change: fn(&mut TableInfo)| {
            let mut table = TableInfo::new(TableId(10), "t");
            table.add_column("a", FieldType::int());
            change(&mut table);
            let mut builder = InfoSchemaBuilder::new();
            builder.put_database(DbInfo::new(DbId(1), "d")).put_table(DbId(1), table);
            view.signature(&builder.build(1))
        };
        let original = signature(|_| {});
        let indexed = signature(|table| {
            table.add_index("i", &["a"]);
            table.refresh_key_flags();
        });
        assert_eq!(indexed, original);
        assert_ne!(signature(|table| table.id = TableId(11)), original);
        assert_ne!(signature(|table| table.columns[0].field_type = FieldType::varchar(9)), original);
        assert_eq!(signature(|table| table.name = "u".into()), None);
    }
}
