//! Files in FROM.
//!
//! The planner does no I/O, so it reports a file that its schema lacks as a missing table. The session then examines
//! the file, adds it as a virtual table, and plans again.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use tidewater_parser::ast::{self, FILE_DATABASE};
use tidewater_plan::TableSource;

use super::Binder;
use super::from::From;
use crate::PlanError;
use crate::hints::AccessHints;

/// Returns the name of a file's virtual table. The location itself is case-sensitive and can contain credentials.
pub fn file_table_name(location: &str) -> String {
    format!("file_{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(location))
}

/// Returns the file name without its extensions, which is the default alias.
fn stem(location: &str) -> &str {
    let path = location.split('?').next().unwrap_or_default();
    let name = path.rsplit('/').next().and_then(|name| name.split('.').next());
    name.filter(|name| !name.is_empty()).unwrap_or("file")
}

impl Binder<'_> {
    /// Whether a name refers to a file. A stored table in a database of the same name takes precedence.
    pub(super) fn names_file(&self, name: &ast::ObjectName) -> bool {
        name.schema.as_ref().is_some_and(|schema| schema.as_str() == FILE_DATABASE)
            && self.cx.info_schema.table(FILE_DATABASE, &name.name).is_none()
    }

    pub(super) fn bind_file(&mut self, factor: &ast::TableFactor) -> Result<From, PlanError> {
        self.bind_location(factor, factor.name.name.as_str())
    }

    /// Binds a table that the embedding program has registered. The session presents it as a file whose location is
    /// its name in lower case.
    pub(super) fn bind_registered(&mut self, factor: &ast::TableFactor) -> Option<Result<From, PlanError>> {
        let name = factor.name.name.to_lowercase();
        let is_registered = factor.name.schema.is_none()
            && self.views.is_empty()
            && !name.contains(['.', '/'])
            && self.cx.info_schema.table(FILE_DATABASE, &file_table_name(&name)).is_some();
        is_registered.then(|| self.bind_location(factor, &name))
    }

    fn bind_location(&mut self, factor: &ast::TableFactor, location: &str) -> Result<From, PlanError> {
        if !self.views.is_empty() {
            return Err(PlanError::Unsupported("a file in a view".to_owned()));
        }
        if factor.as_of.is_some()
            || factor.sample.is_some()
            || !factor.partitions.is_empty()
            || !factor.index_hints.is_empty()
        {
            return Err(PlanError::Unsupported(
                "AS OF, TABLESAMPLE, PARTITION or an index hint on a file".to_owned(),
            ));
        }
        let Some(info) = self.cx.info_schema.table(FILE_DATABASE, &file_table_name(location)) else {
            return Err(PlanError::NoSuchTable {
                database: FILE_DATABASE.to_owned(),
                table: location.to_owned(),
            });
        };
        self.cacheable = false;
        let alias =
            factor.alias.as_ref().map_or_else(|| stem(&factor.name.name), |alias| alias.as_str()).into();
        let table =
            TableSource { database: FILE_DATABASE.into(), alias, info: Arc::clone(info), partitions: None };
        self.data_source(table, AccessHints::default())
    }
}
