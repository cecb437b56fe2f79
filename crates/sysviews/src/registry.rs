//! The one list of virtual tables.

use std::sync::{Arc, LazyLock};

use tidewater_accounts::is_virtual_database;
use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo, VirtualKind};
use tidewater_codec::{DbId, TableId};
use tidewater_types::Collation;

use crate::view::View;
use crate::{INFORMATION_SCHEMA, METRICS_SCHEMA, PERFORMANCE_SCHEMA, SYS, VirtualTable};

/// Every family of built-in tables.
const FAMILIES: &[fn() -> Vec<VirtualTable>] = &[
    crate::infoschema::tables,
    crate::statements::tables,
    || diagnostic(crate::sessions::tables()),
    || diagnostic(crate::transactions::tables()),
    || diagnostic(crate::row_locks::tables()),
    || diagnostic(crate::deadlocks::tables()),
    || diagnostic(crate::blockers::tables()),
    || diagnostic(crate::transaction_history::tables()),
    || diagnostic(crate::jobs::tables()),
    crate::columnar::tables,
    crate::auto_columnar::tables,
    crate::vector_indexes::tables,
    crate::materialized_views::tables,
    crate::branches::tables,
    || diagnostic(crate::mpp::tables()),
    || diagnostic(crate::metrics::tables()),
    || diagnostic(crate::key_traffic::tables()),
    || diagnostic(crate::processes::tables()),
    || diagnostic(crate::config::tables()),
    || diagnostic(crate::keyring::tables()),
    crate::mysql::tables,
    crate::empty::tables,
];

const DATABASES: [&str; 4] = [INFORMATION_SCHEMA, PERFORMANCE_SCHEMA, SYS, METRICS_SCHEMA];

/// The ids of virtual databases and tables are above those of all stored objects.
const VIRTUAL_ID_BASE: i64 = 1 << 60;

static BUILT_IN: LazyLock<Arc<Registry>> = LazyLock::new(|| {
    let mut registry = Registry::default();
    FAMILIES.iter().flat_map(|family| family()).for_each(|table| registry.register(table));
    crate::sys::views().into_iter().chain(crate::metrics::views()).for_each(|view| registry.add_view(view));
    Arc::new(registry)
});

/// Marks a family that an administrator needs on a node without a lease.
pub(crate) fn diagnostic(tables: Vec<VirtualTable>) -> Vec<VirtualTable> {
    tables.into_iter().map(VirtualTable::without_lease).collect()
}

/// The virtual tables and built-in views of a node. To add tables, clone [`Registry::built_in`].
#[derive(Clone, Default)]
pub struct Registry {
    /// In the order of their ids.
    entries: Vec<Entry>,
}

#[derive(Clone)]
struct Entry {
    schema: &'static str,
    info: Arc<TableInfo>,
    /// `None` for a view.
    table: Option<VirtualTable>,
}

impl Registry {
    /// Returns the tables that every node has.
    pub fn built_in() -> Arc<Self> {
        Arc::clone(&BUILT_IN)
    }

    /// Adds a table, and its cluster form if it has one.
    ///
    /// # Panics
    /// If the name is taken.
    pub fn register(&mut self, table: VirtualTable) {
        assert!(self.named(table.schema, &table.name).is_none(), "{} is registered twice", table.name);
        self.replace(table);
    }

    /// Like [`Self::register`], but replaces a table or view of the same name.
    pub fn replace(&mut self, table: VirtualTable) {
        self.entries.retain(|entry| {
            entry.schema != table.schema || !entry.info.name.as_str().eq_ignore_ascii_case(&table.name)
        });
        if table.has_cluster_form {
            self.replace(crate::fan_out::cluster_form(&table));
        }
        let kind = match table.schema {
            INFORMATION_SCHEMA => VirtualKind::InformationSchema,
            PERFORMANCE_SCHEMA => VirtualKind::PerformanceSchema,
            _ => VirtualKind::System,
        };
        let columns = table.columns.iter().map(|(name, column)| (*name, column.field_type()));
        let mut info = TableInfo::new_virtual(self.next_id(), table.name.as_str(), kind, columns);
        info.columns
            .iter_mut()
            .rev()
            .take(table.invisible_columns)
            .for_each(|column| column.invisible = true);
        let info = Arc::new(info);
        self.entries.push(Entry { schema: table.schema, info, table: Some(table) });
    }

    /// Adds the virtual databases and all tables to a schema under construction.
    pub fn add_to(&self, builder: &mut InfoSchemaBuilder) {
        let databases = (VIRTUAL_ID_BASE + 1..).map(DbId).zip(DATABASES);
        for (id, name) in databases.clone() {
            let mut database = DbInfo { is_virtual: true, ..DbInfo::new(id, name) };
            if name == INFORMATION_SCHEMA {
                // Queries read its text as `utf8mb3`, and Connector/J names this collation in `COLLATE` clauses.
                let collation = Collation::Utf8GeneralCi;
                database.charset = collation.charset().name().into();
                database.collation = collation.name().into();
            }
            builder.put_database(database);
        }
        for function in crate::sys::functions::numbered_from(VIRTUAL_ID_BASE) {
            builder.put_unlisted_program(SYS.into(), Arc::new(function));
        }
        for Entry { schema, info, .. } in &self.entries {
            // Dump tools skip only the two standard databases. Elsewhere they would copy the rows of a listed table.
            let is_listed = info.is_view() || is_virtual_database(schema);
            match databases.clone().find(|(_, name)| is_listed && name == schema) {
                Some((id, _)) => builder.put_table(id, Arc::clone(info)),
                None => builder.put_unlisted_table((*schema).into(), TableInfo::clone(info)),
            };
        }
    }

    pub(crate) fn get(&self, id: TableId) -> Option<&VirtualTable> {
        let position = self.entries.binary_search_by_key(&id, |entry| entry.info.id).ok()?;
        self.entries[position].table.as_ref()
    }

    pub(crate) fn named(&self, schema: &str, name: &str) -> Option<&VirtualTable> {
        let mut tables = self.entries.iter().filter_map(|entry| entry.table.as_ref());
        tables.find(|table| table.name.eq_ignore_ascii_case(name) && table.schema == schema)
    }

    fn add_view(&mut self, view: View) {
        let info = Arc::new(view.describe(self.next_id()));
        self.entries.push(Entry { schema: view.schema, info, table: None });
    }

    fn next_id(&self) -> TableId {
        TableId(
            self.entries.last().map_or(VIRTUAL_ID_BASE + DATABASES.len() as i64, |last| last.info.id.0) + 1,
        )
    }
}
