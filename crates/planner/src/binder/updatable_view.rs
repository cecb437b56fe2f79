//! UPDATE and DELETE through a view, each of whose rows is one row of the tables below it.

use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_expr::Expr;
use tidewater_parser::{ParserOptions, ast, parse_one};

use super::aggregate::find_aggregates;
use super::insertable_view::plain_select;
use super::window::has_window;
use super::{Binder, Bound};
use crate::PlanError;
use crate::expr_tools::covered_by;
use crate::logical::Logical;

/// `ALGORITHM = TEMPTABLE`, as the catalog numbers it.
const TEMPTABLE: u8 = 2;

impl Binder<'_> {
    /// The view's query. If it is updatable its tables are noted as written, and its plan gives all of their columns.
    pub(super) fn bind_written_view(
        &mut self,
        database: &str,
        info: &TableInfo,
        query: &ast::Query,
    ) -> Result<Bound, PlanError> {
        let Some((view, select)) = info.view.as_ref().zip(updatable_select(info, query)) else {
            return self.bind_query(query);
        };
        let noted = self.sources.len();
        let mut bound = self.bind_select(select, &query.order_by, &[])?;
        let list = match &mut bound.plan {
            Logical::Sort { child, .. } => &mut **child,
            list => list,
        };
        let shown = list.column_ids();
        let Logical::Projection { child, exprs, schema } = list else {
            return Err(crate::optimizer::internal("a view without a select list"));
        };
        // A row is written whole, whatever the view shows of it.
        for column in child.schema().into_iter().filter(|column| !shown.contains(&column.unique_id)) {
            exprs.push(Expr::Column(column.clone()));
            schema.push(column);
        }
        if view.check_kind().is_some() {
            let name: Arc<str> = format!("{database}.{}", info.name).into();
            let conditions = conditions_of(child, view.check_cascades());
            for note in &mut self.sources[noted..] {
                let own = note.columns.iter().flatten().copied().collect();
                for condition in &conditions {
                    if !covered_by(condition, &own) || condition.is_correlated() {
                        continue;
                    }
                    let over_row = (*condition).clone().map_columns(&mut |mut column| {
                        column.index =
                            note.columns.iter().position(|id| *id == Some(column.unique_id)).unwrap_or(0);
                        Expr::Column(column)
                    });
                    note.view_checks.push((Arc::clone(&name), over_row));
                }
            }
        }
        Ok(bound)
    }
}

/// The filters below a view's select list; those of the views that it reads only if its check cascades.
fn conditions_of(plan: &Logical, cascades: bool) -> Vec<&Expr> {
    let (mut found, mut left) = (Vec::new(), vec![plan]);
    while let Some(node) = left.pop() {
        match node {
            Logical::Projection { .. } if !cascades => continue,
            Logical::Selection { conditions, .. } => found.extend(conditions),
            _ => {}
        }
        left.extend(node.children());
    }
    found
}

/// Whether a view's own query lets statements write through it. The views below it may not.
pub fn is_updatable(view: &TableInfo) -> bool {
    let parsed = view.view.as_ref().and_then(|own| parse_one(&own.select, &ParserOptions::default()).ok());
    let Some(ast::Statement::Query(query)) = parsed.map(|parsed| parsed.statement) else { return false };
    updatable_select(view, &query).is_some_and(|select| !select.from.is_empty())
}

fn updatable_select<'q>(view: &TableInfo, query: &'q ast::Query) -> Option<&'q ast::Select> {
    view.view.as_ref().filter(|view| view.algorithm != TEMPTABLE)?;
    plain_select(query).filter(|select| keeps_rows(select))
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
