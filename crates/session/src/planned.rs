//! A plan with the description of its result.

use std::sync::Arc;

use tidewater_planner::Plan;
use tidewater_tuning::ChosenPlan;

use crate::result::ResultField;
use crate::transaction::Reads;

/// A planned query and what it needs to run.
pub(crate) struct Planned {
    pub(crate) base: tidewater_statement::Planned,
    pub(crate) fields: Arc<[ResultField]>,
    pub(crate) fingerprint: u64,
}

impl From<ChosenPlan<Arc<[ResultField]>>> for Planned {
    fn from(chosen: ChosenPlan<Arc<[ResultField]>>) -> Self {
        Self { base: chosen.planned, fields: chosen.attachment, fingerprint: chosen.fingerprint }
    }
}

impl std::ops::Deref for Planned {
    type Target = tidewater_statement::Planned;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

pub(crate) fn result_fields(plan: &Plan) -> Arc<[ResultField]> {
    plan.output
        .iter()
        .map(|column| ResultField {
            db: column.db.to_string(),
            table: column.table.to_string(),
            org_table: column.org_table.to_string(),
            name: column.name.to_string(),
            org_name: column.org_name.to_string(),
            field_type: column.field_type.clone(),
        })
        .collect()
}

/// What a plan reads of stored tables.
pub(crate) fn reads(plan: &Plan) -> Reads {
    match plan.traits.stored_tables.as_slice() {
        [] => Reads::Nothing,
        _ if plan.traits.reads_one_key => Reads::OneKey,
        _ => Reads::Rows,
    }
}
