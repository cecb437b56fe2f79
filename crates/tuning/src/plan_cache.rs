//! A session's plans, kept for statements that come again with other values.
//!
//! Prepared statements are known by their ids. With `tidb_enable_instance_plan_cache` a session that lacks a plan looks
//! among those that the others have made. The plans of text statements are always shared: see [`text`].
//!
//! Hot path: a hit for a prepared statement takes no lock that sessions share.

mod text;

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use foldhash::fast::FixedState;
use parking_lot::Mutex;
use quick_cache::UnitWeighter;
use quick_cache::unsync::Cache;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast;
use tidewater_planner::{self as planner, Plan, PlanContext, PlanError, PlannerSettings, PlannerVars};
use tidewater_statement::Planned;
use tidewater_types::FieldType;
use tokio::time::Instant;

use crate::{ChosenPlan, NodePlans, PlanInput, PlanOrigin, PlanView};
use text::TextPlans;

/// Plans that the sessions of a node share, and the longest text of one.
const SHARED_PLANS_MAX: usize = 4096;
const SHARED_TEXT_BYTES_MAX: usize = 16 << 10;

/// A statement whose values are parameters.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StatementKey {
    /// A prepared statement, by its id.
    Prepared(u32),
    /// A prepared statement, by a text under which all sessions know it.
    Shared(Arc<str>),
    /// A text statement, by the id of its template.
    Template(u64),
    /// An instruction of a stored program, by that one's id and its address.
    Program(i64, usize),
}

#[derive(Clone, PartialEq, Eq)]
struct Key {
    statement: StatementKey,
    parameter_types: Vec<FieldType>,
    database: Option<Arc<str>>,
    settings: PlannerSettings,
}

impl Hash for Key {
    /// Not by the settings: they are many, and nearly always the same.
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.statement, &self.database).hash(state);
        self.parameter_types.iter().for_each(|field_type| field_type.code.hash(state));
    }
}

#[derive(Clone)]
struct Entry<A> {
    /// Of the schema, and of the statistics.
    versions: (i64, u64),
    /// `None` where the plan depends on the values.
    plan: Option<CachedPlan<A>>,
}

#[derive(Clone)]
struct CachedPlan<A> {
    plan: Arc<Plan>,
    fingerprint: u64,
    attachment: A,
    /// Which of its scanned tables the transaction had written to.
    written: Vec<bool>,
}

impl<A: Clone> CachedPlan<A> {
    fn new(session: &dyn PlanView, chosen: ChosenPlan<A>) -> Self {
        let ChosenPlan { planned, fingerprint, attachment, .. } = chosen;
        Self {
            written: written(session, &planned.plan).collect(),
            plan: planned.plan,
            fingerprint,
            attachment,
        }
    }

    fn sees_writes(&self, session: &dyn PlanView) -> bool {
        written(session, &self.plan).eq(self.written.iter().copied())
    }

    fn chosen(&self, schema: Arc<InfoSchema>) -> ChosenPlan<A> {
        ChosenPlan {
            planned: Planned::new(Arc::clone(&self.plan), schema),
            fingerprint: self.fingerprint,
            attachment: self.attachment.clone(),
            planning_time: Duration::ZERO,
        }
    }
}

/// The lock is never contended: it lets a session lend itself to the cache that it owns. It is not held while planning.
pub(crate) struct PlanCache<A>(Mutex<State<A>>);

type Entries<A> = Cache<Key, Entry<A>, UnitWeighter, FixedState>;

struct State<A> {
    /// With its capacity; made when the first plan comes.
    entries: Option<(usize, Entries<A>)>,
    origin: PlanOrigin,
}

/// The plans and the counts of all sessions of a node.
pub(crate) struct SharedPlans<A> {
    entries: quick_cache::sync::Cache<Key, Entry<A>>,
    text: TextPlans<A>,
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
}

impl<A: Clone> Default for SharedPlans<A> {
    fn default() -> Self {
        Self {
            entries: quick_cache::sync::Cache::new(SHARED_PLANS_MAX),
            text: TextPlans::default(),
            hits: 0.into(),
            misses: 0.into(),
        }
    }
}

impl<A> Default for PlanCache<A> {
    fn default() -> Self {
        Self(Mutex::new(State { entries: None, origin: PlanOrigin::default() }))
    }
}

impl<A: Clone> PlanCache<A> {
    pub(crate) fn origin_mut(&mut self) -> &mut PlanOrigin {
        &mut self.0.get_mut().origin
    }

    pub(crate) fn forget(&mut self, id: u32) {
        if let Some((_, entries)) = &mut self.0.get_mut().entries {
            entries.retain(|key, _| key.statement != StatementKey::Prepared(id));
        }
    }

    /// The statement's cached plan, or a new one that fits all values; `None` when its plan depends on these.
    pub(crate) fn plan(
        &self,
        node: &NodePlans<A>,
        input: &PlanInput<'_>,
        id: &StatementKey,
        statement: &ast::Statement,
    ) -> Result<Option<ChosenPlan<A>>, PlanError> {
        if let StatementKey::Template(template) = id {
            let (chosen, miss) = node.shared.text.plan(node, input, *template, statement)?;
            let origin = &mut self.0.lock().origin;
            (origin.from_cache, origin.cache_miss) = (miss.is_none(), miss.unwrap_or_default());
            let counter = if origin.from_cache { &node.shared.hits } else { &node.shared.misses };
            counter.fetch_add(1, Ordering::Relaxed);
            return Ok(Some(chosen));
        }
        let session = input.session;
        let schema = session.schema();
        // The length of a text decides nothing.
        let kind = |own: &FieldType| FieldType {
            length: if own.is_string() { 0 } else { own.length },
            ..own.clone()
        };
        let vars = || PlannerVars { keep_parameters: true, ..session.planner_vars() };
        let key = Key {
            statement: id.clone(),
            parameter_types: input.param_types.iter().map(kind).collect(),
            database: session.current_db().cloned(),
            settings: PlannerSettings::new(vars(), input.eval),
        };
        let versions = (schema.version(), session.statistics().version());
        let mut state = self.0.lock();
        let own = state.entries.as_ref().and_then(|(_, entries)| entries.get(&key));
        let miss = match reuse(input, own, versions, &schema) {
            Ok(found) => return Ok(state.count(&node.shared, found)),
            Err(miss) => miss,
        };
        let capacity = session.vars().hot.plan_cache_size;
        let shared_key = shared_key(session, &key, statement, &schema);
        let shared = shared_key.as_ref().and_then(|key| node.shared.entries.get(key));
        if let (Ok(found), Some(entry)) = (reuse(input, shared.as_ref(), versions, &schema), shared) {
            state.insert(capacity, key, entry);
            return Ok(state.count(&node.shared, found));
        }
        state.count(&node.shared, None);
        drop(state);
        // A plan would not repeat the warnings of its planning: such a statement is planned with its values.
        let (started, quiet) = (Instant::now(), input.quiet_eval());
        let plan = input.with_context(&schema, |cx| {
            planner::plan(statement, &PlanContext { eval: &quiet, vars: vars(), ..cx })
        })?;
        let chosen = (plan.cacheable && quiet.warnings.count() == 0)
            .then(|| ChosenPlan { planning_time: started.elapsed(), ..node.adopt(plan, schema) });
        let plan = chosen.clone().map(|chosen| CachedPlan::new(session, chosen));
        let mut state = self.0.lock();
        if plan.is_some() {
            state.origin.cache_miss = miss;
        }
        let entry = Entry { versions, plan };
        if let Some(key) = shared_key {
            node.shared.entries.insert(key, entry.clone());
        }
        state.insert(capacity, key, entry);
        Ok(chosen)
    }
}

impl<A> State<A> {
    fn insert(&mut self, capacity: usize, key: Key, entry: Entry<A>) {
        self.entries.take_if(|(before, _)| *before != capacity);
        let empty = || {
            Cache::with(capacity, capacity as u64, UnitWeighter, FixedState::default(), Default::default())
        };
        self.entries.get_or_insert_with(|| (capacity, empty())).1.insert(key, entry);
    }

    fn count(&mut self, shared: &SharedPlans<A>, found: Option<ChosenPlan<A>>) -> Option<ChosenPlan<A>> {
        if found.is_some() {
            self.origin.from_cache = true;
            shared.hits.fetch_add(1, Ordering::Relaxed);
        } else {
            self.origin.cache_miss = "the plan depends on the values, or planning it warns";
            shared.misses.fetch_add(1, Ordering::Relaxed);
        }
        found
    }
}

/// What an entry says, or why it does not count.
fn reuse<A: Clone>(
    input: &PlanInput<'_>,
    entry: Option<&Entry<A>>,
    versions: (i64, u64),
    schema: &Arc<InfoSchema>,
) -> Result<Option<ChosenPlan<A>>, &'static str> {
    let entry = entry.ok_or("no plan was kept for these types of values and these settings")?;
    match &entry.plan {
        _ if entry.versions.0 != versions.0 => Err("the schema has changed"),
        _ if entry.versions.1 != versions.1 => Err("statistics have changed"),
        None => Ok(None),
        Some(cached) if !cached.plan.takes(&input.eval.params) => Ok(None),
        Some(cached) if !cached.sees_writes(input.session) => {
            Err("the transaction has written to other tables")
        }
        Some(cached) => Ok(Some(cached.chosen(Arc::clone(schema)))),
    }
}

/// The key under which other sessions know a statement, if they may.
fn shared_key(
    session: &dyn PlanView,
    key: &Key,
    statement: &ast::Statement,
    schema: &Arc<InfoSchema>,
) -> Option<Key> {
    // Temporary tables make a schema of the session's own.
    if !session.globals().is_on("tidb_enable_instance_plan_cache")
        || !Arc::ptr_eq(schema, &session.stored_schema())
    {
        return None;
    }
    let text: Arc<str> = match &key.statement {
        // The text names the result's columns, and what it meant depends on the SQL mode of its preparation.
        StatementKey::Prepared(id) => format!("{}\0{statement}", session.prepared_text(*id)?).into(),
        _ => return None,
    };
    (text.len() <= SHARED_TEXT_BYTES_MAX)
        .then(|| Key { statement: StatementKey::Shared(text), ..key.clone() })
}

fn written(session: &dyn PlanView, plan: &Plan) -> impl Iterator<Item = bool> {
    plan.traits.scanned_tables.iter().map(|table| session.has_own_rows(*table))
}
