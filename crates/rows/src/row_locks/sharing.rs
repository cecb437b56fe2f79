//! Which writes lock rows of their other tables at READ COMMITTED.
//!
//! InnoDB reads without locks only for an UPDATE of one table and for INSERT ... SELECT. Their plans can equal those of
//! a join and of VALUES, so the statement has to tell.

use tidewater_parser::ast;
use tidewater_planner::{InsertSource, PhysicalPlan};
use tidewater_statement::Planned;

/// What the statement of a plan has told.
struct SharesRows(bool);

/// Must precede the first execution of a plan. It costs nothing for the most common statements.
pub(super) fn note_statement(planned: &Planned, statement: &ast::Statement) {
    let shares = match (statement, &*planned.plan.root) {
        (ast::Statement::Update(update), _) => !matches!(update.tables[..], [ast::TableRef::Table(_)]),
        (ast::Statement::Insert(insert), PhysicalPlan::Insert(node)) => {
            matches!(node.source, InsertSource::Query(_))
                && match &insert.source {
                    ast::InsertSource::Values(_) => true,
                    ast::InsertSource::Query(query) => matches!(query.body, ast::QueryBody::Values(_)),
                }
        }
        _ => false,
    };
    if shares {
        planned.derived(|| SharesRows(true));
    }
}

pub(super) fn shares_rows(planned: &Planned) -> bool {
    match &*planned.plan.root {
        PhysicalPlan::Delete(_) => true,
        PhysicalPlan::Insert(node) if matches!(node.source, InsertSource::Values(_)) => true,
        PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) => planned.derived(|| SharesRows(false)).0,
        _ => false,
    }
}
