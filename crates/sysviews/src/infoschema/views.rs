//! The definitions of views, and the tables and functions that they use.

use std::collections::BTreeSet;

use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, ProgramKind, TableInfo};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_parser::{ParserOptions, ast, parse_one};

use super::{Located, Row, Source, text};

/// The query of a view, which its definer may see, and accounts with SHOW VIEW and SELECT.
pub(super) fn visible_definition<'t>(
    source: &Source,
    database: &DbInfo,
    table: &'t TableInfo,
) -> Option<&'t str> {
    let (view, privileges) = (table.view.as_ref()?, &source.privileges);
    let is_visible = privileges.counts(&view.definer.user, &view.definer.host)
        || privileges.has_table(
            database.name.lower(),
            table.name.lower(),
            Rights::SHOW_VIEW | Rights::SELECT,
        );
    is_visible.then_some(&view.select)
}

pub(super) fn table_usage(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    usage(source, tables, |references| references.tables)
}

pub(super) fn routine_usage(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    usage(source, tables, |references| references.functions)
}

/// Objects by database and name.
type Names = BTreeSet<(String, String)>;

fn usage(source: &Source, tables: &[Located<'_>], listed: fn(References<'_>) -> Names) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, view) in tables {
        let definition = visible_definition(source, database, view);
        let Some(Ok(mut parsed)) = definition.map(|query| parse_one(query, &ParserOptions::default())) else {
            continue;
        };
        let home = database.name.as_str();
        let mut references = References { source, home, tables: Names::new(), functions: Names::new() };
        walk(&mut parsed.statement, &mut references);
        for (database, name) in listed(references) {
            rows.push(["def", home, view.name.as_str(), "def", &database, &name].map(text).into());
        }
    }
    rows
}

/// What the query of a view names.
struct References<'s> {
    source: &'s Source,
    home: &'s str,
    tables: Names,
    functions: Names,
}

impl Visitor for References<'_> {
    fn table(&mut self, table: &mut ast::TableFactor) {
        let (database, name) = (table.name.schema.as_deref().unwrap_or(self.home), table.name.name.as_str());
        if self.source.privileges.sees_table(&database.to_lowercase(), &name.to_lowercase()) {
            let name = self.source.schema.table(database, name).map_or(name, |info| info.name.as_str());
            self.tables.insert((database.to_owned(), name.to_owned()));
        }
    }

    fn expression(&mut self, expr: &ast::Expr) {
        let ast::Expr::Function(call) = expr else { return };
        let database = call.schema.as_deref().unwrap_or(self.home);
        if (call.schema.is_some() || tidewater_expr::function(&call.name).is_none())
            && let Some(function) = self.source.schema.program(database, ProgramKind::Function, &call.name)
        {
            self.functions.insert((database.to_owned(), function.name.to_string()));
        }
    }
}
