//! Statements that change the schema: checked here, carried out as jobs.
//!
//! Others may change the same tables between the check and the job. A job that was planned by a description which has
//! changed is refused before it does anything, and the statement is checked anew ([`Plans`]).

use futures::future::BoxFuture;
use tidewater_parser::ast::Statement;
use tidewater_statement::StatementContext;
use tidewater_statement::error::unsupported;
use tidewater_types::{ErrorCode, Failure, Remedy, SqlError, on_heap};

use crate::alter::{alter_table, create_index, drop_index};
use crate::built_in::prepare_databases;
use crate::columnar::{command_of, run_columnar};
use crate::create::create_table;
use crate::database::{alter_database, create_database, drop_database};
use crate::drop::{drop_table, drop_view, truncate_table};
use crate::host::SchemaHost;
use crate::incompatible::warn_of_incompatibilities;
use crate::options::{warn_of_actions, warn_of_database_options, warn_of_options};
use crate::policy::change_policy;
use crate::program::{alter_program, create_program, drop_program};
use crate::reload::reload_system_table;
use crate::rename::rename_table;
use crate::sequence::{alter_sequence, create_sequence, drop_sequence};
use crate::view::create_view;
use crate::week_mode::with_week_mode;

/// How often a statement is planned because others change the same tables.
const PLANS_MAX: u32 = 256;

/// What a statement reports to its client and its session.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outcome {
    /// Rows written, or the count that MySQL reports for the statement.
    pub affected_rows: u64,
    /// The first AUTO_INCREMENT value of CREATE TABLE .. AS SELECT.
    pub last_insert_id: u64,
    /// Details such as `Records: 3  Duplicates: 0  Warnings: 0`.
    pub info: String,
    /// The session must forget its default database.
    pub dropped_current_database: bool,
}

impl Outcome {
    /// Creates the outcome of an INSERT.
    pub fn new(affected_rows: u64, last_insert_id: u64, info: String) -> Self {
        Self { affected_rows, last_insert_id, info, dropped_current_database: false }
    }

    pub(crate) fn affecting(rows: u64) -> Self {
        Self::new(rows, 0, String::new())
    }

    pub(crate) fn of_records(cx: &StatementContext, rows: u64) -> Self {
        Self::new(rows, 0, format!("Records: {rows}  Duplicates: 0  Warnings: {}", cx.warnings.count()))
    }
}

/// Creates, alters, renames, truncates or drops a database, table, index, view, sequence, stored program or placement
/// policy. `sql` is the text for the job history. The caller has already done the implicit commit.
///
/// Any other statement fails with error 1235.
pub fn define<'a>(
    cx: &'a StatementContext,
    host: &'a mut dyn SchemaHost,
    statement: &'a Statement,
    sql: &'a str,
) -> BoxFuture<'a, Result<Outcome, SqlError>> {
    Box::pin(async move {
        let explicit = with_week_mode(statement, cx.eval.default_week_format).map(Box::new);
        let statement = explicit.as_deref().unwrap_or(statement);
        if let Statement::AlterTable(alter) = statement
            && let Some(command) = command_of(cx, &alter.table, &alter.actions, sql)?
        {
            return on_heap(|| run_columnar(cx, host, &command)).await;
        }
        if !prepare_databases(cx, host, statement, sql).await?
            || reload_system_table(cx, host, statement, sql).await?
        {
            return Ok(Outcome::default());
        }
        let before = cx.schema();
        let outcome = match statement {
            // These repeat only a part of their work after a concurrent change.
            Statement::DropTable(drop) => on_heap(|| drop_table(cx, host, drop, sql)).await,
            Statement::DropView(drop) => on_heap(|| drop_view(cx, host, drop, sql)).await,
            Statement::CreateIndex(create) => on_heap(|| create_index(cx, host, create, sql)).await,
            Statement::DropIndex(drop) => on_heap(|| drop_index(cx, host, drop, sql)).await,
            Statement::CreateSequence(create) => on_heap(|| create_sequence(cx, host, create, sql)).await,
            Statement::AlterSequence(alter) => on_heap(|| alter_sequence(cx, host, alter, sql)).await,
            Statement::DropSequence(drop) => on_heap(|| drop_sequence(cx, host, drop, sql)).await,
            Statement::ChangePolicy(change) => on_heap(|| change_policy(cx, host, change, sql)).await,
            _ => define_with_retries(cx, host, statement, sql).await,
        }?;
        warn_of_incompatibilities(cx, &before, statement);
        Ok(outcome)
    })
}

async fn define_with_retries(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    statement: &Statement,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let is_conditional = match statement {
        Statement::CreateDatabase(create) => create.if_not_exists,
        Statement::DropDatabase(drop) => drop.if_exists,
        Statement::CreateTable(create) => create.if_not_exists,
        _ => false,
    };
    let mut plans = Plans::default();
    let outcome = loop {
        match attempt(cx, host, statement, sql).await {
            Err(error) if plans.again_if(is_conditional, &error) => {}
            result => break result?,
        }
    };
    match statement {
        Statement::CreateTable(create) => warn_of_options(cx, host, &create.name, &create.options),
        Statement::AlterTable(alter) => warn_of_actions(cx, host, alter),
        Statement::CreateDatabase(create) => warn_of_database_options(cx, &create.options),
        Statement::AlterDatabase(alter) => warn_of_database_options(cx, &alter.options),
        _ => {}
    }
    Ok(outcome)
}

async fn attempt(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    statement: &Statement,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let done = |()| Outcome::default();
    match statement {
        Statement::CreateDatabase(create) => on_heap(|| create_database(cx, host, create, sql)).await,
        Statement::AlterDatabase(alter) => on_heap(|| alter_database(cx, host, alter, sql)).await,
        Statement::DropDatabase(drop) => on_heap(|| drop_database(cx, host, drop, sql)).await,
        Statement::CreateTable(create) => on_heap(|| create_table(cx, host, create, sql)).await,
        Statement::AlterTable(alter) => on_heap(|| alter_table(cx, host, alter, sql)).await,
        Statement::TruncateTable(name) => on_heap(|| truncate_table(cx, host, name, sql)).await,
        Statement::RenameTable(rename) => on_heap(|| rename_table(cx, host, rename, sql)).await,
        Statement::CreateView(create) => on_heap(|| create_view(cx, host, create, sql)).await,
        Statement::CreateProgram(create) => on_heap(|| create_program(cx, host, create, sql)).await.map(done),
        Statement::AlterProgram(alter) => on_heap(|| alter_program(cx, host, alter, sql)).await.map(done),
        Statement::DropProgram(drop) => on_heap(|| drop_program(cx, host, drop, sql)).await.map(done),
        _ => Err(unsupported("this statement as a schema change")),
    }
}

/// Counts how often a statement was planned.
#[derive(Default)]
pub(crate) struct Plans(u32);

impl Plans {
    /// Whether a statement failed only because another came first.
    pub(crate) fn again(&mut self, error: &SqlError) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_bounded_and_only_follow_concurrent_changes() {
        let retries = |is_conditional, code| {
            let (mut plans, error) = (Plans::default(), SqlError::new(code, ""));
            (0..1000).take_while(|_| plans.again_if(is_conditional, &error)).count() as u32
        };
        assert_eq!(retries(false, ErrorCode::InfoSchemaChanged), PLANS_MAX - 1);
        assert_eq!(retries(true, ErrorCode::TableExistsError), PLANS_MAX - 1);
        assert_eq!(retries(false, ErrorCode::TableExistsError), 0);
        assert_eq!(retries(true, ErrorCode::QueryInterrupted), 0);
    }
}
