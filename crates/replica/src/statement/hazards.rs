//! Schema changes whose result depends on the storage engine.
//!
//! The log has only the text of a schema change, not the rows that it rewrote or removed. Where this server could
//! compute other rows than the source did, the channel stops before the table changes. A table without such rows is
//! never in doubt.

mod conversion;
mod generated;
mod numbering;
mod partitions;

use tidewater_binlog_client::QueryEvent;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_parser::ast::{
    AlterAction, ColumnOption, Expr, FunctionCall, ObjectName, Statement, TableConstraint, TableOption,
};
use tidewater_types::{IntervalUnit, SqlError, deeper};

use super::local::Local;
use super::probe::Probe;
use crate::failure::{Failure, fatal};
use crate::run::Context;
use crate::source::{ask, identifier};

/// Engines whose tables discard their rows or read them from elsewhere.
const FOREIGN_ENGINES: &[&str] = &[
    "BLACKHOLE",
    "FEDERATED",
    "FEDERATEDX",
    "MERGE",
    "MRG_MYISAM",
    "CONNECT",
    "SPIDER",
    "SPHINX",
    "OQGRAPH",
    "EXAMPLE",
];
/// Engines that accept a foreign key and discard it.
const KEYLESS_ENGINES: &[&str] = &["MYISAM", "ARIA", "MEMORY", "HEAP", "CSV", "ARCHIVE"];
/// Functions whose value depends on chance, on the server, or on a part of the session that is not logged.
const UNREPEATABLE_FUNCTIONS: &[&str] = &[
    "aes_decrypt",
    "aes_encrypt",
    "compress",
    "connection_id",
    "current_role",
    "current_user",
    "database",
    "encrypt",
    "found_rows",
    "last_insert_id",
    "lastval",
    "nextval",
    "rand",
    "random_bytes",
    "row_count",
    "schema",
    "session_user",
    "sys_guid",
    "sysdate",
    "system_user",
    "user",
    "uuid",
    "uuid_short",
    "uuid_v4",
    "uuid_v7",
    "version",
];
/// Functions that read `lc_time_names`. A backfill always computes them in English.
const LOCALIZED_FUNCTIONS: &[&str] = &["date_format", "dayname", "from_unixtime", "monthname"];

/// An ALTER TABLE and the table that it is about to change.
struct Change<'a> {
    cx: &'a Context,
    query: &'a QueryEvent,
    local: &'a Local,
    database: &'a str,
    table: &'a TableInfo,
    probe: Probe,
}

pub(super) async fn check(
    cx: &Context,
    schema: &InfoSchema,
    query: &QueryEvent,
    local: &Local,
    time_zone: Option<&str>,
) -> Result<(), Failure> {
    check_engine(local, engine(local))?;
    if let Statement::DropDatabase(drop) = &local.statement
        && let Some(own) = schema
            .tables(&drop.name)
            .find(|table| !cx.filter().includes_table(&drop.name, table.name.as_str()))
    {
        let problem = "which is filtered out; move or drop that table first";
        return Err(fatal(format!(
            "the statement would also drop the local table '{}', {problem}",
            own.name
        ))
        .into());
    }
    // The log does not have `default_storage_engine`.
    if let Statement::CreateTable(create) = &local.statement {
        return check_source_engine(cx, local, &create.name).await;
    }
    let Statement::AlterTable(alter) = &local.statement else { return Ok(()) };
    let Some(table) = local.table(schema, &alter.table) else { return Ok(()) };
    let mut change =
        Change { cx, query, local, database: local.database_of(&alter.table), table, probe: Probe::new(cx)? };
    check_source_engine(cx, local, &alter.table).await?;
    change.check_computed_values().await?;
    numbering::check(&mut change).await?;
    // Another Tidewater places and converts rows as this one does.
    if !cx.source().is_tidewater {
        partitions::check(&mut change).await?;
        conversion::check(&mut change).await?;
        generated::check(&mut change, time_zone).await?;
    }
    Ok(())
}

/// An engine that the channel's account cannot see is taken for InnoDB, the only one that has a use for a foreign key.
async fn check_source_engine(cx: &Context, local: &Local, table: &ObjectName) -> Result<(), Failure> {
    if adds_foreign_key(local) && engine(local).is_none() {
        let definition = ask_definition(cx, local.database_of(table), &table.name).await?.unwrap_or_default();
        let name = definition.split_once("\n) ENGINE=").and_then(|(_, rest)| rest.split_whitespace().next());
        check_engine(local, name.map(str::to_ascii_uppercase))?;
    }
    Ok(())
}

/// Returns a table's present definition on the source, which has what the local catalog does not record.
async fn ask_definition(
    cx: &Context,
    database: &str,
    table: &str,
) -> Result<Result<String, String>, Failure> {
    let database = identifier(cx.filter().source_name(database));
    let question = format!("SHOW CREATE TABLE {database}.{}", identifier(table));
    Ok(ask(cx, &question).await?.map(|rows| rows.concat().pop().unwrap_or_default()))
}

fn engine(local: &Local) -> Option<String> {
    let altered = local.actions().iter().flat_map(|action| match action {
        AlterAction::Options(options) => options.as_slice(),
        _ => &[],
    });
    let created = match &local.statement {
        Statement::CreateTable(create) => create.options.as_slice(),
        _ => &[],
    };
    created.iter().chain(altered).rev().find_map(|option| match option {
        TableOption::Engine(name) => Some(name.to_ascii_uppercase()),
        _ => None,
    })
}

fn adds_foreign_key(local: &Local) -> bool {
    local.constraints().iter().any(|constraint| matches!(constraint, TableConstraint::ForeignKey(_)))
}

fn check_engine(local: &Local, engine: Option<String>) -> Result<(), SqlError> {
    match engine {
        Some(name) if FOREIGN_ENGINES.contains(&name.as_str()) => {
            Err(fatal(format!("the rows of a {name} table are not those in the log; filter the table out")))
        }
        Some(name) if adds_foreign_key(local) && KEYLESS_ENGINES.contains(&name.as_str()) => {
            Err(fatal(format!(
                "{name} ignores the foreign keys of the statement, but this server would enforce them; run it here \
             without them, then skip the transaction"
            )))
        }
        _ => Ok(()),
    }
}

impl Change<'_> {
    /// New defaults and stored columns are computed for the existing rows.
    async fn check_computed_values(&mut self) -> Result<(), Failure> {
        let (local, query, table) = (self.local, self.query, self.table);
        for (column, old_name) in local.columns() {
            let cause = column.options.iter().find_map(|option| match option {
                ColumnOption::Default { value, .. } if old_name.is_none() => unrepeatable_part(value, query),
                ColumnOption::Generated { expr, stored: true, .. } => unrepeatable_part(expr, query),
                _ => None,
            });
            if let Some(cause) = cause {
                let problem = format!("the values of column '{}' depend on {cause}", column.name.as_str());
                self.refuse_if("TRUE", &problem).await?;
            }
        }
        // The source computes all stored columns again if it copies the table.
        for column in
            table.public_columns().filter(|column| column.generated_stored && query.time_locale != 0)
        {
            let text = column.generated_expr.to_lowercase();
            if LOCALIZED_FUNCTIONS.iter().any(|name| text.contains(name)) {
                self.refuse_if(
                    "TRUE",
                    &format!("the values of column '{}' depend on lc_time_names", column.name),
                )
                .await?;
            }
        }
        Ok(())
    }

    fn qualified_name(&self) -> String {
        format!("{}.{}", identifier(self.database), identifier(self.table.name.as_str()))
    }

    async fn has_row(&mut self, condition: &str) -> Result<bool, SqlError> {
        let question = format!("SELECT 1 FROM {} WHERE {condition} LIMIT 1", self.qualified_name());
        self.probe.has_rows(&question).await
    }

    async fn refuse_if(&mut self, condition: &str, problem: &str) -> Result<(), Failure> {
        if self.has_row(condition).await? { Err(self.refusal(problem)) } else { Ok(()) }
    }

    fn refusal(&self, problem: &str) -> Failure {
        fatal(format!(
            "the statement could leave other rows in {}.{} than on the source, because {problem}; the table is \
             unchanged. Copy it again, or make the change here so that the rows match and skip the transaction",
            self.database, self.table.name
        ))
        .into()
    }

    async fn source_definition(&mut self, subject: &str) -> Result<String, Failure> {
        let definition = ask_definition(self.cx, self.database, self.table.name.as_str()).await?;
        definition.map_err(|error| self.refusal(&format!("{subject} on the source cannot be read ({error})")))
    }
}

fn reads_week_format(call: &FunctionCall) -> bool {
    matches!(
        (call.name.as_str(), &call.args[..]),
        ("week", [_]) | ("extract", [Expr::Unit(IntervalUnit::Week), _])
    )
}

fn unrepeatable_part(expr: &Expr, query: &QueryEvent) -> Option<String> {
    match expr {
        Expr::UserVariable(_) | Expr::SystemVariable(_) => Some("a variable".to_owned()),
        Expr::Function(call) if UNREPEATABLE_FUNCTIONS.contains(&call.name.as_str()) => {
            Some(format!("{}()", call.name.to_ascii_uppercase()))
        }
        Expr::Function(call) if reads_week_format(call) => Some("default_week_format".to_owned()),
        Expr::Function(call)
            if query.time_locale != 0 && LOCALIZED_FUNCTIONS.contains(&call.name.as_str()) =>
        {
            Some("lc_time_names".to_owned())
        }
        _ => expr.children().into_iter().find_map(|child| deeper(|| unrepeatable_part(child, query))),
    }
}
