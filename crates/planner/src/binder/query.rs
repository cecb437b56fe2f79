//! Whole queries: WITH, the body, and the clauses behind it.

use tidewater_expr::Expr;
use tidewater_parser::ast;
use tidewater_plan::SortItem;
use tidewater_types::Datum;

use super::common_table::Mentions;
use super::{Binder, Env, Scope, ScopeColumn};
use crate::PlanError;
use crate::logical::Logical;

/// The number that a parameter of `LIMIT` stands for.
pub(crate) fn limit_value(value: &Datum) -> Option<u64> {
    match value {
        Datum::Int(value) => u64::try_from(*value).ok(),
        Datum::UInt(value) => Some(*value),
        Datum::Null => Some(0),
        Datum::Bytes(text) => String::from_utf8_lossy(text).trim().parse().ok(),
        _ => None,
    }
}

/// A bound query.
pub(crate) struct Bound {
    /// The plan; its schema may have more columns than asked for.
    pub(crate) plan: Logical,
    /// The columns of the result, in order.
    pub(crate) columns: Vec<ScopeColumn>,
}

impl Binder<'_> {
    /// A query, in the scopes in sight.
    pub(crate) fn bind_query(&mut self, query: &ast::Query) -> Result<Bound, PlanError> {
        // A derived table, view or common table has one set of rows, whatever it calls.
        let calls_volatile = self.calls_volatile.get();
        let subquery_reads = self.subquery_reads.take();
        let bound = self.bind_nested_query(query);
        self.subquery_reads = subquery_reads;
        self.calls_volatile.set(calls_volatile);
        bound
    }

    /// Binds a query whose calls count as those of the query around it.
    pub(super) fn bind_nested_query(&mut self, query: &ast::Query) -> Result<Bound, PlanError> {
        if query.into.is_some() && self.depth > 0 {
            return Err(PlanError::WrongUsage("INTO", "subquery"));
        }
        // A statement writes to no table of its derived tables, common tables and subqueries.
        let writing = std::mem::take(&mut self.writing);
        let is_computing = std::mem::take(&mut self.is_computing);
        let bound = self.bind_query_with_tables(query);
        (self.writing, self.is_computing) = (writing, is_computing);
        bound
    }

    /// Binds a subquery or an operand of a set operation. Without LIMIT, MySQL only resolves the names of its ORDER BY.
    pub(super) fn bind_unordered_query(&mut self, query: &ast::Query) -> Result<Bound, PlanError> {
        let around = self.unused_orders.len();
        if query.limit.is_none() && !query.order_by.is_empty() {
            self.unused_orders.push(query.order_by.as_ptr());
        }
        let bound = self.deeper(|binder| binder.bind_nested_query(query));
        self.unused_orders.truncate(around);
        bound
    }

    /// Binds an operand of a set operation.
    pub(super) fn bind_operand(&mut self, body: &ast::QueryBody) -> Result<Bound, PlanError> {
        match body {
            ast::QueryBody::Query(query) => self.bind_unordered_query(query),
            other => self.bind_body(other),
        }
    }

    pub(super) fn bind_query_with_tables(&mut self, query: &ast::Query) -> Result<Bound, PlanError> {
        let Some(with) = &query.with else { return self.bind_query_inside(query) };
        let in_sight = self.common_table_count();
        self.push_common_tables(with, &Mentions::in_query(query))?;
        let bound = self.bind_query_inside(query);
        self.finish_common_tables(in_sight, bound)
    }

    fn bind_query_inside(&mut self, query: &ast::Query) -> Result<Bound, PlanError> {
        if let Some(query) = super::locking::with_locks_on_last_block(query) {
            return self.bind_query_inside(&query);
        }
        let mut bound = match without_parentheses(&query.body) {
            ast::QueryBody::Table(name) => {
                let bound = self.bind_select(&select_all(name), &query.order_by, &query.locks)?;
                return self.bind_limit(bound, query.limit.as_ref());
            }
            ast::QueryBody::Select(select) => {
                let mut bound = self.bind_select(select, &query.order_by, &query.locks)?;
                let shows_order = query.limit.is_some() || self.depth == 0;
                if select.distinct && query.order_by.is_empty() && shows_order {
                    self.keep_derived_order(&mut bound.plan)?;
                }
                return self.bind_limit(bound, query.limit.as_ref());
            }
            body => self.bind_body(body)?,
        };
        if !query.order_by.is_empty() {
            self.check_global_order(query)?;
            bound = self.sort_output(bound, &query.order_by)?;
        }
        self.bind_limit(bound, query.limit.as_ref())
    }

    /// A body without clauses behind it.
    pub(super) fn bind_body(&mut self, body: &ast::QueryBody) -> Result<Bound, PlanError> {
        match body {
            ast::QueryBody::Select(select) => self.bind_select(select, &[], &[]),
            ast::QueryBody::Query(query) => self.deeper(|binder| binder.bind_nested_query(query)),
            ast::QueryBody::SetOperation(set) => self.bind_set_operation(set),
            ast::QueryBody::Values(rows) => self.bind_values_rows(rows),
            ast::QueryBody::Table(name) => self.bind_select(&select_all(name), &[], &[]),
        }
    }

    /// VALUES ROW(..), ROW(..): columns are called column_0, column_1, ..
    fn bind_values_rows(&mut self, rows: &[Vec<ast::Expr>]) -> Result<Bound, PlanError> {
        if rows.iter().any(Vec::is_empty) {
            return Err(PlanError::Sql(super::errors::EMPTY_VALUES_ROW.with(&[])));
        }
        if let Some(row) = rows.iter().position(|row| row.len() != rows[0].len()) {
            return Err(PlanError::ValueCount { row: row + 1 });
        }
        if rows.iter().flatten().any(|value| matches!(value, ast::Expr::Default(None))) {
            return Err(PlanError::Sql(super::errors::DEFAULT_IN_VALUES.with(&[])));
        }
        if let Some(bound) = self.constant_rows(rows.iter().map(Vec::as_slice))? {
            return Ok(bound);
        }
        let mut operands = Vec::new();
        for row in rows {
            let mut env = Env::empty("field list");
            let mut exprs = Vec::new();
            for value in row {
                exprs.push(self.bind_expr(&mut env, value)?);
            }
            let columns: Vec<ScopeColumn> = exprs
                .iter()
                .enumerate()
                .map(|(position, expr)| {
                    ScopeColumn::computed(self.column_for(expr), format!("column_{position}"))
                })
                .collect();
            let schema = columns.iter().map(|column| column.column.clone()).collect();
            operands.push(Bound {
                plan: Logical::Projection { child: Box::new(env.plan), exprs, schema },
                columns,
            });
        }
        self.union_all(operands)
    }

    /// ORDER BY over a set operation sees the output's names only.
    pub(super) fn sort_output(
        &mut self,
        bound: Bound,
        order_by: &[ast::OrderItem],
    ) -> Result<Bound, PlanError> {
        let mut env = Env::empty("order clause");
        env.scope = Scope { columns: bound.columns.clone() }.into();
        env.plan = bound.plan;
        let mut by = Vec::new();
        for item in order_by {
            let expr = match position_of(&item.expr) {
                Some(position) => output_at(&bound.columns, position, "order clause")?,
                None => self.bind_expr(&mut env, &item.expr)?,
            };
            by.push(SortItem { expr, desc: item.descending });
        }
        Ok(Bound { plan: Logical::Sort { child: Box::new(env.plan), by }, columns: bound.columns })
    }

    pub(super) fn bind_limit(
        &mut self,
        bound: Bound,
        limit: Option<&ast::Limit>,
    ) -> Result<Bound, PlanError> {
        let Some(limit) = limit else {
            return Ok(bound);
        };
        let count = self.limit_number(&limit.count)?;
        let offset = limit.offset.as_ref().map_or(Ok(0), |offset| self.limit_number(offset))?;
        let plan = Logical::Limit { child: Box::new(bound.plan), offset, count };
        Ok(Bound { plan, columns: bound.columns })
    }

    /// A number of LIMIT: a literal or a parameter.
    pub(super) fn limit_number(&mut self, expr: &ast::Expr) -> Result<u64, PlanError> {
        let bad = || PlanError::UndeclaredParameter("LIMIT".to_owned());
        if let Some(template) = &mut self.template {
            template.note_limit(expr, self.cx.eval);
        }
        match expr {
            ast::Expr::Literal(ast::Literal::Int(value)) => u64::try_from(*value).map_err(|_| bad()),
            ast::Expr::Literal(ast::Literal::UInt(value)) => Ok(*value),
            ast::Expr::Parameter(index) => {
                self.cacheable &= self.template.is_some() || self.has_fixed_values;
                // PREPARE has no values, and asks only for the columns of the result.
                self.cx.eval.params.get(*index).map_or(Some(u64::MAX), limit_value).ok_or_else(bad)
            }
            _ => Err(bad()),
        }
    }
}

/// What `TABLE name` stands for.
fn select_all(name: &ast::ObjectName) -> ast::Select {
    ast::Select {
        items: vec![ast::SelectItem::Wildcard],
        from: vec![ast::TableRef::Table(Box::new(ast::TableFactor::new(name.clone())))],
        ..ast::Select::default()
    }
}

/// `(SELECT ..) ORDER BY ..` is one block: its order may use all that the SELECT has, not only what it shows.
pub(super) fn without_parentheses(mut body: &ast::QueryBody) -> &ast::QueryBody {
    while let ast::QueryBody::Query(query) = body
        && let ast::Query { with: None, body: inner, order_by, limit: None, locks, into: None } = &**query
        && order_by.is_empty()
        && locks.is_empty()
    {
        body = inner;
    }
    body
}

/// `ORDER BY 2`: the position an integer literal means.
pub(super) fn position_of(expr: &ast::Expr) -> Option<i64> {
    match expr {
        ast::Expr::Literal(ast::Literal::Int(position)) => Some(*position),
        _ => None,
    }
}

/// The output column at a position counted from 1.
pub(super) fn output_at(
    columns: &[ScopeColumn],
    position: i64,
    clause: &'static str,
) -> Result<Expr, PlanError> {
    Ok(Expr::Column(at_position(columns, position, clause)?.column.clone()))
}

/// The item at a position counted from 1.
pub(super) fn at_position<'i, T>(
    items: &'i [T],
    position: i64,
    clause: &'static str,
) -> Result<&'i T, PlanError> {
    usize::try_from(position)
        .ok()
        .and_then(|position| items.get(position.checked_sub(1)?))
        .ok_or_else(|| PlanError::UnknownColumn { column: position.to_string(), clause })
}

impl Env<'_> {
    /// Nothing in sight, over one row without columns.
    pub(crate) fn empty(clause: &'static str) -> Self {
        Env {
            scope: Scope::default().into(),
            scope_of_subqueries: None,
            aliases_of_subqueries: None,
            plan: Logical::Dual { rows: 1, schema: Vec::new() },
            clause,
            aggregates: None,
            added_aggregates: None,
            aliases: &[],
            alias_first: false,
            windows: Vec::new(),
            rollup: None,
            new_row: None,
        }
    }
}
