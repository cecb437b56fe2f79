//! ALTER TABLE, CREATE INDEX and DROP INDEX.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, InfoSchema, JobKind, TableInfo};
use tidewater_codec::DbId;
use tidewater_ddl::internal::{
    added_columns, destroys_values, forget_remainder, has_base, hide_new_keys, plan_alter_in_transaction,
    refuse_on_branch,
};
use tidewater_ddl::{AlterContext, AlterStep, JobOptions, foreign_keys, plan_alter};
use tidewater_parser::ast::{self, ObjectName};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_ddl;
use tidewater_statement::internal::partly_applied;
use tidewater_types::{ErrorCode, SqlError};

use crate::auto_increment::{
    newly_numbered, number_back, number_back_or_warn, number_behind_rows, wanted_next,
};
use crate::charsets::with_new_collations_named;
use crate::check::{verify_check, verify_exchange, verify_foreign_key};
use crate::define::{Outcome, Plans};
use crate::hidden_constraints::publish_foreign_keys;
use crate::host::SchemaHost;
use crate::jobs::{completing, run_job_with, run_undo};
use crate::lookup::{
    base_table, check_rename_rights, check_right, define_context, parent_tables, writable_database,
};
use crate::policy::check_policies_of;
use crate::temporary::{alter_temporary_table, unsupported_on_temporary};
use crate::zero_dates::ZeroDate;

pub(crate) async fn alter_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    alter: &ast::AlterTable,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let mut alter = with_new_collations_named(cx, alter);
    if let Some(ok) = Box::pin(alter_temporary_table(cx, host, &alter.table, &alter.actions)).await? {
        return Ok(ok);
    }
    // A new name without a database is in the default one, wherever the table is.
    if alter.table.schema.is_some() {
        for action in &mut alter.to_mut().actions {
            if let ast::AlterAction::RenameTable(name) = action {
                name.schema = Some(cx.database_name(name.schema.as_deref())?.as_str().into());
            }
        }
    }
    let alter = &*alter;
    let schema = cx.schema();
    let database = writable_database(cx, &schema, alter.table.schema.as_deref())?;
    let (right, name) = match alter.actions[..] {
        [ast::AlterAction::TruncatePartitions(_)] => (Rights::DROP, "DROP"),
        _ => (Rights::ALTER, "ALTER"),
    };
    check_right(cx, &database, &alter.table.name, right, name)?;
    let table = base_table(&schema, &database, &alter.table)?;
    let constraints = alter.actions.iter().flat_map(added_constraints);
    let mut related = parent_tables(&schema, &database, constraints);
    for action in &alter.actions {
        if let ast::AlterAction::ExchangePartition { table: other, .. } = action {
            related.extend(exchanged_table(cx, host, &schema, other).ok().map(|(_, other)| other));
        }
        // An undo restores the key by the names that its parent has now.
        if let ast::AlterAction::DropForeignKey { name, .. } | ast::AlterAction::DropConstraint(name) = action
            && alter.actions.len() > 1
            && let Some(key) = table.foreign_keys.iter().find(|key| key.name.matches(name))
        {
            related.extend(schema.table(key.ref_schema.lower(), key.ref_table.lower()).cloned());
        }
    }
    related.retain(|other| other.id != table.id);
    host.lock_definitions(std::slice::from_ref(&table), &related).await?;
    host.wait_for_background_job(&table).await?;
    if alter.actions.iter().any(removes_rows) {
        check_right(cx, &database, table.name.lower(), Rights::DROP, "DROP")?;
    }
    for action in &alter.actions {
        if let ast::AlterAction::ExchangePartition { .. } = action {
            check_right(cx, &database, table.name.lower(), Rights::CREATE | Rights::INSERT, "INSERT")?;
        }
        if let ast::AlterAction::RenameTable(name) = action {
            let target = writable_database(cx, &schema, name.schema.as_deref())?;
            check_rename_rights(cx, (&database, table.name.lower()), (&target, &name.name))?;
        }
    }
    check_policies_of(cx, &alter.actions)?;
    if table.id.is_temporary() && alter.actions.iter().any(places_table) {
        return Err(unsupported_on_temporary("placement"));
    }

    let steps = plan_steps(cx, host, &schema, &database, &table, &alter.actions)?;
    // Either table could have a columnar replica.
    if let [AlterStep::Job(JobKind::ExchangePartition { table_id, .. })] = &steps[..]
        && let Some(based) =
            schema.table_by_id(*table_id).into_iter().chain([&table]).find(|own| has_base(own))
    {
        return Err(from_ddl(refuse_on_branch("EXCHANGE PARTITION", based)));
    }
    tidewater_ddl::check_new_name(&schema, &table, &steps).map_err(from_ddl)?;
    // The job verifies the rows again, for what clients write meanwhile.
    if let [AlterStep::Job(JobKind::ExchangePartition { partition, table_id, validates: true, .. })] =
        &steps[..]
    {
        verify_exchange(host, &schema, &table, partition, *table_id).await?;
    }
    check_foreign_keys(cx, &schema, &database, &table, &steps)?;
    let zero_date = ZeroDate::among(cx.vars.hot.sql_mode, added_columns(&steps));
    // A global temporary table has no rows outside a transaction.
    if let Some(zero_date) = zero_date.filter(|_| !table.id.is_temporary()) {
        Box::pin(zero_date.check(cx, host, &database, &table)).await?;
    }
    if !cx.vars.hot.foreign_key_checks {
        return run_steps(cx, host, steps, &database, &table, sql).await;
    }
    // Rows are verified before, so that a refusal leaves nothing behind, and after, for what clients wrote
    // meanwhile.
    for key in foreign_keys::added_by(&steps) {
        if let Some(key) = foreign_keys::key_before(&steps, &table, &key) {
            verify_foreign_key(cx, host, table.id, &key).await?;
        }
    }
    run_steps(cx, host, steps, &database, &table, sql).await
}

pub(crate) async fn create_index(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &ast::CreateIndex,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let action = ast::AlterAction::AddConstraint(ast::TableConstraint::Index(create.index.clone()));
    alter_index(cx, host, &create.table, action, &create.online, sql).await
}

pub(crate) async fn drop_index(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &ast::DropIndex,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let action = ast::AlterAction::DropIndex { if_exists: drop.if_exists, name: drop.name.clone() };
    alter_index(cx, host, &drop.table, action, &drop.online, sql).await
}

async fn alter_index(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: &ObjectName,
    action: ast::AlterAction,
    online: &ast::OnlineOptions,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let alter = ast::AlterTable {
        table: table.clone(),
        actions: vec![action, ast::AlterAction::Online(online.clone())],
    };
    let actions = &with_new_collations_named(cx, &alter).actions;
    if let Some(ok) = Box::pin(alter_temporary_table(cx, host, table, actions)).await? {
        return Ok(ok);
    }
    let mut plans = Plans::default();
    loop {
        match alter_index_once(cx, host, table, actions, sql).await {
            Err(error) if plans.again(&error) => {}
            result => return result,
        }
    }
}

async fn alter_index_once(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: &ObjectName,
    actions: &[ast::AlterAction],
    sql: &str,
) -> Result<Outcome, SqlError> {
    let schema = cx.schema();
    let database = writable_database(cx, &schema, table.schema.as_deref())?;
    check_right(cx, &database, &table.name, Rights::INDEX, "INDEX")?;
    let table = base_table(&schema, &database, table)?;
    host.lock_definitions(std::slice::from_ref(&table), &[]).await?;
    host.wait_for_background_job(&table).await?;
    let steps = plan_steps(cx, host, &schema, &database, &table, actions)?;
    check_foreign_keys(cx, &schema, &database, &table, &steps)?;
    run_steps(cx, host, steps, &database, &table, sql).await
}

fn plan_steps(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    actions: &[ast::AlterAction],
) -> Result<Vec<AlterStep>, SqlError> {
    let context = AlterContext {
        define: define_context(cx, database),
        database_id: &|name| schema.database(name).map(|database| database.id),
        table: &|name| exchanged_table(cx, host, schema, name),
    };
    let plan = if cx.private_schema.is_some() { plan_alter_in_transaction } else { plan_alter };
    plan(&context, database, table, actions).map_err(from_ddl)
}

fn check_foreign_keys(
    cx: &StatementContext,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
    steps: &[AlterStep],
) -> Result<(), SqlError> {
    let checks = cx.vars.hot.foreign_key_checks.into();
    foreign_keys::check_alter_with(checks, schema, database, table, steps).map_err(from_ddl)
}

/// The table that takes the place of a partition.
fn exchanged_table(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    schema: &InfoSchema,
    name: &ObjectName,
) -> Result<(DbId, Arc<TableInfo>), SqlError> {
    let database = writable_database(cx, schema, name.schema.as_deref())?;
    if host.temporary_table(database.name.lower(), &name.name).is_some() {
        return Err(SqlError::with(ErrorCode::PartitionExchangeTempTable, &[&name.name.as_str()]));
    }
    if schema.table(database.name.lower(), &name.name).is_some_and(|table| table.is_view()) {
        return Err(SqlError::with(ErrorCode::CheckNoSuchTable, &[]));
    }
    let table = base_table(schema, &database, name)?;
    check_right(cx, &database, table.name.lower(), Rights::ALTER | Rights::DROP, "ALTER")?;
    check_right(cx, &database, table.name.lower(), Rights::CREATE | Rights::INSERT, "INSERT")?;
    Ok((database.id, table))
}

async fn run_steps(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    steps: Vec<AlterStep>,
    database: &DbInfo,
    table: &TableInfo,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let is_recorded = jobs_after_copy(cx, &steps).is_some();
    let result = Box::pin(run_in_order(cx, host, steps, database, table, sql)).await;
    if is_recorded && let Err(error) = forget_remainder(&cx.services.ddl, table.id).await {
        tracing::warn!(%error, table = %table.name, "failed to record the end of ALTER TABLE");
    }
    result
}

/// The jobs that follow an online copy of the table, if there are any. The copy cannot be undone, so they have to run
/// even if this node fails.
fn jobs_after_copy(cx: &StatementContext, steps: &[AlterStep]) -> Option<Vec<JobKind>> {
    let [AlterStep::Job(JobKind::RebuildTable { .. }), later @ ..] = steps else { return None };
    let jobs = later.iter().filter_map(|step| match step {
        AlterStep::Job(kind) => Some(kind.clone()),
        _ => None,
    });
    let jobs: Vec<JobKind> = jobs.collect();
    (cx.private_schema.is_none() && !jobs.is_empty()).then_some(jobs)
}

async fn run_in_order(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    mut steps: Vec<AlterStep>,
    database: &DbInfo,
    table: &TableInfo,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let mut planned = Some(table.update_ts);
    // A job that fails takes itself back, but not the jobs before it.
    let (mut notes, mut way_back) = (Vec::new(), None);
    // A rebuild cannot be undone, so the jobs after it must complete too. Not those before a validation: they could
    // continue in the background, and the validation would then come too early.
    let mut is_rebuilt = false;
    let last_validation = steps.iter().rposition(|step| match step {
        AlterStep::VerifyCheck { .. } => true,
        AlterStep::VerifyForeignKey { .. } => cx.vars.hot.foreign_key_checks,
        AlterStep::Job(_) | AlterStep::Note { .. } => false,
    });
    // No other session sees the changes of a transaction before they are validated.
    let is_online = cx.private_schema.is_none();
    let mut changes_remain = false;
    let explain = |error: SqlError, changes_remain: bool| {
        if changes_remain && is_online { partly_applied(error) } else { error }
    };
    let mut hidden_keys = Vec::new();
    if is_online && cx.vars.hot.foreign_key_checks {
        hidden_keys.extend(foreign_keys::added_by(&steps).iter().map(|key| key.id));
        hide_new_keys(&mut steps);
    }
    let after_copy = jobs_after_copy(cx, &steps);
    let mut jobs_left = after_copy.as_deref();
    for (position, step) in steps.into_iter().enumerate() {
        match step {
            AlterStep::Job(kind) => {
                let later_jobs = jobs_left;
                jobs_left = jobs_left.and_then(|jobs| jobs.get(1..));
                // Later jobs find what the first has made of the table.
                let planned = planned.take();
                let numbered = newly_numbered(&kind, table);
                let mut next = wanted_next(&kind);
                if let Some(next) = next.take_if(|_| matches!(kind, JobKind::RebaseAutoIncrement { .. })) {
                    let is_done = match planned {
                        Some(_) => Box::pin(number_back(cx, host, table, next, sql)).await?,
                        None => Box::pin(number_back_or_warn(cx, host, table, next, sql)).await?,
                    };
                    if is_done {
                        continue;
                    }
                }
                let must_complete = is_rebuilt && last_validation.is_none_or(|last| last < position);
                let rebuilds = matches!(kind, JobKind::RebuildTable { .. });
                let is_irreversible = rebuilds || destroys_values(table, &kind);
                let has_empty_partitions =
                    matches!(kind, JobKind::AddPartitions { .. } | JobKind::TruncatePartitions { .. });
                let mut options = if must_complete { completing(host) } else { JobOptions::default() };
                (options.planned, options.later_jobs) = (planned, later_jobs);
                if let Err(error) = run_job_with(cx, host, kind, database, Some(table), options, sql).await {
                    if let Some(undo) = way_back {
                        run_undo(cx, host, undo, database, table, sql).await?;
                    }
                    return Err(explain(error, changes_remain));
                }
                is_rebuilt |= rebuilds;
                changes_remain |= is_irreversible;
                if has_empty_partitions && is_online {
                    Box::pin(crate::presplit::split_new_partitions(cx, table)).await;
                }
                if let Some(column) = numbered {
                    number_behind_rows(cx, host, database, table, &column, sql).await?;
                }
                if let Some(next) = next {
                    Box::pin(number_back_or_warn(cx, host, table, next, sql)).await?;
                }
            }
            AlterStep::VerifyCheck { check, undo } => {
                if let Err(error) = verify_check(cx, host, table.id, &check).await {
                    run_undo(cx, host, undo, database, table, sql).await?;
                    return Err(explain(error, changes_remain));
                }
                way_back = Some(undo);
            }
            AlterStep::VerifyForeignKey { key, undo } => {
                let mut result = Ok(());
                if cx.vars.hot.foreign_key_checks {
                    result = verify_foreign_key(cx, host, table.id, &key).await;
                }
                // Foreign keys are validated after all CHECK constraints.
                if result.is_ok() && last_validation == Some(position) && !hidden_keys.is_empty() {
                    result = Box::pin(publish_foreign_keys(cx, host, table.id, &hidden_keys, sql)).await;
                }
                if let Err(error) = result {
                    run_undo(cx, host, undo, database, table, sql).await?;
                    return Err(explain(error, changes_remain));
                }
                way_back = Some(undo);
            }
            AlterStep::Note { code, message } => notes.push((code, message)),
        }
    }
    // Not before the jobs are done: the statement may have to be planned again.
    for (code, message) in notes {
        cx.warnings.push_note(code.number(), message);
    }
    Ok(Outcome::of_records(cx, 0))
}

fn added_constraints(action: &ast::AlterAction) -> &[ast::TableConstraint] {
    match action {
        ast::AlterAction::AddConstraint(constraint) => std::slice::from_ref(constraint),
        ast::AlterAction::AddColumns { constraints, .. } => constraints,
        _ => &[],
    }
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
