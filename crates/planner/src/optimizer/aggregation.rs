//! Grouping: partly on the store, where the reader is still open.

use std::sync::Arc;

use tidewater_expr::{
    AggregateCall, AggregateFunction, AggregateMode, ColumnRef, Expr, SortItem as ArgumentOrder,
};
use tidewater_plan::*;
use tidewater_types::TypeCode;

use super::distribution::grouping_task;
use super::limit::has_sort;
use super::reader::{Node, ReaderKind, Task};
use super::{Optimizer, Required, base, bind, bind_all, cost};
use crate::PlanError;
use crate::cost_factors::Priced;
use crate::expr_tools::same;
use crate::logical::{Aggregation as LogicalAggregation, Logical};
use crate::rules::merging_parts;

/// Entries that a loose scan reads of a group.
const LOOSE_GROUP_ROWS: f64 = 128.0;

impl Optimizer<'_> {
    pub(crate) fn aggregate(
        &mut self,
        plan: &Logical,
        agg: &LogicalAggregation,
        required: &Required,
    ) -> Result<Task, PlanError> {
        let (groups, hint) = (self.estimator.rows(plan), agg.child.streams());
        let hashed = match self.counted_entries(agg) {
            Some(entries) => entries,
            None => self.best(&agg.child, &Required::none())?,
        };
        let is_in_workers = hashed.spread.is_open();
        let mut hashed = self.group(hashed, agg, groups, plan.schema());
        if is_in_workers && let Some(together) = exchanged_by(&hashed) {
            let input = self.best(&agg.child, &Required { together, ..Required::none() })?;
            if input.spread.is_open() {
                hashed = self.group(input, agg, groups, plan.schema());
            }
        }
        let loose = self.loose_scan(plan, agg)?.filter(|loose| loose.cost < hashed.cost);
        let hashed = loose.unwrap_or(hashed);
        let in_runs = if hint == Some(false) { None } else { self.group_runs(plan, agg)? };
        let hashed = match in_runs {
            Some(task) if hint.is_some() && required.rows_wanted.is_none() => {
                return self.enforce(task, required);
            }
            Some(task) if task.cost < hashed.cost => self.enforce(task, required)?,
            _ => self.enforce(hashed, required)?,
        };
        // A stream uses one core and no store, so it competes only where a limit ends it early.
        let is_favored = self.factor(Priced::StreamAgg) < self.factor(Priced::HashAgg);
        if hint.unwrap_or(required.rows_wanted.is_some() || is_favored)
            && let Some(mut below) = input_order(agg, required)
        {
            let (share, all) = (required.share_of(groups), self.estimator.rows(&agg.child));
            below.rows_wanted = required.rows_wanted.map(|_| all * share);
            let task = self.best(&agg.child, &below)?;
            let total = task.cost_at_root()
                + cost::hash_aggregate(all * share, 0.0, agg.aggregates.len())
                    * self.factor(Priced::StreamAgg);
            if hint.is_some() || (!has_sort(&task) && total < hashed.cost) {
                return Ok(Task::root(
                    PhysicalPlan::StreamAgg(whole(task, agg, groups * share, plan.schema())),
                    total,
                ));
            }
        }
        Ok(hashed)
    }

    /// Few groups out of an index in their order, of which the store reads only the ends.
    fn loose_scan(&mut self, plan: &Logical, agg: &LogicalAggregation) -> Result<Option<Task>, PlanError> {
        use AggregateFunction::{FirstRow, Max, Min};
        let groups = self.estimator.rows(plan);
        let share = groups * LOOSE_GROUP_ROWS / self.estimator.rows(&agg.child).max(1.0);
        let is_loose = share < 0.5
            && self.vars.pushdown == crate::PushdownTarget::Tidewater
            && matches!(agg.child, Logical::DataSource(_))
            && agg.aggregates.iter().all(|(call, _)| {
                matches!((call.function, &call.args[..]), (FirstRow | Min | Max, [Expr::Column(_)]))
            });
        let Some(below) = input_order(agg, &Required::none()).filter(|_| is_loose) else { return Ok(None) };
        let mut task = self.best(&agg.child, &below)?;
        match &mut task.node {
            Node::Reader(reader) if matches!(reader.kind, ReaderKind::Index(_)) && reader.cop.is_empty() => {
                reader.rows *= share
            }
            _ => return Ok(None),
        }
        task.cost *= share;
        Ok(Some(self.group(task, agg, groups, plan.schema())))
    }

    /// Many groups of a column scan in their order: neither the stores nor the SQL node need a hash table.
    fn group_runs(&mut self, plan: &Logical, agg: &LogicalAggregation) -> Result<Option<Task>, PlanError> {
        let groups = self.estimator.rows(plan);
        let applies = groups > cost::ROW_PRICED_MAX
            && matches!(&agg.child, Logical::DataSource(source) if self.scans_cache(source) || source.allows_columns());
        let Some(below) = applies.then(|| input_order(agg, &Required::none())).flatten() else {
            return Ok(None);
        };
        let task = self.best(&agg.child, &below)?;
        let is_ordered =
            matches!(&task.node, Node::Reader(reader) if reader.is_columnar && reader.keep_order);
        if !is_ordered || !self.can_split(&task, agg) {
            return Ok(None);
        }
        let (partial, merge) = self.partial_aggregation(task, agg, groups, Priced::StreamAgg);
        Ok(Some(merge_partials(partial, merge, groups, plan.schema())))
    }

    pub(super) fn can_split(&self, task: &Task, agg: &LogicalAggregation) -> bool {
        self.vars.cop_push_down
            && matches!(&task.node, Node::Reader(reader) if reader.takes_filters())
            && agg.group_by.iter().all(|(expr, _)| self.can_push(expr))
            && agg.aggregates.iter().all(|(call, _)| self.can_push_aggregate(call))
    }

    /// Groups the rows of a task.
    pub(super) fn group(
        &mut self,
        task: Task,
        agg: &LogicalAggregation,
        groups: f64,
        schema: Vec<ColumnRef>,
    ) -> Task {
        if self.can_split(&task, agg) {
            let (partial, merge) = self.partial_aggregation(task, agg, groups, Priced::HashAgg);
            return merge_partials(partial, merge, groups, schema);
        }
        let rows = task.rows();
        let texts = agg.group_by.iter().filter(|(_, key)| key.field_type.is_string()).count();
        let work = cost::hash_aggregate(rows, groups, agg.aggregates.len()) + cost::text_keys(rows, texts);
        let total = task.cost_at_root() + work * self.factor(Priced::HashAgg);
        let input = task.spread.clone();
        grouping_task(whole(task, agg, groups, schema), &input, total)
    }

    /// Computes about `groups` partial results, in the reader if that is still open.
    pub(super) fn partial_aggregation(
        &mut self,
        mut task: Task,
        agg: &LogicalAggregation,
        groups: f64,
        method: Priced,
    ) -> (Task, Merge) {
        let (input, streamed) = (task.schema(), matches!(method, Priced::StreamAgg));
        let mut merge = Merge { calls: Vec::new(), keys: Vec::new(), streamed };
        let (mut aggregates, mut schema) = (Vec::new(), Vec::new());
        let mut output = |column: ColumnRef| {
            let column = ColumnRef { index: schema.len(), ..column };
            schema.push(column.clone());
            Expr::Column(column)
        };
        for (call, _) in &agg.aggregates {
            // A call that merges the results of a pushed-down aggregation does so in both phases.
            let types = if call.mode == AggregateMode::Final {
                let parts = merging_parts(call);
                aggregates.extend(parts.iter().map(|part| bind_call(part, &input)));
                parts.into_iter().map(|part| part.field_type).collect()
            } else {
                aggregates.push(AggregateCall { mode: AggregateMode::Partial, ..bind_call(call, &input) });
                call.partial_types()
            };
            let args = types.into_iter().map(|own| output(self.new_column(own))).collect();
            merge.calls.push(AggregateCall { mode: AggregateMode::Final, args, ..call.clone() });
        }
        merge.keys.extend(agg.group_by.iter().map(|(_, column)| output(column.clone())));
        let group_by = bind_all(agg.group_by.iter().map(|(expr, _)| expr.clone()).collect(), &input);
        let hashed = if streamed { 0.0 } else { groups };
        let work = cost::hash_aggregate(task.rows(), hashed, aggregates.len()) * self.factor(method);
        task.note_cost();
        if let (true, Node::Reader(reader)) = (self.can_split(&task, agg), &mut task.node) {
            reader.width = 16.0 * (aggregates.len() + group_by.len()).max(1) as f64;
            reader.push_aggregation(CopOp::Aggregation { aggregates, group_by, streamed }, groups, schema);
            task.cost += work * 0.5;
            return (task, merge);
        }
        let (spread, total) = (task.spread.clone(), task.cost_at_root() + work);
        let node =
            Aggregation { base: base(groups, schema), child: Arc::new(task.close()), aggregates, group_by };
        (grouping_task(node, &spread, total), merge)
    }
}

/// The second phase of an aggregation, over the columns of the first.
#[derive(Clone)]
pub(super) struct Merge {
    calls: Vec<AggregateCall>,
    pub(super) keys: Vec<Expr>,
    pub(super) streamed: bool,
}

pub(super) fn merge_partials(input: Task, merge: Merge, groups: f64, schema: Vec<ColumnRef>) -> Task {
    let Merge { calls: aggregates, keys: group_by, streamed } = merge;
    let hashed = if streamed { 0.0 } else { groups };
    let total = input.cost_at_root() + cost::hash_aggregate(input.rows(), hashed, aggregates.len());
    let spread = input.spread.clone();
    let node =
        Aggregation { base: base(groups, schema), child: Arc::new(input.close()), aggregates, group_by };
    if streamed {
        Task::root(PhysicalPlan::StreamAgg(node), total)
    } else {
        grouping_task(node, &spread, total)
    }
}

/// The order of rows in which groups come one after the other, and in the required one.
pub(super) fn input_order(agg: &LogicalAggregation, required: &Required) -> Option<Required> {
    let key = |(expr, shown): &(Expr, ColumnRef)| {
        let sorts = shown.field_type.code != TypeCode::Json;
        (sorts && matches!(expr, Expr::Column(own) if own.unique_id == shown.unique_id)).then(|| expr.clone())
    };
    let keys: Vec<Expr> = agg.group_by.iter().map(key).collect::<Option<_>>()?;
    if keys.is_empty() || !required.order.iter().all(|item| keys.iter().any(|key| same(key, &item.expr))) {
        return None;
    }
    let desc = required.order.last().is_some_and(|item| item.desc);
    let others = keys.into_iter().filter(|key| !required.order.iter().any(|item| same(key, &item.expr)));
    let mut below = required.clone();
    below.order.extend(others.map(|expr| SortItem { expr, desc }));
    Some(below)
}

/// All of the work on the SQL node.
fn whole(task: Task, agg: &LogicalAggregation, groups: f64, schema: Vec<ColumnRef>) -> Aggregation {
    let child = Arc::new(task.close());
    let aggregates = agg.aggregates.iter().map(|(call, _)| bind_call(call, child.schema())).collect();
    let group_by = bind_all(agg.group_by.iter().map(|(expr, _)| expr.clone()).collect(), child.schema());
    Aggregation { base: base(groups, schema), child, aggregates, group_by }
}

/// The keys of the exchange that a grouping has below it.
fn exchanged_by(grouping: &Task) -> Option<Vec<Expr>> {
    let Node::Root(plan) = &grouping.node else { return None };
    if let Distribution::ByKeys(keys) = &plan.base().distribution { Some(keys.clone()) } else { None }
}

fn bind_call(call: &AggregateCall, schema: &[ColumnRef]) -> AggregateCall {
    AggregateCall {
        args: bind_all(call.args.clone(), schema),
        order_by: call
            .order_by
            .iter()
            .map(|item| ArgumentOrder { expr: bind(item.expr.clone(), schema), descending: item.descending })
            .collect(),
        ..call.clone()
    }
}
