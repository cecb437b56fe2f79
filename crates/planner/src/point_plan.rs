//! Plans that read or change one row.

use tidewater_parser::ast;
use tidewater_plan::PhysicalPlan;

use crate::{Plan, PlanContext, PlanError};

/// The statement's [`plan`](crate::plan) if it reads, locks, updates or deletes at most one row, found by all columns
/// of a unique key; `None` for all others.
pub fn point_plan(statement: &ast::Statement, cx: &PlanContext<'_>) -> Result<Option<Plan>, PlanError> {
    if !matches!(statement, ast::Statement::Query(_) | ast::Statement::Update(_) | ast::Statement::Delete(_))
    {
        return Ok(None);
    }
    let plan = crate::plan(statement, cx)?;
    let mut node = &plan.root;
    loop {
        node = match &**node {
            PhysicalPlan::PointGet(_) => return Ok(Some(plan)),
            PhysicalPlan::Projection(_)
            | PhysicalPlan::Selection(_)
            | PhysicalPlan::SelectLock(_)
            | PhysicalPlan::Update(_)
            | PhysicalPlan::Delete(_) => node.children()[0],
            _ => return Ok(None),
        };
    }
}
