//! The queries of the views that might answer a statement. They are guesses from its syntax, which the planner checks.

use tidewater_parser::ast::{
    BinaryOp, Expr, Literal, Query, QueryBody, Select, SelectItem, SourceText, Statement, TableRef,
};
use tidewater_types::deeper;

use crate::rewrite::syntax::{Test, columns};

pub(super) struct Candidate {
    pub select: String,
    /// Whether it keeps the statement's comparisons with values.
    pub has_values: bool,
}

/// Returns the more general view first. It groups by what the statement compares with values, since other executions
/// have other values.
pub(super) fn of(statement: &Statement, database: Option<&str>) -> Vec<Candidate> {
    let Statement::Query(query) = statement else { return Vec::new() };
    let Some(select) = query.as_select().filter(|_| query.with.is_none()) else { return Vec::new() };
    let (mut aggregates, mut conditions) = (Vec::new(), Vec::new());
    let ordered = query.order_by.iter().map(|item| &item.expr);
    for expr in select.items.iter().filter_map(expr_of).chain(&select.having).chain(ordered) {
        find_aggregates(expr, &mut aggregates);
    }
    if aggregates.is_empty() && select.group_by.is_empty() {
        return Vec::new();
    }
    select.selection.iter().for_each(|all| split_conditions(all, &mut conditions));
    let mut from = select.from.clone();
    from.iter_mut().for_each(|table| qualify(table, database));
    let keys: Vec<&Expr> = select.group_by.iter().map(|key| group_key(select, key)).collect();
    let (mut finer, mut fixed) = (keys.clone(), Vec::new());
    for condition in &conditions {
        match compared_with_values(condition) {
            Some(subject) if finer.contains(&subject) => {}
            Some(subject) => finer.push(subject),
            None => fixed.push(*condition),
        }
    }
    let mut found = vec![Candidate { select: text(&from, &finer, &aggregates, &fixed), has_values: false }];
    if finer.len() > keys.len() {
        found.push(Candidate { select: text(&from, &keys, &aggregates, &conditions), has_values: true });
    }
    found
}

fn text(from: &[TableRef], keys: &[&Expr], aggregates: &[&Expr], conditions: &[&Expr]) -> String {
    let mut names: Vec<String> = Vec::new();
    let mut item = |(at, expr): (usize, &&Expr)| {
        let name = match expr {
            Expr::Column(column) if !names.contains(&column.name.lower()) => column.name.lower(),
            Expr::Aggregate(_) => format!("aggregate_{}", at + 1),
            _ => format!("key_{}", at + 1),
        };
        names.push(name.clone());
        SelectItem::Expr {
            expr: (*expr).clone(),
            alias: Some(name.as_str().into()),
            text: SourceText::default(),
        }
    };
    let select = Select {
        hints: Vec::new(),
        distinct: false,
        modifiers: Default::default(),
        items: keys.iter().enumerate().chain(aggregates.iter().enumerate()).map(&mut item).collect(),
        from: from.to_vec(),
        selection: conjunction(conditions),
        group_by: (1..=keys.len()).map(|position| Expr::Literal(Literal::Int(position as i64))).collect(),
        rollup: false,
        having: None,
        windows: Vec::new(),
    };
    Statement::Query(Box::new(Query::of(QueryBody::Select(Box::new(select))))).to_string()
}

fn conjunction(conditions: &[&Expr]) -> Option<Expr> {
    match conditions {
        [] => None,
        [only] => Some((*only).clone()),
        _ => {
            let (left, right) = conditions.split_at(conditions.len() / 2);
            Some(Expr::Binary {
                left: conjunction(left)?.into(),
                op: BinaryOp::And,
                right: conjunction(right)?.into(),
            })
        }
    }
}

fn split_conditions<'e>(expr: &'e Expr, found: &mut Vec<&'e Expr>) {
    match expr {
        Expr::Binary { left, op: BinaryOp::And, right } => {
            [left, right].into_iter().for_each(|side| deeper(|| split_conditions(side, found)));
        }
        other => found.push(other),
    }
}

fn compared_with_values(condition: &Expr) -> Option<&Expr> {
    let has_values = |test: &Test<'_>| test.values().into_iter().all(|value| columns(value).is_empty());
    let mut readings = Test::readings(condition).into_iter();
    readings
        .find(|(subject, test)| !columns(subject).is_empty() && has_values(test))
        .map(|(subject, _)| subject)
}

fn find_aggregates<'e>(expr: &'e Expr, found: &mut Vec<&'e Expr>) {
    match expr {
        Expr::Aggregate(_) if found.contains(&expr) => {}
        Expr::Aggregate(_) => found.push(expr),
        _ => expr.children().into_iter().for_each(|child| deeper(|| find_aggregates(child, found))),
    }
}

/// Replaces a position or an alias by the expression of its item.
fn group_key<'e>(select: &'e Select, key: &'e Expr) -> &'e Expr {
    let item = match key {
        Expr::Literal(Literal::Int(position)) => {
            select.items.iter().zip(1..).find(|(_, at)| at == position).map(|(item, _)| item)
        }
        Expr::Column(column) if column.table.is_none() => select.items.iter().find(
            |item| matches!(item, SelectItem::Expr { alias: Some(alias), .. } if column.name.eq_ignore_case(alias)),
        ),
        _ => None,
    };
    item.and_then(expr_of).unwrap_or(key)
}

fn expr_of(item: &SelectItem) -> Option<&Expr> {
    if let SelectItem::Expr { expr, .. } = item { Some(expr) } else { None }
}

fn qualify(table: &mut TableRef, database: Option<&str>) {
    match table {
        TableRef::Table(factor) if factor.name.schema.is_none() => {
            factor.name.schema = database.map(Into::into)
        }
        TableRef::Join(join) => {
            deeper(|| qualify(&mut join.left, database));
            deeper(|| qualify(&mut join.right, database));
        }
        _ => {}
    }
}
