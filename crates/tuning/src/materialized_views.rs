//! Chooses between the plan of a query on its tables and a plan on a materialized view.

use tidewater_parser::ast::Statement;
use tidewater_planner::internal::{VIEW_OVERHEAD, ViewPlan, plan_from_view, readable_views};
use tidewater_statement::Planned;

use crate::PlanInput;

/// Returns the plan to try before `on_tables`. It is made for each execution, which costs little beside a query that
/// is worth it.
pub fn plan_on_view(
    input: &PlanInput<'_>,
    statement: &Statement,
    on_tables: &Planned,
) -> Option<Box<ViewPlan>> {
    if !matches!(statement, Statement::Query(_)) {
        return None;
    }
    let cost_max = match input.session.vars().by_name("tidewater_materialized_view_rewrite") {
        "ON" => on_tables.plan.root.base().cost,
        "FORCE" => f64::INFINITY,
        _ => return None,
    };
    if cost_max <= VIEW_OVERHEAD {
        return None;
    }
    input.with_context(&on_tables.schema, |cx| {
        let views = readable_views(&on_tables.plan, &cx);
        plan_from_view(statement, &on_tables.plan, &views, &cx)
            .filter(|own| own.cost() < cost_max)
            .map(Box::new)
    })
}
