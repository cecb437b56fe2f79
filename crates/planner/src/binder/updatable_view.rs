//! Mergeable views: each of their rows is one row of each table below, so statements can write and lock through them.

use tidewater_catalog::{TableInfo, ViewInfo};
use tidewater_expr::Expr;
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_types::deeper;

use super::aggregate::find_aggregates;
use super::window::has_window;
use super::{Binder, Bound};
use crate::PlanError;
use crate::logical::Logical;

/// `ALGORITHM = TEMPTABLE`, as the catalog numbers it.
const TEMPTABLE: u8 = 2;

impl Binder<'_> {
    /// Binds the query of a mergeable view. Its tables are noted as sources, and its plan returns all of their columns.
    pub(super) fn bind_merged_view(
        &mut self,
        view: &ViewInfo,
        query: &ast::Query,
    ) -> Result<Bound, PlanError> {
        let noted = self.sources.len();
        let query = self.without_unchecked_filter(view, unparenthesized(query));
        let mut bound = self.bind_query_with_tables(&query)?;
        let mut list = &mut bound.plan;
        let (child, exprs, schema) = loop {
            list = match list {
                Logical::Sort { child, .. } => child,
                Logical::With(with) => &mut with.child,
                Logical::Projection { child, exprs, schema } => break (child, exprs, schema),
                _ => return Err(crate::optimizer::internal("a view without a select list")),
            };
        };
        // A row is written whole, whatever the view shows of it.
        let shown: std::collections::BTreeSet<_> = schema.iter().map(|column| column.unique_id).collect();
        for column in child.schema().into_iter().filter(|column| !shown.contains(&column.unique_id)) {
            exprs.push(Expr::Column(column.clone()));
            schema.push(column);
        }
        if view.check_kind().is_some() {
            self.sources[noted..].iter_mut().for_each(|note| note.check.add_filters(view, child));
        }
        Ok(bound)
    }
}

/// Whether a view's own query lets statements write through it. The views below it may not.
pub fn is_updatable(view: &TableInfo) -> bool {
    let Some(view) = &view.view else { return false };
    matches!(parse_view(view), Some(ast::Statement::Query(query)) if is_mergeable(view, &query))
}

/// Parses the query of a view, as one block if only parentheses keep it from being mergeable.
pub(super) fn parse_view(view: &ViewInfo) -> Option<ast::Statement> {
    let mut statement = parse_one(&view.select, &ParserOptions::default()).ok()?.statement;
    if let ast::Statement::Query(query) = &mut statement
        && let Some(block) = as_one_block(query)
    {
        **query = block;
    }
    Some(statement)
}

/// Moves the clauses of `WITH .. (SELECT ..) ORDER BY ..` into the parentheses.
fn as_one_block(query: &ast::Query) -> Option<ast::Query> {
    let outer = unparenthesized(query);
    let ast::QueryBody::Query(inner) = &outer.body else { return None };
    let inner = unparenthesized(inner);
    let fits = outer.limit.is_none()
        && outer.locks.is_empty()
        && inner.with.is_none()
        && inner.locks.is_empty()
        && (outer.order_by.is_empty() || inner.order_by.is_empty());
    (fits && is_mergeable_query(inner)).then(|| {
        let mut block = inner.clone();
        block.with.clone_from(&outer.with);
        block.order_by.extend_from_slice(&outer.order_by);
        block
    })
}

pub(super) fn is_mergeable(view: &ViewInfo, query: &ast::Query) -> bool {
    view.algorithm != TEMPTABLE && is_mergeable_query(query)
}

pub(super) fn is_mergeable_query(query: &ast::Query) -> bool {
    let query = unparenthesized(query);
    query.limit.is_none()
        && match &query.body {
            ast::QueryBody::Select(select) => {
                !select.from.is_empty()
                    && !select.distinct
                    && select.group_by.is_empty()
                    && select.having.is_none()
                    && select.windows.is_empty()
                    && keeps_rows(select)
            }
            body => matches!(body, ast::QueryBody::Table(_)),
        }
}

/// The query inside parentheses that have no clauses of their own.
pub(super) fn unparenthesized(mut query: &ast::Query) -> &ast::Query {
    while let ast::Query { with: None, body: ast::QueryBody::Query(inner), limit: None, .. } = query
        && query.order_by.is_empty()
        && query.locks.is_empty()
    {
        query = inner;
    }
    query
}

/// Whether a member of FROM contains a LEFT or RIGHT JOIN, outside its derived tables.
pub fn has_outer_join(table: &ast::TableRef) -> bool {
    let ast::TableRef::Join(join) = table else { return false };
    matches!(join.kind, ast::JoinKind::Left | ast::JoinKind::Right)
        || deeper(|| has_outer_join(&join.left) || has_outer_join(&join.right))
}

/// Whether no value of the select list is made of several rows.
fn keeps_rows(select: &ast::Select) -> bool {
    select.items.iter().all(|item| {
        let ast::SelectItem::Expr { expr, .. } = item else { return true };
        let mut aggregates = Vec::new();
        find_aggregates(expr, &mut aggregates);
        aggregates.is_empty() && !has_window(expr)
    })
}
