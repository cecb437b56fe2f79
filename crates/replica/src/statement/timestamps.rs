//! Writes out what `explicit_defaults_for_timestamp = OFF` implies, since this server always has it on.
//!
//! A TIMESTAMP column is then NOT NULL unless it is declared NULL. Without a default, the first one in the table gets
//! the current time on insert and update, and the others get zero.

use tidewater_binlog_client::QueryEvent;
use tidewater_catalog::{DefaultValue, InfoSchema, TableInfo};
use tidewater_parser::ast::{
    AlterAction, ColumnDef, ColumnOption, ColumnPosition, Expr, Literal, Statement, StringLiteral, TypeName,
};
use tidewater_types::{SqlError, TypeCode};

use super::local::Local;
use crate::failure::fatal;
use crate::run::Context;

pub(super) fn make_explicit(
    cx: &Context,
    schema: &InfoSchema,
    query: &QueryEvent,
    local: &mut Local,
) -> Result<(), SqlError> {
    // MySQL logs the setting whenever it matters.
    let unlogged = !query.is_mariadb || cx.source().has_explicit_timestamp_defaults;
    if query.explicit_timestamp_defaults.unwrap_or(unlogged) {
        return Ok(());
    }
    let table = match &local.statement {
        Statement::AlterTable(alter) => local.table(schema, &alter.table),
        _ => None,
    };
    let defined: Vec<String> = local.columns().iter().map(|(column, _)| column.name.lower()).collect();
    let first = match table {
        Some(table) => first_after(table, local.actions()),
        None => local
            .columns()
            .iter()
            .find(|(column, _)| is_timestamp(column))
            .map(|(column, _)| column.name.lower()),
    };
    let untouched =
        first.as_ref().filter(|name| !defined.contains(name)).and_then(|name| table?.column(name));
    if let Some(column) = untouched.filter(|column| {
        column.field_type.is_not_null()
            && !(column.is_generated() || column.is_on_update_now())
            && matches!(column.default(), DefaultValue::Missing)
    }) {
        return Err(fatal(format!(
            "with explicit_defaults_for_timestamp = OFF, the source has also changed the column '{}'",
            column.name
        )));
    }
    let mut columns: Vec<&mut ColumnDef> = Vec::new();
    match &mut local.statement {
        Statement::CreateTable(create) => columns.extend(&mut create.columns),
        Statement::AlterTable(alter) => alter.actions.iter_mut().for_each(|action| match action {
            AlterAction::AddColumn { column, .. }
            | AlterAction::ModifyColumn { column, .. }
            | AlterAction::ChangeColumn { column, .. } => columns.push(column),
            AlterAction::AddColumns { columns: added, .. } => columns.extend(added),
            _ => {}
        }),
        _ => {}
    }
    columns.retain(|column| is_timestamp(column) && !column.options.contains(&ColumnOption::Null));
    if !columns.is_empty() {
        columns.into_iter().for_each(|column| complete(column, first.as_deref(), query));
        local.print();
    }
    Ok(())
}

fn is_timestamp(column: &ColumnDef) -> bool {
    column.data_type.name == TypeName::Timestamp
}

fn complete(column: &mut ColumnDef, first: Option<&str>, query: &QueryEvent) {
    let has = |is_kind: fn(&ColumnOption) -> bool| column.options.iter().any(is_kind);
    let is_generated = has(|option| matches!(option, ColumnOption::Generated { .. }));
    let has_default = has(|option| matches!(option, ColumnOption::Default { .. }));
    let has_on_update = has(|option| matches!(option, ColumnOption::OnUpdate(_)));
    if !(column.options.contains(&ColumnOption::NotNull) || (is_generated && query.is_mariadb)) {
        column.options.push(ColumnOption::NotNull);
    }
    if is_generated || has_default {
        return;
    }
    let mut value = Expr::Literal(Literal::String(StringLiteral::new("0000-00-00 00:00:00")));
    if !has_on_update && first.is_some_and(|first| column.name.eq_ignore_case(first)) {
        let digits = column.data_type.length.filter(|digits| *digits > 0);
        value = Expr::call(
            "now",
            digits.iter().map(|digits| Expr::Literal(Literal::Int((*digits).into()))).collect(),
        );
        column.options.push(ColumnOption::OnUpdate(value.clone()));
    }
    column.options.push(ColumnOption::Default { value, parenthesised: false });
}

/// Returns the name, in lower case, of the first TIMESTAMP column that the table has after the actions.
fn first_after(table: &TableInfo, actions: &[AlterAction]) -> Option<String> {
    let mut order: Vec<(String, bool)> = (table.public_columns())
        .map(|column| (column.name.lower().to_owned(), column.field_type.code == TypeCode::Timestamp))
        .collect();
    let entry = |column: &ColumnDef| (column.name.lower(), is_timestamp(column));
    for action in actions {
        let (column, old_name, position) = match action {
            AlterAction::AddColumn { column, position, .. } => (column, None, position),
            AlterAction::ModifyColumn { column, position, .. } => (column, Some(&column.name), position),
            AlterAction::ChangeColumn { column, old_name, position, .. } => {
                (column, Some(old_name), position)
            }
            AlterAction::AddColumns { columns, .. } => {
                order.extend(columns.iter().map(entry));
                continue;
            }
            AlterAction::DropColumn { name, .. } => {
                order.retain(|(known, _)| !name.eq_ignore_case(known));
                continue;
            }
            _ => continue,
        };
        let old = old_name.and_then(|name| order.iter().position(|(known, _)| name.eq_ignore_case(known)));
        if let Some(at) = old {
            order.remove(at);
        }
        let at = match position {
            Some(ColumnPosition::First) => Some(0),
            Some(ColumnPosition::After(name)) => {
                order.iter().position(|(known, _)| name.eq_ignore_case(known)).map(|at| at + 1)
            }
            None => old,
        };
        order.insert(at.unwrap_or(order.len()), entry(column));
    }
    order.into_iter().find_map(|(name, is_timestamp)| is_timestamp.then_some(name))
}
