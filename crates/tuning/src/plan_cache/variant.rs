//! A generic plan, and the executions that it may serve.
//!
//! The plan is optimized for the values of its first execution, and serves others of similar selectivity. Parameters
//! rule out some rewrites, so it is kept only if planning with literals arrives at the same operators and columns.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use tidewater_catalog::InfoSchema;
use tidewater_codec::TableId;
use tidewater_parser::ast::Statement;
use tidewater_planner::{
    self as planner, Page, ParameterOrigin, PhysicalPlan, Plan, PlanContext, PlanError, PlannerVars,
    ValueDependence,
};
use tidewater_statement::{KeptPlan, Planned};
use tidewater_types::deeper;

use super::StatementKey;
use crate::{ChosenPlan, NodePlans, PlanInput};

/// Beyond this estimate, planning is negligible beside execution, unless a limit or a loose scan avoids the rows.
const ROWS_MAX: f64 = 100_000.0;
/// Estimates of the memory for an operator, for each of its columns, and for the expressions of a statement.
const OPERATOR_BYTES: usize = 2 << 10;
const COLUMN_BYTES: usize = 512;
const BYTES_PER_TEXT_BYTE: usize = 64;

pub(super) struct Variant<A> {
    dependence: Arc<ValueDependence>,
    /// Present if the plan is a copy of another variant's, with this `LIMIT`.
    page: Option<Page>,
    /// See [`ValueDependence::selectivity`]. `None` if the plan suits all classes.
    pub(super) class: Option<Vec<u8>>,
    /// The scanned tables, and whether the transaction had written to each.
    written: Vec<(TableId, bool)>,
    settings: Settings,
    /// The error is the reason to plan each execution.
    plan: Result<CachedPlan<A>, &'static str>,
    pub(super) bytes: usize,
}

/// The system variables that the planner has looked up, with their values.
type Settings = Vec<(String, String)>;

struct CachedPlan<A> {
    plan: KeptPlan,
    fingerprint: u64,
    attachment: A,
}

impl<A: Clone> Variant<A> {
    /// Returns `None` if planning fails or a computed value warns. Errors are not cached, because they may be due to a
    /// KILL.
    pub(super) fn new(
        node: &NodePlans<A>,
        input: &PlanInput<'_>,
        id: StatementKey,
        statement: &Statement,
        schema: &Arc<InfoSchema>,
    ) -> Option<Self> {
        let session = input.session;
        let (plan, dependence, settings) = plan_generic(input, id, statement, schema).ok()?;
        // Such values are rare, and their variant would not admit them either.
        if !dependence.admits_computed(input.eval) {
            return None;
        }
        let scanned = &plan.traits.scanned_tables;
        let rejection = match id {
            _ if !plan.cacheable => Some("the plan depends on the values, or planning it warns"),
            StatementKey::Unbound(_) => None,
            StatementKey::Prepared(_) | StatementKey::Program(..) if scanned.is_empty() => None,
            _ if plan.traits.rows_max.min(dependence.cost()) > ROWS_MAX => {
                Some("these values match many rows")
            }
            _ if matches_literal_plan(&plan, input, id, statement, schema) => None,
            _ => Some("these values have a different plan as literals"),
        };
        input.eval.check_killed().ok()?;
        // A lookup by unique keys is the best plan for all values.
        let has_class = rejection.is_some() || !scanned.is_empty();
        Some(Self {
            class: has_class.then(|| dependence.selectivity(session.statistics(), input.eval)),
            written: scanned.iter().map(|table| (*table, session.has_own_rows(*table))).collect(),
            settings,
            bytes: operator_bytes(&plan.root)
                + statement.to_string().len() * BYTES_PER_TEXT_BYTE
                + dependence.constant_bytes(),
            plan: rejection.map_or(Ok(plan), Err).map(|plan| {
                let ChosenPlan { planned, fingerprint, attachment, .. } =
                    node.adopt(plan, Arc::clone(schema));
                CachedPlan { plan: planned.into(), fingerprint, attachment }
            }),
            dependence: Arc::new(dependence),
            page: None,
        })
    }

    /// Returns a variant for an execution that differs from those of this one only in its `LIMIT`.
    pub(super) fn for_page(&self, input: &PlanInput<'_>, schema: &Arc<InfoSchema>) -> Option<Self> {
        let cached = self.plan.as_ref().ok().filter(|_| self.page.is_none())?;
        let page = self.dependence.page(&input.eval.params).filter(|_| self.suits_session(input))?;
        let Planned { plan, schema, .. } = cached.plan.with_schema(Arc::clone(schema));
        let plan = self.dependence.adapt(&plan, page)?;
        let (fingerprint, attachment) = (cached.fingerprint, cached.attachment.clone());
        Some(Self {
            dependence: Arc::clone(&self.dependence),
            page: Some(page),
            class: self.class.clone(),
            written: self.written.clone(),
            settings: self.settings.clone(),
            plan: Ok(CachedPlan { plan: Planned::new(plan, schema).into(), fingerprint, attachment }),
            bytes: self.bytes,
        })
    }

    /// Whether the plan would give the correct result for this execution.
    pub(super) fn admits(&self, input: &PlanInput<'_>) -> bool {
        let admits_values = match self.page {
            None => self.dependence.admits(&input.eval.params),
            Some(page) => self.dependence.page(&input.eval.params) == Some(page),
        };
        admits_values && self.suits_session(input)
    }

    pub(super) fn is_of_another_day(&self, input: &PlanInput<'_>) -> bool {
        self.dependence.is_of_another_day(input.eval)
    }

    fn suits_session(&self, input: &PlanInput<'_>) -> bool {
        let session = input.session;
        self.written.iter().all(|(table, is_written)| session.has_own_rows(*table) == *is_written)
            && self.settings.iter().all(|(name, value)| session.vars().by_name(name) == value)
            && self.dependence.admits_computed(input.eval)
    }

    /// The class of the current values, if this variant has classes.
    pub(super) fn classify(&self, input: &PlanInput<'_>) -> Option<Vec<u8>> {
        self.class.as_ref().map(|_| self.dependence.selectivity(input.session.statistics(), input.eval))
    }

    pub(super) fn chosen(&self, schema: Arc<InfoSchema>) -> Option<ChosenPlan<A>> {
        self.plan.as_ref().ok().map(|cached| ChosenPlan {
            planned: cached.plan.with_schema(schema),
            fingerprint: cached.fingerprint,
            attachment: cached.attachment.clone(),
            planning_time: Duration::ZERO,
            suits_all_values: self.class.is_none()
                && self.settings.is_empty()
                && self.dependence.admits_all(),
        })
    }

    pub(super) fn rejection(&self) -> Option<&'static str> {
        self.plan.as_ref().err().copied()
    }
}

fn plan_generic(
    input: &PlanInput<'_>,
    id: StatementKey,
    statement: &Statement,
    schema: &InfoSchema,
) -> Result<(Plan, ValueDependence, Settings), PlanError> {
    let (quiet, settings) = (input.quiet_eval(), RefCell::new(Settings::new()));
    let system_variable = &|scope, name: &str| {
        settings.borrow_mut().push((name.to_owned(), input.session.vars().by_name(name).to_owned()));
        input.session.system_variable(scope, name)
    };
    let origin =
        if let StatementKey::Text(_) = id { ParameterOrigin::Literals } else { ParameterOrigin::Bound };
    let (mut plan, dependence) = input.with_context(schema, |cx| {
        let vars = PlannerVars { keep_parameters: true, ..cx.vars.clone() };
        planner::plan_template(statement, origin, &PlanContext { eval: &quiet, vars, system_variable, ..cx })
    })?;
    // Virtual tables take their filters from literals, and a cached plan would not repeat the warnings.
    plan.cacheable &= !plan.traits.reads_virtual_tables && quiet.warnings.count() == 0;
    // A statement that shows a variable is planned for each execution, whatever the value is.
    let settings = if plan.cacheable { settings.take() } else { Settings::new() };
    Ok((plan, dependence, settings))
}

fn matches_literal_plan(
    generic: &Plan,
    input: &PlanInput<'_>,
    id: StatementKey,
    statement: &Statement,
    schema: &InfoSchema,
) -> bool {
    let quiet = input.quiet_eval();
    let literal =
        input.with_context(schema, |cx| planner::plan(statement, &PlanContext { eval: &quiet, ..cx }));
    let Ok(literal) = literal else { return false };
    let is_text = matches!(id, StatementKey::Text(_));
    if is_text && (quiet.warnings.count() > 0 || generic.output != literal.output) {
        return false;
    }
    // Literals may reveal that keys repeat or cannot exist, which saves next to nothing.
    let (own, other) = (&generic.traits, &literal.traits);
    let is_lookup = own.scanned_tables.is_empty() && own.stored_tables.len() <= 1;
    // Short ranges are as cheap as point reads. But only those lock absent keys, which caching a text must not change.
    let is_short = other.scanned_tables.is_empty()
        && own.rows_max <= other.rows_max.max(1.0)
        && (!is_text || other.stored_tables.is_empty());
    is_lookup || is_short || planner::fingerprint(&generic.root) == planner::fingerprint(&literal.root)
}

pub(crate) fn operator_bytes(plan: &PhysicalPlan) -> usize {
    let children = plan.children().into_iter().map(|child| deeper(|| operator_bytes(child)));
    OPERATOR_BYTES + plan.schema().len() * COLUMN_BYTES + children.sum::<usize>()
}
