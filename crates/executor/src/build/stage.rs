//! Stages: nodes that each worker of one exchange runs, one above the other ([`Distribution`]).

use std::sync::Arc;

use tidewater_expr::{AggregateCall, AggregateMode, Expr};
use tidewater_plan::{self as plan, Distribution, PhysicalPlan};

use super::{Builder, Leaves, Workers, join_keys, over, sort_keys};
use crate::join_spec::{compile_keys, shift_columns};
use crate::operator_rows::{OperatorRows, counted};
use crate::{
    BoxedOperator, Exchange, ExecContext, ExecError, HashAggregate, JoinKind, RuntimeStats, SortKey,
    instrument,
};

/// A node of a stage, with what each of its operators is built from.
struct Step {
    plan: PhysicalPlan,
    ctx: ExecContext,
    /// None for the highest node, which is measured above the exchange.
    stats: Option<Arc<RuntimeStats>>,
    rows: Option<OperatorRows>,
}

impl<L: Leaves> Builder<L> {
    /// The operator of the stage whose highest node this is; `None` if the node is to work alone.
    pub(super) fn stage(&self, top: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
        if matches!(top.base().distribution, Distribution::Single) || self.workers.of(top) == Some(1) {
            return Ok(None);
        }
        let (mut nodes, mut bottom) = (vec![top], top);
        while let (Distribution::AsInput { .. }, [child]) =
            (&bottom.base().distribution, &bottom.children()[..])
        {
            bottom = child;
            nodes.push(bottom);
        }
        // The workers of a filter would reorder its scan.
        if self.scan_order.is_visible()
            && matches!(bottom, PhysicalPlan::Selection(_))
            && nodes.iter().all(is_per_row)
        {
            return Ok(None);
        }
        let mut workers =
            nodes.iter().filter_map(|node| self.workers.of(node)).min().unwrap_or(self.workers.sorts);
        if nodes.iter().any(|node| matches!(node, PhysicalPlan::Projection(_))) {
            workers = workers.min(self.projection_workers_max);
        }
        let order = order_of(top);
        if workers <= 1 || !Exchange::can_merge_by(&order) {
            return Ok(None);
        }
        let stats: Vec<_> = nodes.iter().filter_map(|node| self.stats_of(node)).collect();
        let step = |(at, node): (usize, &&PhysicalPlan)| Step {
            plan: PhysicalPlan::clone(node),
            ctx: stats.get(at).map_or_else(|| self.ctx().clone(), |stats| stats.context(self.ctx())),
            stats: stats.get(at).filter(|_| at > 0).cloned(),
            rows: self.rows.clone().filter(|_| at > 0),
        };
        let mut steps: Vec<Step> = nodes.iter().enumerate().map(step).collect();
        let (ctx, merging) = (steps[0].ctx.clone(), make_partial(&mut steps[0].plan));
        let exchange = self.scan_order.below(&nodes, || self.exchange(&ctx, bottom, steps, workers))?;
        let exchange = Box::new(exchange.merged_by(order).reporting_to(stats));
        Ok(Some(match merging {
            Some((keys, finals)) => Box::new(HashAggregate::new(&ctx, exchange, keys, finals)?),
            None => exchange,
        }))
    }

    /// `steps` go from the top down to `bottom`.
    fn exchange(
        &self,
        ctx: &ExecContext,
        bottom: &PhysicalPlan,
        steps: Vec<Step>,
        workers: usize,
    ) -> Result<Exchange, ExecError> {
        match (&bottom.base().distribution, bottom, &bottom.children()[..]) {
            (Distribution::ByJoinKeys | Distribution::Broadcast, PhysicalPlan::HashJoin(node), _) => {
                self.join_exchange(ctx, node, steps, workers)
            }
            (Distribution::ByKeys(keys), _, [child]) => {
                Exchange::by_groups(ctx, self.build(child)?, keys, workers, move |_, [rows]| {
                    stack(&steps, rows)
                })
            }
            (Distribution::InTurn, _, [child]) => {
                Exchange::in_turn(ctx, self.build(child)?, workers, move |_, [rows]| stack(&steps, rows))
            }
            _ => Err(ExecError::InvalidPlan { reason: "a stage has no exchange" }),
        }
    }

    /// The workers probe one table. If the steps above rely on it, the result is then distributed by the join keys.
    fn join_exchange(
        &self,
        ctx: &ExecContext,
        node: &plan::HashJoin,
        mut steps: Vec<Step>,
        workers: usize,
    ) -> Result<Exchange, ExecError> {
        let own = steps.pop().expect("a stage has a node");
        let mut keys = match node.base.distribution {
            Distribution::ByJoinKeys if !steps.is_empty() => join_keys(&node.keys),
            _ => Vec::new(),
        };
        // The keys are taken from a side that is never padded.
        for key in keys.iter_mut().filter(|_| node.kind == JoinKind::RightOuter) {
            key.right = shift_columns(&key.right, node.left.schema().len());
            std::mem::swap(&mut key.left, &mut key.right);
        }
        let mut join = self.hash_join(&own.ctx, node)?;
        if let Some(mut exprs) = steps.last().and_then(|step| input_expressions(&step.plan)) {
            exprs.extend(keys.iter().map(|key| &key.left));
            join = join.read_by(exprs);
        }
        let join = own.measured(Box::new(join));
        if keys.is_empty() {
            return Exchange::over_parts(ctx, join, workers, move |_, [rows]| stack(&steps, rows));
        }
        let rows = Box::new(Exchange::over_parts(ctx, join, workers, |_, [rows]| Ok(rows))?);
        Exchange::by_keys(ctx, rows, compile_keys(&keys)?.0, workers, move |_, [rows]| stack(&steps, rows))
    }
}

fn is_per_row(plan: &&PhysicalPlan) -> bool {
    matches!(plan, PhysicalPlan::Selection(_) | PhysicalPlan::Projection(_))
}

/// Returns the expressions of a node that uses its input only through them.
fn input_expressions(plan: &PhysicalPlan) -> Option<Vec<&Expr>> {
    match plan {
        PhysicalPlan::Projection(node) => Some(node.exprs.iter().collect()),
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => {
            Some(node.group_by.iter().chain(node.aggregates.iter().flat_map(AggregateCall::inputs)).collect())
        }
        _ => None,
    }
}

impl Workers {
    /// How many may share a node; none for those that only go along.
    fn of(&self, plan: &PhysicalPlan) -> Option<usize> {
        match plan {
            PhysicalPlan::HashJoin(_) => Some(self.joins),
            PhysicalPlan::HashAgg(_) | PhysicalPlan::StreamAgg(_) => Some(self.aggregates),
            PhysicalPlan::Sort(_) | PhysicalPlan::Window(_) => Some(self.sorts),
            _ => None,
        }
    }
}

impl Step {
    fn measured(&self, operator: BoxedOperator) -> BoxedOperator {
        let operator = counted(operator, self.plan.base().id, self.rows.as_ref());
        let Some(stats) = &self.stats else { return operator };
        instrument(operator, Arc::clone(stats))
    }
}

fn stack(steps: &[Step], rows: BoxedOperator) -> Result<BoxedOperator, ExecError> {
    steps.iter().rev().try_fold(rows, |rows, step| Ok(step.measured(over(&step.ctx, &step.plan, rows)?)))
}

/// The order in which the rows of a stage's workers are merged; none where any will do.
fn order_of(top: &PhysicalPlan) -> Vec<SortKey> {
    match top {
        PhysicalPlan::Sort(node) => sort_keys(&node.by),
        PhysicalPlan::Window(node @ plan::Window { keep_order: true, .. }) => node
            .partition_by
            .iter()
            .cloned()
            .map(SortKey::ascending)
            .chain(sort_keys(&node.order_by))
            .collect(),
        _ => Vec::new(),
    }
}

/// Has an aggregation give partial results if its workers do not have whole groups. Gives the keys and the aggregates
/// that merge these.
fn make_partial(top: &mut PhysicalPlan) -> Option<(Vec<Expr>, Vec<AggregateCall>)> {
    let (PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node)) = top else { return None };
    if matches!(
        node.base.distribution,
        Distribution::ByKeys(_) | Distribution::AsInput { has_whole_groups: true }
    ) {
        return None;
    }
    // A later aggregation merges these anyway.
    if node.aggregates.iter().any(|call| call.mode == AggregateMode::Partial) {
        return None;
    }
    let mut positions = 0..;
    let mut column = |field_type| Expr::column(positions.next().unwrap_or_default(), field_type, "partial");
    let mut merge = |call: &AggregateCall| AggregateCall {
        mode: AggregateMode::Final,
        args: call.partial_types().into_iter().map(&mut column).collect(),
        ..call.clone()
    };
    let finals = node.aggregates.iter().map(&mut merge).collect();
    let keys = node.group_by.iter().map(|key| column(key.field_type())).collect();
    node.aggregates.iter_mut().for_each(|call| call.mode = AggregateMode::Partial);
    Some((keys, finals))
}
