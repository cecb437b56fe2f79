//! RESTORE into a running cluster. All tables are filled while they are invisible, and are then published by DDL jobs.

use futures::FutureExt;
use tidewater_accounts::Rights;
use tidewater_catalog::{ColumnarReplica, DbInfo, Job, JobKind, ProgramInfo, TableInfo};
use tidewater_codec::DbId;
use tidewater_ddl::{JobOptions, SchemaImage, StagedTable};
use tidewater_parser::ast::Ident;
use tidewater_schema::internal::existing_parents;
use tidewater_schema::{adapt_database, adapt_table};
use tidewater_session::Database;
use tidewater_statement::StatementContext;
use tidewater_statement::internal::{after_commit, from_job_wait, partly_applied};
use tidewater_types::{ErrorCode, SqlError};

use super::names;
use super::options::Options;
use super::rewrite::Rewriter;
use super::statements::{killable, warn};
use crate::error::{Result, invalid};
use crate::log::LogTask;
use crate::plan::{RestorePlan, Write, commit};
use crate::scope::Scope;
use crate::transfer::Transfer;

pub(super) const SYSTEM: &str = "mysql";

/// What is restored into one database.
struct Target {
    database: DbInfo,
    is_new: bool,
    tables: Vec<(TableInfo, Option<ColumnarReplica>)>,
    programs: Vec<ProgramInfo>,
}

struct Restore<'a> {
    cx: &'a StatementContext,
    scope: &'a Scope,
    new_name: Option<&'a str>,
    rewriter: Rewriter,
    targets: Vec<Target>,
    counters: Vec<Write>,
    /// If they are dropped before they are published, garbage collection removes their rows.
    staged: Vec<StagedTable>,
}

/// Returns the time that was restored.
pub(super) async fn run(
    db: &Database,
    options: &Options<'_>,
    scope: &Scope,
    new_name: Option<&str>,
    transfer: &Transfer<'_>,
) -> Result<u64> {
    let (cx, (rewriter, targets, counters, staged)) = (options.cx, Default::default());
    let mut restore = Restore { cx, scope, new_name, rewriter, targets, counters, staged };
    let time = options.time("RESTORED_TS")?;
    if let Some(time) = time {
        killable(cx, LogTask::cover(&cx.services.client, &options.location, time).boxed()).await?;
    }
    let plan = killable(cx, RestorePlan::open(&options.location, time.map(Into::into))).await?;
    killable(cx, restore.load(&plan, transfer).boxed()).await?;
    // One claim covers all jobs, so that a timeout leaves the schema unchanged.
    let _claim = db.claim_schema(cx).await?;
    restore.publish(&format!("RESTORE FROM '{}'", options.location)).await?;
    restore.report_outside_parents();
    Ok(plan.time().into_inner())
}

impl Restore<'_> {
    async fn load(&mut self, plan: &RestorePlan, transfer: &Transfer<'_>) -> Result<()> {
        let (services, schema) = (&self.cx.services, plan.schema().await?);
        for (database, tables) in self.scope.require(&schema)? {
            if database.name.lower() != SYSTEM {
                self.prepare(&schema, &database, tables).await?;
            }
        }
        let sources = self.rewriter.sources();
        transfer.update(|progress| progress.total = 2 * plan.part_count(Some(&sources)));
        plan.verify(Some(&sources), transfer).await?;
        for target in &self.targets {
            for (table, _) in &target.tables {
                self.staged.push(StagedTable::create(&services.ddl, target.database.id, table).await?);
            }
        }
        commit(&services.client, transfer, std::mem::take(&mut self.counters)).await?;
        let rewriter = &self.rewriter;
        let sink = move |writes: Vec<Write>| {
            let moved: Result<Vec<Write>> =
                writes.into_iter().filter_map(|it| rewriter.rewrite(it).transpose()).collect();
            async move { commit(&services.client, transfer, moved?).await }.boxed()
        };
        plan.replay(Some(&sources), transfer, &sink).await
    }

    /// Assigns names and IDs, and fails if a name is taken.
    async fn prepare(&mut self, schema: &SchemaImage, source: &DbInfo, tables: Vec<TableInfo>) -> Result<()> {
        let (cx, is_whole) = (self.cx, self.scope.has_whole_databases());
        let name = self.new_name.filter(|_| is_whole).unwrap_or(source.name.as_str());
        let existing = cx.services.schema().database(name).map(|found| DbInfo::clone(found));
        let is_new = existing.is_none();
        let database = match existing {
            Some(found) if found.is_virtual || found.name.lower() == SYSTEM => {
                return Err(invalid(format!("cannot restore into the system database {name}")));
            }
            Some(found) => found,
            None => {
                DbInfo { id: DbId(cx.services.ddl.take_ids(1).await?), ..adapt_database(cx, source, name)? }
            }
        };
        let mut target = Target { database, is_new, tables: Vec::new(), programs: Vec::new() };
        let table_name = self.new_name.filter(|_| !is_whole).map(|name| Ident(name.to_owned()));
        for old in tables {
            let mut table = self.rewriter.adopt(&cx.services.ddl, &old).await?;
            let copy = table_name.as_ref().filter(|name| !name.eq_ignore_case(old.name.as_str()));
            if let Some(copy) = copy {
                names::detach(cx, source, &mut table, copy.as_str());
            }
            names::rename_constraints(cx, &target.database, &mut table, copy.map(Ident::as_str));
            adapt_table(cx, &mut table, source, &target.database, table_name.as_ref())?;
            let counters = schema.counters((source.id, old.id), (target.database.id, table.id));
            self.counters.extend(counters.into_iter().map(|(key, value)| (key, Some(value))));
            target.tables.push((table, schema.columnar_replica(old.id)?));
        }
        if is_whole {
            for program in schema.programs(source.id)? {
                target.programs.push(self.prepare_program(&target.database, program).await?);
            }
        }
        self.targets.push(target);
        Ok(())
    }

    async fn prepare_program(&self, database: &DbInfo, mut program: ProgramInfo) -> Result<ProgramInfo> {
        let services = &self.cx.services;
        self.cx.privileges.check_database(database.name.lower(), Rights::CREATE)?;
        if services
            .schema()
            .stored_program(database.name.lower(), program.kind, program.name.lower())
            .is_some()
        {
            return Err(SqlError::with(ErrorCode::SpAlreadyExists, &[&program.kind, &program.name]).into());
        }
        if let Some(schedule) = program.schedule.as_mut().filter(|schedule| !schedule.disabled) {
            schedule.disabled = true;
            warn(
                self.cx,
                format!("Event '{}' is disabled, so that it does not change the restored rows", program.name),
            );
        }
        program.id = services.ddl.take_ids(1).await?;
        Ok(program)
    }

    async fn publish(&self, sql: &str) -> Result<()> {
        let (ddl, mut jobs) = (&self.cx.services.ddl, Vec::new());
        for Target { database, is_new, tables, programs } in &self.targets {
            let job = |kind, table| Job::new(kind, database, table, sql);
            jobs.extend(is_new.then(|| job(JobKind::CreateDatabase { database: database.clone() }, None)));
            for program in programs {
                jobs.push(job(
                    JobKind::ChangeProgram { old: None, new: Some(Box::new(program.clone())), position: 0 },
                    None,
                ));
            }
            for (table, _) in tables {
                jobs.push(job(JobKind::CreateTable { table: Box::new(table.clone()) }, Some(table)));
            }
        }
        // A replica can create a view only after its tables.
        jobs.sort_by_key(|job| matches!(&job.kind, JobKind::CreateTable { table } if table.is_view()));
        let parents = {
            let tables = self.targets.iter().flat_map(|target| &target.tables);
            existing_parents(&self.cx.services.schema(), tables.map(|(table, _)| table))
        };
        let incomplete = |error: SqlError| partly_applied(after_commit(error));
        for (published, job) in jobs.into_iter().enumerate() {
            let mut options = JobOptions::default();
            options.is_staged = matches!(job.kind, JobKind::CreateTable { .. });
            options.lock_wait_timeout = Some(self.cx.lock_wait_timeout());
            match published {
                0 => options.later_tables = &parents[..],
                _ => options.continues_statement = true,
            }
            let ran =
                ddl.run_with(job, options, self.cx.interrupt.query_killed()).await.map_err(from_job_wait);
            ran.map_err(|error| if published > 0 { incomplete(error) } else { error })?;
        }
        for Target { database, tables, .. } in &self.targets {
            for (table, replica) in tables {
                if let Some(replica) = replica {
                    tidewater_schema::copy_replica(self.cx, database, table.id, replica)
                        .await
                        .map_err(incomplete)?;
                }
            }
        }
        Ok(())
    }

    fn report_outside_parents(&self) {
        for (table, _) in self.targets.iter().flat_map(|target| &target.tables) {
            for key in &table.foreign_keys {
                let home = self.targets.iter().find(|target| target.database.name == key.ref_schema);
                if !home
                    .is_some_and(|home| home.tables.iter().any(|(parent, _)| parent.name == key.ref_table))
                {
                    let (child, parent) = (&table.name, &key.ref_table);
                    warn(
                        self.cx,
                        format!(
                            "The rows of '{child}' were not checked against their parent table '{parent}'"
                        ),
                    );
                }
            }
        }
    }
}
