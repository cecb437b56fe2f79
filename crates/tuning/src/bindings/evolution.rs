//! Evolution: a global binding moves to the optimizer's own plan once that has proved to be faster.
//!
//! Sessions only mark the bindings that they use. Both plans then run in the background on sample values, so no client
//! ever waits for an unverified plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_parser::ast::{QueryBody, Statement};
use tidewater_parser::{ParserOptions, compact, parse_one};
use tidewater_planner::{self as planner, Plan};
use tidewater_statement::Services;
use tidewater_statement::error::tidb_error;
use tidewater_sysvars::minute_of_day;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};
use tokio::time::Instant;

use super::from_history::with_hints_of;
use super::hints::{give_hints, has_settings, take_hints};
use super::{BIND_SQL, Binding, DIGEST, GlobalBindings, Identity};
use crate::regressions::PlanSample;
use crate::{PlanInput, Regressions};

/// The minimum speedup and time saving of a candidate, over all samples.
const SPEEDUP_MIN: f64 = 1.5;
const SAVING_MIN: Duration = Duration::from_millis(1);
/// The fastest of these runs counts, so that a cold cache or a busy moment does not decide.
const RUNS: usize = 3;
const SAMPLES_MAX: usize = 4;
/// A candidate is stopped after twice the time of the bound plan, plus this.
const GRACE: Duration = Duration::from_millis(100);
/// How long the background job does not try a rejected candidate again.
const REJECTION_PERIOD: Duration = Duration::from_secs(24 * 3600);
const MINUTES_PER_DAY: i64 = 24 * 60;

/// Runs queries without bindings, and discards their rows.
#[async_trait]
pub trait PlanRunner: Send {
    /// Returns how long a query took. After `limit`, it fails with error 3024.
    async fn time(
        &mut self,
        sql: &str,
        parameters: Vec<(Datum, FieldType)>,
        limit: Option<Duration>,
    ) -> Result<Duration, SqlError>;
}

/// The state of evolution on one node, by the digests of bindings.
#[derive(Default)]
pub(super) struct Evolution {
    pub(super) used: Mutex<BTreeSet<String>>,
    /// The last candidate that was not adopted, and when it was tried.
    rejected: Mutex<BTreeMap<String, (String, Instant)>>,
}

/// An execution of a bound query, with qualified tables and without hints.
struct Sample {
    statement: Statement,
    seen: PlanSample,
}

impl GlobalBindings {
    /// Whether bindings are waiting for [`Self::evolve`], and the daily window for it is open.
    pub fn is_evolution_due(&self, services: &Services) -> Result<bool, SqlError> {
        if self.evolution.used.lock().is_empty() {
            return Ok(false);
        }
        let [start, end] =
            ["tidb_evolve_plan_task_start_time", "tidb_evolve_plan_task_end_time"].map(|name| {
                let text = services.global_variable(name).unwrap_or_default();
                minute_of_day(&text)
                    .ok_or_else(|| SqlError::with(ErrorCode::WrongValueForVar, &[&name, &text]))
            });
        let (start, now) = (start?, services.clock.now_micros() / 60_000_000);
        Ok((now - start).rem_euclid(MINUTES_PER_DAY) <= (end? - start).rem_euclid(MINUTES_PER_DAY))
    }

    /// Makes the next [`Self::evolve`] try candidates again that it has rejected.
    pub fn forget_rejected_plans(&self) {
        self.evolution.rejected.lock().clear();
    }

    /// Verifies the bindings that were used with `tidb_evolve_plan_baselines` on. Returns a report for each.
    pub fn evolve<'a>(
        &'a self,
        services: &'a Services,
        input: &'a PlanInput<'a>,
        regressions: &'a Regressions,
        runner: &'a mut dyn PlanRunner,
    ) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let (used, bindings) =
                (std::mem::take(&mut *self.evolution.used.lock()), self.current.load_full());
            self.evolution.rejected.lock().retain(|_, (_, tried)| tried.elapsed() < REJECTION_PERIOD);
            let own = used.iter().filter_map(|digest| bindings.get(digest)).filter(|binding| binding.enabled);
            let own: Vec<_> = own.collect();
            let mut seen = regressions.samples();
            seen.extend(
                own.iter().map(|binding| PlanSample {
                    sql: binding.row[BIND_SQL].clone(),
                    ..PlanSample::default()
                }),
            );
            let (mut samples, mut reports) = (by_digest(input, seen, &used), Vec::new());
            for binding in own {
                let digest = &binding.row[DIGEST];
                let samples = samples.remove(digest).unwrap_or_default();
                reports.push(match self.evolve_one(services, input, runner, binding, &samples).await {
                    Ok(times) => format!("Binding {digest} has evolved: {times}"),
                    Err(reason) => format!("Binding {digest} is unchanged: {}", reason.message),
                });
            }
            reports
        })
    }

    async fn evolve_one(
        &self,
        services: &Services,
        input: &PlanInput<'_>,
        runner: &mut dyn PlanRunner,
        binding: &Binding,
        samples: &[Sample],
    ) -> Result<String, SqlError> {
        let (digest, old_text) = (&binding.row[DIGEST], &binding.row[BIND_SQL]);
        let (candidate, plan_digest) = candidate(input, &binding.bound, samples)?;
        let text = compact(&candidate.to_string(), false);
        if self.evolution.rejected.lock().get(digest).is_some_and(|(known, _)| *known == text) {
            return Err(kept("the optimizer's plan was rejected recently"));
        }
        self.evolution.rejected.lock().insert(digest.clone(), (text.clone(), Instant::now()));
        let seconds =
            services.global_variable("tidb_evolve_plan_task_max_time").and_then(|text| text.parse().ok());
        let limit = seconds.filter(|seconds| *seconds > 0).map(Duration::from_secs);
        let mut times = Vec::new();
        for sample in samples {
            times.push(sample.race(runner, [&binding.bound, &candidate], limit).await?);
        }
        let (old, new): (Duration, Duration) =
            (times.iter().map(|pair| pair[0]).sum(), times.iter().map(|pair| pair[1]).sum());
        let report = format!("the bound plan took {old:.1?}, the optimizer's {new:.1?}");
        if !is_faster(new, old) || times.iter().any(|[old, new]| is_faster(*old, *new)) {
            return Err(kept(&report));
        }
        // An administrator or another node may have changed the binding meanwhile.
        let update = "UPDATE mysql.bind_info SET bind_sql = ?, plan_digest = ?, source = 'evolve', \
                      update_time = CURRENT_TIMESTAMP(3) WHERE sql_digest = ? AND bind_sql = ?";
        let values = [text.clone(), plan_digest, digest.clone(), old_text.clone()].map(Some);
        self.publish(services, vec![(update.to_owned(), values.to_vec())]).await?;
        self.evolution.rejected.lock().remove(digest);
        if self.current.load().get(digest).is_none_or(|stored| stored.row[BIND_SQL] != text) {
            return Err(kept("it was replaced or dropped during the trial"));
        }
        tracing::info!(digest, "evolved a binding: {report}");
        Ok(report)
    }
}

impl Sample {
    fn plan(&self, input: &PlanInput<'_>, statement: &Statement) -> Result<Arc<Plan>, SqlError> {
        let mut eval = input.quiet_eval();
        eval.params = self.seen.values.clone();
        Ok(PlanInput::new(input.session, &eval, &self.seen.types).plan_checked(statement)?.plan)
    }

    /// Returns the best times of the bound plan and of the candidate. A run that is stopped counts with its limit.
    async fn race(
        &self,
        runner: &mut dyn PlanRunner,
        rivals: [&Statement; 2],
        limit: Option<Duration>,
    ) -> Result<[Duration; 2], SqlError> {
        let texts = rivals.map(|hinted| uncached(with_hints(&self.statement, hinted)));
        let parameters: Vec<_> =
            self.seen.values.iter().cloned().zip(self.seen.types.iter().cloned()).collect();
        let mut best = [Duration::MAX; 2];
        for _ in 0..RUNS {
            for (side, text) in texts.iter().enumerate() {
                // Once a plan has clearly lost, there is nothing to learn from the rest of its run.
                let relative = best[1 - side].checked_mul(2).map(|time| time + GRACE);
                let limit = limit.into_iter().chain(relative).min();
                let time = match (runner.time(text, parameters.clone(), limit).await, limit) {
                    (Err(error), Some(limit)) if error.is(ErrorCode::QueryTimeout) => limit,
                    (result, _) => result?,
                };
                best[side] = best[side].min(time);
            }
        }
        Ok(best)
    }
}

/// Returns the bound statement with the hints of the optimizer's own plan, and the digest of that plan.
fn candidate(
    input: &PlanInput<'_>,
    bound: &Statement,
    samples: &[Sample],
) -> Result<(Statement, String), SqlError> {
    let sample = samples.first().ok_or_else(|| kept("no sample values are known"))?;
    let free = sample.plan(input, &sample.statement)?;
    if !matches!(bound, Statement::Query(query) if query.into.is_none()) || has_side_effects(&free) {
        return Err(kept("only queries without side effects can be tried"));
    }
    if has_settings(bound) {
        return Err(kept("its hints include settings"));
    }
    let fingerprint_with = |hinted: &Statement| {
        sample
            .plan(input, &with_hints(&sample.statement, hinted))
            .map(|plan| planner::fingerprint(&plan.root))
    };
    let fingerprint = planner::fingerprint(&free.root);
    // A bound plan that no longer exists is for an administrator to repair.
    if fingerprint_with(bound)? == fingerprint {
        return Err(kept("the optimizer chooses the same plan"));
    }
    let hinted =
        with_hints_of(input, &PlanSample { hints: planner::hints_of(&free.root), ..sample.seen.clone() })?;
    if fingerprint_with(&hinted)? != fingerprint {
        return Err(kept("hints cannot express the optimizer's plan"));
    }
    let form = tidewater_parser::normalize(&sample.seen.sql, input.eval.sql_mode);
    Ok((with_hints(bound, &hinted), planner::plan_digest(&form.digest, fingerprint)))
}

fn by_digest(
    input: &PlanInput<'_>,
    all: Vec<PlanSample>,
    wanted: &BTreeSet<String>,
) -> BTreeMap<String, Vec<Sample>> {
    let (sql_mode, mut samples) = (input.eval.sql_mode, BTreeMap::<_, Vec<Sample>>::new());
    for seen in all {
        let Ok(parsed) = parse_one(&seen.sql, &ParserOptions { sql_mode }) else { continue };
        let Identity { mut statement, digest, .. } =
            Identity::new(seen.database.as_deref(), sql_mode, &parsed.statement);
        if parsed.parameters != seen.values.len() || !wanted.contains(&digest) {
            continue;
        }
        take_hints(&mut statement);
        let own = samples.entry(digest).or_default();
        let is_known =
            own.iter().any(|known| known.statement == statement && known.seen.values == seen.values);
        if !is_known && own.len() < SAMPLES_MAX {
            own.push(Sample { statement, seen });
        }
    }
    samples
}

fn has_side_effects(plan: &Plan) -> bool {
    let traits = &plan.traits;
    traits.takes_locks || traits.may_wait || traits.calls_functions || traits.reads_virtual_tables
}

fn with_hints(statement: &Statement, hinted: &Statement) -> Statement {
    let mut statement = statement.clone();
    give_hints(&mut statement, take_hints(&mut hinted.clone()));
    statement
}

/// A cached result would make any plan look fast.
fn uncached(mut statement: Statement) -> String {
    if let Statement::Query(query) = &mut statement
        && let QueryBody::Select(select) = &mut query.body
    {
        select.modifiers.sql_no_cache = true;
    }
    statement.to_string()
}

fn is_faster(one: Duration, other: Duration) -> bool {
    one.mul_f64(SPEEDUP_MIN).max(one + SAVING_MIN) <= other
}

fn kept(reason: &str) -> SqlError {
    tidb_error(1105, reason)
}
