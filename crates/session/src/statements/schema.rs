//! Statements that change the schema: checked here, carried out as jobs.
//!
//! Others may change the same tables between the check and the job. A job that was planned by a description which has
//! changed is refused before it does anything, and the statement is checked anew ([`Plans`]).

mod auto_increment;
mod create;
mod database;
mod drop;
mod options;
mod policy;
mod program;
mod schedule;
mod selected;
mod sequence;
mod temporary;
mod view;
mod view_text;

use std::sync::Arc;

use tidewater_catalog::{CiName, DbInfo, InfoSchema, Job, JobError, JobKind, TableInfo, TableRename};
use tidewater_codec::{DbId, PhysicalTableId, TableId};
use tidewater_ddl::define::DefineContext;
use tidewater_ddl::{AlterContext, AlterStep, JobOptions, foreign_keys, plan_alter};
use tidewater_parser::ast::{self, ObjectName, Temporary};
use tidewater_types::{ErrorCode, Failure, Remedy, SqlError, Warning, WarningLevel};

use crate::error::{from_ddl, no_such_table, unknown_database, wrong_object};
use crate::infoschema::is_virtual_database;
use crate::privileges::Rights;
use crate::result::OkResult;
use crate::session::Session;
use crate::table_locks::lock_waiter;

/// How often a statement is planned because others change the same tables.
const PLANS_MAX: u32 = 256;

/// Where the server keeps what it needs itself.
const SYSTEM_DATABASE: &str = "mysql";

fn is_system_table(name: &str) -> bool {
    matches!(
        name,
        "user"
            | "db"
            | "tables_priv"
            | "columns_priv"
            | "procs_priv"
            | "table_stats"
            | "partition_stats"
            | "stats_groups"
    )
}

/// Whether an action needs the right to drop tables.
fn removes_rows(action: &ast::AlterAction) -> bool {
    matches!(
        action,
        ast::AlterAction::DropPartitions { .. }
            | ast::AlterAction::TruncatePartitions(_)
            | ast::AlterAction::FirstPartition(_)
            | ast::AlterAction::ExchangePartition { .. }
    )
}

/// Whether an action sets the table's own placement policy.
fn places_table(action: &ast::AlterAction) -> bool {
    let ast::AlterAction::Options(options) = action else { return false };
    options.iter().any(|option| matches!(option, ast::TableOption::PlacementPolicy(_)))
}

/// Counts how often a statement was planned.
#[derive(Default)]
struct Plans(u32);

impl Plans {
    /// Whether a statement failed only because another came first.
    fn again(&mut self, error: &SqlError) -> bool {
        self.0 += 1;
        error.remedy() == Remedy::RetryStatement && self.0 < PLANS_MAX
    }

    /// The same for a statement with `IF [NOT] EXISTS`: what another has made or dropped meanwhile is worth a note.
    fn again_if(&mut self, lenient: bool, error: &SqlError) -> bool {
        const FOUND: [ErrorCode; 3] =
            [ErrorCode::DbCreateExists, ErrorCode::DbDropExists, ErrorCode::TableExistsError];
        let is_found = FOUND.iter().any(|code| code.number() == error.code);
        self.again(error) || (lenient && is_found && self.0 < PLANS_MAX)
    }
}

impl Session {
    fn define_context<'a>(&self, database: &'a DbInfo) -> DefineContext<'a> {
        let eval = self.env.eval_context(&self.transaction);
        DefineContext {
            convert: tidewater_statement::convert_context(&eval),
            database,
            clustered: self.env.vars.by_name("tidb_enable_clustered_index") != "OFF",
        }
    }

    async fn run_job(
        &mut self,
        kind: JobKind,
        database: &DbInfo,
        table: Option<&TableInfo>,
        sql: &str,
    ) -> Result<(), SqlError> {
        self.run_job_with(kind, database, table, JobOptions::default(), sql).await
    }

    /// Runs a job that undoes part of a failed statement, even after KILL.
    async fn run_undo(
        &mut self,
        kind: JobKind,
        database: &DbInfo,
        table: &TableInfo,
        sql: &str,
    ) -> Result<(), SqlError> {
        let mut options = JobOptions::default();
        options.is_undo = true;
        self.run_job_with(kind, database, Some(table), options, sql).await
    }

    /// Runs a job that was planned by looking at its table, whose `update_ts` is told.
    async fn run_planned_job(
        &mut self,
        kind: JobKind,
        database: &DbInfo,
        table: Option<&TableInfo>,
        planned: Option<u64>,
        sql: &str,
    ) -> Result<(), SqlError> {
        let mut options = JobOptions::default();
        options.planned = planned;
        self.run_job_with(kind, database, table, options, sql).await
    }

    async fn run_job_with(
        &mut self,
        kind: JobKind,
        database: &DbInfo,
        table: Option<&TableInfo>,
        options: JobOptions<'_>,
        sql: &str,
    ) -> Result<(), SqlError> {
        if let Some(table) = table.filter(|table| table.is_virtual()) {
            return Err(SqlError::with(
                ErrorCode::NoSystemTableAccess,
                &[&"system table", &database.name, &table.name],
            ));
        }
        if self.transaction.metadata_locks().is_some() {
            // The job would wait for this session's own transaction.
            Box::pin(self.transaction.commit(&self.env)).await?;
        }
        let name = |table: &TableInfo| (database.name.as_str().into(), table.name.as_str().into());
        let _claim = self
            .transaction
            .enter_tables(
                &self.env,
                &table.into_iter().map(|table| (name(table), tidewater_locks::Mode::Write)).collect(),
            )
            .await?;
        let job = Job::new(kind, database, table, sql);
        // On the heap: it would be a part of the future of every kind of schema statement.
        self.env.process.release_query_locks();
        let waiter = lock_waiter(&self.env);
        let ended = Box::pin(waiter.run_job(job, options));
        for warning in ended.await?.warnings {
            let JobError { code, message } = warning;
            self.env.statement.warnings.push(Warning { level: WarningLevel::Warning, code, message });
        }
        Ok(())
    }

    async fn new_id(&self) -> Result<i64, SqlError> {
        self.env.db.ddl().take_ids(1).await.map_err(from_ddl)
    }

    /// Gives ids to a new table and its partitions.
    async fn number_table(&self, table: &mut TableInfo, temporary: Temporary) -> Result<(), SqlError> {
        let mut partitions =
            table.partition.iter_mut().flat_map(|info| &mut info.definitions).collect::<Vec<_>>();
        let first = self.env.db.ddl().take_ids(1 + partitions.len()).await.map_err(from_ddl)?;
        for (id, partition) in (first + 1..).zip(&mut partitions) {
            partition.id = PhysicalTableId(id);
        }
        let id = TableId(first);
        table.id = if temporary == Temporary::Global { id.temporary() } else { id };
        Ok(())
    }

    /// The database a table is to be made in or changed in; computed ones are refused.
    fn writable_database(&self, schema: &InfoSchema, name: Option<&str>) -> Result<Arc<DbInfo>, SqlError> {
        let name = self.env.names().database_name(name)?;
        if is_virtual_database(&name) {
            return Err(self.env.privileges().database_denied(&name));
        }
        schema.database(&name).cloned().ok_or_else(|| unknown_database(&name))
    }

    fn check_right(&self, database: &DbInfo, table: &str, right: Rights, verb: &str) -> Result<(), SqlError> {
        self.env.privileges().check_table(database.name.lower(), &table.to_lowercase(), right, verb)
    }

    fn check_rename_rights(&self, from: (&DbInfo, &str), to: (&DbInfo, &str)) -> Result<(), SqlError> {
        self.check_right(from.0, from.1, Rights::ALTER | Rights::DROP, "ALTER")?;
        self.check_right(to.0, to.1, Rights::CREATE | Rights::INSERT, "CREATE")
    }

    pub(crate) async fn alter_table(
        &mut self,
        alter: &ast::AlterTable,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        if let [ast::AlterAction::MaintainPartitions { verb, names }] = alter.actions.as_slice()
            && verb == "ANALYZE"
        {
            let analyze = ast::AnalyzeTable {
                tables: vec![alter.table.clone()],
                partitions: names.clone(),
                what: ast::AnalyzeWhat::Table,
                options: Vec::new(),
            };
            Box::pin(self.run_analyze(&analyze)).await?;
            return Ok(self.env.ok());
        }

        let mut plans = Plans::default();
        loop {
            match self.alter_table_once(alter, sql).await {
                Err(error) if plans.again(&error) => {}
                result => return result.inspect(|_| self.warn_of_actions(alter)),
            }
        }
    }

    async fn alter_table_once(&mut self, alter: &ast::AlterTable, sql: &str) -> Result<OkResult, SqlError> {
        let alter = &*self.with_new_collations_named(alter);
        if let Some(ok) = Box::pin(self.alter_temporary_table(&alter.table, &alter.actions)).await? {
            return Ok(ok);
        }
        let schema = self.env.db.schema();
        let database = self.writable_database(&schema, alter.table.schema.as_deref())?;
        let table = self.base_table(&schema, &database, &alter.table)?;
        self.check_right(&database, table.name.lower(), Rights::ALTER, "ALTER")?;
        Box::pin(lock_waiter(&self.env).for_background_job(&table)).await?;
        if alter.actions.iter().any(removes_rows) {
            self.check_right(&database, table.name.lower(), Rights::DROP, "DROP")?;
        }
        for action in &alter.actions {
            if let ast::AlterAction::RenameTable(name) = action {
                let target = self.writable_database(&schema, name.schema.as_deref())?;
                self.check_rename_rights((&database, table.name.lower()), (&target, &name.name))?;
            }
        }
        self.check_policies_of(&alter.actions)?;
        if table.id.is_temporary() && alter.actions.iter().any(places_table) {
            return Err(crate::temporary::unsupported_on_temporary("placement"));
        }

        let steps = {
            let context = AlterContext {
                define: self.define_context(&database),
                database_id: &|name| schema.database(name).map(|database| database.id),
                table: &|name| self.exchanged_table(&schema, name),
            };
            plan_alter(&context, &database, &table, &alter.actions).map_err(from_ddl)?
        };
        tidewater_ddl::check_new_name(&schema, &table, &steps).map_err(from_ddl)?;
        if let [AlterStep::Job(JobKind::ExchangePartition { partition, table_id, validates: true, .. })] =
            &steps[..]
        {
            self.verify_exchange(&schema, &table, partition, *table_id).await?;
        }
        foreign_keys::check_alter_with(
            self.env.vars.hot.foreign_key_checks.into(),
            &schema,
            &database,
            &table,
            &steps,
        )
        .map_err(from_ddl)?;
        if !self.env.vars.hot.foreign_key_checks {
            return self.run_steps(steps, &database, &table, sql).await;
        }
        // Rows are verified before, so that a refusal leaves nothing behind, and after, for what clients wrote
        // meanwhile.
        for key in foreign_keys::added_by(&steps) {
            if let Some(key) = foreign_keys::key_before(&steps, &table, &key) {
                self.verify_foreign_key(table.id, &key).await?;
            }
        }
        self.run_steps(steps, &database, &table, sql).await
    }

    /// The table that takes the place of a partition.
    fn exchanged_table(
        &self,
        schema: &InfoSchema,
        name: &ObjectName,
    ) -> Result<(DbId, Arc<TableInfo>), SqlError> {
        let database = self.writable_database(schema, name.schema.as_deref())?;
        if self.transaction.temporary.find(database.name.lower(), &name.name).is_some() {
            return Err(SqlError::with(ErrorCode::PartitionExchangeTempTable, &[&name.name.as_str()]));
        }
        if schema.table(database.name.lower(), &name.name).is_some_and(|table| table.is_view()) {
            return Err(SqlError::with(ErrorCode::CheckNoSuchTable, &[]));
        }
        let table = self.base_table(schema, &database, name)?;
        self.check_right(&database, table.name.lower(), Rights::ALTER | Rights::DROP, "ALTER")?;
        self.check_right(&database, table.name.lower(), Rights::CREATE | Rights::INSERT, "INSERT")?;
        Ok((database.id, table))
    }

    async fn run_steps(
        &mut self,
        steps: Vec<AlterStep>,
        database: &DbInfo,
        table: &TableInfo,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut planned = Some(table.update_ts);
        // A job that fails takes itself back, but not the jobs before it.
        let (mut notes, mut way_back) = (Vec::new(), None);
        for step in steps {
            match step {
                AlterStep::Job(kind) => {
                    // Later jobs find what the first has made of the table.
                    let planned = planned.take();
                    let numbered = auto_increment::newly_numbered(&kind, table);
                    let mut next = auto_increment::wanted_next(&kind);
                    if let Some(next) = next.take_if(|_| matches!(kind, JobKind::RebaseAutoIncrement { .. }))
                        && Box::pin(self.number_back(table, next, sql)).await?
                    {
                        continue;
                    }
                    if let Err(error) = self.run_planned_job(kind, database, Some(table), planned, sql).await
                    {
                        if let Some(undo) = way_back {
                            self.run_undo(undo, database, table, sql).await?;
                        }
                        return Err(error);
                    }
                    if let Some(column) = numbered {
                        self.number_behind_rows(database, table, &column, sql).await?;
                    }
                    if let Some(next) = next {
                        Box::pin(self.number_back(table, next, sql)).await?;
                    }
                }
                AlterStep::VerifyCheck { check, undo } => {
                    if let Err(error) = self.verify_check(table.id, &check).await {
                        self.run_undo(undo, database, table, sql).await?;
                        return Err(error);
                    }
                    way_back = Some(undo);
                }
                AlterStep::VerifyForeignKey { .. } if !self.env.vars.hot.foreign_key_checks => {}
                AlterStep::VerifyForeignKey { key, undo } => {
                    if let Err(error) = self.verify_foreign_key(table.id, &key).await {
                        self.run_undo(undo, database, table, sql).await?;
                        return Err(error);
                    }
                }
                AlterStep::Note { code, message } => notes.push((code, message)),
            }
        }
        // Not before the jobs are done: the statement may have to be planned again.
        for (code, message) in notes {
            self.env.statement.warnings.push_note(code.number(), message);
        }
        let mut ok = self.env.ok();
        ok.info = format!("Records: 0  Duplicates: 0  Warnings: {}", self.env.statement.warnings.count());
        Ok(ok)
    }

    /// Error 3554 for the tables in which the server keeps accounts and statistics: without them nobody gets in.
    fn check_not_system(&self, database: &DbInfo, table: &TableInfo) -> Result<(), SqlError> {
        if self.env.internal
            || !database.name.matches(SYSTEM_DATABASE)
            || !is_system_table(table.name.lower())
        {
            return Ok(());
        }
        Err(SqlError::with(ErrorCode::NoSystemTableAccess, &[&"system table", &database.name, &table.name]))
    }

    fn base_table(
        &self,
        schema: &InfoSchema,
        database: &DbInfo,
        name: &ObjectName,
    ) -> Result<Arc<TableInfo>, SqlError> {
        let table = schema
            .table(database.name.lower(), &name.name)
            .ok_or_else(|| no_such_table(database.name.as_str(), &name.name))?;
        if !table.is_base_table() {
            return Err(wrong_object(format!("'{}.{}' is not BASE TABLE", database.name, table.name)));
        }
        Ok(Arc::clone(table))
    }

    pub(crate) async fn truncate_table(
        &mut self,
        name: &ObjectName,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.truncate_table_once(name, sql).await {
                Err(error) if plans.again(&error) => {}
                result => return result,
            }
        }
    }

    async fn truncate_table_once(&mut self, name: &ObjectName, sql: &str) -> Result<OkResult, SqlError> {
        if self.transaction.truncate_temporary_table(&self.env, name)? {
            return Ok(self.env.ok());
        }
        let schema = self.env.db.schema();
        let home = self.env.names().database_name(name.schema.as_deref())?;
        if !is_virtual_database(&home)
            && !schema.table(&home, &name.name).is_some_and(|table| table.is_base_table())
        {
            return Err(no_such_table(&home, &name.name));
        }
        let database = self.writable_database(&schema, name.schema.as_deref())?;
        let table = self.base_table(&schema, &database, name)?;
        self.check_right(&database, table.name.lower(), Rights::DROP, "DROP")?;
        self.check_not_system(&database, &table)?;
        if self.env.vars.hot.foreign_key_checks {
            foreign_keys::check_truncate(&schema, &database, &table).map_err(from_ddl)?;
        }
        let kind = if table.id.is_temporary() { Temporary::Global } else { Temporary::No };
        let new_id = self.new_table_id(kind).await?;
        self.run_planned_job(
            JobKind::TruncateTable { new_id },
            &database,
            Some(&table),
            Some(table.update_ts),
            sql,
        )
        .await?;
        self.split_new_table(new_id).await?;
        Ok(self.env.ok())
    }

    pub(crate) async fn rename_table(
        &mut self,
        rename: &ast::RenameTable,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.rename_table_once(rename, sql).await {
                Err(error) if plans.again(&error) => {}
                result => return result,
            }
        }
    }

    async fn rename_table_once(
        &mut self,
        rename: &ast::RenameTable,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let schema = self.env.db.schema();
        let mut renames: Vec<TableRename> = Vec::new();
        let mut first = None;
        for (from, to) in &rename.renames {
            self.transaction.refuse_temporary_rename(&self.env, from)?;
            let source = self.writable_database(&schema, from.schema.as_deref())?;
            let target = self.writable_database(&schema, to.schema.as_deref())?;
            // A name that an earlier pair of the statement has made.
            let moved = renames
                .iter()
                .rev()
                .find(|earlier| earlier.new_schema_id == source.id && earlier.new_name.matches(&from.name))
                .map(|earlier| earlier.table_id);
            let id = match moved {
                Some(id) => id,
                None => {
                    let table = schema
                        .table(source.name.lower(), &from.name)
                        .filter(|table| renames.iter().all(|earlier| earlier.table_id != table.id))
                        .ok_or_else(|| no_such_table(source.name.as_str(), &from.name))?;
                    self.check_not_system(&source, table)?;
                    first.get_or_insert_with(|| (Arc::clone(&source), Arc::clone(table)));
                    table.id
                }
            };
            self.check_rename_rights((&source, &from.name), (&target, &to.name))?;
            if source.id == target.id && from.name.as_str() == to.name.as_str() {
                return Err(SqlError::with(ErrorCode::TableExistsError, &[&to.name.as_str()]));
            }
            renames.push(TableRename {
                table_id: id,
                old_schema_id: source.id,
                new_schema_id: target.id,
                old_name: CiName::new(from.name.as_str()),
                new_name: CiName::new(to.name.as_str()),
            });
        }
        let Some((database, table)) = first else { return Ok(self.env.ok()) };
        self.run_job(JobKind::RenameTables { renames }, &database, Some(&table), sql).await?;
        Ok(self.env.ok())
    }

    pub(crate) async fn create_index(
        &mut self,
        create: &ast::CreateIndex,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let action = ast::AlterAction::AddConstraint(ast::TableConstraint::Index(create.index.clone()));
        self.alter_index(&create.table, action, &create.online, sql).await
    }

    pub(crate) async fn drop_index(
        &mut self,
        drop: &ast::DropIndex,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let action = ast::AlterAction::DropIndex { if_exists: drop.if_exists, name: drop.name.clone() };
        self.alter_index(&drop.table, action, &drop.online, sql).await
    }

    async fn alter_index(
        &mut self,
        table: &ObjectName,
        action: ast::AlterAction,
        online: &ast::OnlineOptions,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let alter = ast::AlterTable {
            table: table.clone(),
            actions: vec![action, ast::AlterAction::Online(online.clone())],
        };
        let actions = &self.with_new_collations_named(&alter).actions;
        if let Some(ok) = Box::pin(self.alter_temporary_table(table, actions)).await? {
            return Ok(ok);
        }
        let mut plans = Plans::default();
        loop {
            match self.alter_index_once(table, actions, sql).await {
                Err(error) if plans.again(&error) => {}
                result => return result,
            }
        }
    }

    async fn alter_index_once(
        &mut self,
        table: &ObjectName,
        actions: &[ast::AlterAction],
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let schema = self.env.db.schema();
        let database = self.writable_database(&schema, table.schema.as_deref())?;
        let table = self.base_table(&schema, &database, table)?;
        self.check_right(&database, table.name.lower(), Rights::INDEX, "INDEX")?;
        Box::pin(lock_waiter(&self.env).for_background_job(&table)).await?;
        let steps = {
            let context = AlterContext {
                define: self.define_context(&database),
                database_id: &|name| schema.database(name).map(|database| database.id),
                table: &|name| self.exchanged_table(&schema, name),
            };
            plan_alter(&context, &database, &table, actions).map_err(from_ddl)?
        };
        foreign_keys::check_alter_with(
            self.env.vars.hot.foreign_key_checks.into(),
            &schema,
            &database,
            &table,
            &steps,
        )
        .map_err(from_ddl)?;
        self.run_steps(steps, &database, &table, sql).await
    }
}
