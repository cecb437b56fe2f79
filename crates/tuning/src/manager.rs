//! The plan state of a session and of a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tidewater_catalog::InfoSchema;
use tidewater_parser::ParseError;
use tidewater_parser::ast::{Command, Statement};
use tidewater_planner::internal::ViewPlan;
use tidewater_planner::{self as planner, Plan, PlanError};
use tidewater_statement::Planned;
use tidewater_sysvars::SessionVariables;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tidewater_types::{ErrorCode, SqlMode};
use tokio::time::Instant;

use crate::bindings::without_hints;
use crate::materialized_views::ViewPlans;
use crate::plan_cache::{PlanCache, SharedPlans};
use crate::templates::{Recognized, Template, Templates};
use crate::{GlobalBindings, PlanInput, Regressions, SessionBindings, StatementKey, Watch};

/// Chooses the plans of one session. `A` is a value that the caller derives from each plan and wants cached with it,
/// such as the column definitions of its result.
pub struct PlanManager<A> {
    node: Arc<NodePlans<A>>,
    cache: PlanCache<A>,
    bindings: SessionBindings,
    is_bound: bool,
    last: PlanOrigin,
}

/// The plan state that the sessions of a node share.
pub struct NodePlans<A> {
    pub(crate) shared: SharedPlans<A>,
    pub(crate) on_views: ViewPlans,
    pub(crate) shortcuts: Shortcuts,
    templates: Templates,
    bindings: Arc<GlobalBindings>,
    regressions: Arc<Regressions>,
    attach: fn(&Plan) -> A,
    optimizations: AtomicU64,
    binding_hits: AtomicU64,
}

/// A plan with the values that are computed once for it.
#[derive(Clone)]
#[non_exhaustive]
pub struct ChosenPlan<A> {
    /// The plan and its schema.
    pub planned: Planned,
    /// See [`planner::fingerprint`].
    pub fingerprint: u64,
    /// The caller's value.
    pub attachment: A,
    /// How long [`PlanManager::plan`] planned; zero for a cached plan.
    pub planning_time: Duration,
    /// It is cached for all values of the parameters' types, and reads no variable or date, so a session can use it
    /// again while its settings are unchanged.
    #[doc(hidden)]
    pub suits_all_values: bool,
}

/// Where the plan of a statement came from.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct PlanOrigin {
    /// It was cached.
    pub from_cache: bool,
    /// It follows the hints of a binding.
    pub from_binding: bool,
    /// Why no cached plan was used, if one could have been.
    pub cache_miss: &'static str,
}

impl<A: Clone> PlanManager<A> {
    /// Creates the state of a new session.
    pub fn new(node: Arc<NodePlans<A>>) -> Self {
        let bindings = SessionBindings::new(Arc::clone(&node.bindings));
        Self { node, cache: PlanCache::default(), bindings, is_bound: false, last: PlanOrigin::default() }
    }

    /// Starts a top-level statement.
    pub fn begin_statement(&mut self) {
        self.last = PlanOrigin {
            from_binding: std::mem::take(&mut self.is_bound),
            ..std::mem::take(self.cache.origin_mut())
        };
    }

    /// Describes the plan of the running statement.
    pub fn origin(&mut self) -> PlanOrigin {
        PlanOrigin { from_binding: self.is_bound, ..*self.cache.origin_mut() }
    }

    /// Describes the plan of the previous statement, for `@@last_plan_from_cache` and the related variables.
    pub fn last_origin(&self) -> PlanOrigin {
        self.last
    }

    /// Returns the first statement of a text if it differs from recent ones only in its values.
    pub fn recognize<'a>(&self, text: &'a [u8], vars: &SessionVariables) -> Option<Recognized<'a>> {
        if !self.node.shortcuts.has(Shortcut::Templates) {
            return None;
        }
        self.node.templates.recognize(text, vars)
    }

    /// Parses a statement for PREPARE, unless a session of this node has recently done so.
    pub fn prepare(&self, sql: &str, sql_mode: SqlMode) -> Result<Template, ParseError> {
        if !self.node.shortcuts.has(Shortcut::Templates) {
            return self.node.templates.prepare_unshared(sql, sql_mode);
        }
        self.node.templates.prepare(sql, sql_mode)
    }

    /// Creates a template that no other session shares.
    pub fn private_template(&self, command: Command, parameters: usize, fingerprint: u64) -> Template {
        self.node.templates.create(command, parameters, fingerprint)
    }

    /// Returns the statement with the hints of its binding, and clears `key` if no cached plan may be used.
    pub fn rewrite(
        &mut self,
        vars: &SessionVariables,
        database: Option<&str>,
        statement: &Statement,
        key: &mut Option<StatementKey>,
    ) -> Option<Statement> {
        if let Some(bound) = self.bindings.apply(vars, database, statement) {
            self.is_bound = statement.is_plannable();
            self.node.binding_hits.fetch_add(self.is_bound.into(), Relaxed);
            // A cached plan is that without the hints of a binding.
            (*key, self.cache.origin_mut().cache_miss) = (None, "the statement has a binding");
            return Some(bound);
        }
        if !vars.hot.caches_prepared_plans && !matches!(key, None | Some(StatementKey::Text(_))) {
            (*key, self.cache.origin_mut().cache_miss) = (None, "the cache is off");
        }
        None
    }

    /// Returns a cached plan or a new one. The caller checks privileges, which may have changed since it was cached.
    pub fn plan(
        &self,
        input: &PlanInput<'_>,
        statement: &Statement,
        key: Option<&StatementKey>,
    ) -> Result<ChosenPlan<A>, PlanError> {
        match key.filter(|key| is_cached(input, key)) {
            Some(key) => self.cache.plan(&self.node, input, *key, statement),
            None => match self.node.plan_with_values(input, statement) {
                // The application has not named the index, and must not fail because it was dropped.
                Err(error) if self.is_bound && error.code() == ErrorCode::KeyDoesNotExist.number() => {
                    input.eval.warn(ErrorCode::KeyDoesNotExist.number(), format!("Binding ignored: {error}"));
                    self.node.plan_with_values(input, &without_hints(statement))
                }
                planned => planned,
            },
        }
    }

    /// Returns the plan on a materialized view to try before `on_tables`.
    #[doc(hidden)]
    pub fn plan_on_view(
        &self,
        input: &PlanInput<'_>,
        statement: &Statement,
        key: Option<StatementKey>,
        on_tables: &Planned,
    ) -> Option<Arc<ViewPlan>> {
        let key = key.filter(|key| self.node.shortcuts.has(Shortcut::PlanCache) && is_cached(input, key));
        self.node.on_views.choose(input, statement, key, on_tables)
    }

    /// Returns the plan that describes the result of a template with unbound parameters, if it can be cached.
    pub fn describe(
        &self,
        input: &PlanInput<'_>,
        template: u64,
        statement: &Statement,
    ) -> Option<ChosenPlan<A>> {
        let key =
            input.session.vars().hot.caches_prepared_plans.then_some(StatementKey::Unbound(template))?;
        self.cache.look_up(&self.node, input, key, statement).0
    }

    /// Starts to watch a top-level statement for a plan regression, and replaces its plan if one was found earlier.
    /// `fingerprint` is the parser's, of `sql`.
    pub fn watch(
        &self,
        input: &PlanInput<'_>,
        chosen: &mut ChosenPlan<A>,
        statement: &Statement,
        sql: &str,
        fingerprint: u64,
    ) -> Option<Arc<Watch>> {
        let (watch, former) =
            self.node.regressions.watch(input, &chosen.planned, statement, sql, fingerprint)?;
        if let Some(plan) = former {
            *chosen = self.node.adopt(plan, Arc::clone(&chosen.planned.schema));
        }
        // The history keeps values, and those of a write can be passwords.
        if matches!(statement, Statement::Query(_)) {
            watch.note_plan(input, &chosen.planned.plan, chosen.fingerprint, sql);
        }
        Some(Arc::new(watch))
    }

    /// Replaces a plan as [`Self::watch`] would, without counting a run. `sql` is the text of the whole EXPLAIN.
    /// Returns whether the plan was replaced.
    pub fn revert_explained(
        &self,
        input: &PlanInput<'_>,
        chosen: &mut ChosenPlan<A>,
        statement: &Statement,
        sql: &str,
    ) -> bool {
        let Some(plan) = self.node.regressions.reverted_plan(input, &chosen.planned, statement, sql) else {
            return false;
        };
        *chosen = self.node.adopt(plan, Arc::clone(&chosen.planned.schema));
        true
    }

    /// Returns the bindings that apply to the session.
    pub fn bindings(&self) -> &SessionBindings {
        &self.bindings
    }

    /// Returns the bindings, for the statements that change them.
    pub fn bindings_mut(&mut self) -> &mut SessionBindings {
        &mut self.bindings
    }
}

impl<A: Clone> NodePlans<A> {
    /// Creates the state of a node. `attach` is called once for each new plan.
    pub fn new(attach: fn(&Plan) -> A) -> Self {
        Self {
            shared: SharedPlans::default(),
            on_views: ViewPlans::default(),
            shortcuts: Shortcuts::ALL,
            templates: Templates::default(),
            bindings: Arc::default(),
            regressions: Arc::default(),
            attach,
            optimizations: 0.into(),
            binding_hits: 0.into(),
        }
    }

    pub(crate) fn plan_with_values(
        &self,
        input: &PlanInput<'_>,
        statement: &Statement,
    ) -> Result<ChosenPlan<A>, PlanError> {
        let (started, schema) = (Instant::now(), input.session.schema());
        let plan = input.with_context(&schema, |cx| planner::plan(statement, &cx))?;
        Ok(ChosenPlan { planning_time: started.elapsed(), ..self.adopt(plan, schema) })
    }

    /// Computes the fingerprint and the attachment of a new plan.
    pub fn adopt(&self, plan: Plan, schema: Arc<InfoSchema>) -> ChosenPlan<A> {
        self.optimizations.fetch_add(1, Relaxed);
        ChosenPlan {
            suits_all_values: false,
            fingerprint: planner::fingerprint(&plan.root),
            attachment: (self.attach)(&plan),
            planned: Planned::new(plan, schema),
            planning_time: Duration::ZERO,
        }
    }

    /// Returns the node's copy of `mysql.bind_info`.
    pub fn bindings(&self) -> &GlobalBindings {
        &self.bindings
    }

    /// Returns the plan history of the node's queries.
    pub fn regressions(&self) -> &Arc<Regressions> {
        &self.regressions
    }

    /// Returns `Plan_cache_hits`.
    pub fn cache_hits(&self) -> u64 {
        self.shared.hits.load(Relaxed)
    }

    /// Returns `Plan_cache_misses`.
    pub fn cache_misses(&self) -> u64 {
        self.shared.misses.load(Relaxed)
    }

    /// Copies the counters to the metrics recorder, so that statements do not pay for looking them up there.
    pub fn publish_metrics(&self) {
        metrics::counter!("tidewater_plan_cache_lookups_total", "result" => "hit")
            .absolute(self.cache_hits());
        metrics::counter!("tidewater_plan_cache_lookups_total", "result" => "miss")
            .absolute(self.cache_misses());
        metrics::counter!("tidewater_plan_optimizations_total").absolute(self.optimizations.load(Relaxed));
        metrics::counter!("tidewater_plan_binding_hits_total").absolute(self.binding_hits.load(Relaxed));
    }
}

/// The statements of stored programs do not pass [`PlanManager::rewrite`], and obey the switch of prepared statements.
fn is_cached(input: &PlanInput<'_>, key: &StatementKey) -> bool {
    !matches!(key, StatementKey::Program(..)) || input.session.vars().hot.caches_prepared_plans
}
