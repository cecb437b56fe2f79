//! Undoes plans that new statistics have made worse.
//!
//! Each form of query remembers the statistics under which it ran well, and its cost: keys read for a row of the
//! result. After two much dearer runs under newer statistics, one run is planned by the former ones. If that is
//! cheaper, the query keeps them until its tables are analyzed again. Statistics are kept and not plans, so constants
//! may differ.

mod history;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::unsync::Cache;
use tidewater_codec::TableId;
use tidewater_distsql::ReadWork;
use tidewater_observe::{StatementObserver, StatementRecord};
use tidewater_parser::{Normalized, ast, normalize};
use tidewater_planner::{self as planner, Plan, PlanContext};
use tidewater_statement::{Planned, Row, text};
use tidewater_stats::{StatsProvider, TableStats};
use tidewater_types::Datum;

pub(crate) use self::history::PlanSample;
use self::history::SeenPlan;
use crate::PlanInput;

const QUERIES_MAX: usize = 4096;
const REPORTS_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 16 << 10;
/// A run is bad if it costs so many times as much as before, and reads so many keys.
const BAD_FACTOR: f64 = 4.0;
const BAD_KEYS_MIN: u64 = 2000;
/// Runs that decide against new statistics, and for them.
const BAD_RUNS: u32 = 2;
const GOOD_RUNS: u32 = 8;
/// The cost that is remembered is the highest one, which fades by this with each run.
const FADING: f64 = 0.95;

/// The version of each table's statistics.
type Versions = BTreeMap<TableId, u64>;
type Histories = Cache<(u64, Vec<TableId>), Arc<Query>>;

/// What one SQL node knows of its queries.
pub struct Regressions {
    histories: Mutex<Histories>,
    reports: Mutex<VecDeque<Row>>,
}

struct Query {
    form: Normalized,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    good: Versions,
    /// `None` before the first run.
    good_cost: Option<f64>,
    /// The statistics of `good`, once they are needed.
    kept: Option<Arc<Kept>>,
    newest: Versions,
    state: State,
    /// The plans that the query has had, the newest last.
    plans: Vec<SeenPlan>,
}

#[derive(Clone, Copy)]
enum State {
    Judging {
        good_runs: u32,
        bad_runs: u32,
    },
    /// The next run tries the former statistics.
    Suspect {
        bad_cost: f64,
    },
    /// That run is under way. Others do not join it, for it may be worse still.
    Trying,
    Undone {
        bad_cost: f64,
    },
}

struct Kept(BTreeMap<TableId, Arc<TableStats>>);

/// Goes with one run of a query.
pub struct Watch {
    regressions: Arc<Regressions>,
    query: Arc<Query>,
    versions: Versions,
    fallback: Option<Fallback>,
    work: Arc<ReadWork>,
}

struct Fallback {
    bad_cost: f64,
    bad_plan: String,
    plan: String,
}

impl Default for Regressions {
    fn default() -> Self {
        Self { histories: Mutex::new(Cache::new(QUERIES_MAX)), reports: Mutex::default() }
    }
}

impl Default for State {
    fn default() -> Self {
        State::Judging { good_runs: 0, bad_runs: 0 }
    }
}

impl Regressions {
    /// The rows of `information_schema.plan_regressions`, oldest first.
    pub fn rows(&self) -> Vec<Row> {
        self.reports.lock().iter().cloned().collect()
    }

    fn query(&self, fingerprint: u64, tables: &[TableId], form: impl FnOnce() -> Normalized) -> Arc<Query> {
        let key = (fingerprint, tables.to_vec());
        let known = self.histories.lock().get(&key).cloned();
        known.unwrap_or_else(|| {
            let query = Arc::new(Query { form: form(), history: Mutex::default() });
            self.histories.lock().insert(key, Arc::clone(&query));
            query
        })
    }

    /// The watch of a plan, and the plan that takes its place, if any.
    pub(crate) fn watch(
        self: &Arc<Self>,
        input: &PlanInput<'_>,
        planned: &Planned,
        statement: &ast::Statement,
        sql: &str,
        fingerprint: u64,
    ) -> Option<(Watch, Option<Plan>)> {
        let traits = &planned.plan.traits;
        let streams = !traits.takes_locks && !traits.calls_functions;
        if traits.scanned_tables.is_empty()
            || !streams
            || sql.len() > TEXT_BYTES_MAX
            || input.session.vars().by_name("tidewater_undo_plan_regressions") != "ON"
        {
            return None;
        }
        let stats = input.session.statistics();
        let versions: Versions =
            traits.stored_tables.iter().map(|table| (*table, stats.table_stats(*table).version)).collect();
        let query = self.query(fingerprint, &traits.stored_tables, || normalize(sql, input.eval.sql_mode));
        let former = query.history.lock().begin(&versions, |table, version| stats.of_version(table, version));
        let replanned = former.and_then(|(kept, bad_cost)| {
            let quiet = input.quiet_eval();
            let by_former = |cx: PlanContext<'_>| {
                planner::plan(statement, &PlanContext { stats: &*kept, eval: &quiet, ..cx })
            };
            let plan = input.with_context(&planned.schema, by_former).ok()?;
            Some((Fallback { bad_cost, bad_plan: shape(&planned.plan), plan: shape(&plan) }, plan))
        });
        let (fallback, plan) = replanned.unzip();
        Some((Watch { regressions: Arc::clone(self), query, versions, fallback, work: Arc::default() }, plan))
    }
}

impl History {
    /// The former statistics, if this run is to go by them, and the cost that it has to beat.
    fn begin(
        &mut self,
        versions: &Versions,
        find: impl Fn(TableId, u64) -> Option<Arc<TableStats>>,
    ) -> Option<(Arc<Kept>, f64)> {
        if self.newest != *versions {
            (self.newest, self.state) = (versions.clone(), State::default());
        }
        let (State::Suspect { bad_cost } | State::Undone { bad_cost }) = self.state else { return None };
        if self.kept.is_none() {
            let found: Option<_> =
                self.good.iter().map(|(table, version)| Some((*table, find(*table, *version)?))).collect();
            self.kept = found.map(|tables| Arc::new(Kept(tables)));
        }
        match (&self.kept, self.state) {
            (None, _) => self.adopt(bad_cost),
            (Some(_), State::Suspect { .. }) => self.state = State::Trying,
            _ => {}
        }
        Some((self.kept.clone()?, bad_cost))
    }

    /// Takes a run under the newest statistics.
    fn judge(&mut self, keys: u64, cost: f64) {
        let Some(good_cost) = self.good_cost else { return self.adopt(cost) };
        let State::Judging { good_runs, bad_runs } = &mut self.state else { return };
        if self.good == self.newest {
            self.good_cost = Some(cost.max(good_cost * FADING));
        } else if keys >= BAD_KEYS_MIN && cost > good_cost * BAD_FACTOR {
            *bad_runs += 1;
            if *bad_runs == BAD_RUNS {
                self.state = State::Suspect { bad_cost: cost };
            }
        } else {
            *good_runs += 1;
            if *good_runs == GOOD_RUNS {
                self.adopt(cost.max(good_cost));
            }
        }
    }

    fn adopt(&mut self, cost: f64) {
        (self.good, self.good_cost, self.kept, self.state) =
            (self.newest.clone(), Some(cost), None, State::default());
    }
}

impl StatementObserver for Watch {
    fn finish(&self, record: &StatementRecord<'_>) {
        self.judge(record.cost.rows_sent);
    }
}

impl Watch {
    /// Returns the counter that the query's readers must update.
    pub fn work(&self) -> Arc<ReadWork> {
        Arc::clone(&self.work)
    }

    /// A run that was ended early counts with what it had read: a bad plan often meets a time limit.
    fn judge(&self, rows: u64) {
        let mut history = self.query.history.lock();
        let Some(keys) = self.work.keys().filter(|_| history.newest == self.versions) else { return };
        let cost = keys as f64 / rows.max(1) as f64;
        let Some(fallback @ Fallback { bad_cost, .. }) = &self.fallback else {
            return history.judge(keys, cost);
        };
        match history.state {
            State::Trying if cost * 2.0 < *bad_cost && fallback.plan != fallback.bad_plan => {
                history.state = State::Undone { bad_cost: *bad_cost };
                self.report(fallback, cost);
            }
            // The data has changed, and the new statistics are right.
            State::Trying => history.adopt(*bad_cost),
            State::Undone { .. } if cost > *bad_cost => history.adopt(*bad_cost),
            _ => {}
        }
    }

    fn report(&self, Fallback { bad_cost, bad_plan, plan }: &Fallback, cost: f64) {
        let story = format!(
            "New statistics gave a plan that read {bad_cost:.0} keys for a row, \
             so the query went back to the former plan, which read {cost:.0}."
        );
        metrics::counter!("tidewater_plan_regressions_undone_total").increment(1);
        tracing::info!(digest = self.query.form.digest, "{story}");
        let mut reports = self.regressions.reports.lock();
        if reports.len() == REPORTS_MAX {
            reports.pop_front();
        }
        let row: [Datum; 5] =
            [&self.query.form.digest, &self.query.form.text, bad_plan, plan, &story].map(text);
        reports.push_back(row.into());
    }
}

/// A trial that has told nothing is made again.
impl Drop for Watch {
    fn drop(&mut self) {
        let Some(Fallback { bad_cost, .. }) = self.fallback else { return };
        let mut history = self.query.history.lock();
        if matches!(history.state, State::Trying) {
            history.state = State::Suspect { bad_cost };
        }
    }
}

impl StatsProvider for Kept {
    fn table_stats(&self, table: TableId) -> Arc<TableStats> {
        self.0.get(&table).cloned().unwrap_or_else(|| Arc::new(TableStats::pseudo()))
    }
}

/// Operators, tables and indexes, without constants.
fn shape(plan: &Plan) -> String {
    planner::explain(&plan.root)
        .iter()
        .map(|row| format!("{} {}", row.id, row.access_object))
        .collect::<Vec<_>>()
        .join("\n")
}
