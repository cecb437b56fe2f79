//! A session's plans, kept for statements that come again with other values.
//!
//! Prepared statements are known by their ids. Plain ones are known by their text without the constants of their WHERE
//! (`tidb_enable_non_prepared_plan_cache`).

mod parametrize;

use std::sync::Arc;

use quick_cache::unsync::Cache;
use tidewater_parser::ast;
use tidewater_planner::{self as planner, Plan, PlannerSettings, PlannerVars};
use tidewater_types::{FieldType, SqlError};

use crate::context::Statement;
use crate::query::Planned;
use crate::result::ResultField;
use crate::session::Session;
pub(crate) use parametrize::parametrize;

/// A statement whose values are parameters.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum StatementKey {
    Prepared(u32),
    Plain(Arc<str>),
    /// An instruction of a stored program, by that one's id and its address.
    Program(i64, usize),
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    statement: StatementKey,
    parameter_types: Vec<FieldType>,
    database: Option<Arc<str>>,
    settings: PlannerSettings,
}

struct Entry {
    /// Of the schema, and of the statistics.
    versions: (i64, u64),
    /// `None` where the plan depends on the values.
    plan: Option<CachedPlan>,
}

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
}

impl PlanCache {
    pub(crate) fn begin_statement(&mut self) {
        self.was_hit = std::mem::take(&mut self.is_hit);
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
        let schema = self.schema();
        // The length of a text decides nothing.
        let kind = |own: &FieldType| FieldType {
            length: if own.is_string() { 0 } else { own.length },
            ..own.clone()
        };
        let key = Key {
            statement: id.clone(),
            parameter_types: context.param_types.iter().map(kind).collect(),
            database: self.current_db.clone(),
            settings: PlannerSettings::new(
                PlannerVars { keep_parameters: true, ..self.planner_vars() },
                &context.eval,
            ),
        };
        let versions = (schema.version(), self.db.stats().version());
        let entry = self.plan_cache.entries.as_ref().and_then(|(_, entries)| entries.get(&key));
        match entry.filter(|entry| entry.versions == versions).map(|entry| &entry.plan) {
            Some(None) => return Ok(None),
            Some(Some(cached)) if cached.written == self.written(&cached.plan) => {
                let planned = Planned {
                    plan: Arc::clone(&cached.plan),
                    fields: Arc::clone(&cached.fields),
                    schema,
                    watch: None,
                };
                self.plan_cache.is_hit = true;
                return Ok(Some(planned));
            }
            _ => {}
        }
        // A plan would not repeat the warnings of its planning: such a statement is planned with its values.
        let mut quiet = context.clone();
        quiet.eval.warnings = Default::default();
        let plan = self
            .with_plan_context(&schema, &quiet, true, |cx| planner::plan(statement, cx))
            .map_err(|error| self.plan_error(statement, &error))?;
        let planned =
            (plan.cacheable && quiet.eval.warnings.count() == 0).then(|| Planned::new(plan, schema));
        let plan = planned.as_ref().map(|Planned { plan, fields, .. }| CachedPlan {
            plan: Arc::clone(plan),
            fields: Arc::clone(fields),
            written: self.written(plan),
        });
        self.plan_cache.insert(self.vars.hot.plan_cache_size, key, Entry { versions, plan });
        Ok(planned)
    }

    fn written(&self, plan: &Plan) -> Vec<bool> {
        plan.traits.scanned_tables.iter().map(|table| self.has_own_rows(*table)).collect()
    }
}
