//! Definitions that do not name their own database, as MySQL shows them within it.
//!
//! A dump is often loaded under another name. A view that still named the original database would read and write the
//! original tables.

use std::collections::BTreeSet;

use tidewater_catalog::{TableInfo, quote_identifier};
use tidewater_parser::ast::{Expr, Ident, Query, QueryBody, TableFactor, TableRef};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_parser::{ParserOptions, compact, parse_one};
use tidewater_types::deeper;

/// Returns a table or view without the name of its `database` in its query and in the sequences of its defaults.
pub fn relative_table(database: &str, table: &TableInfo) -> TableInfo {
    let mut table = table.clone();
    if let Some(view) = &mut table.view {
        view.select = relative_query(database, &view.select);
    }
    for column in &mut table.columns {
        if let Some((home, name)) = column.default_sequence.as_deref()
            && home.matches(database)
        {
            column.default_value = Some(format!("nextval({})", quote_identifier(name.as_str(), '`')));
        }
    }
    table
}

/// Removes `database` from the names of tables and columns, except where a name would then mean something else.
pub fn relative_query(database: &str, query: &str) -> String {
    let Ok(mut parsed) = parse_one(query, &ParserOptions::default()) else { return query.to_owned() };
    let mut rivals = Rivals { home: database.to_lowercase(), ..Rivals::default() };
    walk(&mut parsed.statement, &mut rivals);
    walk(&mut parsed.statement, &mut Unqualify(rivals));
    compact(&parsed.statement.to_string(), has_marked_strings(query))
}

/// Whether the stored query of a view has introducers that its author did not write.
pub(crate) fn has_marked_strings(query: &str) -> bool {
    query.contains("_UTF8MB4'")
}

/// The names, in lower case, that stand for something other than a table of the database.
#[derive(Default)]
struct Rivals {
    home: String,
    common_tables: BTreeSet<String>,
    /// Names by which columns refer to derived tables, and to those of other databases.
    aliases: BTreeSet<String>,
}

impl Rivals {
    fn is_home(&self, database: &Ident) -> bool {
        database.lower() == self.home
    }

    fn note_body(&mut self, body: &QueryBody) {
        match body {
            QueryBody::Select(select) => select.from.iter().for_each(|table| self.note_table(table)),
            QueryBody::SetOperation(operation) => {
                deeper(|| self.note_body(&operation.first));
                operation.rest.iter().for_each(|operand| deeper(|| self.note_body(&operand.body)));
            }
            QueryBody::Query(_) | QueryBody::Table(_) | QueryBody::Values(_) => {}
        }
    }

    fn note_table(&mut self, table: &TableRef) {
        let alias = match table {
            TableRef::Table(factor) if factor.name.schema.as_ref().is_some_and(|own| self.is_home(own)) => {
                return;
            }
            TableRef::Table(factor) => factor.alias.as_ref().unwrap_or(&factor.name.name),
            TableRef::Derived(derived) => &derived.alias,
            TableRef::Json(table) => &table.alias,
            TableRef::Join(join) => {
                deeper(|| self.note_table(&join.left));
                return deeper(|| self.note_table(&join.right));
            }
        };
        self.aliases.insert(alias.lower());
    }
}

impl Visitor for Rivals {
    fn rewrite_query(&mut self, query: &mut Query) {
        let common = query.with.iter().flat_map(|with| &with.tables);
        self.common_tables.extend(common.map(|table| table.name.lower()));
        self.note_body(&query.body);
    }
}

struct Unqualify(Rivals);

impl Visitor for Unqualify {
    fn table(&mut self, table: &mut TableFactor) {
        if !self.0.common_tables.contains(&table.name.name.lower()) {
            table.name.schema.take_if(|database| self.0.is_home(database));
        }
    }

    fn rewrite_expression(&mut self, expr: &mut Expr) {
        if let Expr::Column(column) = expr
            && column.table.as_ref().is_some_and(|table| !self.0.aliases.contains(&table.lower()))
        {
            column.schema.take_if(|database| self.0.is_home(database));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_database_stays_only_where_it_decides_what_a_name_means() {
        let printed = |query: &str| relative_query("none", query);
        for (query, expected) in [
            (
                "SELECT d.t.a FROM D.t JOIN e.u WHERE a IN (SELECT d.v.a FROM d.v)",
                "SELECT t.a FROM t JOIN e.u WHERE a IN (SELECT v.a FROM v)",
            ),
            (
                "SELECT COUNT(d.t.a) AS t, d.a FROM d.t, d.u AS d",
                "SELECT COUNT(t.a) AS t, d.a FROM t, u AS d",
            ),
            ("SELECT d.t.a, e.t.a FROM d.t, e.t", "SELECT d.t.a, e.t.a FROM t, e.t"),
            (
                "SELECT (SELECT d.t.a FROM (SELECT 1 AS a) AS t) FROM d.t",
                "SELECT (SELECT d.t.a FROM (SELECT 1 AS a) AS t) FROM t",
            ),
            ("WITH t AS (SELECT 1) SELECT 2 FROM d.t, d.u", "WITH t AS (SELECT 1) SELECT 2 FROM d.t, u"),
        ] {
            assert_eq!(relative_query("d", query), printed(expected));
        }
    }
}
