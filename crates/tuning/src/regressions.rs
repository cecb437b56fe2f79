//! Undoes plans that new statistics have made worse.
//!
//! Each form of query remembers the statistics under which it ran well, and its cost: keys read per row that it
//! returns or changes. After two much more expensive runs under newer statistics, one run is planned with the former
//! ones. If that is cheaper, the query keeps them until its tables are analyzed again. Statistics are kept rather than
//! plans, so constants may differ.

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
use crate::sized_cache::SizedCache;

const QUERIES_MAX: usize = 4096;
const STATISTICS_BYTES_MAX: u64 = 64 << 20;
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
    /// The statistics that queries have run under, by table and version. Later runs of ANALYZE do not remove them.
    statistics: SizedCache<(TableId, u64), Arc<TableStats>>,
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
    /// ADMIN CAPTURE BINDINGS has bound or skipped the query.
    is_dismissed: bool,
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
        Self {
            histories: Mutex::new(Cache::new(QUERIES_MAX)),
            reports: Mutex::default(),
            statistics: SizedCache::new(STATISTICS_BYTES_MAX).registered("earlier statistics"),
        }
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
        let versions = watched_versions(input, &planned.plan, sql)?;
        let (stats, tables) = (input.session.statistics(), &planned.plan.traits.stored_tables);
        let query = self.query(fingerprint, tables, || normalize(sql, input.eval.sql_mode));
        let mut history = query.history.lock();
        if history.newest != versions {
            tables.iter().for_each(|table| self.retain_statistics(*table, stats.table_stats(*table)));
        }
        let former = history.begin(&versions, |table, version| {
            self.statistics.get(&(table, version)).or_else(|| stats.of_version(table, version))
        });
        drop(history);
        let replanned = former.and_then(|(kept, bad_cost)| {
            let plan = kept.plan(input, planned, statement)?;
            Some((Fallback { bad_cost, bad_plan: shape(&planned.plan), plan: shape(&plan) }, plan))
        });
        let (fallback, plan) = replanned.unzip();
        Some((Watch { regressions: Arc::clone(self), query, versions, fallback, work: Arc::default() }, plan))
    }

    /// The plan that runs in place of `planned`, if any. `explain` is the text of an EXPLAIN of `statement`.
    pub(crate) fn reverted_plan(
        &self,
        input: &PlanInput<'_>,
        planned: &Planned,
        statement: &ast::Statement,
        explain: &str,
    ) -> Option<Plan> {
        if self.reports.lock().is_empty() {
            return None;
        }
        let versions = watched_versions(input, &planned.plan, explain)?;
        let explain = normalize(explain, input.eval.sql_mode).text;
        let mut queries =
            self.queries().into_iter().filter(|query| is_explain_of(&explain, &query.form.text));
        let kept = queries.find_map(|query| {
            let history = query.history.lock();
            history
                .kept
                .clone()
                .filter(|_| history.newest == versions && matches!(history.state, State::Undone { .. }))
        });
        kept?.plan(input, planned, statement)
    }

    fn retain_statistics(&self, table: TableId, stats: Arc<TableStats>) {
        let key = (table, stats.version);
        if self.statistics.get(&key).is_none() {
            let bytes = size_of::<TableStats>() + stats.memory_size();
            self.statistics.insert(key, stats, bytes);
        }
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
        self.judge(record.cost.rows_sent.max(record.cost.rows_affected));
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
        let Some(keys) = self.work.keys().filter(|keys| *keys > 0 && history.newest == self.versions) else {
            return;
        };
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

impl Kept {
    fn plan(&self, input: &PlanInput<'_>, planned: &Planned, statement: &ast::Statement) -> Option<Plan> {
        let quiet = input.quiet_eval();
        let plan = |cx: PlanContext<'_>| {
            let stats = Reverted { kept: self, current: cx.stats };
            planner::plan(statement, &PlanContext { stats: &stats, eval: &quiet, ..cx })
        };
        input.with_context(&planned.schema, plan).ok()
    }
}

/// Former statistics, with the current sizes of the tables that had none.
struct Reverted<'a> {
    kept: &'a Kept,
    current: &'a dyn StatsProvider,
}

impl StatsProvider for Reverted<'_> {
    fn written_rows(&self, table: TableId) -> u64 {
        // The first ANALYZE resets the counter, and its row count takes over.
        let current = self.current.table_stats(table);
        let analyzed =
            if self.table_stats(table).pseudo && !current.pseudo { current.row_count as u64 } else { 0 };
        analyzed.saturating_add(self.current.written_rows(table))
    }

    fn table_stats(&self, table: TableId) -> Arc<TableStats> {
        self.kept.0.get(&table).cloned().unwrap_or_else(|| Arc::new(TableStats::pseudo()))
    }
}

/// Returns the versions of the statistics that a plan depends on, if the statement is one that is watched.
fn watched_versions(input: &PlanInput<'_>, plan: &Plan, sql: &str) -> Option<Versions> {
    let is_watched = !plan.traits.scanned_tables.is_empty()
        && !plan.traits.calls_functions
        && sql.len() <= TEXT_BYTES_MAX
        && input.session.vars().by_name("tidewater_undo_plan_regressions") == "ON";
    let version = |table: &TableId| (*table, input.session.statistics().table_stats(*table).version);
    is_watched.then(|| plan.traits.stored_tables.iter().map(version).collect())
}

/// Whether `explain` is `statement` after the words and options of an EXPLAIN. Both are normalized.
fn is_explain_of(explain: &str, statement: &str) -> bool {
    const FIRST_WORDS: [&str; 9] =
        ["(", "select", "with", "table", "values", "insert", "replace", "update", "delete"];
    explain
        .strip_suffix(statement)
        .is_some_and(|head| !head.split(' ').any(|word| FIRST_WORDS.contains(&word)))
}

/// Operators, tables and indexes, without constants.
fn shape(plan: &Plan) -> String {
    planner::explain(&plan.root)
        .iter()
        .map(|row| format!("{} {}", row.id, row.access_object))
        .collect::<Vec<_>>()
        .join("\n")
}
