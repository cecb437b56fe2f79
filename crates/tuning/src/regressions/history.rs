//! The plans that each watched query has had: `information_schema.plan_history`, from which bindings can be made.

use std::sync::Arc;

use tidewater_planner::{self as planner, Plan};
use tidewater_statement::{Row, optional, text};
use tidewater_sysvars::Redaction;
use tidewater_types::{Datum, FieldType};

use super::{Query, Regressions, Watch, shape};
use crate::PlanInput;

/// Plans that are remembered of one query.
const PLANS_MAX: usize = 4;
/// The longest query, with its values, of which they are.
const SAMPLE_BYTES_MAX: usize = 4 << 10;

pub(super) struct SeenPlan {
    fingerprint: u64,
    shape: String,
    runs: u64,
    sample: PlanSample,
}

/// A plan, with the first run that had it.
#[derive(Clone, Default)]
pub(crate) struct PlanSample {
    pub(crate) digest: String,
    pub(crate) hints: String,
    pub(crate) database: Option<Arc<str>>,
    pub(crate) sql: String,
    pub(crate) values: Arc<[Datum]>,
    pub(crate) types: Vec<FieldType>,
}

/// The most frequent plan of a repeated query.
pub(crate) struct CaptureCandidate {
    pub(crate) sample: PlanSample,
    query: Arc<Query>,
}

impl CaptureCandidate {
    /// Excludes the query from later captures, so that a dropped binding does not return.
    pub(crate) fn dismiss(self) {
        self.query.history.lock().is_dismissed = true;
    }
}

impl Watch {
    pub(crate) fn note_plan(&self, input: &PlanInput<'_>, plan: &Plan, fingerprint: u64, sql: &str) {
        let bytes =
            |value: &Datum| if let Datum::Bytes(bytes) = value { bytes.len() } else { size_of::<Datum>() };
        if input.session.vars().hot.recording.redaction != Redaction::Off
            || sql.len() + input.eval.params.iter().map(bytes).sum::<usize>() > SAMPLE_BYTES_MAX
        {
            return;
        }
        let plans = &mut self.query.history.lock().plans;
        if let Some(seen) = plans.iter_mut().find(|seen| seen.fingerprint == fingerprint) {
            seen.runs += 1;
            return;
        }
        if plans.len() == PLANS_MAX {
            plans.remove(0);
        }
        let sample = PlanSample {
            digest: planner::plan_digest(&self.query.form.digest, fingerprint),
            hints: planner::hints_of(&plan.root),
            database: input.session.current_db().cloned(),
            sql: sql.to_owned(),
            values: Arc::clone(&input.eval.params),
            types: input.param_types.to_vec(),
        };
        plans.push(SeenPlan { fingerprint, shape: shape(plan), runs: 1, sample });
    }
}

impl Regressions {
    /// The rows of `information_schema.plan_history`, in the order of their digests.
    pub fn history_rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for query in self.queries() {
            for SeenPlan { shape, runs, sample, .. } in &query.history.lock().plans {
                let form = &query.form;
                let mut row = vec![optional(sample.database.as_deref())];
                row.extend(
                    [&form.digest, &form.text, &sample.sql, &sample.digest, shape, &sample.hints].map(text),
                );
                row.push(Datum::Int(*runs as i64));
                rows.push(((form.digest.clone(), sample.digest.clone()), row));
            }
        }
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        rows.into_iter().map(|(_, row)| row).collect()
    }

    pub(crate) fn sample(&self, plan_digest: &str) -> Option<PlanSample> {
        self.queries().iter().find_map(|query| {
            query
                .history
                .lock()
                .plans
                .iter()
                .map(|seen| &seen.sample)
                .find(|sample| sample.digest == plan_digest)
                .cloned()
        })
    }

    pub(crate) fn samples(&self) -> Vec<PlanSample> {
        let mut samples = Vec::new();
        for query in self.queries() {
            samples.extend(query.history.lock().plans.iter().map(|seen| seen.sample.clone()));
        }
        samples.sort_by(|one, other| one.digest.cmp(&other.digest));
        samples
    }

    pub(crate) fn capture_candidates(&self, limit: usize) -> Vec<CaptureCandidate> {
        let candidate = |query: &Arc<Query>| {
            let history = query.history.lock();
            let seen = history.plans.iter().max_by_key(|seen| seen.runs)?;
            (seen.runs > 1 && !history.is_dismissed)
                .then(|| CaptureCandidate { sample: seen.sample.clone(), query: Arc::clone(query) })
        };
        self.queries().iter().filter_map(candidate).take(limit).collect()
    }

    pub(super) fn queries(&self) -> Vec<Arc<Query>> {
        self.histories.lock().iter().map(|(_, query)| Arc::clone(query)).collect()
    }
}
