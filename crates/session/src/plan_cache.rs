//! A session's plans, kept for statements that come again with other values.
//!
//! Prepared statements are known by their ids. Plain ones are known by their text without the constants of their WHERE
//! (`tidb_enable_non_prepared_plan_cache`). With `tidb_enable_instance_plan_cache` a session that lacks a plan looks
//! among those that the others have made.

mod parametrize;

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::unsync::Cache;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast;
use tidewater_planner::{self as planner, Plan, PlannerSettings, PlannerVars};
use tidewater_types::{FieldType, SqlError};

use crate::context::Statement;
use crate::query::Planned;
use crate::result::ResultField;
use crate::session::Session;
pub(crate) use parametrize::parametrize;

/// Plans that the sessions of a node share, and the longest text of one.
const SHARED_PLANS_MAX: usize = 4096;
const SHARED_TEXT_BYTES_MAX: usize = 16 << 10;

/// A statement whose values are parameters.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum StatementKey {
    Prepared(u32),
    Plain(Arc<str>),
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
struct Entry {
    /// Of the schema, and of the statistics.
    versions: (i64, u64),
    /// `None` where the plan depends on the values.
    plan: Option<CachedPlan>,
}

#[derive(Clone)]
struct CachedPlan {
    plan: Arc<Plan>,
    fields: Arc<[ResultField]>,
    /// Which of its scanned tables the transaction had written to.
    written: Vec<bool>,
}

#[derive(Default)]
pub(crate) struct PlanCache {
    /// With its capacity; made when the first plan comes.
    entries: Option<(usize, Cache<Key, Entry>)>,
    is_hit: bool,
    /// `@@last_plan_from_cache`.
    pub(crate) was_hit: bool,
    /// Why the running statement has no cached plan, if it could have had one.
    pub(crate) miss: &'static str,
    /// `@@tidewater_last_plan_cache_miss`.
    pub(crate) last_miss: &'static str,
}

/// The plans and the counts of all sessions of a node.
pub(crate) struct SharedPlans {
    entries: quick_cache::sync::Cache<Key, Entry>,
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
}

impl Default for SharedPlans {
    fn default() -> Self {
        Self { entries: quick_cache::sync::Cache::new(SHARED_PLANS_MAX), hits: 0.into(), misses: 0.into() }
    }
}

impl PlanCache {
    pub(crate) fn begin_statement(&mut self) {
        self.was_hit = std::mem::take(&mut self.is_hit);
        self.last_miss = std::mem::take(&mut self.miss);
    }

    /// Drops the plans of a prepared statement that was closed.
    pub(crate) fn forget(&mut self, id: u32) {
        if let Some((_, entries)) = &mut self.entries {
            entries.retain(|key, _| key.statement != StatementKey::Prepared(id));
        }
    }

    fn insert(&mut self, capacity: usize, key: Key, entry: Entry) {
        self.entries.take_if(|(before, _)| *before != capacity);
        self.entries.get_or_insert_with(|| (capacity, Cache::new(capacity))).1.insert(key, entry);
    }
}

impl Session {
    /// The statement's cached plan, or a new one that fits all values; `None` when its plan depends on these.
    pub(crate) fn cached_plan(
        &mut self,
        id: &StatementKey,
        statement: &ast::Statement,
        context: &Statement,
    ) -> Result<Option<Planned>, SqlError> {
        let schema = self.transaction.schema(&self.env);
        // The length of a text decides nothing.
        let kind = |own: &FieldType| FieldType {
            length: if own.is_string() { 0 } else { own.length },
            ..own.clone()
        };
        let key = Key {
            statement: id.clone(),
            parameter_types: context.param_types.iter().map(kind).collect(),
            database: self.env.current_db.clone(),
            settings: PlannerSettings::new(
                PlannerVars { keep_parameters: true, ..self.planner_vars() },
                &context.eval,
            ),
        };
        let versions = (schema.version(), self.env.db.stats().version());
        let own = self.plan_cache.entries.as_ref().and_then(|(_, entries)| entries.get(&key));
        let miss = match self.reuse(own, versions, &schema, context) {
            Ok(found) => return Ok(self.count(found)),
            Err(miss) => miss,
        };
        let shared_key = self.shared_key(&key, statement, &schema);
        let shared = shared_key.as_ref().and_then(|key| self.env.db.shared_plans.entries.get(key));
        if let (Ok(found), Some(entry)) = (self.reuse(shared.as_ref(), versions, &schema, context), shared) {
            self.plan_cache.insert(self.env.vars.hot.plan_cache_size, key, entry);
            return Ok(self.count(found));
        }
        self.count(None);
        // A plan would not repeat the warnings of its planning: such a statement is planned with its values.
        let mut quiet = context.clone();
        quiet.eval.warnings = Default::default();
        let plan = self
            .with_plan_context(&schema, &quiet, true, |cx| planner::plan(statement, cx))
            .map_err(|error| self.plan_error(statement, &error))?;
        let planned =
            (plan.cacheable && quiet.eval.warnings.count() == 0).then(|| Planned::new(plan, schema));
        let plan = planned.as_ref().map(
            |Planned { base: tidewater_statement::Planned { plan, .. }, fields, .. }| CachedPlan {
                plan: Arc::clone(plan),
                fields: Arc::clone(fields),
                written: self.written(plan),
            },
        );
        if plan.is_some() {
            self.plan_cache.miss = miss;
        }
        let entry = Entry { versions, plan };
        if let Some(key) = shared_key {
            self.env.db.shared_plans.entries.insert(key, entry.clone());
        }
        self.plan_cache.insert(self.env.vars.hot.plan_cache_size, key, entry);
        Ok(planned)
    }

    /// What an entry says, or why it does not count.
    fn reuse(
        &self,
        entry: Option<&Entry>,
        versions: (i64, u64),
        schema: &Arc<InfoSchema>,
        context: &Statement,
    ) -> Result<Option<Planned>, &'static str> {
        let entry = entry.ok_or("no plan was kept for these types of values and these settings")?;
        match &entry.plan {
            _ if entry.versions.0 != versions.0 => Err("the schema has changed"),
            _ if entry.versions.1 != versions.1 => Err("statistics have changed"),
            None => Ok(None),
            Some(CachedPlan { plan, .. }) if !plan.takes(&context.eval.params) => Ok(None),
            Some(CachedPlan { plan, written, .. }) if *written != self.written(plan) => {
                Err("the transaction has written to other tables")
            }
            Some(CachedPlan { plan, fields, .. }) => Ok(Some(Planned {
                base: tidewater_statement::Planned::new(Arc::clone(plan), Arc::clone(schema)),
                fields: Arc::clone(fields),
                watch: None,
            })),
        }
    }

    fn count(&mut self, found: Option<Planned>) -> Option<Planned> {
        let shared = &self.env.db.shared_plans;
        if found.is_some() {
            self.plan_cache.is_hit = true;
            shared.hits.fetch_add(1, Ordering::Relaxed);
        } else {
            self.plan_cache.miss = "the plan depends on the values, or planning it warns";
            shared.misses.fetch_add(1, Ordering::Relaxed);
        }
        found
    }

    /// The key under which other sessions know a statement, if they may.
    fn shared_key(&self, key: &Key, statement: &ast::Statement, schema: &Arc<InfoSchema>) -> Option<Key> {
        // Temporary tables make a schema of the session's own.
        if !self.env.db.services.variables.is_on("tidb_enable_instance_plan_cache")
            || !Arc::ptr_eq(schema, &self.env.db.schema())
        {
            return None;
        }
        let text = match &key.statement {
            // The text names the result's columns, and what it meant depends on the SQL mode of its preparation.
            StatementKey::Prepared(id) => format!("{}\0{statement}", self.prepared.by_id(*id)?.text).into(),
            StatementKey::Plain(text) => Arc::clone(text),
            StatementKey::Program(..) => return None,
        };
        (text.len() <= SHARED_TEXT_BYTES_MAX)
            .then(|| Key { statement: StatementKey::Plain(text), ..key.clone() })
    }

    fn written(&self, plan: &Plan) -> Vec<bool> {
        plan.traits.scanned_tables.iter().map(|table| self.transaction.has_own_rows(*table)).collect()
    }
}
