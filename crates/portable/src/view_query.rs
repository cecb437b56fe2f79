//! The query of a view in MySQL's syntax.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_catalog::{InfoSchema, ViewInfo};
use tidewater_parser::ast::{
    BinaryOp, DerivedTable, Expr, Ident, Literal, Query, QueryBody, Select, SelectItem, TableRef,
};
use tidewater_parser::internal::{TokenKind, tokens};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_parser::{ParserOptions, compact, parse_one};
use tidewater_types::{Charset, Collation, SqlMode, deeper};

use crate::names::{replace_names, respell};
use crate::syntax::has_call;

const NAME_CHARS_MAX: usize = 64;

/// `collation` is the `collation_connection` under which the view was created, and under which MySQL will read it.
pub(crate) fn make_printable(schema: &InfoSchema, database: &str, collation: Collation, view: &mut ViewInfo) {
    let Ok(mut parsed) = parse_one(&view.select, &ParserOptions::default()) else { return };
    // In MySQL, a string with an introducer has the default collation, and the result of a function such as
    // DATE_FORMAT has that of the connection. Comparing two different ones is error 1267, unless one is binary.
    let keeps_introducers = collation.charset() != Charset::Utf8mb4
        || matches!(collation.name(), "utf8mb4_0900_ai_ci" | "utf8mb4_0900_bin" | "utf8mb4_bin")
        || !has_call(&tokens(&view.select, SqlMode::DEFAULT));
    walk(&mut parsed.statement, &mut Rewriter { keeps_introducers });
    let marks_strings = keeps_introducers && crate::relative::has_marked_strings(&view.select);
    let text = replace_invalid_names(&compact(&parsed.statement.to_string(), marks_strings));
    view.select = respell(schema, database, &text, SqlMode::DEFAULT);
    let mut taken = view.columns.iter().map(|name| name.lower().to_owned()).collect();
    for name in view.columns.iter_mut().filter(|name| !is_valid_name(name.as_str())) {
        *name = unused_name(&mut taken).as_str().into();
    }
}

/// Replaces the forms that MySQL rejects by equivalent ones.
struct Rewriter {
    keeps_introducers: bool,
}

impl Visitor for Rewriter {
    fn rewrite_query(&mut self, query: &mut Query) {
        remove_sql_cache(&mut query.body);
    }

    fn rewrite_expression(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Literal(Literal::String(string)) if !self.keeps_introducers => {
                string.charset.take_if(|charset| charset == "utf8mb4");
            }
            Expr::Binary { left, op: op @ (BinaryOp::JsonExtract | BinaryOp::JsonExtractUnquote), right } => {
                // MySQL accepts only a column and a string without an introducer.
                if let (Expr::Column(_), Expr::Literal(Literal::String(path))) = (&**left, &mut **right)
                    && path.charset.as_deref().is_none_or(|charset| charset == "utf8mb4")
                {
                    path.charset = None;
                    return;
                }
                let unquotes = *op == BinaryOp::JsonExtractUnquote;
                let extracted = Expr::call("json_extract", vec![Expr::clone(left), Expr::clone(right)]);
                *expr = if unquotes { Expr::call("json_unquote", vec![extracted]) } else { extracted };
            }
            // MySQL accepts LIMIT in these subqueries only inside a derived table.
            Expr::InSubquery { expr: left, query, .. } | Expr::Quantified { left, query, .. }
                if has_limit(query) =>
            {
                // The members of a row may have equal names, which a derived table does not allow.
                let width = if let Expr::Row(members) = &**left { members.len() } else { 0 };
                let derived = DerivedTable {
                    lateral: false,
                    query: Query::clone(query),
                    alias: Ident::new("_limited"),
                    columns: (1..=width).map(|number| Ident(format!("c{number}"))).collect(),
                };
                let (items, from) = (vec![SelectItem::Wildcard], vec![TableRef::Derived(Box::new(derived))]);
                **query = Query::of(QueryBody::Select(Box::new(Select { items, from, ..Select::default() })));
            }
            _ => {}
        }
    }
}

/// `SQL_CACHE` has no effect, and MySQL 8 reads it as a column.
fn remove_sql_cache(body: &mut QueryBody) {
    match body {
        QueryBody::Select(select) => select.modifiers.sql_cache = false,
        QueryBody::SetOperation(operation) => {
            deeper(|| remove_sql_cache(&mut operation.first));
            operation.rest.iter_mut().for_each(|operand| deeper(|| remove_sql_cache(&mut operand.body)));
        }
        QueryBody::Query(_) | QueryBody::Table(_) | QueryBody::Values(_) => {}
    }
}

/// Whether a query or an operand of its set operations has a LIMIT.
fn has_limit(query: &Query) -> bool {
    fn in_body(body: &QueryBody) -> bool {
        deeper(|| match body {
            QueryBody::Query(query) => has_limit(query),
            QueryBody::SetOperation(operation) => {
                in_body(&operation.first) || operation.rest.iter().any(|operand| in_body(&operand.body))
            }
            QueryBody::Select(_) | QueryBody::Table(_) | QueryBody::Values(_) => false,
        })
    }
    query.limit.is_some() || in_body(&query.body)
}

/// Renames the aliases that MySQL rejects, and all references to them. They come from the text of unnamed expressions.
fn replace_invalid_names(sql: &str) -> String {
    let tokens = tokens(sql, SqlMode::DEFAULT);
    let mut taken = tokens.iter().map(|token| token.name.to_lowercase()).collect();
    let (mut replacements, mut edits) = (BTreeMap::new(), BTreeMap::new());
    for (index, token) in tokens.iter().enumerate() {
        if token.kind == TokenKind::QuotedName && !is_valid_name(&token.name) {
            let name =
                replacements.entry(token.name.to_lowercase()).or_insert_with(|| unused_name(&mut taken));
            edits.insert(index, name.clone());
        }
    }
    replace_names(sql, &tokens, &edits)
}

fn is_valid_name(name: &str) -> bool {
    name.chars().count() <= NAME_CHARS_MAX && !name.ends_with(' ') && !name.contains('\0')
}

/// Returns a name of the form that MySQL generates, and adds it to the lower-case names in `taken`.
fn unused_name(taken: &mut BTreeSet<String>) -> String {
    let mut names = (1usize..).map(|number| format!("Name_exp_{number}"));
    names.find(|name| taken.insert(name.to_lowercase())).expect("the set is finite")
}
