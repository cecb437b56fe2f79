//! Builds hash joins and chooses which input is read first and filters the other.

use tidewater_plan::{self as plan, PhysicalPlan};
use tidewater_types::deeper;

use super::{Builder, Leaves, hash_join_spec};
use crate::{BoxedOperator, BuildSide, ExecContext, ExecError, HashJoin, JoinFilter, JoinKind};

/// An input that reads fewer rows is not worth delaying for a filter.
const FILTERED_ROWS_MIN: f64 = 2048.0;
/// The most probe rows that are buffered to filter the build side.
const BUFFERED_ROWS_MAX: f64 = 8_000_000.0;

impl<L: Leaves> Builder<L> {
    pub(super) fn hash_join(&self, ctx: &ExecContext, node: &plan::HashJoin) -> Result<HashJoin, ExecError> {
        let (left, right) = self.join_inputs(node)?;
        let join = HashJoin::new(ctx, left, right, hash_join_spec(node))?;
        let builds_left = node.build == BuildSide::Left && !node.kind.is_semi();
        let (build, probe) = if builds_left { (&node.left, &node.right) } else { (&node.right, &node.left) };
        let join = join.with_filter(choose_filter(build, probe));
        // An input is not locked if the other one is empty. The one that can end the join is read first.
        let may_end_join = matches!(node.kind, JoinKind::Inner | JoinKind::Semi) && !is_single_row(build);
        Ok(if !may_end_join && self.leaves.locks_any_read(build) { join.probing_first() } else { join })
    }

    pub(super) fn join_inputs(
        &self,
        node: &plan::HashJoin,
    ) -> Result<(BoxedOperator, BoxedOperator), ExecError> {
        let left = self.leaves.join_input(node, BuildSide::Left, self.build(&node.left)?);
        let right = self.leaves.join_input(node, BuildSide::Right, self.build(&node.right)?);
        Ok((left, right))
    }
}

/// Whether a plan is a scalar subquery, or an aggregation without groups.
fn is_single_row(mut plan: &PhysicalPlan) -> bool {
    while let PhysicalPlan::Projection(node) = plan {
        plan = &node.child;
    }
    match plan {
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => node.group_by.is_empty(),
        _ => matches!(plan, PhysicalPlan::MaxOneRow(_)),
    }
}

fn choose_filter(build: &PhysicalPlan, probe: &PhysicalPlan) -> JoinFilter {
    if build.rows() >= FILTERED_ROWS_MIN && probe.rows() * 2.0 < build.rows() {
        JoinFilter::Build { probe_rows_max: build.rows().min(BUFFERED_ROWS_MAX) as usize }
    } else if reads_many_rows(probe) {
        JoinFilter::Probe
    } else {
        JoinFilter::Neither
    }
}

fn reads_many_rows(plan: &PhysicalPlan) -> bool {
    let rows = match plan {
        PhysicalPlan::TableReader(reader) => reader.scan.base.rows,
        PhysicalPlan::IndexReader(reader) => reader.scan.base.rows,
        _ => plan.rows(),
    };
    rows >= FILTERED_ROWS_MIN || deeper(|| plan.children().into_iter().any(|child| reads_many_rows(child)))
}
