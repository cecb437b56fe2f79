//! A deep `OFFSET`, and the query that continues after the previous page instead.

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{
    self, BinaryOp, ColumnName, Expr, Literal, QueryBody, SelectItem, Statement, TableRef,
};
use tidewater_planner::{self as planner, PhysicalPlan, Plan, PlanContext, PlanFacts};
use tidewater_types::{TypeCode, deeper};

use super::Cause;
use super::syntax::parsed;
use crate::Query;

/// An offset is deep if it skips this many rows, and this many pages.
const SKIPPED_ROWS_MIN: f64 = 1000.0;
const SKIPPED_PAGES_MIN: f64 = 4.0;

pub(super) fn cause(cx: &PlanContext<'_>, query: &Query) -> Option<Cause> {
    let Statement::Query(written) = &query.statement else { return None };
    let limit = written.limit.as_ref()?;
    let (Expr::Literal(Literal::Int(count)), Some(Expr::Literal(Literal::Int(offset)))) =
        (&limit.count, &limit.offset)
    else {
        return None;
    };
    let plan = |changed: &ast::Query| {
        let statement = Statement::Query(changed.clone().into());
        query.with_context(cx, cx.info_schema, |cx| planner::plan(&statement, cx)).ok()
    };
    let deep = plan(written)?;
    let skipped = rows_below_limit(&deep.root)?.min(*offset as f64);
    if skipped < SKIPPED_ROWS_MIN.max(*count as f64 * SKIPPED_PAGES_MIN)
        || written.as_select().is_some_and(|select| select.modifiers.sql_calc_found_rows)
    {
        return None;
    }
    // The offset is not to blame if the first page reads everything too.
    let is_quick =
        |page: &Plan| stops_early(&page.root) && page.root.base().cost * 2.0 <= deep.root.base().cost;
    let mut first_page = ast::Query::clone(written);
    first_page.limit = Some(ast::Limit { count: limit.count.clone(), offset: None });
    let first = plan(&first_page).filter(is_quick)?;
    let reads = PlanFacts::of(&first.root).reads;
    let read = reads.first()?;
    let mut cause = Cause {
        kind: "deep offset",
        database: read.database.to_string(),
        table: read.table.name.to_string(),
        expression: format!("LIMIT {count} OFFSET {offset}"),
        reason: format!(
            "The first {offset} rows are read and discarded, so each page is slower than the one before."
        ),
        advice: "Order by a unique key, and select the rows after the last key of the previous page."
            .to_owned(),
        rows_before: skipped + *count as f64,
        rows_after: *count as f64,
        ..Cause::default()
    };
    if reads.len() == 1
        && let Some(names) = complete_order(&mut first_page, &read.table)
        && plan(&first_page).is_some_and(|page| is_quick(&page))
    {
        let keys: Vec<_> = names.iter().map(ColumnName::to_string).collect();
        let (operator, keys) = (if first_page.order_by[0].descending { "<" } else { ">" }, keys.join(", "));
        let after = parsed(&format!("({keys}) {operator} ({})", vec!["?"; names.len()].join(", ")))?;
        cause.advice =
            format!("Write {after} instead, with the values in the last row of the previous page.");
        let is_nullable = |name: &ColumnName| {
            read.table.public_column(&name.name).is_some_and(|column| !column.field_type.is_not_null())
        };
        cause.difference = Some(format!(
            "Pages are ordered by {keys} and must be read in turn; they cannot be selected by number.{}",
            if names.iter().any(is_nullable) {
                " Rows with NULL in these columns need a query of their own."
            } else {
                ""
            }
        ));
        let QueryBody::Select(select) = &mut first_page.body else { return None };
        select.selection = Some(match select.selection.take() {
            Some(filter) => {
                Expr::Binary { left: Box::new(filter), op: BinaryOp::And, right: Box::new(after) }
            }
            None => after,
        });
        cause.rewritten = Some(first_page.to_string());
    }
    Some(cause)
}

/// The estimated input of the outermost limit.
fn rows_below_limit(mut plan: &PhysicalPlan) -> Option<f64> {
    loop {
        match (plan, &plan.children()[..]) {
            (PhysicalPlan::Limit(_) | PhysicalPlan::TopN(_), [child]) => return Some(child.rows()),
            (_, [child]) => plan = child,
            (PhysicalPlan::IndexLookUp(node), _) if node.limit.is_some() => {
                return Some(node.index_scan.base.rows);
            }
            _ => return None,
        }
    }
}

/// Whether no operator needs all of its input before it returns a row.
fn stops_early(plan: &PhysicalPlan) -> bool {
    match plan {
        PhysicalPlan::Sort(_) | PhysicalPlan::HashAgg(_) | PhysicalPlan::Window(_) => false,
        PhysicalPlan::TopN(node) if node.presorted == 0 => false,
        _ => plan.children().into_iter().all(|child| deeper(|| stops_early(child))),
    }
}

/// Makes the order of a plain query of `table` unique by appending the primary key, and returns its columns.
fn complete_order(query: &mut ast::Query, table: &TableInfo) -> Option<Vec<ColumnName>> {
    let select =
        query.as_select().filter(|own| !own.distinct && own.group_by.is_empty() && own.having.is_none())?;
    let is_table =
        matches!(&select.from[..], [TableRef::Table(factor)] if table.name.matches(&factor.name.name));
    let (key, descending) =
        (table.primary_key_columns(), query.order_by.first().is_some_and(|item| item.descending));
    if !is_table || query.with.is_some() || key.is_empty() {
        return None;
    }
    let mut names = Vec::new();
    for item in &query.order_by {
        match &item.expr {
            Expr::Column(name) if item.descending == descending => names.push(name.clone()),
            _ => return None,
        }
    }
    let missing = key.iter().filter(|column| !names.iter().any(|name| column.name.matches(&name.name)));
    let missing: Vec<_> = missing.map(|column| ColumnName::bare(column.name.as_str())).collect();
    names.extend(missing);
    let is_comparable = |name: &ColumnName| {
        let is_alias = |item: &SelectItem| matches!(item, SelectItem::Expr { alias: Some(alias), .. } if alias.eq_ignore_case(&name.name));
        // These are sorted by their numbers, but compared as text.
        let column = table.public_column(&name.name);
        column.is_some_and(|column| !matches!(column.field_type.code, TypeCode::Enum | TypeCode::Set))
            && !select.items.iter().any(is_alias)
    };
    if !names.iter().all(is_comparable) {
        return None;
    }
    query.order_by =
        names.iter().map(|name| ast::OrderItem { expr: Expr::Column(name.clone()), descending }).collect();
    Some(names)
}
