//! The subqueries of ON DUPLICATE KEY UPDATE.
//!
//! As in MySQL, those of VALUES see the earlier rows of their statement: a correlated one whenever it runs, and any
//! other as of the first duplicate.

use tidewater_planner::{DuplicateReads, PhysicalPlan};
use tidewater_statement::Planned;
use tidewater_types::{Datum, FieldType, deeper};

use crate::error::DmlError;
use crate::operators::RowReads;
use crate::session::{KeptContext, WriteContext, WriteSession};
use crate::written_as::has_values;

pub(super) enum Subqueries {
    /// They read the state in which they were opened.
    Open(Box<RowReads>),
    /// They are opened for a duplicate. While they are open, the next write has to copy the transaction's buffer.
    Deferred(Box<Deferred>),
}

pub(super) struct Deferred {
    reads: DuplicateReads,
    planned: Planned,
    context: KeptContext,
    row_types: Vec<FieldType>,
}

impl Subqueries {
    pub(super) fn new(
        session: &mut dyn WriteSession,
        reads: &DuplicateReads,
        planned: &Planned,
        context: &WriteContext<'_>,
        row_types: &[FieldType],
    ) -> Result<Self, DmlError> {
        if !(has_values(planned) && super::reads_target(planned)) {
            return RowReads::new(session, reads, planned, context, row_types).map(Self::Open);
        }
        let (reads, planned, row_types) = (reads.clone(), planned.clone(), row_types.to_vec());
        Ok(Self::Deferred(Box::new(Deferred {
            reads,
            planned,
            context: KeptContext::of(context),
            row_types,
        })))
    }

    /// Their results for one row.
    pub(super) async fn of(
        &mut self,
        session: &mut dyn WriteSession,
        row: &[Datum],
    ) -> Result<Vec<Datum>, DmlError> {
        let Deferred { reads, planned, context, row_types } = match self {
            Self::Open(open) => return open.of(session, row).await,
            Self::Deferred(deferred) => &**deferred,
        };
        let mut open = RowReads::new(session, reads, planned, &context.get(), row_types)?;
        let results = open.of(session, row).await?;
        if !reads_row(&reads.plan, reads.row) {
            *self = Self::Open(open);
        }
        Ok(results)
    }
}

fn reads_row(plan: &PhysicalPlan, row: u64) -> bool {
    match plan {
        PhysicalPlan::WorkingTable(node) if node.table == row => !node.positions.is_empty(),
        _ => plan.children().into_iter().any(|child| deeper(|| reads_row(child, row))),
    }
}
