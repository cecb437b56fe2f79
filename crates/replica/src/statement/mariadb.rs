//! Passes MariaDB's statements through the translator, which needs to see the local tables.

use tidewater_binlog_client::QueryEvent;
use tidewater_binlog_client::internal::mariadb::{self, Catalog, LocalTable};
use tidewater_catalog::{InfoSchema, show_create_table};
use tidewater_parser::ast::ObjectName;
use tidewater_types::{Charset, ConvertContext, SqlError, SqlMode};

use super::probe::Probe;
use super::rewrite::Names;
use super::spelling::check_spelling;
use super::{Step, settings};
use crate::failure::fatal;
use crate::filter::Filter;
use crate::run::Context;
use crate::source::literal;

/// The local schema under the source's names.
struct Replicated<'a> {
    filter: &'a Filter,
    schema: &'a InfoSchema,
    query: &'a QueryEvent,
}

pub(super) async fn translate(cx: &Context, query: &QueryEvent, sql: &[u8]) -> Result<Vec<Step>, SqlError> {
    let schema = cx.db.info_schema();
    let catalog = Replicated { filter: cx.filter(), schema: &schema, query };
    let mut translation =
        mariadb::translate(sql, &query.database, settings::sql_mode(query), &catalog).map_err(fatal)?;
    for note in &translation.notes {
        tracing::warn!(channel = cx.channel.name, note, "a statement of MariaDB has been adapted");
    }
    if let (Some(grant), Some((user, host))) = (translation.grant_to_invoker.take(), &query.invoker) {
        let (user, host) = (literal(user), literal(host));
        if Probe::new(cx)?
            .has_rows(&format!("SELECT 1 FROM mysql.user WHERE user = {user} AND host = {host}"))
            .await?
        {
            translation.steps.push(mariadb::Step::Statement(grant));
        }
    }
    let steps = translation.steps.into_iter().map(|step| match step {
        mariadb::Step::Statement(sql) => Step::Statement(sql.into_bytes()),
        mariadb::Step::Delete(sql) => Step::Delete(sql),
        mariadb::Step::Require { query, problem } => Step::Require { query, problem },
    });
    Ok(steps.collect())
}

impl Catalog for Replicated<'_> {
    fn is_replicated(&self, database: &str, table: &str) -> bool {
        let mut name = ObjectName { schema: Some(database.into()), name: table.into() };
        Names::new(self.filter, self.query).table(&mut name)
    }

    fn table(&self, database: &str, table: &str) -> Option<LocalTable> {
        let local = self.filter.rewrite(database);
        check_spelling(self.filter, self.schema, local, Some(table)).ok()?;
        let info = self.schema.table(local, table)?;
        let definition = match info.is_view() {
            true => String::new(),
            false => show_create_table(info, Default::default(), &ConvertContext::new(SqlMode::empty())),
        };
        Some(LocalTable::new(local, definition, !info.triggers.is_empty()))
    }

    fn has_check(&self, database: &str, name: &str) -> bool {
        let mut tables = self.schema.tables(self.filter.rewrite(database));
        tables.any(|table| table.checks.iter().any(|check| check.name.matches(name)))
    }

    fn charset(&self, database: &str) -> Option<Charset> {
        self.schema.database(self.filter.rewrite(database)).map(|info| info.default_collation().charset())
    }
}
