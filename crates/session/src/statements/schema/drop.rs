//! DROP TABLE and DROP VIEW.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::{DbInfo, JobKind, TableInfo};
use tidewater_ddl::foreign_keys;
use tidewater_parser::ast::{self, ObjectName, Temporary};
use tidewater_types::{ErrorCode, SqlError};

use super::Plans;
use crate::error::{from_ddl, sql_error, tidb_error, wrong_object};
use crate::infoschema::is_virtual_database;
use crate::privileges::Rights;
use crate::result::OkResult;
use crate::session::Session;

type Located = (Arc<DbInfo>, Arc<TableInfo>);

impl Session {
    pub(crate) async fn drop_table(
        &mut self,
        drop: &ast::DropTable,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        match drop.scope() {
            Temporary::Local => return self.drop_temporary_tables(drop),
            Temporary::Global => self.check_global_temporary(&drop.tables)?,
            Temporary::No => {}
        }
        self.drop_objects(&drop.tables, drop.if_exists, false, sql).await
    }

    /// DROP TEMPORARY TABLE: all of them or, where one is missing, none.
    fn drop_temporary_tables(&mut self, drop: &ast::DropTable) -> Result<OkResult, SqlError> {
        let mut missing = Vec::new();
        for name in &drop.tables {
            let database = self.env.names().database_name(name.schema.as_deref())?;
            if self.transaction.temporary.find(&database, &name.name).is_none() {
                missing.push(format!("{database}.{}", name.name.as_str()));
            }
        }
        self.report_missing(&missing, drop.if_exists)?;
        for name in &drop.tables {
            self.transaction.drop_temporary_table(&self.env, name)?;
        }
        Ok(self.env.ok())
    }

    /// Error 8007 if DROP GLOBAL TEMPORARY TABLE names a table of another kind.
    fn check_global_temporary(&self, names: &[ObjectName]) -> Result<(), SqlError> {
        let schema = self.transaction.newest_schema(&self.env);
        for name in names {
            let database = self.env.names().database_name(name.schema.as_deref())?;
            let is_global = |table: &TableInfo| table.id.is_temporary() && !table.id.is_of_session();
            if schema.table(&database, &name.name).is_some_and(|table| !is_global(table)) {
                return Err(tidb_error(
                    8007,
                    "`drop global temporary table` can only drop global temporary table",
                ));
            }
        }
        Ok(())
    }

    /// Error 1051 for what is not there, or a note.
    fn report_missing(&self, missing: &[String], if_exists: bool) -> Result<(), SqlError> {
        if missing.is_empty() {
            return Ok(());
        }
        let message = format!("Unknown table '{}'", missing.join(","));
        if !if_exists {
            return Err(sql_error(ErrorCode::BadTableError, message));
        }
        for name in missing {
            self.env
                .statement
                .warnings
                .push_note(ErrorCode::BadTableError.number(), format!("Unknown table '{name}'"));
        }
        Ok(())
    }

    pub(crate) async fn drop_view(&mut self, drop: &ast::DropView, sql: &str) -> Result<OkResult, SqlError> {
        self.drop_objects(&drop.views, drop.if_exists, true, sql).await
    }

    /// Before any of the tables is dropped: whether others refer to one of them.
    fn check_references(&self, names: &[ObjectName]) -> Result<(), SqlError> {
        let schema = self.env.db.schema();
        let mut dropped = Vec::new();
        for name in names {
            let database = self.env.names().database_name(name.schema.as_deref())?;
            let found = schema.database(&database).zip(schema.table(&database, &name.name));
            dropped.extend(found.filter(|(_, table)| !table.is_view()));
        }
        for (database, table) in &dropped {
            let goes = |_: &DbInfo, other: &TableInfo| dropped.iter().any(|(_, table)| table.id == other.id);
            foreign_keys::check_drop(&schema, database, table, goes).map_err(from_ddl)?;
        }
        Ok(())
    }

    /// Finds a table or view and checks that the user may drop it.
    fn object_to_drop(&self, name: &ObjectName, views: bool) -> Result<Option<Located>, SqlError> {
        let schema = self.env.db.schema();
        let home = self.env.names().database_name(name.schema.as_deref())?;
        if is_virtual_database(&home) {
            return Err(self.env.privileges().database_denied(&home));
        }
        let Some((database, table)) = schema.database(&home).zip(schema.table(&home, &name.name)) else {
            return Ok(None);
        };
        self.check_right(database, table.name.lower(), Rights::DROP, "DROP")?;
        self.check_not_system(database, table)?;
        if views && !table.is_view() {
            return Err(wrong_object(format!("'{}.{}' is not VIEW", database.name, table.name)));
        }
        Ok((table.is_view() == views).then(|| (Arc::clone(database), Arc::clone(table))))
    }

    async fn drop_objects(
        &mut self,
        names: &[ObjectName],
        if_exists: bool,
        views: bool,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        if self.env.vars.hot.foreign_key_checks && !views {
            self.check_references(names)?;
        }
        // MySQL drops all of the objects or none, so every name is checked first.
        let (mut missing, mut seen) = (Vec::new(), BTreeSet::new());
        for name in names {
            let database = self.env.names().database_name(name.schema.as_deref())?;
            if !seen.insert((database.to_lowercase(), name.name.lower())) && !if_exists {
                return Err(SqlError::with(ErrorCode::NonuniqTable, &[&name.name.as_str()]));
            }
            let is_temporary = !views && self.transaction.temporary.find(&database, &name.name).is_some();
            if !is_temporary && self.object_to_drop(name, views)?.is_none() {
                missing.push(format!("{database}.{}", name.name.as_str()));
            }
        }
        self.report_missing(&missing, if_exists)?;
        let mut plans = Plans::default();
        // The first job waits for all tables, so that a timeout behind an open transaction drops none.
        let is_stored = |(database, table): &Located| {
            views || self.transaction.temporary.find(database.name.lower(), table.name.lower()).is_none()
        };
        let found = names.iter().filter_map(|name| self.object_to_drop(name, views).ok().flatten());
        let mut later_tables: Vec<_> = found.filter(is_stored).map(|(_, table)| table.id).collect();
        for name in names {
            if !views && self.transaction.drop_temporary_table(&self.env, name)? {
                continue;
            }
            loop {
                let Some((database, table)) = self.object_to_drop(name, views)? else {
                    // Without IF EXISTS, another session has dropped it since the check.
                    if !if_exists {
                        let database = self.env.names().database_name(name.schema.as_deref())?;
                        self.report_missing(&[format!("{database}.{}", name.name.as_str())], false)?;
                    }
                    break;
                };
                let kind = if views { JobKind::DropView } else { JobKind::DropTable };
                let mut options = tidewater_ddl::JobOptions::default();
                (options.planned, options.later_tables) = (Some(table.update_ts), &later_tables[..]);
                let dropped = self.run_job_with(kind, &database, Some(&table), options, sql).await;
                if dropped.is_ok() {
                    later_tables.clear();
                } else if self.env.vars.hot.foreign_key_checks && !views {
                    // A foreign key may have been added while the job waited.
                    self.check_references(names)?;
                }
                match dropped {
                    Err(error) if plans.again(&error) => {}
                    dropped => break dropped?,
                }
            }
        }
        Ok(self.env.ok())
    }
}
