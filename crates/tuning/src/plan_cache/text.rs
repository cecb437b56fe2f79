//! The plans of text statements, shared by the sessions of a node.
//!
//! A client that sends text expects the plan for its values. So the generic plan of a template replaces planning only
//! for a class of selectivities in which planning has already arrived at the same operators and result columns.
//!
//! ```text
//! template, database, settings, kinds of values
//!   └─ variant: guards on the values, written tables, generic plan
//!        └─ selectivity class ─► use the generic plan, or plan with the values
//! ```

use std::cell::Cell;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use parking_lot::RwLock;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::Statement;
use tidewater_planner::{
    self as planner, PhysicalPlan, PlanContext, PlanError, PlannerSettings, PlannerVars, ValueDependence,
};
use tidewater_types::{Datum, TypeCode, deeper};

use super::CachedPlan;
use crate::sized_cache::SizedCache;
use crate::{ChosenPlan, NodePlans, PlanInput};

const CAPACITY_BYTES: u64 = 64 << 20;
const VARIANTS_MAX: usize = 8;
const CLASSES_MAX: usize = 32;
/// Beyond this estimate, planning is negligible beside execution.
const ROWS_MAX: f64 = 10_000.0;
/// Estimates of the memory for an operator, for each of its columns, and for the expressions of a statement.
const OPERATOR_BYTES: usize = 2 << 10;
const COLUMN_BYTES: usize = 512;
const BYTES_PER_TEXT_BYTE: usize = 64;

pub(crate) struct TextPlans<A>(SizedCache<Key, Entry<A>>);

#[derive(PartialEq, Eq)]
struct Key {
    template: u64,
    /// The type and scale of each value.
    kinds: Vec<(TypeCode, i32)>,
    database: Option<Arc<str>>,
    settings: PlannerSettings,
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.template, &self.kinds, &self.database).hash(state);
    }
}

#[derive(Clone)]
struct Entry<A> {
    /// Of the schema, and of the statistics.
    versions: (i64, u64),
    variants: Arc<[Arc<Variant<A>>]>,
}

struct Variant<A> {
    dependence: ValueDependence,
    /// `None` if there is no generic plan.
    plan: Option<CachedPlan<A>>,
    /// Whether the generic plan suits each selectivity class that has occurred.
    verdicts: RwLock<Vec<(Vec<u8>, bool)>>,
    bytes: usize,
}

impl<A: Clone> Default for TextPlans<A> {
    fn default() -> Self {
        Self(SizedCache::new(CAPACITY_BYTES))
    }
}

impl<A: Clone> TextPlans<A> {
    /// Returns the plan, and the reason if it did not come from the cache.
    pub(super) fn plan(
        &self,
        node: &NodePlans<A>,
        input: &PlanInput<'_>,
        template: u64,
        statement: &Statement,
    ) -> Result<(ChosenPlan<A>, Option<&'static str>), PlanError> {
        let (session, schema) = (input.session, input.session.schema());
        let miss = |reason| Ok((node.plan_with_values(input, statement)?, Some(reason)));
        if !Arc::ptr_eq(&schema, &session.stored_schema()) {
            return miss("the session has temporary tables or reads an older schema");
        }
        let key = Key {
            template,
            kinds: input.param_types.iter().map(|own| (own.code, own.decimals)).collect(),
            database: session.current_db().cloned(),
            settings: PlannerSettings::new(session.planner_vars(), input.eval),
        };
        let versions = (schema.version(), session.statistics().version());
        let entry = self.0.get(&key).filter(|entry| entry.versions == versions);
        let variants = entry.as_ref().map_or(&[][..], |entry| &entry.variants);
        let known = variants.iter().find(|variant| variant.applies(input));
        match known.map(|variant| (&variant.plan, variant.verdict(input))) {
            Some((Some(plan), Some(true))) => return Ok((plan.chosen(schema), None)),
            Some((None, _)) => return miss("the plan depends on the values, or planning it warns"),
            Some((_, Some(false))) => return miss("these values have a different plan or match many rows"),
            None if variants.len() >= VARIANTS_MAX => return miss("the statement has too many plans"),
            _ => {}
        }
        let warnings = input.eval.warnings.count();
        let own = node.plan_with_values(input, statement)?;
        let is_eligible =
            own.planned.plan.traits.rows_max <= ROWS_MAX && input.eval.warnings.count() == warnings;
        if let Some(variant) = known {
            variant.judge(input, &own, is_eligible);
        } else if is_eligible {
            let variant = Variant::new(node, input, statement, schema);
            variant.judge(input, &own, is_eligible);
            let variants: Arc<[_]> = variants.iter().cloned().chain([Arc::new(variant)]).collect();
            let bytes = variants.iter().map(|variant| variant.bytes).sum();
            self.0.insert(key, Entry { versions, variants }, bytes);
        }
        Ok((own, Some("no plan was kept for such values with this schema, statistics and settings")))
    }
}

impl<A: Clone> Variant<A> {
    fn new(
        node: &NodePlans<A>,
        input: &PlanInput<'_>,
        statement: &Statement,
        schema: Arc<InfoSchema>,
    ) -> Self {
        let (quiet, reads_variables) = (input.quiet_eval(), Cell::new(false));
        // Another session may have another value.
        let system_variable = &|scope, name: &str| {
            reads_variables.set(true);
            input.session.system_variable(scope, name)
        };
        let (plan, dependence) = input.with_context(&schema, |cx| {
            let vars = PlannerVars { keep_parameters: true, ..cx.vars.clone() };
            planner::plan_template(statement, &PlanContext { eval: &quiet, vars, system_variable, ..cx })
        });
        // Virtual tables take their filters from literals.
        let plan = plan.ok().filter(|plan| {
            plan.cacheable
                && !reads_variables.get()
                && !plan.traits.reads_virtual_tables
                && quiet.warnings.count() == 0
        });
        // A guard and the plan may each hold a copy of a string.
        let strings = input
            .eval
            .params
            .iter()
            .map(|value| if let Datum::Bytes(text) = value { 2 * text.len() } else { 0 });
        let bytes = plan.as_ref().map_or(OPERATOR_BYTES, |plan| operator_bytes(&plan.root))
            + statement.to_string().len() * BYTES_PER_TEXT_BYTE
            + dependence.constant_bytes()
            + strings.sum::<usize>();
        let plan = plan.map(|plan| CachedPlan::new(input.session, node.adopt(plan, schema)));
        Self { dependence, plan, verdicts: RwLock::default(), bytes }
    }

    fn applies(&self, input: &PlanInput<'_>) -> bool {
        self.dependence.admits(&input.eval.params)
            && self.plan.as_ref().is_none_or(|plan| plan.sees_writes(input.session))
    }

    fn class(&self, input: &PlanInput<'_>) -> Vec<u8> {
        // A lookup by unique keys is the best plan for all values.
        let scans = self.plan.as_ref().is_some_and(|cached| !cached.plan.traits.scanned_tables.is_empty());
        if scans { self.dependence.selectivity(input.session.statistics(), input.eval) } else { Vec::new() }
    }

    fn verdict(&self, input: &PlanInput<'_>) -> Option<bool> {
        let (class, verdicts) = (self.class(input), self.verdicts.read());
        verdicts.iter().find(|(known, _)| *known == class).map(|(_, suits)| *suits)
    }

    /// Compares the generic plan with the one that was made for the current values.
    fn judge(&self, input: &PlanInput<'_>, own: &ChosenPlan<A>, is_eligible: bool) {
        let Some(generic) = &self.plan else { return };
        // A contradiction, such as a value outside the column's range, says nothing about other values.
        if generic.plan.traits.stored_tables != own.planned.plan.traits.stored_tables {
            return;
        }
        let suits = is_eligible
            && generic.fingerprint == own.fingerprint
            && generic.plan.output == own.planned.plan.output;
        let (class, mut verdicts) = (self.class(input), self.verdicts.write());
        if verdicts.len() < CLASSES_MAX && verdicts.iter().all(|(known, _)| *known != class) {
            verdicts.push((class, suits));
        }
    }
}

fn operator_bytes(plan: &PhysicalPlan) -> usize {
    let children = plan.children().into_iter().map(|child| deeper(|| operator_bytes(child)));
    OPERATOR_BYTES + plan.schema().len() * COLUMN_BYTES + children.sum::<usize>()
}
