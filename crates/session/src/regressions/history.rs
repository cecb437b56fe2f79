//! The plans that each watched query has had: `information_schema.plan_history`, from which bindings can be made.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use tidewater_parser::Normalized;
use tidewater_planner::{self as planner, Plan};
use tidewater_types::Datum;

use super::{Regressions, shape};
use crate::context::Statement;
use crate::infoschema::{Row, text};
use crate::prepared::Parameter;
use crate::session::Session;

/// Plans that are remembered of one query.
const PLANS_MAX: usize = 4;
/// The longest query, with its values, of which they are.
const SAMPLE_BYTES_MAX: usize = 4 << 10;

/// A plan, with the first run that had it.
#[derive(Clone)]
pub(crate) struct SeenPlan {
    pub(crate) digest: String,
    /// Plans with the same hints count as one.
    pub(crate) hints: String,
    shape: String,
    runs: u64,
    form: Normalized,
    pub(crate) database: Option<Arc<str>>,
    pub(crate) sql: String,
    pub(crate) values: Vec<Parameter>,
}

impl Session {
    pub(super) fn note_plan(
        &self,
        plans: &mut Vec<SeenPlan>,
        plan: &Plan,
        form: &Normalized,
        sql: &str,
        context: &Statement,
    ) {
        let bytes =
            |value: &Datum| if let Datum::Bytes(bytes) = value { bytes.len() } else { size_of::<Datum>() };
        if sql.len() + context.eval.params.iter().map(bytes).sum::<usize>() > SAMPLE_BYTES_MAX {
            return;
        }
        let hints = planner::hints_of(&plan.root);
        if let Some(seen) = plans.iter_mut().find(|seen| seen.hints == hints) {
            seen.runs += 1;
            return;
        }
        if plans.len() == PLANS_MAX {
            plans.remove(0);
        }
        let hash = Sha256::digest(format!("{} {:?} {hints}", form.digest, plan.traits.stored_tables));
        let values = context.eval.params.iter().cloned().zip(context.param_types.iter().cloned());
        plans.push(SeenPlan {
            digest: hash.iter().map(|byte| format!("{byte:02x}")).collect(),
            hints,
            shape: shape(plan),
            runs: 1,
            form: form.clone(),
            database: self.env.current_db.clone(),
            sql: sql.to_owned(),
            values: values.map(|(value, field_type)| Parameter { value, field_type }).collect(),
        });
    }
}

impl Regressions {
    /// In the order of their queries' digests.
    pub(crate) fn seen_plans(&self) -> Vec<SeenPlan> {
        let histories: Vec<_> =
            self.histories.lock().iter().map(|(_, history)| Arc::clone(history)).collect();
        let mut plans: Vec<_> = histories.iter().flat_map(|history| history.lock().plans.clone()).collect();
        plans.sort_by(|one, other| (&one.form.digest, &one.digest).cmp(&(&other.form.digest, &other.digest)));
        plans
    }
}

impl SeenPlan {
    /// Its row of `information_schema.plan_history`.
    pub(crate) fn row(&self) -> Row {
        let texts =
            [&self.form.digest, &self.form.text, &self.sql, &self.digest, &self.shape, &self.hints].map(text);
        let database = self.database.as_deref().map_or(Datum::Null, text);
        [database].into_iter().chain(texts).chain([Datum::Int(self.runs as i64)]).collect()
    }
}
