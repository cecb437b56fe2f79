//! Aggregation in one phase, after the rows have been exchanged, or in two, with an exchange of partial results.

use tidewater_expr::{AggregateCall, AggregateFunction as Function, AggregateMode, ColumnRef};

use super::{Layout, Placement};
use crate::PlanError;
use crate::cost_factors::Priced;
use crate::hints::Phases;
use crate::logical::{Aggregation, Logical};
use crate::optimizer::Optimizer;
use crate::optimizer::aggregation::merge_partials;
use crate::optimizer::distribution::column_id;
use crate::optimizer::reader::{Node, ReaderKind, Task};

/// A reader aggregates each piece of a scan separately. With more groups than this, a piece combines few rows, so the
/// first phase runs above the reader, over all rows of the task.
const READER_GROUPS_MAX: f64 = 10_000.0;

impl Optimizer<'_> {
    pub(super) fn aggregations_on_stores(
        &mut self,
        plan: &Logical,
        agg: &Aggregation,
    ) -> Result<Vec<Task>, PlanError> {
        let (hint, groups) = (agg.child.phases(), self.estimator.rows(plan));
        let input = self.best_on_stores(&agg.child, Layout::Any)?;
        let input = input.filter(|_| agg.child.streams() != Some(true) && self.stores_can_evaluate(plan));
        let can_split = input.as_ref().is_some_and(|input| input.placement != Placement::Single)
            && agg.aggregates.iter().all(|(call, _)| self.has_two_phases(call, agg));
        if let Some(phases) = hint.filter(|phases| input.is_none() || (*phases == Phases::Two && !can_split))
        {
            let phases = phases as u8;
            self.warn(&format!(
                "The agg can not push down to the MPP side, the MPP_{phases}PHASE_AGG() hint is invalid"
            ));
        }
        let Some(mut input) = input else { return Ok(Vec::new()) };
        let mut candidates = Vec::new();
        if can_split && hint.is_none() && is_stored_in_groups(agg) {
            candidates.extend(self.runs_in_tasks(plan, agg, input.clone()));
        }
        if can_split && hint != Some(Phases::One) {
            input.placement = Placement::ARBITRARY;
            let (partial, mut merge) = if is_stored_in_groups(agg) {
                self.partial_aggregation(input, agg, groups, Priced::StreamAgg)
            } else {
                let rows = (groups * self.mpp.tasks()).min(input.rows().max(1.0));
                if groups > READER_GROUPS_MAX && matches!(input.node, Node::Reader(_)) {
                    let cost = input.cost_at_root();
                    input = Task::root(input.close(), cost);
                }
                self.partial_aggregation(input, agg, rows, Priced::HashAgg)
            };
            merge.streamed = false;
            let mut layouts = vec![Layout::grouped(&merge.keys)];
            layouts.extend(hint.is_none().then_some(Layout::Single));
            layouts.dedup();
            for layout in layouts {
                candidates.push(self.in_place(self.arrange(partial.clone(), &layout), |_, input| {
                    Ok(merge_partials(input, merge.clone(), groups, plan.schema()))
                })?);
            }
        }
        if !(can_split && hint == Some(Phases::Two))
            && let Some(input) =
                self.best_on_stores(&agg.child, Layout::grouped(agg.group_by.iter().map(|(key, _)| key)))?
        {
            candidates
                .push(self.in_place(input, |this, input| Ok(this.group(input, agg, groups, plan.schema())))?);
        }
        Ok(candidates)
    }

    /// Groups a scan by the column that divides it. Read in order, it needs neither an exchange nor a hash table.
    fn runs_in_tasks(&mut self, plan: &Logical, agg: &Aggregation, mut input: Task) -> Option<Task> {
        let ([(key, shown)], Node::Reader(reader)) = (&agg.group_by[..], &mut input.node) else {
            return None;
        };
        let ReaderKind::Table(scan) = &mut reader.kind else { return None };
        (scan.keep_order, reader.keep_order) = (true, true);
        if !input.placement.keys().contains(&vec![column_id(key)?]) || !self.can_split(&input, agg) {
            return None;
        }
        let groups = self.estimator.rows(plan);
        let (partial, merge) = self.partial_aggregation(input, agg, groups, Priced::StreamAgg);
        let placement = Placement::Partitioned(vec![vec![shown.unique_id]]);
        Some(Task { placement, ..merge_partials(partial, merge, groups, plan.schema()) })
    }

    fn has_two_phases(&self, call: &AggregateCall, agg: &Aggregation) -> bool {
        match call.function {
            // A task without rows would contribute a first row of NULLs.
            Function::FirstRow | Function::AnyValue => !agg.group_by.is_empty(),
            // The merged result of these is again a partial result.
            Function::Count | Function::Sum | Function::Min | Function::Max => call.can_split(),
            _ => call.mode == AggregateMode::Complete && self.can_push_aggregate(call),
        }
    }
}

/// Whether the keys are a prefix of a table's handle. A scan then returns most groups in one run, and the second phase
/// merges the others.
fn is_stored_in_groups(agg: &Aggregation) -> bool {
    let Logical::DataSource(source) = &agg.child else { return false };
    let is_key =
        |column: &ColumnRef| agg.group_by.iter().any(|(key, _)| column_id(key) == Some(column.unique_id));
    let prefix = source.handle_columns().iter().take_while(|(_, column)| is_key(column)).count();
    prefix > 0 && prefix == agg.group_by.len() && agg.child.streams().is_none()
}
