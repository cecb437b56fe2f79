//! INSERT into a view: into the table below, by the view's names.
//!
//! A view takes rows if each of its rows is one row of one table and each of its columns a column of that: then what is
//! inserted can be said in the table's terms. Everything else is refused with 1471.

use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::{SchemaState, TableInfo};
use tidewater_expr::Expr;
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_plan::TableSource;

use super::{Binder, Env};
use crate::PlanError;

/// What an INSERT names, resolved.
pub(super) struct Insertable {
    /// The table that gets the rows.
    pub(super) source: TableSource,
    /// The same table as the statement sees it: with the view's names, and without the columns that the view does not
    /// show.
    pub(super) named: TableSource,
    /// The columns in the view's order; `None` for a table.
    pub(super) columns: Option<Vec<ast::ColumnName>>,
    /// What rows must fulfil for WITH CHECK OPTION, over a row of the table, and the view's full name.
    pub(super) conditions: Vec<(Arc<str>, Expr)>,
}

impl Insertable {
    pub(super) fn table(source: TableSource) -> Insertable {
        Insertable { named: source.clone(), source, columns: None, conditions: Vec::new() }
    }
}

impl Binder<'_> {
    /// What lies below a view; `is_checked` if a view above it has a CHECK OPTION that cascades.
    pub(super) fn insertable_view(
        &mut self,
        database: &Arc<str>,
        info: &Arc<TableInfo>,
        is_checked: bool,
    ) -> Result<Insertable, PlanError> {
        self.deeper(|binder| binder.below_view(database, info, is_checked))
    }

    fn below_view(
        &mut self,
        database: &Arc<str>,
        info: &Arc<TableInfo>,
        is_checked: bool,
    ) -> Result<Insertable, PlanError> {
        let refuse = || PlanError::NotInsertable { table: info.name.to_string() };
        let view = info.view.as_ref().ok_or_else(refuse)?;
        let parsed = parse_one(&view.select, &ParserOptions::default()).map_err(|_| {
            PlanError::InvalidView { database: database.to_string(), view: info.name.to_string() }
        })?;
        let ast::Statement::Query(query) = parsed.statement else { return Err(refuse()) };
        let select = plain_select(&query).ok_or_else(refuse)?;
        let [ast::TableRef::Table(factor)] = select.from.as_slice() else { return Err(refuse()) };
        let below = self.insertable(&factor.name, &factor.partitions, is_checked || view.check_cascades())?;
        let offsets = offsets(select, &below).ok_or_else(refuse)?;
        if offsets.len() != view.columns.len() {
            return Err(refuse());
        }
        let mut conditions = below.conditions;
        if (is_checked || view.check_kind().is_some())
            && let Some(selection) = &select.selection
        {
            let alias = factor.alias.as_ref().map_or(factor.name.name.as_str(), |alias| alias.as_str());
            let seen = TableSource { alias: alias.into(), ..below.named.clone() };
            let scope = Rc::new(self.row_scope(&seen, 0));
            let mut env = Env { scope, ..Env::empty("where clause") };
            let condition = self.bind_expr(&mut env, selection)?;
            conditions.push((format!("{database}.{}", info.name).into(), condition));
        }
        let mut named = TableInfo::clone(&below.named.info);
        for column in &mut named.columns {
            match offsets.iter().position(|offset| *offset == column.offset) {
                Some(position) => column.name = view.columns[position].clone(),
                None => {
                    column.hidden = true;
                    column.state = SchemaState::WriteOnly;
                }
            }
        }
        let name = |name: &tidewater_catalog::CiName| ast::ColumnName {
            schema: None,
            table: None,
            name: name.as_str().into(),
        };
        Ok(Insertable {
            source: below.source,
            named: TableSource {
                database: Arc::clone(database),
                alias: info.name.as_str().into(),
                info: Arc::new(named),
                partitions: None,
            },
            columns: Some(view.columns.iter().map(name).collect()),
            conditions,
        })
    }
}

/// The query if each of its rows is one row of what it reads.
pub(super) fn plain_select(query: &ast::Query) -> Option<&ast::Select> {
    let select = query.as_select()?;
    let is_plain = query.with.is_none()
        && query.limit.is_none()
        && !select.distinct
        && select.group_by.is_empty()
        && select.having.is_none()
        && select.windows.is_empty();
    is_plain.then_some(select)
}

/// The columns that a select list consists of, by their offsets; `None` if there is anything else in it, or one twice.
fn offsets(select: &ast::Select, below: &Insertable) -> Option<Vec<usize>> {
    let table = &below.named.info;
    let mut offsets = Vec::new();
    for item in &select.items {
        match item {
            ast::SelectItem::Wildcard | ast::SelectItem::QualifiedWildcard(_) => match &below.columns {
                // A view has an order of its own.
                Some(names) => {
                    for name in names {
                        offsets.push(table.public_column(&name.name)?.offset);
                    }
                }
                None => offsets.extend(table.visible_columns().map(|column| column.offset)),
            },
            ast::SelectItem::Expr { expr: ast::Expr::Column(name), .. } => {
                offsets.push(table.public_column(&name.name)?.offset);
            }
            ast::SelectItem::Expr { .. } => return None,
        }
    }
    let is_unique = (1..offsets.len()).all(|position| !offsets[..position].contains(&offsets[position]));
    is_unique.then_some(offsets)
}
