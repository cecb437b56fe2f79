//! Sends the runtime filters of joins and top-Ns along with a fragment.
//!
//! They travel in the `selection` field of the scan executor, which old stores ignore: one expression per filter, with
//! the encoded filter as its value and the scan's output column as its child. As part of the request they are also part
//! of the result cache's key.

use bytes::Bytes;
use prost::Message;
use tidewater_executor::RuntimeFilter;
use tidewater_expr::{Expr, pushdown};
use tidewater_plan::{CopNode, CopOp};
use tidewater_proto::tipb;
use tidewater_types::FieldType;

/// The filters of one fetch.
#[derive(Default)]
pub(crate) struct RuntimeFilters {
    filters: Vec<(usize, RuntimeFilter)>,
    /// The encoded filters in `request`. The filter of a top-N tightens during the scan.
    attached: Vec<(usize, Bytes)>,
    request: Option<Bytes>,
}

impl RuntimeFilters {
    pub(crate) fn add(&mut self, scan_column: usize, filter: &RuntimeFilter) {
        self.filters.push((scan_column, filter.clone()));
    }

    /// The encoded fragment with the current filters.
    pub(crate) fn request(&mut self, fragment: &Bytes) -> Bytes {
        let current =
            self.filters.iter().filter_map(|(column, filter)| Some((*column, filter.current()?.encode())));
        let current: Vec<_> = current.collect();
        let address = |(_, filter): &(usize, Bytes)| filter.as_ptr();
        if !current.iter().map(address).eq(self.attached.iter().map(address)) {
            self.request = attach(fragment, &current);
            self.attached = current;
        }
        self.request.as_ref().unwrap_or(fragment).clone()
    }
}

fn attach(fragment: &Bytes, filters: &[(usize, Bytes)]) -> Option<Bytes> {
    let mut dag = tipb::DagRequest::decode(fragment.clone()).ok()?;
    let condition = |(column, filter): &(usize, Bytes)| tipb::Expr {
        val: filter.clone(),
        children: pushdown::column_to_tipb(&Expr::column(*column, FieldType::int(), ""))
            .into_iter()
            .collect(),
        ..tipb::Expr::default()
    };
    dag.executors.first_mut()?.selection =
        Some(tipb::Selection { conditions: filters.iter().map(condition).collect() });
    Some(dag.encode_to_vec().into())
}

/// The scan column on which a filter for an output column of `steps` may be applied.
pub(crate) fn scan_column(steps: &[CopNode], output: usize) -> Option<usize> {
    steps.iter().rev().try_fold(output, |position, step| {
        let expr = match &step.op {
            CopOp::Selection(_) => return Some(position),
            CopOp::Projection(exprs) => exprs.get(position)?,
            CopOp::Aggregation { group_by, .. } => {
                group_by.get((position + group_by.len()).checked_sub(step.base.schema.len())?)?
            }
            // Other rows would take the place of those that the filter removes.
            CopOp::TopN { .. } | CopOp::Limit(_) | CopOp::Sample { .. } => return None,
        };
        if let Expr::Column(column) = expr { Some(column.index) } else { None }
    })
}
