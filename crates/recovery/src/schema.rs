//! The database and table definitions found in damaged data, and the names of what a lost key range held.

use std::collections::BTreeMap;
use std::ops::Range;

use tidewater_catalog::{DbInfo, SchemaState, TableInfo};
use tidewater_codec::{DbId, Key, TableId, bytes, meta_key, physical_key};
use tidewater_kv::internal::forced::KeyRange;
use tidewater_kv::{Loss, StoreSurvey};

/// What the keys of database and table definitions start with.
pub(crate) const KEY_PREFIX: &[u8] = b"mDB";
pub(crate) const ANY_TABLE: &str = "changes to any table";
pub(crate) const METADATA: &str = "schema metadata (definitions, counters, global variables)";
pub(crate) const RAW_KEYS: &str = "keys of the raw key-value API";

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Default)]
pub(crate) struct Schema {
    pub(crate) databases: BTreeMap<DbId, DbInfo>,
    pub(crate) tables: BTreeMap<TableId, Table>,
}

pub(crate) struct Table {
    pub(crate) database: DbId,
    pub(crate) info: TableInfo,
    /// The definition is readable, but its commit record is lost.
    pub(crate) is_orphaned: bool,
}

impl Schema {
    pub(crate) fn of_store(survey: &StoreSurvey) -> Self {
        // Without a loss, a value that has no commit record was never committed.
        let mut orphaned = survey.orphaned_values.clone();
        orphaned.retain(|key, _| may_be_lost(survey, &with_prefix(key)));
        Self::new(&survey.values, &orphaned)
    }

    pub(crate) fn new(committed: &Values, orphaned: &Values) -> Self {
        let mut schema = Self::default();
        for (key, value) in orphaned.iter().chain(committed) {
            let is_orphaned = !committed.contains_key(key);
            if let Some(database) = database_of(key)
                && let Ok(info) = serde_json::from_slice::<TableInfo>(value)
                && info.state == SchemaState::Public
            {
                schema.tables.insert(info.id, Table { database, info, is_orphaned });
            } else if !is_orphaned && let Ok(info) = serde_json::from_slice::<DbInfo>(value) {
                schema.databases.insert(info.id, info);
            }
        }
        schema
    }

    /// The name of a database, or the one that it gets in a copy if its own is lost.
    pub(crate) fn database_name(&self, id: DbId) -> String {
        let has = |name: &str| {
            self.tables.values().any(|table| table.database == id && table.info.name.lower() == name)
        };
        // The system database is created first.
        let is_first = || self.tables.values().all(|table| table.database >= id);
        match self.databases.get(&id) {
            Some(database) => database.name.to_string(),
            None if is_first() && has("user") && has("tables_priv") => "mysql".to_owned(),
            None => format!("salvaged_{id}"),
        }
    }

    pub(crate) fn name_of(&self, table: &Table) -> String {
        format!("{}.{}", self.database_name(table.database), table.info.name)
    }

    /// The keys of the rows of `mysql.user`.
    pub(crate) fn accounts(&self) -> Option<Range<Key>> {
        let table = self.tables.values().find(|table| self.name_of(table) == "mysql.user")?;
        Some(physical_key::row_range(table.info.whole()))
    }

    pub(crate) fn describe_loss(&self, loss: &Loss) -> Vec<String> {
        match loss {
            Loss::Nothing => Vec::new(),
            Loss::Keys(span) => {
                let mut affected = self.describe(|range| span.overlaps(range));
                affected.extend(span.has_raw_keys().then(|| RAW_KEYS.to_owned()));
                affected
            }
            _ => vec![ANY_TABLE.to_owned()],
        }
    }

    /// The rows and each index of every table: the table's name, that of the part, and its key ranges.
    pub(crate) fn parts(&self) -> Vec<(String, String, Vec<Range<Key>>)> {
        let mut parts = Vec::new();
        for table in self.tables.values().filter(|table| !table.info.is_view()) {
            let (name, physical) = (self.name_of(table), table.info.all_physical_tables());
            let rows = physical.iter().map(|id| physical_key::row_range(*id));
            parts.push((name.clone(), "rows".to_owned(), rows.collect()));
            for index in &table.info.indices {
                let entries = physical.iter().map(|id| physical_key::index_range(*id, index.id));
                parts.push((name.clone(), format!("index {}", index.name), entries.collect()));
            }
        }
        parts
    }

    /// Names everything whose key range `is_lost`.
    pub(crate) fn describe(&self, is_lost: impl Fn(&Range<Key>) -> bool) -> Vec<String> {
        let mut affected = Vec::from_iter(is_lost(&metadata_range()).then(|| METADATA.to_owned()));
        let lost = self.parts().into_iter().filter(|(.., ranges)| ranges.iter().any(&is_lost));
        affected.extend(lost.map(|(table, part, _)| format!("{part} of {table}")));
        if affected.is_empty() && is_lost(&(Key::default()..Key::default())) {
            affected.push("keys of no known table (dropped tables, or the key-value API)".to_owned());
        }
        affected
    }
}

/// Whether a copy of the store may lack changes in a key range.
pub(crate) fn may_be_lost(survey: &StoreSurvey, range: &Range<Key>) -> bool {
    survey.problems.iter().any(|problem| match &problem.loss {
        Loss::Nothing => false,
        Loss::Keys(span) => span.overlaps(range),
        _ => true,
    })
}

/// A bounded range in the form of region bounds.
pub(crate) fn encode_range(range: &Range<Key>) -> KeyRange {
    KeyRange::new(range.start.encode().as_bytes(), range.end.encode().as_bytes())
}

pub(crate) fn metadata_range() -> Range<Key> {
    with_prefix(&[meta_key::META_PREFIX])
}

pub(crate) fn with_prefix(prefix: &[u8]) -> Range<Key> {
    Key::new(prefix)..Key::new(prefix).prefix_next()
}

/// The database of a key that [`meta_key::table`] made.
fn database_of(key: &[u8]) -> Option<DbId> {
    let mut name = Vec::new();
    bytes::read_bytes(&mut key.get(1..)?, &mut name).ok()?;
    str::from_utf8(&name).ok()?.strip_prefix("DB:")?.parse().ok().map(DbId)
}
