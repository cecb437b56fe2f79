//! Walks over the tables, expressions and hints of a statement, always in the same order: a block's hints come before
//! all blocks within it.

use crate::ast::{
    Assignment, Expr, Hint, InsertSource, JoinConstraint, OrderItem, Query, QueryBody, SelectItem, Statement,
    TableFactor, TableRef, With,
};
use tidewater_types::deeper;

/// What a walk meets.
pub trait Visitor {
    /// The hints behind the first word of a query or statement.
    fn hints(&mut self, _hints: &mut Vec<Hint>) {}

    /// What a SELECT gives.
    fn items(&mut self, _items: &mut Vec<SelectItem>) {}

    /// A table, unless it is one of WITH.
    fn table(&mut self, _table: &mut TableFactor) {}

    /// An expression; those within it come next.
    fn expression(&mut self, _expr: &Expr) {}

    /// May replace an expression, before [`Self::expression`] sees it.
    #[doc(hidden)]
    fn rewrite_expression(&mut self, _expr: &mut Expr) {}

    /// May replace a query, before its parts are visited.
    #[doc(hidden)]
    fn rewrite_query(&mut self, _query: &mut Query) {}
}

/// Gives all tables their database.
pub fn qualify(statement: &mut Statement, home: &str) {
    struct Qualify<'a>(&'a str);
    impl Visitor for Qualify<'_> {
        fn table(&mut self, table: &mut TableFactor) {
            if table.name.schema.is_none() && !self.0.is_empty() {
                table.name.schema = Some(self.0.into());
            }
        }
    }
    walk(statement, &mut Qualify(home));
}

/// Shows a statement that reads or writes rows to a visitor, without the `VALUES`, assignments and `ORDER BY` of a
/// write.
pub fn walk(statement: &mut Statement, visitor: &mut dyn Visitor) {
    walk_statement(statement, &mut Vec::new(), visitor);
}

/// [`walk`], followed by the expressions that it omits. That function cannot include them, because the digests and
/// hints of stored bindings depend on what it visits.
#[doc(hidden)]
pub fn walk_all(statement: &mut Statement, visitor: &mut dyn Visitor) {
    let mut common = Vec::new();
    walk_statement(statement, &mut common, visitor);
    let (rows, assignments, order): (&mut [Vec<Expr>], &mut [Assignment], &mut [OrderItem]) = match statement
    {
        Statement::Insert(insert) => match &mut insert.source {
            InsertSource::Values(rows) => (rows, &mut insert.on_duplicate, &mut []),
            InsertSource::Query(_) => (&mut [], &mut insert.on_duplicate, &mut []),
        },
        Statement::Update(update) => (&mut [], &mut update.assignments, &mut update.order_by),
        Statement::Delete(delete) => (&mut [], &mut [], &mut delete.order_by),
        _ => return,
    };
    let assigned = assignments.iter_mut().map(|assignment| &mut assignment.value);
    let keys = order.iter_mut().map(|item| &mut item.expr);
    for value in rows.iter_mut().flatten().chain(assigned).chain(keys) {
        walk_condition(Some(value), &mut common, visitor);
    }
}

fn walk_statement(statement: &mut Statement, common: &mut Vec<String>, visitor: &mut dyn Visitor) {
    match statement {
        Statement::Query(query) => walk_query(query, common, visitor),
        Statement::Insert(insert) => {
            visitor.hints(&mut insert.hints);
            let mut table = TableFactor::new(insert.table.clone());
            visitor.table(&mut table);
            insert.table = table.name;
            if let InsertSource::Query(query) = &mut insert.source {
                walk_query(query, common, visitor);
            }
        }
        Statement::Update(update) => {
            visitor.hints(&mut update.hints);
            walk_with(update.with.as_mut(), common, visitor);
            walk_tables(&mut update.tables, common, visitor);
            walk_condition(update.selection.as_mut(), common, visitor);
        }
        Statement::Delete(delete) => {
            visitor.hints(&mut delete.hints);
            walk_with(delete.with.as_mut(), common, visitor);
            walk_tables(&mut delete.from, common, visitor);
            walk_condition(delete.selection.as_mut(), common, visitor);
        }
        _ => {}
    }
}

/// `common` are the names of the tables of WITH that are in sight.
fn walk_query(query: &mut Query, common: &mut Vec<String>, visitor: &mut dyn Visitor) {
    let in_sight = common.len();
    visitor.rewrite_query(query);
    deeper(|| walk_body(&mut query.body, query.with.as_mut(), common, visitor));
    query.order_by.iter_mut().for_each(|item| walk_condition(Some(&mut item.expr), common, visitor));
    common.truncate(in_sight);
}

fn walk_with(with: Option<&mut With>, common: &mut Vec<String>, visitor: &mut dyn Visitor) {
    let Some(With { recursive, tables }) = with else { return };
    for table in tables {
        if *recursive {
            common.push(table.name.lower());
        }
        walk_query(&mut table.query, common, visitor);
        if !*recursive {
            common.push(table.name.lower());
        }
    }
}

fn walk_body(
    body: &mut QueryBody,
    with: Option<&mut With>,
    common: &mut Vec<String>,
    visitor: &mut dyn Visitor,
) {
    if let QueryBody::Select(select) = body {
        visitor.hints(&mut select.hints);
    }
    walk_with(with, common, visitor);
    match body {
        QueryBody::Select(select) => {
            visitor.items(&mut select.items);
            for item in &mut select.items {
                if let SelectItem::Expr { expr, .. } = item {
                    walk_condition(Some(expr), common, visitor);
                }
            }
            walk_tables(&mut select.from, common, visitor);
            let conditions = [&mut select.selection, &mut select.having].into_iter().flatten();
            conditions
                .chain(&mut select.group_by)
                .for_each(|expr| walk_condition(Some(expr), common, visitor));
            for window in &mut select.windows {
                let order = window.spec.order_by.iter_mut().map(|item| &mut item.expr);
                for key in window.spec.partition_by.iter_mut().chain(order) {
                    walk_condition(Some(key), common, visitor);
                }
            }
        }
        QueryBody::Table(name) => {
            let mut table = TableFactor::new(name.clone());
            walk_table(&mut table, common, visitor);
            *name = table.name;
        }
        QueryBody::Values(rows) => {
            rows.iter_mut().flatten().for_each(|value| walk_condition(Some(value), common, visitor));
        }
        QueryBody::SetOperation(operation) => {
            deeper(|| walk_body(&mut operation.first, None, common, visitor));
            for operand in &mut operation.rest {
                deeper(|| walk_body(&mut operand.body, None, common, visitor));
            }
        }
        QueryBody::Query(query) => walk_query(query, common, visitor),
    }
}

fn walk_table(table: &mut TableFactor, common: &[String], visitor: &mut dyn Visitor) {
    if table.name.schema.is_some() || !common.contains(&table.name.name.lower()) {
        visitor.table(table);
    }
}

fn walk_tables(tables: &mut [TableRef], common: &mut Vec<String>, visitor: &mut dyn Visitor) {
    for table in tables {
        match table {
            TableRef::Table(factor) => {
                walk_table(factor, common, visitor);
                walk_condition(factor.as_of.as_mut(), common, visitor);
            }
            TableRef::Derived(derived) => walk_query(&mut derived.query, common, visitor),
            TableRef::Json(table) => walk_condition(Some(&mut table.document), common, visitor),
            TableRef::Join(join) => {
                deeper(|| walk_tables(std::slice::from_mut(&mut join.left), common, visitor));
                deeper(|| walk_tables(std::slice::from_mut(&mut join.right), common, visitor));
                if let Some(JoinConstraint::On(condition)) = &mut join.constraint {
                    walk_condition(Some(condition), common, visitor);
                }
            }
        }
    }
}

fn walk_condition(condition: Option<&mut Expr>, common: &mut Vec<String>, visitor: &mut dyn Visitor) {
    let Some(condition) = condition else { return };
    visitor.rewrite_expression(condition);
    visitor.expression(condition);
    if let Expr::Exists(query)
    | Expr::Subquery(query)
    | Expr::InSubquery { query, .. }
    | Expr::Quantified { query, .. } = condition
    {
        walk_query(query, common, visitor);
    }
    deeper(|| {
        condition.children_mut().into_iter().for_each(|child| walk_condition(Some(child), common, visitor))
    });
}
