//! ON DUPLICATE KEY UPDATE.
//!
//! Its expressions are over the old row, the row that was to be inserted, and the row that the INSERT's query gave for
//! it, in this order. They may read any column of the query's tables: those that the query does not select are added to
//! it. What subqueries give comes behind all that; a plan of its own computes it for one such row.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_plan::{Assignment, TableSource};

use super::assignments::{Assigned, AssignmentOrder};
use super::dml::{generated, stored};
use super::row_query::see_earlier_rows;
use super::scope::column_text;
use super::select::find_names;
use super::{Binder, Env, ScopeColumn};
use crate::PlanError;
use crate::expr_tools::collect_columns;
use crate::logical::Logical;

/// What the subqueries of the assignments give.
pub(crate) struct DuplicateReads {
    /// The number of the [`Logical::WorkingTable`] that is the row.
    pub(crate) row: u64,
    pub(crate) plan: Logical,
    /// What the assignments read of it.
    pub(crate) columns: Vec<ColumnRef>,
}

impl Binder<'_> {
    /// Checks the names in the assignments against the FROM clause of the query just bound. MySQL searches
    /// that clause and the table together, and does not search a grouped query.
    pub(super) fn check_duplicate_names(
        &mut self,
        source: &TableSource,
        insert: &ast::Insert,
        query: &ast::Query,
    ) -> Result<(), PlanError> {
        // An unknown target is reported first, when the assignments are bound.
        let is_unknown = |own: &ast::Assignment| source.info.public_column(&own.column.name).is_none();
        if insert.on_duplicate.is_empty()
            || insert.row_alias.is_some()
            || insert.on_duplicate.iter().any(is_unknown)
        {
            return Ok(());
        }
        let from = self
            .last_ungrouped_scope
            .take()
            .filter(|_| query.as_select().is_some() || matches!(query.body, ast::QueryBody::Table(_)))
            .unwrap_or_default();
        let (table, clause, mut names) = (self.row_scope(source, 0), "field list", Vec::new());
        insert.on_duplicate.iter().for_each(|assignment| find_names(&assignment.value, &mut names));
        for name in names {
            let column = column_text(name);
            match (table.resolve(name, clause), from.resolve(name, clause)) {
                (Ok(None), Ok(None)) => self.reject(PlanError::UnknownColumn { column, clause })?,
                (Ok(None), _) | (_, Ok(None)) => {}
                _ if query.as_select().is_none_or(|select| selects(select, name)) => {
                    return Err(PlanError::AmbiguousColumn { column, clause });
                }
                _ => self.reject(PlanError::AmbiguousColumn { column, clause })?,
            }
        }
        Ok(())
    }

    fn check_row_alias(
        &mut self,
        source: &TableSource,
        alias: &str,
        names: &[ast::Ident],
        width: usize,
    ) -> Result<(), PlanError> {
        if alias.eq_ignore_ascii_case(&source.alias) {
            self.reject(PlanError::NotUniqueTable(alias.to_owned()))?;
        }
        if !names.is_empty() && names.len() != width {
            self.reject(PlanError::ColumnNameCount)?;
        }
        let mut seen = BTreeSet::new();
        let repeated = names.iter().find(|name| !seen.insert(name.lower()));
        repeated.map_or(Ok(()), |name| self.reject(PlanError::DuplicateColumn(name.0.clone())))
    }

    /// The assignments. `selected` are the columns of the query.
    pub(super) fn on_duplicate(
        &mut self,
        source: &TableSource,
        insert: &ast::Insert,
        selected: &[ScopeColumn],
    ) -> Result<(Vec<Assignment>, Option<DuplicateReads>), PlanError> {
        if insert.on_duplicate.is_empty() {
            return Ok((Vec::new(), None));
        }
        let info = Arc::clone(&source.info);
        let width = info.columns.len();
        let mut scope = self.row_scope(source, 0);
        let new = self.row_scope(source, width);
        let (alias, names) = match &insert.row_alias {
            Some(alias) => (Some(alias.name.as_str()), alias.columns.as_slice()),
            None => (None, [].as_slice()),
        };
        if let Some(alias) = alias {
            let targets = self.insert_columns(insert, &info)?;
            self.check_row_alias(source, alias, names, targets.len())?;
            for column in &new.columns {
                let position = targets.iter().position(|target| *target == column.column.index - width);
                // The row has only the columns that the statement lists.
                if position.is_none() && names_column(insert, alias, &column.name) {
                    let column = format!("{alias}.{}", column.name);
                    self.reject(PlanError::UnknownColumn { column, clause: "field list" })?;
                }
                let name = position.and_then(|position| names.get(position));
                let name = name.map_or_else(|| Arc::clone(&column.name), |name| name.as_str().into());
                // A column without a value does not make the name of the table's column ambiguous.
                let coalesced = position.is_none();
                scope.columns.push(ScopeColumn {
                    name,
                    table: alias.into(),
                    db: "".into(),
                    coalesced,
                    ..column.clone()
                });
            }
        }
        // The query's columns that come from tables are in sight, too. Those added for the assignments win.
        let own = scope.columns.len();
        for (position, column) in
            selected.iter().enumerate().rev().filter(|(_, column)| !column.table.is_empty())
        {
            let is_same = |other: &ScopeColumn| {
                other.table == column.table && other.name.eq_ignore_ascii_case(&column.name)
            };
            // Names that are ambiguous in MySQL have been rejected; the others mean the table's column.
            if scope.columns[own..].iter().any(is_same)
                || (scope.columns[..own].iter().any(is_same) && column.db == source.database)
            {
                continue;
            }
            let mut column = column.clone();
            column.coalesced = info.public_column(&column.name).is_some();
            column.column.unique_id = self.new_column("", column.column.field_type.clone()).unique_id;
            column.column.index = 2 * width + position;
            scope.columns.push(column);
        }
        // The whole row, as subqueries see it.
        let mut row: Vec<ColumnRef> = (0..2 * width + selected.len())
            .map(|position| {
                let field_type = match position.checked_sub(2 * width) {
                    Some(selected_at) => selected[selected_at].column.field_type.clone(),
                    None => info.columns[position % width].field_type.clone(),
                };
                self.new_column("", field_type)
            })
            .collect();
        for column in scope.columns.iter().chain(&new.columns) {
            row[column.column.index] = column.column.clone();
        }
        let known: BTreeSet<u64> = row.iter().map(|column| column.unique_id).collect();
        let number = self.next_column_id();
        self.set_next_column_id(number + 1);
        let plan = Logical::WorkingTable {
            ndv: Vec::new(),
            table: number,
            positions: (0..row.len()).collect(),
            rows: 1.0,
            keys: vec![BTreeSet::new()],
            schema: row.clone(),
        };
        let mut env = Env { scope: Rc::new(scope), plan, new_row: Some(&new), ..Env::empty("field list") };
        let mut assignments = Vec::new();
        let order = AssignmentOrder::new(&env, &insert.on_duplicate);
        for (position, assignment) in insert.on_duplicate.iter().enumerate() {
            let is_own =
                assignment.column.table.as_ref().is_none_or(|table| table.eq_ignore_case(&source.alias));
            let column = info.public_column(&assignment.column.name).filter(|_| is_own).ok_or_else(|| {
                PlanError::UnknownColumn { column: column_text(&assignment.column), clause: "field list" }
            })?;
            if column.is_generated() && !super::dml::is_own_default(&assignment.value, column) {
                return Err(generated(&info, column));
            }
            let value = match &assignment.value {
                _ if column.is_generated() => None,
                ast::Expr::Default(None) => None,
                value => Some(
                    stored(self.bind_expr(&mut env, &super::dml::as_sent(value, column))?, column)
                        .fold(self.cx.eval),
                ),
            };
            let id = row[column.offset].unique_id;
            let value = order.publish(self, &mut env, Assigned { position, column, id, value });
            assignments.push(Assignment { column: column.offset, value });
        }
        if matches!(env.plan, Logical::WorkingTable { .. }) {
            return Ok((assignments, None));
        }
        see_earlier_rows(&mut env.plan, &info);
        let columns = place_subqueries(&mut assignments, &env.plan, &known, 2 * width + selected.len());
        Ok((assignments, Some(DuplicateReads { row: number, plan: env.plan, columns })))
    }
}

/// Whether an assignment reads `table.column`.
fn names_column(insert: &ast::Insert, table: &str, column: &str) -> bool {
    let mut names = Vec::new();
    insert.on_duplicate.iter().for_each(|assignment| find_names(&assignment.value, &mut names));
    names.iter().any(|name| {
        name.name.eq_ignore_case(column) && name.table.as_ref().is_some_and(|own| own.eq_ignore_case(table))
    })
}

/// Gives the columns of subqueries their positions behind the row.
fn place_subqueries(
    assignments: &mut [Assignment],
    plan: &Logical,
    known: &BTreeSet<u64>,
    width: usize,
) -> Vec<ColumnRef> {
    let mut used = BTreeSet::new();
    for value in assignments.iter().filter_map(|assignment| assignment.value.as_ref()) {
        collect_columns(value, &mut used);
    }
    let mut columns = plan.schema();
    columns.retain(|column| used.contains(&column.unique_id) && !known.contains(&column.unique_id));
    for assignment in assignments {
        assignment.value = assignment.value.take().map(|value| {
            value.map_columns(&mut |column| {
                let position = columns.iter().position(|own| own.unique_id == column.unique_id);
                let index = position.map_or(column.index, |position| width + position);
                Expr::Column(ColumnRef { index, ..column })
            })
        });
    }
    columns
}

/// The columns that the assignments read and that neither the table nor the query's list has.
pub(super) fn further_columns(
    source: &TableSource,
    insert: &ast::Insert,
    query: &ast::Query,
) -> Vec<ast::ColumnName> {
    let Some(select) = query.as_select() else { return Vec::new() };
    if insert.on_duplicate.is_empty() || super::aggregate::is_aggregated(select) {
        return Vec::new();
    }
    let mut names = Vec::new();
    insert.on_duplicate.iter().for_each(|assignment| find_names(&assignment.value, &mut names));
    let alias = insert.row_alias.as_ref().map(|alias| &alias.name);
    let is_target = |name: &ast::ColumnName| match &name.table {
        Some(table) => {
            table.eq_ignore_case(&source.alias) || alias.is_some_and(|alias| alias.eq_ignore_case(table))
        }
        None => {
            let renamed = insert.row_alias.iter().flat_map(|alias| &alias.columns);
            source.info.public_column(&name.name).is_some()
                || renamed.into_iter().any(|own| own.eq_ignore_case(&name.name))
        }
    };
    // USING and NATURAL show only one of two columns with the same name.
    let has_join = select.from.iter().any(|table| !matches!(table, ast::TableRef::Table(_)));
    let is_selected = |name: &ast::ColumnName| selects(select, name) && (name.table.is_none() || !has_join);
    let mut further: Vec<ast::ColumnName> = Vec::new();
    for name in names {
        // Another column would change which rows are distinct.
        let may_be_added = !select.distinct || selects_under_alias(select, name);
        if may_be_added && !is_target(name) && !is_selected(name) && !further.contains(name) {
            further.push(name.clone());
        }
    }
    further
}

/// Whether the select list shows a column under its own name.
fn selects(select: &ast::Select, name: &ast::ColumnName) -> bool {
    select.items.iter().any(|item| match item {
        ast::SelectItem::Wildcard => true,
        ast::SelectItem::QualifiedWildcard(table) => {
            name.table.as_ref().is_none_or(|own| own.eq_ignore_case(&table.name))
        }
        ast::SelectItem::Expr { expr: ast::Expr::Column(column), alias: None, .. } => {
            may_be_same(column, name)
        }
        ast::SelectItem::Expr { .. } => false,
    })
}

fn selects_under_alias(select: &ast::Select, name: &ast::ColumnName) -> bool {
    select.items.iter().any(|item| {
        matches!(item, ast::SelectItem::Expr { expr: ast::Expr::Column(column), alias: Some(_), .. }
            if may_be_same(column, name))
    })
}

fn may_be_same(one: &ast::ColumnName, other: &ast::ColumnName) -> bool {
    one.name.eq_ignore_case(&other.name)
        && one.table.as_ref().zip(other.table.as_ref()).is_none_or(|(one, other)| one.eq_ignore_case(other))
}

/// The query with these columns behind its own; `None` if there are none.
pub(super) fn with_items(query: &ast::Query, further: &[ast::ColumnName]) -> Option<ast::Query> {
    if further.is_empty() {
        return None;
    }
    let mut query = query.clone();
    if let ast::QueryBody::Select(select) = &mut query.body {
        select.items.extend(further.iter().map(|name| ast::SelectItem::Expr {
            expr: ast::Expr::Column(name.clone()),
            alias: None,
            text: ast::SourceText::default(),
        }));
    }
    Some(query)
}
