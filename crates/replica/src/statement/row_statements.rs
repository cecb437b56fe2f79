//! Statements that the source has logged in place of rows. None can be applied, but one that provably changes only
//! filtered tables can be skipped. Tools such as pt-table-checksum send them whatever the server's format.

use std::collections::BTreeSet;

use tidewater_binlog_client::QueryEvent;
use tidewater_parser::ast::{ObjectName, Statement};

use super::local::Local;
use super::rewrite::Names;
use super::subject::Subject;
use super::tokens::{Kind, Tokens};
use super::{not_row_based, settings, with_statement};
use crate::cascades::check_cascades;
use crate::failure::{Failure, fatal};
use crate::grant_tables;
use crate::progress::FilteredChange;
use crate::run::Context;
use crate::source::{ask, identifier, literal};

const KNOWN_TABLES_MAX: usize = 4096;

/// What the source has said since its last schema change.
#[derive(Default)]
pub(crate) struct RowStatements {
    /// Base tables without triggers.
    plain_tables: BTreeSet<(String, String)>,
    /// The databases and names of stored functions, in lower case.
    functions: Option<BTreeSet<(String, String)>>,
}

impl RowStatements {
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    /// Whether a statement within a transaction can be skipped. Fails if it may have changed replicated rows.
    pub(crate) async fn is_filtered(&mut self, cx: &Context, query: &QueryEvent) -> Result<bool, Failure> {
        let sql = settings::text(query);
        let result = match Subject::of(query, &sql) {
            Subject::Rows(table) => self.check(cx, query, &sql, table).await.map(|()| true),
            subject => {
                subject.is_replicated(cx, query).map(|is_replicated| !is_replicated).map_err(Failure::from)
            }
        };
        result.map_err(|failure| with_statement(failure, query))
    }

    async fn check(
        &mut self,
        cx: &Context,
        query: &QueryEvent,
        sql: &[u8],
        table: Option<ObjectName>,
    ) -> Result<(), Failure> {
        let (filter, schema) = (cx.filter(), cx.db.info_schema());
        let mut names = Names::new(filter, query);
        let is_confined = query.databases.as_ref().is_some_and(|used| {
            !used.is_empty() && !used.iter().any(|name| names.database(Some(&mut name.as_str().into())))
        });
        let tables = table.map_or_else(|| written_tables(query, sql), |table| vec![table]);
        if (tables.is_empty() && !is_confined) || tables.iter().any(|table| names.table(&mut table.clone())) {
            return Err(not_row_based().into());
        }
        for table in &tables {
            let database = table.schema.as_deref().unwrap_or(&query.database);
            grant_tables::check(filter, database, &table.name, None)?;
            for deletes in [true, false] {
                let (database, table) = (filter.rewrite(database).to_owned(), table.name.0.clone());
                check_cascades(filter, &schema, &FilteredChange { database, table, deletes })?;
            }
            if !is_confined {
                self.check_table(cx, database, &table.name).await?;
            }
        }
        if is_confined { Ok(()) } else { self.check_calls(cx, query, sql).await }
    }

    /// A view or a trigger could pass the change on.
    async fn check_table(&mut self, cx: &Context, database: &str, table: &str) -> Result<(), Failure> {
        let key = (database.to_owned(), table.to_owned());
        if self.plain_tables.contains(&key) {
            return Ok(());
        }
        let scopes = [" ON *.* TO ".to_owned(), format!(" ON {}.* TO ", identifier(database))];
        let shows_triggers = |grant: &String| {
            (scopes.iter().filter_map(|scope| grant.split_once(scope.as_str())))
                .any(|(rights, _)| rights.contains("TRIGGER") || rights.contains("ALL PRIVILEGES"))
        };
        if !ask(cx, "SHOW GRANTS").await?.iter().flatten().flatten().any(shows_triggers) {
            return Err(doubt(&format!(
                "the channel's account needs the TRIGGER privilege on {database}.* to rule out a trigger"
            )));
        }
        let (schema, name) = (literal(database), literal(table));
        let question = format!(
            "SELECT 'has a trigger' FROM information_schema.triggers \
             WHERE event_object_schema = {schema} AND event_object_table = {name} \
             UNION SELECT 'is a view' FROM information_schema.tables \
             WHERE table_schema = {schema} AND table_name = {name} AND table_type = 'VIEW'"
        );
        if let Some(finding) = ask(cx, &question).await?.map_err(|error| doubt(&error))?.concat().first() {
            return Err(doubt(&format!("{database}.{table} {finding}")));
        }
        if self.plain_tables.len() >= KNOWN_TABLES_MAX {
            self.plain_tables.clear();
        }
        self.plain_tables.insert(key);
        Ok(())
    }

    /// A stored function could change any table.
    async fn check_calls(&mut self, cx: &Context, query: &QueryEvent, sql: &[u8]) -> Result<(), Failure> {
        if self.functions.is_none() {
            let question = "SELECT LOWER(routine_schema), LOWER(routine_name) FROM information_schema.routines \
                            WHERE routine_type = 'FUNCTION'";
            let rows = ask(cx, question).await?.map_err(|error| doubt(&error))?;
            self.functions = Some(
                rows.into_iter()
                    .filter_map(|row| <[String; 2]>::try_from(row).ok())
                    .map(Into::into)
                    .collect(),
            );
        }
        let (schema, mut tokens) = (cx.db.info_schema(), Tokens::new(query, sql));
        loop {
            let mut ahead = tokens.clone();
            let Some(token) = tokens.next() else { return Ok(()) };
            if !matches!(token.kind, Kind::Word | Kind::Name) {
                continue;
            }
            let Some(name) = ahead.object_name().filter(|_| ahead.is_at(&["("])) else { continue };
            let database = name.schema.as_deref().unwrap_or(&query.database);
            // The source lists only the functions on which the account has a privilege.
            let kind = tidewater_catalog::ProgramKind::Function;
            if schema.stored_program(cx.filter().rewrite(database), kind, &name.name).is_some()
                || self
                    .functions
                    .as_ref()
                    .is_some_and(|all| all.contains(&(database.to_lowercase(), name.name.lower())))
            {
                return Err(doubt(&format!(
                    "it calls the stored function {database}.{}",
                    name.name.as_str()
                )));
            }
        }
    }
}

/// Returns the tables that an UPDATE or a DELETE may change, or none if they are not known.
fn written_tables(query: &QueryEvent, sql: &[u8]) -> Vec<ObjectName> {
    let statement = Local::parse(sql, settings::sql_mode(query)).ok().flatten().map(|local| local.statement);
    let joined = match &statement {
        Some(Statement::Update(update)) => update.tables.as_slice(),
        Some(Statement::Delete(delete)) => delete.from.as_slice(),
        _ => &[],
    };
    let mut tables = Vec::new();
    joined.iter().for_each(|table| table.visit_tables(&mut |name, _| tables.push(name.clone())));
    tables
}

fn doubt(reason: &str) -> Failure {
    let problem =
        "the source has logged a statement instead of rows, which may have changed replicated tables";
    fatal(format!("{problem}: {reason}")).into()
}
