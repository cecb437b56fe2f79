//! Grouping: partly on the store, where the reader is still open.

use std::sync::Arc;

use tidewater_expr::{
    AggregateCall, AggregateFunction, AggregateMode, ColumnRef, Expr, SortItem as ArgumentOrder,
};
use tidewater_plan::*;
use tidewater_types::TypeCode;

use super::distribution::{Spread, grouping_task};
use super::limit::has_sort;
use super::reader::{Node, ReaderKind, Task};
use super::{Optimizer, Required, base, bind, bind_all, cost};
use crate::PlanError;
use crate::cost_factors::Priced;
use crate::expr_tools::same;
use crate::logical::{Aggregation as LogicalAggregation, Logical};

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
        let hashed = self.best(&agg.child, &Required::none())?;
        let is_in_workers = hashed.spread.is_open();
        let mut hashed = self.group(hashed, agg, groups, plan.schema())?;
        if is_in_workers && let Some(together) = exchanged_by(&hashed) {
            let input = self.best(&agg.child, &Required { together, ..Required::none() })?;
            if input.spread.is_open() {
                hashed = self.group(input, agg, groups, plan.schema())?;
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
        self.group(task, agg, groups, plan.schema()).map(Some)
    }

    /// Many groups of a column scan in their order: neither the stores nor the SQL node need a hash table.
    fn group_runs(&mut self, plan: &Logical, agg: &LogicalAggregation) -> Result<Option<Task>, PlanError> {
        let groups = self.estimator.rows(plan);
        let applies = groups > cost::ROW_PRICED_MAX
            && matches!(&agg.child, Logical::DataSource(source) if self.scans_columns(source));
        let Some(below) = applies.then(|| input_order(agg, &Required::none())).flatten() else {
            return Ok(None);
        };
        let task = self.best(&agg.child, &below)?;
        let is_ordered =
            matches!(&task.node, Node::Reader(reader) if reader.is_columnar && reader.keep_order);
        if !is_ordered || !self.can_split(&task, agg) {
            return Ok(None);
        }
        self.split(task, agg, groups, plan.schema(), Priced::StreamAgg).map(Some)
    }

    fn can_split(&self, task: &Task, agg: &LogicalAggregation) -> bool {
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
    ) -> Result<Task, PlanError> {
        if self.can_split(&task, agg) {
            return self.split(task, agg, groups, schema, Priced::HashAgg);
        }
        let rows = task.rows();
        let total = task.cost_at_root()
            + cost::hash_aggregate(rows, groups, agg.aggregates.len()) * self.factor(Priced::HashAgg);
        let input = task.spread.clone();
        Ok(grouping_task(whole(task, agg, groups, schema), &input, total))
    }

    /// The store gives partial results per region and group; the SQL node brings them together.
    fn split(
        &mut self,
        mut task: Task,
        agg: &LogicalAggregation,
        groups: f64,
        schema: Vec<ColumnRef>,
        method: Priced,
    ) -> Result<Task, PlanError> {
        let (rows, streamed) = (task.rows(), matches!(method, Priced::StreamAgg));
        task.note_cost();
        let mut partial_schema = Vec::new();
        let (mut partials, mut finals) = (Vec::new(), Vec::new());
        let Node::Reader(reader) = &mut task.node else {
            return Err(super::internal("a split aggregation above a closed reader"));
        };
        for (call, _) in &agg.aggregates {
            let partial = AggregateCall { mode: AggregateMode::Partial, ..bind_call(call, &reader.schema) };
            let mut args = Vec::new();
            for field_type in call.partial_types() {
                let index = partial_schema.len();
                let column = ColumnRef { index, ..self.new_column(field_type) };
                args.push(Expr::Column(column.clone()));
                partial_schema.push(column);
            }
            finals.push(AggregateCall { mode: AggregateMode::Final, args, ..call.clone() });
            partials.push(partial);
        }
        let mut keys = Vec::new();
        for (_, column) in &agg.group_by {
            keys.push(Expr::Column(ColumnRef { index: partial_schema.len(), ..column.clone() }));
            partial_schema.push(column.clone());
        }
        let group_by = bind_all(agg.group_by.iter().map(|(expr, _)| expr.clone()).collect(), &reader.schema);
        reader.push_aggregation(
            CopOp::Aggregation { aggregates: partials, group_by, streamed },
            groups,
            partial_schema,
        );
        reader.width = 16.0 * (schema.len().max(1)) as f64;
        let hashed = if streamed { 0.0 } else { groups };
        task.cost += cost::hash_aggregate(rows, hashed, agg.aggregates.len()) * 0.5 * self.factor(method);
        let total = task.cost_at_root() + cost::hash_aggregate(groups, hashed, agg.aggregates.len());
        let child = Arc::new(task.close());
        let node = Aggregation { base: base(groups, schema), child, aggregates: finals, group_by: keys };
        if streamed {
            return Ok(Task::root(PhysicalPlan::StreamAgg(node), total));
        }
        Ok(grouping_task(node, &Spread::Gathered, total))
    }
}

/// The order of rows in which groups come one after the other, and in the required one.
pub(super) fn input_order(agg: &LogicalAggregation, required: &Required) -> Option<Required> {
    // Equal local TIMESTAMPs lie apart in an index where clocks are set back.
    let key = |(expr, shown): &(Expr, ColumnRef)| {
        let sorts = !matches!(shown.field_type.code, TypeCode::Timestamp | TypeCode::Json);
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
