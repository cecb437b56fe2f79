//! Selects indexes by planning the workload against schemas that contain them.
//!
//! First, each statement nominates its best index for each table, and the indexes that help it only together, as in a
//! join or an OR. Then the nomination that saves the whole workload most per index is adopted, until none helps or the
//! limit is reached. The cost of maintaining an index is approximated by a penalty for each column.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_catalog::{InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{IndexId, TableId};
use tidewater_planner::{PhysicalPlan, Plan, PlanContext, PlanError, PlanFacts};
use tidewater_tuning::{ColumnUse, column_uses};

use crate::candidates::{TABLE_INDEXES_MAX, candidates, key_columns};
use crate::{Options, ProposedIndex, Query};

/// A statement benefits if its cost falls by this share, and by about the cost of scanning this many rows.
const IMPROVEMENT_MIN: f64 = 0.2;
const SAVING_MIN: f64 = 300.0;
/// The factor by which one more key column must reduce the cost.
const KEY_COLUMN_PENALTY: f64 = 1.2;
/// The same for a column that only avoids reading the row.
const COVERED_COLUMN_PENALTY: f64 = 4.0;

/// The result of a search.
#[derive(Debug)]
#[non_exhaustive]
pub struct Advice {
    /// The largest saving first.
    pub recommendations: Vec<Recommendation>,
    /// Whether the time limit cut the search short.
    pub timed_out: bool,
}

/// An index with its estimated effect, assuming that all recommended indexes are created.
#[derive(Debug)]
#[non_exhaustive]
pub struct Recommendation {
    /// The index.
    pub index: ProposedIndex,
    /// A name that no existing or recommended index of the table has.
    pub name: String,
    /// The share of the cost that the statements using it save.
    pub improvement: f64,
    /// In seconds if the statements have recorded times, otherwise in the planner's cost units. The saving of a
    /// statement is divided among the new indexes that it uses.
    pub saving: f64,
    /// The positions of those statements, each with its own improvement. The largest saving first.
    pub queries: Vec<(usize, f64)>,
    /// How the first of them uses the table.
    pub(crate) uses: Vec<ColumnUse>,
}

/// Recommends indexes for statements, of which the most important should come first. Those that cannot be planned are
/// skipped. Fails only if the statement of `cx` is killed.
pub fn advise(cx: &PlanContext<'_>, queries: &[Query], options: &Options) -> Result<Advice, PlanError> {
    let half = i64::try_from(options.timeout.as_micros() / 2).unwrap_or(i64::MAX);
    let deadline_micros = cx.eval.clock.now_micros().saturating_add(half);
    let mut search =
        Search { cx, options, deadline_micros, timed_out: false, entries: Vec::new(), chosen: Vec::new() };
    let mut nominations = Vec::new();
    for (position, query) in queries.iter().enumerate().take(options.queries_max) {
        for indexes in search.add_query(position, query)? {
            if !nominations.contains(&indexes) {
                nominations.push(indexes);
            }
        }
    }
    // The second half of the time is reserved, so that a large workload still gets a result.
    search.deadline_micros = deadline_micros.saturating_add(half);
    search.select(nominations)?;
    Ok(Advice { recommendations: search.recommendations(), timed_out: search.timed_out })
}

struct Search<'a> {
    cx: &'a PlanContext<'a>,
    options: &'a Options,
    deadline_micros: i64,
    timed_out: bool,
    entries: Vec<Entry<'a>>,
    chosen: Vec<ProposedIndex>,
}

struct Entry<'a> {
    position: usize,
    query: &'a Query,
    uses: Vec<ColumnUse>,
    key_columns: BTreeSet<(TableId, usize)>,
    /// With the existing indexes.
    original_cost: f64,
    /// With the chosen ones.
    current: Outcome,
}

struct Outcome {
    cost: f64,
    used: Vec<ProposedIndex>,
}

/// The effect of adopting a nomination.
struct Trial {
    saving_per_index: f64,
    /// By position in `entries`.
    outcomes: BTreeMap<usize, Outcome>,
}

/// A schema with additional indexes.
struct Hypothesis {
    schema: InfoSchema,
    indexes: Vec<(ProposedIndex, IndexId, String)>,
}

impl<'a> Search<'a> {
    /// Returns `None` after the deadline.
    fn plan(&mut self, query: &Query, schema: &InfoSchema) -> Result<Option<Plan>, PlanError> {
        self.cx.eval.check_killed()?;
        if self.cx.eval.clock.now_micros() >= self.deadline_micros {
            self.timed_out = true;
            return Ok(None);
        }
        Ok(query.plan(self.cx, schema).ok())
    }

    fn outcome(&mut self, query: &Query, hypothesis: &Hypothesis) -> Result<Option<Outcome>, PlanError> {
        Ok(self.plan(query, &hypothesis.schema)?.map(|plan| {
            let reads = PlanFacts::of(&plan.root).reads;
            let used = hypothesis.indexes.iter().filter(|(index, id, _)| {
                reads.iter().any(|read| read.table.id == index.table.id && read.index_id == Some(*id))
            });
            Outcome { cost: cost(&plan), used: used.map(|(index, ..)| index.clone()).collect() }
        }))
    }

    fn outcome_with(
        &mut self,
        query: &Query,
        indexes: &[ProposedIndex],
    ) -> Result<Option<Outcome>, PlanError> {
        self.outcome(query, &Hypothesis::new(self.cx.info_schema, indexes))
    }

    /// Adds a statement to the workload and returns its nominations.
    fn add_query(&mut self, position: usize, query: &'a Query) -> Result<Vec<Vec<ProposedIndex>>, PlanError> {
        let Some(plan) = self.plan(query, self.cx.info_schema)? else { return Ok(Vec::new()) };
        let (original_cost, mut uses) = (cost(&plan), column_uses(&plan.root));
        // Writing a row costs far more than a covering index saves in reading it.
        if matches!(*plan.root, PhysicalPlan::Update(_) | PhysicalPlan::Delete(_)) {
            uses.iter_mut().for_each(|used| used.read.clear());
        }
        let (mut nominations, mut all) = (Vec::new(), Vec::new());
        for used in uses
            .iter()
            .filter(|used| original_cost > SAVING_MIN && !query.small_tables.contains(&used.table.info.id))
        {
            let own =
                candidates(used, &self.cx.stats.table_stats(used.table.info.id), self.options.columns_max);
            nominations.extend(self.best_alone(query, used, &own, original_cost)?.map(|index| vec![index]));
            let keys = key_columns(used);
            all.extend(
                own.into_iter().filter(|index| index.offsets.iter().all(|column| keys.contains(column))),
            );
        }
        if all.len() > 1
            && let Some(together) = self.outcome_with(query, &all)?
        {
            let needed = self.without_extras(query, together)?;
            nominations.extend((needed.len() > 1).then_some(needed));
        }
        let key_columns = uses
            .iter()
            .flat_map(|used| key_columns(used).into_iter().map(|column| (used.table.info.id, column)))
            .collect();
        let current = Outcome { cost: original_cost, used: Vec::new() };
        self.entries.push(Entry { position, query, uses, key_columns, original_cost, current });
        Ok(nominations)
    }

    fn best_alone(
        &mut self,
        query: &Query,
        used: &ColumnUse,
        candidates: &[ProposedIndex],
        before: f64,
    ) -> Result<Option<ProposedIndex>, PlanError> {
        let keys = key_columns(used);
        let penalty =
            |column| if keys.contains(column) { KEY_COLUMN_PENALTY } else { COVERED_COLUMN_PENALTY };
        let (mut best, mut best_score) = (None, f64::INFINITY);
        for index in candidates {
            let Some(outcome) = self.outcome_with(query, std::slice::from_ref(index))? else { break };
            let score = outcome.cost * index.offsets.iter().map(penalty).product::<f64>();
            if !outcome.used.is_empty() && before - outcome.cost >= SAVING_MIN && score < best_score {
                (best, best_score) = (Some(index), score);
            }
        }
        Ok(best.cloned())
    }

    /// Removes the indexes that the plan uses but hardly needs.
    fn without_extras(&mut self, query: &Query, together: Outcome) -> Result<Vec<ProposedIndex>, PlanError> {
        let mut needed = together.used;
        for at in (0..needed.len()).rev() {
            let index = needed.remove(at);
            if self
                .outcome_with(query, &needed)?
                .is_none_or(|without| is_significant(without.cost, together.cost))
            {
                needed.insert(at, index);
            }
        }
        Ok(needed)
    }

    fn select(&mut self, nominations: Vec<Vec<ProposedIndex>>) -> Result<(), PlanError> {
        let mut open: Vec<(_, Option<Trial>)> =
            nominations.into_iter().map(|indexes| (indexes, None)).collect();
        loop {
            open.retain(|(indexes, _)| self.has_room_for(indexes));
            for (indexes, trial) in open.iter_mut().filter(|(_, trial)| trial.is_none()) {
                *trial = self.trial(indexes)?;
            }
            let savings = open
                .iter()
                .enumerate()
                .filter_map(|(at, (_, trial))| Some((at, trial.as_ref()?.saving_per_index)));
            let best =
                savings.filter(|(_, saving)| *saving > 0.0).min_by(|one, other| other.1.total_cmp(&one.1));
            let Some((indexes, Some(adopted))) = best.map(|(at, _)| open.remove(at)) else { return Ok(()) };
            for (_, trial) in &mut open {
                trial
                    .take_if(|trial| trial.outcomes.keys().any(|entry| adopted.outcomes.contains_key(entry)));
            }
            for (entry, outcome) in adopted.outcomes {
                self.entries[entry].current = outcome;
            }
            self.chosen = self.chosen_with(&indexes);
            let count = self.chosen.len();
            self.chosen.retain(|index| self.entries.iter().any(|entry| entry.current.used.contains(index)));
            if self.chosen.len() < count {
                open.iter_mut().for_each(|(_, trial)| *trial = None);
            }
        }
    }

    /// An index replaces the chosen ones that are its prefixes.
    fn chosen_with(&self, indexes: &[ProposedIndex]) -> Vec<ProposedIndex> {
        let mut all = self.chosen.clone();
        for index in indexes {
            if !all.iter().any(|other| index.is_prefix_of(other)) {
                all.retain(|other| !other.is_prefix_of(index));
                all.push(index.clone());
            }
        }
        all
    }

    fn has_room_for(&self, indexes: &[ProposedIndex]) -> bool {
        let all = self.chosen_with(indexes);
        let fits = |ProposedIndex { table, .. }: &ProposedIndex| {
            let added = all.iter().filter(|other| other.table.id == table.id).count();
            table.indices.len() + usize::from(table.pk_is_handle) + added <= TABLE_INDEXES_MAX
        };
        all.len() <= self.options.indexes_max && indexes.iter().all(fits)
    }

    fn trial(&mut self, indexes: &[ProposedIndex]) -> Result<Option<Trial>, PlanError> {
        let hypothesis = Hypothesis::new(self.cx.info_schema, &self.chosen_with(indexes));
        let (mut saving, mut outcomes) = (0.0, BTreeMap::new());
        for at in 0..self.entries.len() {
            if !indexes
                .iter()
                .any(|index| self.entries[at].key_columns.contains(&(index.table.id, index.offsets[0])))
            {
                continue;
            }
            let Some(outcome) = self.outcome(self.entries[at].query, &hypothesis)? else { return Ok(None) };
            let entry = &self.entries[at];
            let (before, after) = (entry.current.cost, outcome.cost);
            if is_significant(before, after) || is_significant(after, before) {
                saving += entry.weight() * (before - after) / entry.original_cost;
            }
            outcomes.insert(at, outcome);
        }
        let added = indexes.iter().filter(|index| !self.chosen.contains(index)).count();
        Ok(Some(Trial { saving_per_index: saving / added.max(1) as f64, outcomes }))
    }

    fn recommendations(&self) -> Vec<Recommendation> {
        let describe = |(index, _, name): (ProposedIndex, IndexId, String)| {
            let mut users: Vec<_> = self
                .entries
                .iter()
                .filter(|entry| entry.current.used.contains(&index) && entry.saving() > 0.0)
                .collect();
            users.sort_by(|one, other| other.saving().total_cmp(&one.saving()));
            let sum = |value: fn(&Entry<'a>) -> f64| users.iter().copied().map(value).sum::<f64>();
            Some(Recommendation {
                uses: users
                    .first()?
                    .uses
                    .iter()
                    .filter(|used| used.table.info.id == index.table.id)
                    .cloned()
                    .collect(),
                improvement: sum(Entry::saving) / sum(Entry::weight),
                saving: sum(|entry| entry.saving() / entry.current.used.len() as f64),
                queries: users
                    .iter()
                    .map(|entry| (entry.position, entry.saving() / entry.weight()))
                    .collect(),
                index,
                name,
            })
        };
        let mut all: Vec<_> = Hypothesis::new(self.cx.info_schema, &self.chosen)
            .indexes
            .into_iter()
            .filter_map(describe)
            .collect();
        all.sort_by(|one, other| other.saving.total_cmp(&one.saving));
        all
    }
}

impl Entry<'_> {
    fn weight(&self) -> f64 {
        self.query.seconds.unwrap_or(self.original_cost)
    }

    fn saving(&self) -> f64 {
        self.weight() * (1.0 - self.current.cost / self.original_cost)
    }
}

impl Hypothesis {
    fn new(schema: &InfoSchema, added: &[ProposedIndex]) -> Self {
        let (mut tables, mut indexes) = (BTreeMap::new(), Vec::new());
        for index in added {
            let Some(database) = schema.database(&index.database) else { continue };
            let (_, table) =
                tables.entry(index.table.id).or_insert_with(|| (database.id, TableInfo::clone(&index.table)));
            let (id, name) = index.add_to(table);
            indexes.push((index.clone(), id, name));
        }
        let mut builder = InfoSchemaBuilder::from_schema(schema);
        for (database, table) in tables.into_values() {
            builder.put_table(database, table);
        }
        Self { schema: builder.build(schema.version()), indexes }
    }
}

fn is_significant(before: f64, after: f64) -> bool {
    before - after >= SAVING_MIN.max(before * IMPROVEMENT_MIN)
}

/// The planner prices only the reading part of a statement.
fn cost(plan: &Plan) -> f64 {
    let cost = match &*plan.root {
        PhysicalPlan::Insert(_) => plan.root.children().iter().map(|child| child.base().cost).sum(),
        root => root.base().cost,
    };
    cost.max(1.0)
}
