//! Logical plans as text, for TRACE PLAN and the golden tests of rules.

use std::fmt::Write;

use tidewater_types::deeper;

use crate::explain::{ExplainOptions, list, order};
use crate::logical::Logical;

/// One thing that planning has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceStep {
    /// `bind`, a rule's name, `join_order`, or `search`.
    pub name: &'static str,
    /// The plan after it, a line for each operator; of `join_order` what was looked at; of a rule that offers an
    /// alternative, that subtree.
    pub text: String,
}

pub(crate) fn print(plan: &Logical) -> String {
    let mut text = String::new();
    print_at(plan, 0, &mut text);
    text
}

fn print_at(plan: &Logical, depth: usize, out: &mut String) {
    let _ = writeln!(out, "{:1$}{2}", "", 2 * depth, line(plan).trim_end());
    for child in plan.children() {
        deeper(|| print_at(child, depth + 1, out));
    }
}

fn line(plan: &Logical) -> String {
    let options = &ExplainOptions::default();
    let exprs = || list(options, &plan.exprs().into_iter().cloned().collect::<Vec<_>>());
    match plan {
        Logical::DataSource(source) => {
            let read = source
                .table
                .partition_names()
                .map(|names| format!(", partition:{names}"))
                .unwrap_or_default();
            format!("Table  {}{read}, {} columns  {}", source.table.alias, source.columns.len(), exprs())
        }
        Logical::Selection { .. } => format!("Selection  {}", exprs()),
        Logical::Projection { .. } => format!("Projection  {}", exprs()),
        Logical::Aggregation(agg) => {
            let keys: Vec<_> = agg.group_by.iter().map(|(key, _)| key.clone()).collect();
            let calls: Vec<_> = agg.aggregates.iter().map(|(call, _)| call.to_string()).collect();
            format!("Aggregation  [{}] by [{}]", calls.join(", "), list(options, &keys))
        }
        Logical::Join(join) => {
            format!("{}  {}  {}", if join.apply { "Apply" } else { "Join" }, join.kind.name(), exprs())
        }
        Logical::Union { .. } => "Union".to_owned(),
        Logical::Sort { by, .. } => format!("Sort  {}", order(options, by)),
        Logical::TopN { by, offset, count, .. } => {
            format!("TopN  {}, offset:{offset}, count:{count}", order(options, by))
        }
        Logical::Limit { offset, count, .. } => format!("Limit  offset:{offset}, count:{count}"),
        Logical::Expand(_) => format!("Expand  {}", exprs()),
        Logical::Recursion(recursion) => format!("Recursion  {}", recursion.table),
        Logical::WorkingTable { table, .. } => format!("WorkingTable  {table}"),
        Logical::With(_) => "With".to_owned(),
        Logical::Generate(_) => format!("Generate  {}", exprs()),
        Logical::Window(_) => format!("Window  {}", exprs()),
        Logical::Dual { rows, .. } => format!("Dual  rows:{rows}"),
        Logical::MaxOneRow { .. } => "MaxOneRow".to_owned(),
        Logical::Lock { .. } => "Lock".to_owned(),
    }
}
