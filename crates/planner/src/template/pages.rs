//! Adapts the plan of a query to other values of its `LIMIT` and `OFFSET`.
//!
//! Plans hold limits as numbers, and the optimizer copies them toward the tables. The copies are recognized by their
//! values, which is unambiguous only if the statement has no other `LIMIT` clause and no window function.

use std::sync::Arc;

use tidewater_parser::ast;
use tidewater_plan::{CopNode, CopOp, Limit, PhysicalPlan, ScanMethod, TopN};
use tidewater_types::{Datum, deeper};

use crate::Plan;
use crate::binder::limit_value;

/// The planner adds smaller limits of its own, as for `EXISTS` and `MIN`.
const END_MIN: u64 = 4;

/// The values of a `LIMIT` clause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    offset: u64,
    count: u64,
}

impl Page {
    /// The number of rows that are skipped or returned.
    fn end(self) -> u64 {
        self.offset.saturating_add(self.count)
    }

    /// Pages of one class can be expected to have the same best plan. Without an offset, a limit cannot be told from
    /// its copies.
    fn class(self) -> Option<(bool, u32)> {
        (self.count > 0 && self.end() >= END_MIN).then(|| (self.offset == 0, self.end().ilog2() / 2))
    }
}

#[derive(Clone, Copy, Debug)]
enum Number {
    Literal(u64),
    Parameter(usize),
}

impl Number {
    fn of(expr: &ast::Expr) -> Option<Self> {
        match expr {
            ast::Expr::Literal(ast::Literal::Int(value)) => u64::try_from(*value).ok().map(Self::Literal),
            ast::Expr::Literal(ast::Literal::UInt(value)) => Some(Self::Literal(*value)),
            ast::Expr::Parameter(index) => Some(Self::Parameter(*index)),
            _ => None,
        }
    }

    fn value(self, values: &[Datum]) -> Option<u64> {
        match self {
            Self::Literal(value) => Some(value),
            Self::Parameter(index) => limit_value(values.get(index)?),
        }
    }
}

/// The outermost `LIMIT` of a query whose plan can be adapted.
#[derive(Debug)]
pub(super) struct Paging {
    offset: Number,
    count: Number,
    planned: Page,
}

impl Paging {
    /// `numbers` counts the offsets and counts that were bound for the statement, including those of views.
    pub(super) fn of(
        statement: &ast::Statement,
        numbers: usize,
        plan: &Plan,
        values: &[Datum],
    ) -> Option<Self> {
        let ast::Statement::Query(query) = statement else { return None };
        let limit =
            query.limit.as_ref().filter(|limit| numbers == 1 + usize::from(limit.offset.is_some()))?;
        let offset = limit.offset.as_ref().map_or(Some(Number::Literal(0)), Number::of)?;
        let count = Number::of(&limit.count)?;
        let planned = Page { offset: offset.value(values)?, count: count.value(values)? };
        let paging = Self { offset, count, planned };
        paging.adapt(plan, paging.page(values)?).map(|_| paging)
    }

    /// Returns the page that the values select, if the plan suits it.
    pub(super) fn page(&self, values: &[Datum]) -> Option<Page> {
        let page = Page { offset: self.offset.value(values)?, count: self.count.value(values)? };
        (page.class()? == self.planned.class()?).then_some(page)
    }

    pub(super) fn adapt(&self, plan: &Plan, page: Page) -> Option<Plan> {
        let (mut plan, mut change) =
            (plan.clone(), Change { from: self.planned, to: page, is_applied: false });
        change.apply(&mut plan.root)?;
        change.is_applied.then_some(plan)
    }
}

/// Its methods return `None` for an operator that may depend on the limit in another way.
struct Change {
    from: Page,
    to: Page,
    is_applied: bool,
}

impl Change {
    fn apply(&mut self, plan: &mut Arc<PhysicalPlan>) -> Option<()> {
        let plan = Arc::make_mut(plan);
        match plan {
            PhysicalPlan::Limit(Limit { offset, count, .. })
            | PhysicalPlan::TopN(TopN { offset, count, .. }) => {
                self.replace(offset, count)?;
            }
            PhysicalPlan::TableReader(node) if matches!(node.scan.method(), ScanMethod::VectorIndex(_)) => {
                return None;
            }
            PhysicalPlan::TableReader(node) => self.apply_to_steps(&mut node.cop)?,
            PhysicalPlan::IndexReader(node) => self.apply_to_steps(&mut node.cop)?,
            PhysicalPlan::IndexLookUp(node) => {
                node.limit.as_mut().map_or(Some(()), |(offset, count)| self.replace(offset, count))?;
                self.apply_to_steps(&mut node.index_cop)?;
                self.apply_to_steps(&mut node.table_cop)?;
            }
            // A condition on a row number becomes a top-N.
            PhysicalPlan::Window(_) => return None,
            _ => {}
        }
        plan.children_mut().into_iter().try_for_each(|child| deeper(|| self.apply(child)))
    }

    fn apply_to_steps(&mut self, steps: &mut [CopNode]) -> Option<()> {
        steps.iter_mut().try_for_each(|step| match &mut step.op {
            CopOp::Limit(limit) | CopOp::TopN { limit, .. } => self.replace(&mut 0, limit),
            _ => Some(()),
        })
    }

    fn replace(&mut self, offset: &mut u64, count: &mut u64) -> Option<()> {
        match (Page { offset: *offset, count: *count }) {
            own if own == self.from => {
                (*offset, *count, self.is_applied) = (self.to.offset, self.to.count, true);
            }
            Page { offset: 0, count: own } if own == self.from.end() => *count = self.to.end(),
            Page { offset: 0, count: own } if own < END_MIN => {}
            _ => return None,
        }
        Some(())
    }
}
