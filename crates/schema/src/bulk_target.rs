//! The table of a bulk import, which is filled under new ids and then published in one step.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, JobKind, TableInfo};
use tidewater_ddl::{DdlError, JobOptions, StagedTable, foreign_keys};
use tidewater_parser::ast::{CreateTable, ObjectName, Temporary};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, from_table, unsupported};
use tidewater_types::{ErrorCode, SqlError};

use crate::check::verify_foreign_key_in;
use crate::create::define_table;
use crate::host::{SchemaHost, TableLock};
use crate::incompatible::warn_of_new_table;
use crate::jobs::{check_undo_is_safe, new_table_id, number_table, run_job_with, run_undo};
use crate::lookup::{base_table, check_not_system, check_right, writable_database};
use crate::presplit::split_new_table;
use crate::temporary::unsupported_on_temporary;

/// Begins the statement of an import's jobs.
pub(crate) const IMPORT_JOB_PREFIX: &str = "IMPORT INTO ";

/// An unpublished table. If it is dropped, garbage collection removes its rows.
pub struct BulkTarget {
    /// Its database.
    pub database: Arc<DbInfo>,
    /// Its definition. `auto_inc_id` is the next AUTO_INCREMENT value.
    pub table: Arc<TableInfo>,
    /// The empty table that it replaces.
    old: Option<Arc<TableInfo>>,
    _staged: StagedTable,
}

impl BulkTarget {
    /// Checks the privileges for an import, and returns the table unless it may and must be created.
    pub fn find(
        cx: &StatementContext,
        host: &dyn SchemaHost,
        name: &ObjectName,
        if_missing: IfMissing,
    ) -> Result<Option<Arc<TableInfo>>, SqlError> {
        Self::find_with(cx, host, name, if_missing, (Rights::ALTER, "ALTER"))
    }

    /// Like [`Self::find`], for an import that inserts into the table instead of replacing it.
    #[doc(hidden)]
    pub fn find_to_append(
        cx: &StatementContext,
        host: &dyn SchemaHost,
        name: &ObjectName,
        if_missing: IfMissing,
    ) -> Result<Option<Arc<TableInfo>>, SqlError> {
        Self::find_with(cx, host, name, if_missing, (Rights::INSERT, "INSERT"))
    }

    /// Whether a table has no rows, so that it can be replaced.
    #[doc(hidden)]
    pub async fn is_empty(cx: &StatementContext, table: &Arc<TableInfo>) -> Result<bool, SqlError> {
        match StagedTable::check_replaceable(&cx.services.ddl, table).await {
            Ok(()) => Ok(true),
            Err(DdlError::Rejected(_)) => Ok(false),
            Err(error) => Err(from_ddl(error)),
        }
    }

    /// Returns the table that [`Self::creating`] would stage, and a schema that has it. Nothing is stored.
    #[doc(hidden)]
    pub fn define(
        cx: &StatementContext,
        create: &CreateTable,
    ) -> Result<(Arc<TableInfo>, Arc<InfoSchema>), SqlError> {
        let schema = cx.services.schema();
        let database = writable_database(cx, &schema, create.name.schema.as_deref())?;
        let table = Arc::new(define_table(cx, &database, create, &[])?);
        let mut builder = InfoSchemaBuilder::from_schema(&schema);
        builder.put_table(database.id, Arc::clone(&table));
        Ok((table, Arc::new(builder.build(i64::MIN))))
    }

    /// An existing table also needs `right`.
    fn find_with(
        cx: &StatementContext,
        host: &dyn SchemaHost,
        name: &ObjectName,
        if_missing: IfMissing,
        (right, verb): (Rights, &str),
    ) -> Result<Option<Arc<TableInfo>>, SqlError> {
        let schema = cx.services.schema();
        let database = writable_database(cx, &schema, name.schema.as_deref())?;
        check_right(cx, &database, &name.name, Rights::INSERT, "INSERT")?;
        if host.temporary_table(database.name.lower(), &name.name).is_some() {
            return Err(unsupported_on_temporary("IMPORT INTO"));
        }
        if if_missing == IfMissing::Create && schema.table(database.name.lower(), &name.name).is_none() {
            return check_right(cx, &database, &name.name, Rights::CREATE, "CREATE").map(|()| None);
        }
        check_right(cx, &database, &name.name, right, verb)?;
        let table = base_table(&schema, &database, name)?;
        check_not_system(cx, &database, &table)?;
        if schema.materialized_view(table.id).is_some() {
            return Err(SqlError::with(
                tidewater_types::ErrorCode::NonUpdatableTable,
                &[&table.name, &"IMPORT"],
            ));
        }
        if table.id.is_temporary()
            || !table.is_base_table()
            || table.triggers.iter().any(|trigger| trigger.firing.ends_with("INSERT"))
        {
            return Err(unsupported("IMPORT INTO a temporary or virtual table, or one with INSERT triggers"));
        }
        Ok(Some(table))
    }

    /// Stages the successor of an empty table that [`Self::find`] returned.
    pub fn replacing<'a>(
        cx: &'a StatementContext,
        name: &'a ObjectName,
        old: Arc<TableInfo>,
    ) -> BoxFuture<'a, Result<Self, SqlError>> {
        Box::pin(async move {
            let database = writable_database(cx, &cx.services.schema(), name.schema.as_deref())?;
            StagedTable::check_replaceable(&cx.services.ddl, &old).await.map_err(from_ddl)?;
            let next = cx
                .services
                .auto_ids
                .next_values(&[(database.id, Arc::clone(&old))])
                .await
                .map_err(from_table)?;
            let auto_inc_id =
                old.auto_increment_column().and(next.get(&old.id)).map_or(0, |next| *next as i64);
            let table = TableInfo { auto_inc_id, row_ids_repeat: false, ..TableInfo::clone(&old) };
            Self::stage(cx, database, table, Some(old)).await
        })
    }

    /// Stages a table that [`Self::find`] did not find.
    pub fn creating<'a>(
        cx: &'a StatementContext,
        create: &'a CreateTable,
    ) -> BoxFuture<'a, Result<Self, SqlError>> {
        Box::pin(async move {
            let schema = cx.services.schema();
            let database = writable_database(cx, &schema, create.name.schema.as_deref())?;
            let mut table = define_table(cx, &database, create, &[])?;
            table.placement_policy.clone_from(&database.placement_policy);
            foreign_keys::check_new_table_with(
                cx.vars.hot.foreign_key_checks.into(),
                &schema,
                &database,
                &table,
            )
            .map_err(from_ddl)?;
            let target = Self::stage(cx, database, table, None).await?;
            warn_of_new_table(cx, &target.schema(cx), target.database.name.as_str(), &target.table);
            Ok(target)
        })
    }

    /// Returns the newest schema as it will be once the table is published.
    pub fn schema(&self, cx: &StatementContext) -> Arc<InfoSchema> {
        let mut builder = InfoSchemaBuilder::from_schema(&cx.services.schema());
        if let Some(old) = &self.old {
            builder.drop_table(old.id);
        }
        builder.put_table(self.database.id, Arc::clone(&self.table));
        // No other schema has this version.
        Arc::new(builder.build(i64::MIN + self.table.id.0))
    }

    /// Checks the foreign keys and makes the rows visible. Fails if the old table has changed or is no longer empty.
    pub fn publish<'a>(
        &'a self,
        cx: &'a StatementContext,
        host: &'a mut dyn SchemaHost,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            self.verify_foreign_keys(cx, host).await?;
            let lock = host.lock_table(self.database.name.lower(), self.table.name.lower()).await?;
            if lock == TableLock::Unavailable {
                return Err(SqlError::with(ErrorCode::TableNotLocked, &[&self.table.name]));
            }
            let result = self.publish_locked(cx, host).await;
            if lock == TableLock::Acquired {
                host.unlock_table();
            }
            result?;
            split_new_table(cx, host, self.table.id).await
        })
    }

    async fn stage(
        cx: &StatementContext,
        database: Arc<DbInfo>,
        mut table: TableInfo,
        old: Option<Arc<TableInfo>>,
    ) -> Result<Self, SqlError> {
        number_table(cx, &mut table, Temporary::No).await?;
        let staged = StagedTable::create(&cx.services.ddl, database.id, &table).await.map_err(from_ddl)?;
        Ok(Self { database, table: Arc::new(table), old, _staged: staged })
    }

    async fn publish_locked(&self, cx: &StatementContext, host: &mut dyn SchemaHost) -> Result<(), SqlError> {
        let (sql, mut options) = (format!("{IMPORT_JOB_PREFIX}{}", self.table.name), JobOptions::default());
        (options.is_staged, options.planned) = (true, self.old.as_ref().map(|old| old.update_ts));
        let (kind, subject) = match &self.old {
            Some(old) => (JobKind::TruncateTable { new_id: self.table.id }, old),
            None => (JobKind::CreateTable { table: Box::new(TableInfo::clone(&self.table)) }, &self.table),
        };
        if let Some(old) = &self.old {
            // The job checks this too, unless its owner runs an earlier release.
            StagedTable::check_replaceable(&cx.services.ddl, old).await.map_err(from_ddl)?;
        }
        run_job_with(cx, host, kind, &self.database, Some(subject), options, &sql).await?;
        let published = cx.services.schema().table_by_id(self.table.id).cloned();
        let verified =
            if published.is_some_and(|table| !table.physical_tables().eq(self.table.physical_tables())) {
                Err(unsupported("IMPORT INTO a partitioned table while a SQL node runs an earlier release"))
            } else {
                // Until now, other sessions could delete parent rows without seeing these children.
                self.verify_foreign_keys(cx, host).await
            };
        if verified.is_err() {
            let kind = JobKind::TruncateTable { new_id: new_table_id(cx, Temporary::No).await? };
            check_undo_is_safe(host, &self.table).await?;
            run_undo(cx, host, kind, &self.database, &self.table, &sql).await?;
        }
        verified
    }

    async fn verify_foreign_keys(
        &self,
        cx: &StatementContext,
        host: &mut dyn SchemaHost,
    ) -> Result<(), SqlError> {
        if cx.vars.hot.foreign_key_checks {
            for key in &self.table.foreign_keys {
                verify_foreign_key_in(host, self.schema(cx), self.table.id, key).await?;
            }
        }
        Ok(())
    }
}

/// What an import does if its table does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    /// It fails.
    Fail,
    /// It creates the table.
    Create,
}
