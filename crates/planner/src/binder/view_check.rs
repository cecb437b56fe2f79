//! WITH CHECK OPTION: a row that is written through a view must be visible in it.
//!
//! Most conditions are expressions over the new row and the rows that it is joined with. For the others (subqueries,
//! stored functions, an INSERT into a join) the view's query is run with the new row in place of its table.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::ViewInfo;
use tidewater_codec::TableId;
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_plan::{JoinKind, ScanColumn};
use tidewater_types::FieldType;

use super::written::SourceNote;
use super::{Binder, Bound, ScopeColumn};
use crate::PlanError;
use crate::expr_tools::covered_by;
use crate::logical::{DataSource, Logical};
use crate::optimizer::internal;

/// What the views above a table demand of its rows.
#[derive(Clone, Default)]
pub(super) struct CheckOption {
    conditions: Vec<Expr>,
    /// The conditions are incomplete.
    needs_query: bool,
}

/// Which conditions of a view, and of the views below it, a row is tested against.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewTest {
    CheckOption,
    AllFilters,
}

/// A query that returns a row if the row of a working table is visible in a view.
pub(crate) struct BoundViewCheck {
    pub(crate) working_table: u64,
    pub(crate) query: Bound,
}

impl CheckOption {
    /// Adds the filters below a view's select list; those of the views that it reads only if its check cascades.
    pub(super) fn add_filters(&mut self, view: &ViewInfo, plan: &Logical) {
        let mut pending = vec![plan];
        while let Some(node) = pending.pop() {
            match node {
                Logical::Projection { .. } if !view.check_cascades() => continue,
                Logical::Projection { .. } | Logical::Sort { .. } | Logical::DataSource(_) => {}
                Logical::Selection { conditions, .. } => self.conditions.extend_from_slice(conditions),
                Logical::Join(join) if join.kind == JoinKind::Inner && !join.apply => {
                    self.conditions.extend_from_slice(&join.conditions)
                }
                other => {
                    self.needs_query = true;
                    if let Logical::Join(join) = other
                        && join.kind != JoinKind::RightOuter
                    {
                        pending.push(&join.left);
                    }
                    continue;
                }
            }
            pending.extend(node.children());
        }
    }
}

impl Binder<'_> {
    /// Returns the [`tidewater_plan::WriteTable::view_checks`] of a table. `sources` are the tables of which the
    /// statement has a row; their columns get positions once the plan is known.
    pub(super) fn view_checks(
        &self,
        note: &SourceNote,
        sources: &[SourceNote],
    ) -> Result<Vec<(Arc<str>, Expr)>, PlanError> {
        let Some(view) = note.view() else { return Ok(Vec::new()) };
        let name: Arc<str> = format!("{}.{}", view.reference.database, view.reference.table).into();
        let known = sources.iter().flat_map(|source| &source.columns).flatten().copied().collect();
        let (mut checks, mut needs_query) = (Vec::new(), note.check.needs_query);
        for condition in &note.check.conditions {
            if !covered_by(condition, &known) || condition.is_correlated() {
                needs_query = true;
                continue;
            }
            let condition = condition.clone().map_columns(&mut |column| {
                let offset = note.offset_of(column.unique_id);
                Expr::Column(ColumnRef { index: offset.unwrap_or(note.columns.len()), ..column })
            });
            checks.push((Arc::clone(&name), self.call("istrue", vec![condition])?));
        }
        if needs_query {
            let (unique_id, slot) = (view.id.0.cast_unsigned(), note.position_in_view);
            checks.push((
                Arc::clone(&name),
                Expr::Correlated { unique_id, slot, field_type: FieldType::int(), name },
            ));
        }
        Ok(checks)
    }

    /// Binds the query of a view with a working table in place of its table at `position`.
    pub(crate) fn bind_view_check(
        &mut self,
        view: TableId,
        position: usize,
        test: ViewTest,
    ) -> Result<BoundViewCheck, PlanError> {
        let missing = || internal("the view of a CHECK OPTION has changed");
        let (database, info) = self.cx.info_schema.located_table(view).ok_or_else(missing)?;
        let name =
            ast::ObjectName { schema: Some(database.as_str().into()), name: info.name.as_str().into() };
        self.view_test = Some(test);
        let (mut env, notes) = self.bind_written_table(&name)?;
        let handle = notes.get(position).ok_or_else(missing)?.handle[0];
        let found = self.computed_column(FieldType::int());
        let working_table = found.unique_id;
        let mut pending = vec![&mut env.plan];
        while let Some(node) = pending.pop() {
            if let Logical::DataSource(source) = &*node
                && source.columns.iter().any(|(_, column)| column.unique_id == handle)
            {
                *node = new_row(source, working_table);
            } else {
                pending.extend(node.children_mut());
            }
        }
        let child = Box::new(Logical::Limit { child: Box::new(env.plan), offset: 0, count: 1 });
        let plan = Logical::Projection { child, exprs: vec![Expr::int(1)], schema: vec![found.clone()] };
        Ok(BoundViewCheck {
            working_table,
            query: Bound { plan, columns: vec![ScopeColumn::computed(found, "")] },
        })
    }

    /// In a check, the WHERE clause of a view counts only if that view, or a cascading one above it, asks for it.
    pub(super) fn without_unchecked_filter<'q>(
        &self,
        view: &ViewInfo,
        query: &'q ast::Query,
    ) -> Cow<'q, ast::Query> {
        let mut query = Cow::Borrowed(query);
        let mut above =
            self.views.iter().filter_map(|id| self.cx.info_schema.table_by_id(*id)?.view.as_ref());
        if self.view_test == Some(ViewTest::CheckOption)
            && view.check_kind().is_none()
            && !above.any(|view| view.check_cascades())
            && let ast::QueryBody::Select(select) = &mut query.to_mut().body
        {
            select.selection = None;
        }
        query
    }
}

/// A working table of one row with the columns of a scan. The row has no id or partition yet.
fn new_row(source: &DataSource, table: u64) -> Logical {
    let (mut positions, mut schema, mut exprs) = (Vec::new(), Vec::new(), Vec::new());
    for (scanned, column) in &source.columns {
        if let ScanColumn::Column(offset) = scanned {
            positions.push(*offset);
            schema.push(column.clone());
            exprs.push(Expr::Column(column.clone()));
        } else {
            exprs.push(Expr::int(0));
        }
    }
    let row = Logical::WorkingTable {
        table,
        schema,
        positions,
        rows: 1.0,
        keys: vec![BTreeSet::new()],
        ndv: Vec::new(),
    };
    let schema = source.columns.iter().map(|(_, column)| column.clone()).collect();
    Logical::Projection { child: Box::new(row), exprs, schema }
}
