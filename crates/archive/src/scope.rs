//! The databases or tables that a backup or restore includes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidewater_catalog::{DbInfo, TableInfo};
use tidewater_ddl::SchemaImage;
use tidewater_statement::error::{no_such_table, unknown_database};

use crate::error::Result;

/// Names in lower case. Without any, it includes everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Scope {
    pub databases: BTreeSet<String>,
    pub tables: BTreeSet<(String, String)>,
}

pub(crate) type Selection = Vec<(DbInfo, Vec<TableInfo>)>;

impl Scope {
    pub(crate) fn is_everything(&self) -> bool {
        *self == Self::default()
    }

    /// Whether it includes routines and events.
    pub(crate) fn has_whole_databases(&self) -> bool {
        self.tables.is_empty()
    }

    pub(crate) fn select(&self, schema: &SchemaImage) -> Result<Selection> {
        let mut selection = Vec::new();
        for database in schema.databases()? {
            let name = database.name.lower();
            let is_whole = self.is_everything() || self.databases.contains(name);
            let mut tables = schema.tables(database.id)?;
            tables.retain(|table| {
                is_whole || self.tables.contains(&(name.to_owned(), table.name.lower().to_owned()))
            });
            if is_whole || !tables.is_empty() {
                selection.push((database, tables));
            }
        }
        Ok(selection)
    }

    /// Like [`Self::select`], but fails if a named object does not exist.
    pub(crate) fn require(&self, schema: &SchemaImage) -> Result<Selection> {
        let selection = self.select(schema)?;
        let find = |name: &str| selection.iter().find(|(database, _)| database.name.lower() == name);
        if let Some(name) = self.databases.iter().find(|name| find(name).is_none()) {
            return Err(unknown_database(name).into());
        }
        for (database, name) in &self.tables {
            if !find(database)
                .is_some_and(|(_, tables)| tables.iter().any(|table| table.name.lower() == name))
            {
                return Err(no_such_table(database, name).into());
            }
        }
        Ok(selection)
    }
}
