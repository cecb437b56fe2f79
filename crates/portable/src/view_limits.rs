//! What MySQL cannot represent in a view.

use std::collections::BTreeMap;

use tidewater_catalog::{InfoSchema, ViewInfo};
use tidewater_parser::ast::{Expr, Ident, ObjectName, Select, SelectItem, Statement, TableFactor, TableRef};
use tidewater_parser::internal::tokens;
use tidewater_parser::visit::{Visitor, walk};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_types::{SqlMode, deeper};

use crate::incompatibility::{Findings, has_supplementary_characters, unlogged_kind};
use crate::names::{is_information_schema, is_lower_case_schema};
use crate::syntax::{missing_function, missing_syntax, unreadable_syntax};
use crate::table_limits;

pub(crate) fn check(schema: &InfoSchema, database: &str, view: &ViewInfo, findings: &mut Findings) {
    let tokens = tokens(&view.select, SqlMode::DEFAULT);
    let columns = view.columns.iter().map(|name| name.as_str());
    if let Some(name) = first_collision(columns.clone().chain(tokens.iter().map(|token| token.name.as_str())))
    {
        findings.stops(format!(
            "'{name}' differs from another name only in characters above U+FFFF; add an alias"
        ));
    }
    columns.for_each(|name| findings.check_name(name));
    if let Some(function) = missing_function(&tokens) {
        findings.stops(format!("MySQL does not have {function}"));
    }
    if let Some(what) = missing_syntax(&tokens) {
        findings.stops(format!("MySQL does not support {what}"));
    }
    if let Some(what) = unreadable_syntax(&tokens) {
        findings.differs(format!("MySQL cannot read a view that uses {what}"));
    }
    let Ok(mut parsed) = parse_one(&view.select, &ParserOptions::default()) else { return };
    if let Statement::Query(query) = &parsed.statement
        && let Some(select) = query.as_select()
    {
        check_select(schema, database, view, select, findings);
    }
    walk(&mut parsed.statement, &mut ViewTables { schema, database, findings });
}

/// Returns the first name that MySQL cannot tell from an earlier, different one.
fn first_collision<'a>(names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut originals = BTreeMap::new();
    names.filter(|name| has_supplementary_characters(name)).find(|name| {
        let lower = name.to_lowercase();
        let stored = lower.replace(|character: char| character > '\u{ffff}', "?");
        *originals.entry(stored).or_insert_with(|| lower.clone()) != lower
    })
}

/// Checks the rules in which MySQL is stricter than the planner, for the outermost query block.
fn check_select(
    schema: &InfoSchema,
    database: &str,
    view: &ViewInfo,
    select: &Select,
    findings: &mut Findings,
) {
    if view.check_kind().is_some() && reads_own_table_in_subquery(select) {
        findings.stops("MySQL does not allow CHECK OPTION if a subquery reads a table of the FROM clause");
    }
    let mut values = Vec::new();
    for item in &select.items {
        if let SelectItem::Expr { expr, .. } = item {
            values.push(expr);
        }
    }
    if values.iter().any(|value| matches!(value, Expr::Default(_))) {
        findings.stops("MySQL does not allow DEFAULT(column) as a column of a view");
    }
    if values.iter().copied().chain(&select.selection).any(has_match)
        && !select.from.iter().any(|table| has_fulltext_table(schema, database, table))
    {
        findings.stops("MySQL does not allow MATCH on a view or derived table");
    }
    // A wildcard selects every column.
    if values.len() == select.items.len()
        && let Some(condition) = &select.having
    {
        let columns = values.iter().copied().chain(&select.group_by).filter_map(|value| match value {
            Expr::Column(column) => Some(column.name.lower()),
            _ => None,
        });
        let aliases = select.items.iter().filter_map(SelectItem::name).map(|name| name.to_lowercase());
        if let Some(name) = unknown_column(condition, &columns.chain(aliases).collect::<Vec<_>>()) {
            findings
                .stops(format!("MySQL does not allow '{name}' in HAVING unless it is selected or grouped"));
        }
    }
}

fn has_match(expr: &Expr) -> bool {
    matches!(expr, Expr::Match { .. }) || deeper(|| expr.children().into_iter().any(has_match))
}

fn has_fulltext_table(schema: &InfoSchema, database: &str, table: &TableRef) -> bool {
    match table {
        TableRef::Table(factor) => schema
            .table(factor.name.schema.as_deref().unwrap_or(database), &factor.name.name)
            .is_some_and(|table| table.indices.iter().any(|index| index.fulltext.is_some())),
        TableRef::Join(join) => deeper(|| {
            [&join.left, &join.right].into_iter().any(|side| has_fulltext_table(schema, database, side))
        }),
        TableRef::Derived(_) | TableRef::Json(_) => false,
    }
}

/// Returns the first column outside aggregates whose lower-case name is not among `known`.
fn unknown_column<'a>(expr: &'a Expr, known: &[String]) -> Option<&'a str> {
    match expr {
        Expr::Aggregate(_) => None,
        Expr::Column(column) => (!known.contains(&column.name.lower())).then_some(column.name.as_str()),
        _ => deeper(|| expr.children().into_iter().find_map(|child| unknown_column(child, known))),
    }
}

fn reads_own_table_in_subquery(select: &Select) -> bool {
    let key = |name: &ObjectName| (name.schema.as_ref().map(Ident::lower), name.name.lower());
    let (mut own, mut is_read) = (Vec::new(), false);
    for table in &select.from {
        table.visit_tables(&mut |name, _| own.push(key(name)));
    }
    if let Some(condition) = &select.selection {
        condition.visit_tables(&mut |name, _| is_read |= own.contains(&key(name)));
    }
    is_read
}

/// Checks that the tables of a view exist on a replica as the view uses them.
struct ViewTables<'a> {
    schema: &'a InfoSchema,
    database: &'a str,
    findings: &'a mut Findings,
}

impl Visitor for ViewTables<'_> {
    fn table(&mut self, factor: &mut TableFactor) {
        let (home, name) =
            (factor.name.schema.as_deref().unwrap_or(self.database), factor.name.name.as_str());
        let Some(table) = self.schema.table(home, name) else { return };
        if table.is_virtual() || is_information_schema(home) || is_lower_case_schema(home) {
            self.findings.differs(format!(
                "the system table '{home}.{name}' is not logged; a replica stops if it lacks the table or a column"
            ));
        } else if let Some(kind) = unlogged_kind(table) {
            self.findings.stops(format!("the {kind} '{name}' is not logged"));
        } else if !factor.partitions.is_empty() && table_limits::partitioning_obstacle(table).is_some() {
            self.findings.stops(format!("table '{name}' is logged without partitions"));
        }
    }
}
