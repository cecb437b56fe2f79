//! The plans of statements that recur with other values, whether as text, prepared, or in a stored program.
//!
//! ```text
//! statement, types of its values, database, settings
//!   └─ entry, for one version of the schema and the statistics
//!        └─ variants, by guards on the values, what planning has read, selectivity class and written tables
//!             └─ a generic plan, or the reason to plan with the values
//! ```
//!
//! Entries are shared by the sessions of a node. Those that others must not use, such as the plans of a session with
//! temporary tables, are found only through that session. The node keeps them too, so that their size is bounded.
//!
//! Hot path: a hit takes one shared lock.

mod key;
mod variant;

use std::cell::LazyCell;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::fast::FixedState;
use parking_lot::Mutex;
use quick_cache::UnitWeighter;
use quick_cache::unsync::Cache;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::Statement;
use tidewater_planner::PlanError;
use tidewater_types::internal::Shortcut;
use tokio::time::Instant;

use crate::sized_cache::SizedCache;
use crate::{ChosenPlan, NodePlans, PlanInput, PlanOrigin};
use key::{Key, Probe};
use variant::Variant;
pub(crate) use variant::operator_bytes;

const CAPACITY_BYTES: u64 = 64 << 20;
/// An entry that has reached one of these limits gets no more variants.
const VARIANTS_MAX: usize = 64;
const ENTRY_BYTES_MAX: usize = 2 << 20;

/// A statement whose values are parameters.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StatementKey {
    /// A text statement, by the id of its template. Its parameters must behave like literals.
    Text(u64),
    /// A prepared statement, by the id of its template.
    Prepared(u64),
    /// The same while it is being prepared: its parameters have no values, and its plan only describes the result.
    Unbound(u64),
    /// An instruction of a stored program, by that one's id and its address.
    Program(i64, usize),
}

#[derive(Clone)]
struct Entry<A> {
    /// Of the schema, and of the statistics.
    versions: (i64, u64),
    variants: Arc<[Arc<Variant<A>>]>,
}

/// The lock is never contended: it lets a session lend itself to the cache that it owns. It is not held while planning.
pub(crate) struct PlanCache<A>(Mutex<State>, PhantomData<fn() -> A>);

/// The numbers of a session's entries in [`SharedPlans::private`].
type PrivateEntries = Cache<Key, u64, UnitWeighter, FixedState>;

struct State {
    /// With its capacity; created for the first plan.
    entries: Option<(usize, PrivateEntries)>,
    origin: PlanOrigin,
}

/// The plans and the counts of all sessions of a node.
pub(crate) struct SharedPlans<A> {
    entries: SizedCache<Key, Entry<A>>,
    /// Entries that their sessions have forgotten stay until they are evicted.
    private: SizedCache<u64, Entry<A>>,
    next_private: AtomicU64,
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
}

impl<A: Clone + Send + Sync + 'static> SharedPlans<A> {
    /// Adds the cache to the memory budget.
    pub(crate) fn registered(self) -> Self {
        Self {
            entries: self.entries.registered("plan cache"),
            private: self.private.registered("plan cache"),
            ..self
        }
    }
}

impl<A: Clone> Default for SharedPlans<A> {
    fn default() -> Self {
        Self {
            entries: SizedCache::new(CAPACITY_BYTES),
            private: SizedCache::new(CAPACITY_BYTES),
            next_private: 0.into(),
            hits: 0.into(),
            misses: 0.into(),
        }
    }
}

impl<A> Default for PlanCache<A> {
    fn default() -> Self {
        Self(Mutex::new(State { entries: None, origin: PlanOrigin::default() }), PhantomData)
    }
}

/// The generic plan for the current values, if any, and the reason if the lookup was no hit.
type Lookup<A> = (Option<ChosenPlan<A>>, Option<&'static str>);

impl<A: Clone> PlanCache<A> {
    pub(crate) fn origin_mut(&mut self) -> &mut PlanOrigin {
        &mut self.0.get_mut().origin
    }

    /// Returns the plan for one execution, and counts the lookup.
    pub(crate) fn plan(
        &self,
        node: &NodePlans<A>,
        input: &PlanInput<'_>,
        id: StatementKey,
        statement: &Statement,
    ) -> Result<ChosenPlan<A>, PlanError> {
        let (generic, miss) = self.look_up(node, input, id, statement);
        let counter = if miss.is_none() { &node.shared.hits } else { &node.shared.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        self.0.lock().origin = PlanOrigin {
            from_cache: miss.is_none(),
            cache_miss: miss.unwrap_or_default(),
            from_binding: false,
        };
        generic.map_or_else(|| node.plan_with_values(input, statement), Ok)
    }

    /// Finds or creates the variant for the current values.
    pub(crate) fn look_up(
        &self,
        node: &NodePlans<A>,
        input: &PlanInput<'_>,
        id: StatementKey,
        statement: &Statement,
    ) -> Lookup<A> {
        if !node.shortcuts.has(Shortcut::PlanCache) {
            return (None, Some("the cache is off"));
        }
        let (session, schema, key) = (input.session, input.session.schema(), Probe::new(id, input));
        let versions = (schema.version(), session.statistics().version());
        let is_shared = is_shared(input, id, &schema);
        let (entry, number) = match is_shared {
            true => (node.shared.entries.get(&key), None),
            false => {
                let number = self.0.lock().entries.as_ref().and_then(|(_, own)| own.get(&key).copied());
                (number.and_then(|number| node.shared.private.get(&number)), number)
            }
        };
        let (variants, miss) = match &entry {
            None => (&[][..], "no plan was kept for these types of values and these settings"),
            Some(entry) if entry.versions.0 != versions.0 => (&[][..], "the schema has changed"),
            Some(entry) if entry.versions.1 != versions.1 => (&[][..], "statistics have changed"),
            Some(entry) => (&entry.variants[..], "no plan was kept for such values and written tables"),
        };
        // The first variant that has a class defines the classes of all.
        let class = LazyCell::new(|| variants.iter().find_map(|variant| variant.classify(input)));
        let of_class =
            || variants.iter().filter(|variant| variant.class.is_none() || variant.class == *class);
        if let Some(known) = of_class().find(|variant| variant.admits(input)) {
            return (known.chosen(schema), known.rejection());
        }
        // A plan that contains the date is replaced every day, and the old ones must not fill the entry.
        let current = || variants.iter().filter(|variant| !variant.is_of_another_day(input));
        let (count, bytes) = (current().count(), current().map(|variant| variant.bytes).sum::<usize>());
        let keep = |new: Variant<A>| {
            let bytes = bytes + new.bytes;
            let entry = Entry { versions, variants: current().cloned().chain([Arc::new(new)]).collect() };
            match is_shared {
                true => node.shared.entries.insert(key.into_key(), entry, bytes),
                false => {
                    let number =
                        number.unwrap_or_else(|| node.shared.next_private.fetch_add(1, Ordering::Relaxed));
                    node.shared.private.insert(number, entry, bytes);
                    self.0.lock().insert(session.vars().hot.plan_cache_size, key.into_key(), number);
                }
            }
        };
        if let Some(copy) = of_class().find_map(|variant| variant.for_page(input, &schema)) {
            let chosen = copy.chosen(schema);
            // A copy is cheap to repeat, so copies leave most of the room to variants that must be planned.
            if count < VARIANTS_MAX / 4 && bytes < ENTRY_BYTES_MAX / 4 {
                keep(copy);
            }
            return (chosen, None);
        }
        if count >= VARIANTS_MAX || bytes >= ENTRY_BYTES_MAX {
            return (None, Some("the statement has too many plans"));
        }
        let started = Instant::now();
        let Some(mut new) = Variant::new(node, input, id, statement, &schema) else {
            return (None, Some(miss));
        };
        new.class = new.class.take().map(|own| (*class).clone().unwrap_or(own));
        let chosen =
            new.chosen(schema).map(|chosen| ChosenPlan { planning_time: started.elapsed(), ..chosen });
        let miss = new.rejection().unwrap_or(miss);
        keep(new);
        (chosen, Some(miss))
    }
}

impl State {
    fn insert(&mut self, capacity: usize, key: Key, number: u64) {
        self.entries.take_if(|(before, _)| *before != capacity);
        let empty = || {
            Cache::with(capacity, capacity as u64, UnitWeighter, FixedState::default(), Default::default())
        };
        self.entries.get_or_insert_with(|| (capacity, empty())).1.insert(key, number);
    }
}

/// A session that asks for another capacity gets a cache of its own.
const DEFAULT_SESSION_CAPACITY: usize = 100;

fn is_shared(input: &PlanInput<'_>, id: StatementKey, schema: &Arc<InfoSchema>) -> bool {
    // Temporary tables and reads of the past give a session its own schema.
    Arc::ptr_eq(schema, &input.session.stored_schema())
        && (matches!(id, StatementKey::Text(_) | StatementKey::Unbound(_))
            || (input.session.vars().hot.plan_cache_size == DEFAULT_SESSION_CAPACITY
                && input.session.globals().shares_plans()))
}
