//! Stored functions in the columns of views, derived tables and common tables.
//!
//! If MySQL merges such a table into the query that reads it, the functions of unread columns are not called, even if
//! they modify data. These calls are marked as *optional*, and are pruned with their columns. A table that MySQL
//! materializes computes all of its columns, so the optional calls that these read become required again.

use std::collections::BTreeSet;

use tidewater_expr::TableFunction;
use tidewater_parser::ast;
use tidewater_types::deeper;

use super::merged_digits::is_merged;
use super::{Binder, Bound};
use crate::PlanError;
use crate::logical::Logical;
use crate::rules::prune;

impl Binder<'_> {
    /// Decides which calls of a table with this query are made whether or not their columns are read.
    pub(super) fn classify_calls(&self, query: &ast::Query, bound: &mut Bound) -> Result<(), PlanError> {
        if self.variables.calls_function && is_merged(query) {
            make_listed_calls_optional(&mut bound.plan);
            return Ok(());
        }
        self.require_read_calls(bound)
    }

    /// Requires the calls that the columns of a materialized table depend on.
    pub(super) fn require_read_calls(&self, bound: &mut Bound) -> Result<(), PlanError> {
        if !self.variables.calls_function || optional_calls(&bound.plan).is_empty() {
            return Ok(());
        }
        let columns: BTreeSet<u64> =
            bound.columns.iter().flat_map(|own| [own.column.unique_id, own.read_id()]).collect();
        let mut pruned = bound.plan.clone();
        prune(&mut pruned, &columns, self.cx.eval)?;
        require(&mut bound.plan, &optional_calls(&pruned));
        Ok(())
    }

    /// MySQL merges no table of a statement that assigns a user variable.
    pub(crate) fn require_calls_beside_assignments(&self, plan: &mut Logical) {
        if self.variables.calls_function && self.variables.assigns_any() {
            let calls = optional_calls(plan);
            require(plan, &calls);
        }
    }
}

/// The calls of a select list lie directly below its projection.
fn make_listed_calls_optional(mut plan: &mut Logical) {
    let mut is_below_list = false;
    loop {
        plan = match plan {
            Logical::Sort { child, .. } => child,
            Logical::With(with) if !is_below_list => &mut with.child,
            Logical::Projection { child, .. } if !is_below_list => {
                is_below_list = true;
                child
            }
            Logical::Generate(call) if is_below_list => {
                if let TableFunction::Stored(function) = &call.function {
                    call.is_optional = function.of_sequence.is_none();
                }
                &mut call.child
            }
            _ => return,
        };
    }
}

/// Returns the ids of their results.
fn optional_calls(plan: &Logical) -> BTreeSet<u64> {
    let mut results = BTreeSet::new();
    plan.for_each(&mut |node| {
        if let Logical::Generate(call) = node
            && call.is_optional
        {
            results.insert(call.columns[0].unique_id);
        }
    });
    results
}

fn require(plan: &mut Logical, results: &BTreeSet<u64>) {
    if let Logical::Generate(call) = plan
        && call.is_optional
    {
        call.is_optional = !results.contains(&call.columns[0].unique_id);
    }
    plan.children_mut().into_iter().for_each(|child| deeper(|| require(child, results)));
}
