//! Chooses between the plan of a query on its tables and a plan on a materialized view.
//!
//! Whether a view contains the rows of a query depends on the values in its conditions. A plan on a view is therefore
//! made for the values of one execution, and reused only for the same values, as a dashboard sends them.

use std::cell::RefCell;
use std::sync::Arc;

use tidewater_codec::TableId;
use tidewater_expr::internal::{Reads, record};
use tidewater_parser::ast::Statement;
use tidewater_planner::internal::{VIEW_OVERHEAD, ViewPlan, plan_from_view, readable_views};
use tidewater_planner::{PlanContext, PlannerSettings};
use tidewater_statement::Planned;
use tidewater_types::{Datum, FieldType};

use crate::plan_cache::operator_bytes;
use crate::sized_cache::SizedCache;
use crate::{PlanInput, StatementKey};

const CAPACITY_BYTES: u64 = 16 << 20;
/// Estimates of the memory for an entry, for each of its values, and for the expressions of a statement.
const ENTRY_BYTES: usize = 1 << 10;
const VALUE_BYTES: usize = 256;
const BYTES_PER_TEXT_BYTE: usize = 64;

/// The plans on views that the sessions of a node share.
pub(crate) struct ViewPlans(SizedCache<Key, Arc<Entry>>);

#[derive(PartialEq, Eq, Hash)]
struct Key {
    statement: StatementKey,
    database: Option<Arc<str>>,
    settings: PlannerSettings,
    /// The parameters as text, which distinguishes equal values such as 1.0 and 1.00.
    texts: Vec<Vec<u8>>,
}

/// The other inputs of planning.
#[derive(PartialEq)]
struct Inputs {
    /// Of the schema, and of the statistics.
    versions: (i64, u64),
    views: Vec<TableId>,
    values: Arc<[Datum]>,
    parameter_types: Vec<FieldType>,
    result_types: Vec<FieldType>,
}

struct Entry {
    inputs: Inputs,
    reads: Reads,
    /// The system variables that the planner has looked up, with their values.
    variables: Vec<(String, String)>,
    /// The plan assumes that the transaction has not written to these tables.
    unwritten: Vec<TableId>,
    /// `None` if no view can answer the query.
    plan: Option<Arc<ViewPlan>>,
}

impl Default for ViewPlans {
    fn default() -> Self {
        Self(SizedCache::new(CAPACITY_BYTES))
    }
}

impl ViewPlans {
    /// Adds the cache to the memory budget.
    pub(crate) fn registered(self) -> Self {
        Self(self.0.registered("view plan cache"))
    }

    /// Returns the plan to try before `on_tables`. Without a key, no plan is reused or kept.
    pub(crate) fn choose(
        &self,
        input: &PlanInput<'_>,
        statement: &Statement,
        key: Option<StatementKey>,
        on_tables: &Planned,
    ) -> Option<Arc<ViewPlan>> {
        if !matches!(statement, Statement::Query(_)) {
            return None;
        }
        let session = input.session;
        let cost_max = match session.vars().by_name("tidewater_materialized_view_rewrite") {
            "ON" => on_tables.plan.root.base().cost,
            "FORCE" => f64::INFINITY,
            _ => return None,
        };
        if cost_max <= VIEW_OVERHEAD {
            return None;
        }
        // Temporary tables, uncommitted schema changes and files give a session its own schema.
        let is_shared =
            Arc::ptr_eq(&on_tables.schema, &session.stored_schema()) && session.file_tables().is_none();
        let plan = input.with_context(&on_tables.schema, |cx| {
            let views = readable_views(&on_tables.plan, &cx);
            match key.filter(|_| is_shared && !views.is_empty()) {
                Some(key) => self.reuse_or_plan(input, statement, key, on_tables, views, &cx),
                None => plan_from_view(statement, &on_tables.plan, &views, &cx).map(Arc::new),
            }
        });
        plan.filter(|own| own.cost() < cost_max)
    }

    fn reuse_or_plan(
        &self,
        input: &PlanInput<'_>,
        statement: &Statement,
        id: StatementKey,
        on_tables: &Planned,
        views: Vec<TableId>,
        cx: &PlanContext<'_>,
    ) -> Option<Arc<ViewPlan>> {
        let (session, eval) = (input.session, input.eval);
        let key = Key {
            statement: id,
            database: session.current_db().cloned(),
            settings: PlannerSettings::new(cx.vars.clone(), eval),
            texts: eval.params.iter().map(|value| value.to_text().into_owned()).collect(),
        };
        let inputs = Inputs {
            versions: (on_tables.schema.version(), session.statistics().version()),
            views,
            values: Arc::clone(&eval.params),
            parameter_types: input.param_types.to_vec(),
            result_types: on_tables.plan.root.field_types(),
        };
        let has_written = |tables: &[TableId]| tables.iter().any(|table| session.has_own_rows(*table));
        if let Some(known) = self.0.get(&key)
            && known.inputs == inputs
            && known.reads.hold_in(eval)
            && known.variables.iter().all(|(name, value)| session.vars().by_name(name) == value)
            && !has_written(&known.unwritten)
        {
            return known.plan.clone();
        }

        let (unwritten, variables) = (RefCell::new(Vec::new()), RefCell::new(Vec::new()));
        let dirty_tables = &|table| {
            unwritten.borrow_mut().push(table);
            session.has_own_rows(table)
        };
        let system_variable = &|scope, name: &str| {
            variables.borrow_mut().push((name.to_owned(), session.vars().by_name(name).to_owned()));
            session.system_variable(scope, name)
        };
        let (plan, reads) = record(eval, || {
            let cx = PlanContext { vars: cx.vars.clone(), dirty_tables, system_variable, ..*cx };
            plan_from_view(statement, &on_tables.plan, &inputs.views, &cx).map(Arc::new)
        });
        let unwritten = unwritten.take();
        // A search that was killed has found no plan either.
        if plan.as_ref().is_none_or(|own| own.plan.cacheable)
            && reads.are_comparable()
            && !has_written(&unwritten)
            && eval.check_killed().is_ok()
        {
            let plan_bytes = plan.as_ref().map_or(0, |own| {
                operator_bytes(&own.plan.root) + statement.to_string().len() * BYTES_PER_TEXT_BYTE
            });
            let value_bytes: usize = key.texts.iter().map(|text| VALUE_BYTES + 4 * text.len()).sum();
            let entry = Entry { inputs, reads, variables: variables.take(), unwritten, plan: plan.clone() };
            self.0.insert(key, Arc::new(entry), ENTRY_BYTES + plan_bytes + value_bytes);
        }
        plan
    }
}
