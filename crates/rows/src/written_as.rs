//! Properties of a write that its plan does not record.
//!
//! The plan of a joined UPDATE can equal that of an UPDATE of one table, and the plan of VALUES with subqueries that of
//! INSERT ... SELECT.

use tidewater_parser::ast;
use tidewater_planner::{InsertSource, PhysicalPlan};
use tidewater_statement::Planned;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    JoinedUpdate,
    ValuesAsQuery,
    Other,
}

/// Must precede the first execution of a plan. It costs nothing for the most common statements.
pub(crate) fn note_statement(planned: &Planned, statement: &ast::Statement) {
    let is_values = |source: &ast::InsertSource| match source {
        ast::InsertSource::Values(_) => true,
        ast::InsertSource::Query(query) => matches!(query.body, ast::QueryBody::Values(_)),
    };
    let form = match (statement, &*planned.plan.root) {
        (ast::Statement::Update(update), _) if !matches!(update.tables[..], [ast::TableRef::Table(_)]) => {
            Form::JoinedUpdate
        }
        (ast::Statement::Insert(insert), PhysicalPlan::Insert(node))
            if matches!(node.source, InsertSource::Query(_)) && is_values(&insert.source) =>
        {
            Form::ValuesAsQuery
        }
        _ => return,
    };
    planned.derived(|| form);
}

fn form(planned: &Planned) -> Form {
    *planned.derived(|| Form::Other)
}

/// Whether a plan is that of an INSERT with VALUES.
pub(crate) fn has_values(planned: &Planned) -> bool {
    matches!(&*planned.plan.root, PhysicalPlan::Insert(node)
        if matches!(node.source, InsertSource::Values(_)) || form(planned) == Form::ValuesAsQuery)
}

/// Whether a write locks rows of its other tables at READ COMMITTED. InnoDB reads without locks only for an UPDATE of
/// one table and for INSERT ... SELECT.
pub(crate) fn shares_rows(planned: &Planned) -> bool {
    match &*planned.plan.root {
        PhysicalPlan::Delete(_) => true,
        PhysicalPlan::Update(_) => form(planned) == Form::JoinedUpdate,
        _ => has_values(planned),
    }
}
