//! CREATE, ALTER and DROP SEQUENCE.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, InfoSchema, JobKind, TableInfo, TableSetting};
use tidewater_codec::TableId;
use tidewater_ddl::JobOptions;
use tidewater_ddl::define::build_sequence;
use tidewater_parser::ast::{DropSequence, ObjectName, SequenceDefinition, Temporary};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_ddl;
use tidewater_statement::internal::partly_applied;
use tidewater_types::{ErrorCode, SqlError};

use crate::define::{Outcome, Plans};
use crate::host::SchemaHost;
use crate::jobs::{number_table, run_job, run_job_with};
use crate::lookup::{check_right, writable_database};

pub(crate) async fn create_sequence(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    create: &SequenceDefinition,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let database = writable_database(cx, &cx.services.schema(), create.name.schema.as_deref())?;
    check_right(cx, &database, &create.name.name, Rights::CREATE, "CREATE")?;
    let mut table = build_sequence(&database, create, None).map_err(from_ddl)?;
    number_table(cx, &mut table, Temporary::No).await?;
    let made = run_job(
        cx,
        host,
        JobKind::CreateTable { table: Box::new(table.clone()) },
        &database,
        Some(&table),
        sql,
    )
    .await;
    forgiving(cx, made, create.conditional.then_some(ErrorCode::TableExistsError))
}

pub(crate) async fn alter_sequence(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    alter: &SequenceDefinition,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let altered = change_sequence(cx, host, &alter.name, Some(alter), Position::First(&[]), sql).await;
    forgiving(cx, altered, alter.conditional.then_some(ErrorCode::UnknownSequence))
}

pub(crate) async fn drop_sequence(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &DropSequence,
    sql: &str,
) -> Result<Outcome, SqlError> {
    // Nothing is dropped if any name is refused.
    let schema = cx.services.schema();
    let mut ids = Vec::new();
    for name in &drop.names {
        match find_sequence(cx, &schema, name, Rights::DROP, "DROP") {
            Ok((_, sequence)) if !drop.if_exists && ids.contains(&sequence.id) => {
                return Err(SqlError::with(ErrorCode::NonuniqTable, &[&name.name.as_str()]));
            }
            Ok((_, sequence)) => ids.push(sequence.id),
            Err(error) if !(drop.if_exists && error.code == ErrorCode::UnknownSequence.number()) => {
                return Err(error);
            }
            Err(_) => {}
        }
    }
    let mut position = Position::First(&ids);
    for name in &drop.names {
        let dropped = change_sequence(cx, host, name, None, position, sql).await;
        let is_dropped = dropped.is_ok();
        match forgiving(cx, dropped, drop.if_exists.then_some(ErrorCode::UnknownSequence)) {
            Err(error) if matches!(position, Position::Later) => return Err(partly_applied(error)),
            Err(error) => return Err(error),
            Ok(_) if is_dropped => position = Position::Later,
            Ok(_) => {}
        }
    }
    Ok(Outcome::default())
}

/// The place of a job among those of its statement.
#[derive(Clone, Copy)]
enum Position<'a> {
    /// It waits for the locks of these sequences too, so that a timeout changes none of them.
    First(&'a [TableId]),
    Later,
}

/// Without a definition the sequence is dropped.
async fn change_sequence(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &ObjectName,
    definition: Option<&SequenceDefinition>,
    position: Position<'_>,
    sql: &str,
) -> Result<(), SqlError> {
    let (right, verb) = if definition.is_some() { (Rights::ALTER, "ALTER") } else { (Rights::DROP, "DROP") };
    let mut plans = Plans::default();
    loop {
        let schema = cx.services.schema();
        let (database, old) = find_sequence(cx, &schema, name, right, verb)?;
        let new = definition
            .map(|definition| build_sequence(&database, definition, Some(old)))
            .transpose()
            .map_err(from_ddl)?;
        let kind = new.map_or(JobKind::DropTable, |new| JobKind::ChangeSetting {
            setting: TableSetting::Sequence(new.sequence),
        });
        let mut options = JobOptions::default();
        options.planned = Some(old.update_ts);
        match position {
            Position::First(ids) => options.later_tables = ids,
            Position::Later => options.continues_statement = true,
        }
        match run_job_with(cx, host, kind, &database, Some(old), options, sql).await {
            Err(error) if plans.again(&error) => {}
            outcome => return outcome,
        }
    }
}

/// Finds a sequence and its database, and checks a privilege on it.
fn find_sequence<'s>(
    cx: &StatementContext,
    schema: &'s InfoSchema,
    name: &ObjectName,
    right: Rights,
    verb: &str,
) -> Result<(Arc<DbInfo>, &'s Arc<TableInfo>), SqlError> {
    let database = writable_database(cx, schema, name.schema.as_deref())?;
    check_right(cx, &database, &name.name, right, verb)?;
    let unknown = || {
        SqlError::with(ErrorCode::UnknownSequence, &[&format!("{}.{}", database.name, name.name.as_str())])
    };
    let old = schema.table(database.name.lower(), &name.name).ok_or_else(unknown)?;
    if old.sequence.is_none() {
        return Err(SqlError::with(ErrorCode::WrongObject, &[&database.name, &old.name, &"SEQUENCE"]));
    }
    Ok((database, old))
}

/// IF \[NOT] EXISTS makes a note of this error.
fn forgiving(
    cx: &StatementContext,
    outcome: Result<(), SqlError>,
    forgiven: Option<ErrorCode>,
) -> Result<Outcome, SqlError> {
    match outcome {
        Err(error) if forgiven.is_some_and(|code| code.number() == error.code) => {
            cx.warnings.push_note(error.code, error.message)
        }
        outcome => outcome?,
    }
    Ok(Outcome::default())
}
