//! Plans a query on a materialized view (Goldstein, Larson: "Optimizing queries using materialized views", SIGMOD
//! 2001).
//!
//! The result is a second plan beside the one on the tables, because only an execution can tell whether the view can
//! answer at its snapshot. One part of the query is replaced, by one view with the same joins and a filter that is no
//! narrower:
//!
//! * An ungrouped view replaces the joins. The plan is right only if the tables have not changed since the refresh.
//! * A grouped view replaces an aggregation with the same or coarser groups. `merge` adds the changes of one table.
//!
//! The planner derives the meaning of the view's columns by binding the query that fills them, so it relies on no
//! description that could disagree with that query.

mod block;
mod conditions;
mod merge;

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::internal::{MaterializedView, RefreshSchedule};
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::TableId;
use tidewater_expr::internal::{Dependencies, record};
use tidewater_expr::{AggregateCall, AggregateFunction as Function, ColumnRef, EvalContext, Expr};
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_plan::{PhysicalPlan, ScanColumn, TableSource, With};
use tidewater_stats::TableStats;
use tidewater_types::internal::portable_name;
use tidewater_types::{Collation, EvalType, TypeCode, deeper};

use self::block::{Block, Stored};
use crate::binder::Binder;
use crate::equality::{is_same_form, keeps_groups_whole};
use crate::estimate::Estimator;
use crate::expr_tools::has_parameter;
use crate::logical::Logical;
use crate::optimizer::base;
use crate::plan::{bind_outermost, finish, search, trim};
use crate::rules::normalize;
use crate::{Plan, PlanContext};

/// The cost of planning a query again and reading a view's timestamp and pending changes.
pub const VIEW_OVERHEAD: f64 = 2_000.0;
/// The number of the working table with the rows that are in the query's snapshot but not in the view's.
pub const ADDED_ROWS: u64 = u64::MAX;
/// The number of the working table with the rows that are in the view's snapshot but not in the query's.
pub const REMOVED_ROWS: u64 = u64::MAX - 1;

/// Settings that need not equal those of the view: its query is bound under its own collation, and uses no
/// `GROUP_CONCAT`.
const FREE_SETTINGS: [&str; 2] = ["collation_connection", "group_concat_max_len"];

/// A plan that reads a materialized view.
#[derive(Debug)]
pub struct ViewPlan {
    /// The whole plan. Its result has the columns of the plan on the tables, but does not describe them. It
    /// contains the values of the parameters, even if it is `cacheable`.
    pub plan: Arc<Plan>,
    /// The view's table.
    pub view: TableId,
    /// The tables that the view replaces.
    pub tables: Vec<Arc<TableInfo>>,
    /// Present if the view is grouped. Otherwise none of the tables may have changed since its refresh.
    pub groups: Option<Groups>,
}

/// The two stages of a plan on a grouped view.
#[derive(Debug)]
pub struct Groups {
    /// The only table that may have changed since the refresh.
    pub changing: Arc<TableInfo>,
    /// Its columns in [`ADDED_ROWS`] and [`REMOVED_ROWS`].
    pub columns: Vec<(ScanColumn, ColumnRef)>,
    /// Computes the groups. If its last column is true in any row, the view cannot answer the query.
    pub merging: Arc<PhysicalPlan>,
    /// The number of the working table from which `rest` reads the groups.
    pub table: u64,
    /// Computes the result.
    pub rest: Arc<PhysicalPlan>,
}

/// Returns the views that might answer a query whose plan on the tables is `on_tables`.
pub fn readable_views(on_tables: &Plan, cx: &PlanContext<'_>) -> Vec<TableId> {
    let traits = &on_tables.traits;
    if traits.takes_locks || traits.calls_functions {
        return Vec::new();
    }
    let is_readable = |view: &MaterializedView| {
        let Some(tables) = sources(view, cx.info_schema) else { return false };
        let has_setting = |(name, value): (&String, &String)| match name.as_str() {
            "time_zone" => portable_name(cx.eval.time_zone()) == *value,
            _ if FREE_SETTINGS.contains(&name.as_str()) => true,
            _ => (cx.system_variable)(None, name).is_some_and(|(own, _)| *own.to_text() == *value.as_bytes()),
        };
        view.allows_rewrite
            && view.format == MaterializedView::FORMAT
            && view.fast_select.is_some()
            && tables.iter().any(|table| traits.scanned_tables.contains(&table.id))
            && !tables.iter().any(|table| table.id.is_of_session() || (cx.dirty_tables)(table.id))
            && view.settings.iter().all(has_setting)
    };
    let views = cx.info_schema.materialized_views();
    views.filter(|(_, _, view)| is_readable(view)).map(|(_, table, _)| table.id).collect()
}

/// Returns the cheapest plan of a query on one of the [`readable_views`], preferring continuous ones. Planning adds
/// no warnings.
pub fn plan_from_view(
    statement: &ast::Statement,
    on_tables: &Plan,
    views: &[TableId],
    cx: &PlanContext<'_>,
) -> Option<ViewPlan> {
    if views.is_empty() {
        return None;
    }
    let ast::Statement::Query(query) = &*crate::query_blocks::place_hints(statement) else { return None };
    let quiet = EvalContext { warnings: Default::default(), ..cx.eval.clone() };
    let cx = &PlanContext { eval: &quiet, vars: cx.vars.clone(), ..*cx };
    let binder = &mut Binder::new(cx);
    binder.has_fixed_values = true;
    let (bound, order) = bind_outermost(binder, query).ok()?;
    if binder.variables.are_stale() || binder.nth_plan.is_some() {
        return None;
    }
    let columns: Vec<ColumnRef> = bound.columns.iter().map(|own| own.column.clone()).collect();
    let query = Query { plan: normalize(bound.plan, &ids(&columns), cx.eval).ok()?, columns, order };
    // A generic plan can have other types than a plan for the values of its parameters.
    let types = on_tables.root.field_types();
    let fits = |found: &ViewPlan| {
        let own = found.plan.root.field_types();
        own.len() == types.len() && own.iter().zip(&types).all(|(own, wanted)| is_same_form(own, wanted))
    };
    let plans = views.iter().filter_map(|view| query.plan_on(binder, *view)).filter(fits);
    // A view that is refreshed less often is less likely to answer when the plan runs.
    let lags = |own: &ViewPlan| {
        cx.info_schema
            .materialized_view(own.view)
            .is_none_or(|view| view.schedule != RefreshSchedule::Continuous)
    };
    plans.min_by(|one, other| lags(one).cmp(&lags(other)).then(one.cost().total_cmp(&other.cost())))
}

impl ViewPlan {
    /// The estimated cost, to be compared with that of the plan on the tables.
    pub fn cost(&self) -> f64 {
        self.plan.root.base().cost + VIEW_OVERHEAD
    }
}

/// The normalized query of the statement.
struct Query {
    plan: Logical,
    columns: Vec<ColumnRef>,
    order: Vec<ColumnRef>,
}

/// A view whose defining query is bound.
struct View {
    /// Reads its table.
    scan: Logical,
    /// The joins and filters.
    rows: Block,
    /// The keys of a grouped view.
    keys: Option<Vec<Expr>>,
    /// The columns that hold keys or, without grouping, any expressions.
    values: Stored,
    aggregates: Vec<(AggregateCall, ColumnRef)>,
}

/// What a view has replaced.
enum Replaced {
    Joins,
    Groups(merge::Merged),
}

impl Query {
    fn plan_on(&self, binder: &mut Binder<'_>, id: TableId) -> Option<ViewPlan> {
        let (view, reads) = record(binder.cx.eval, || View::bind(binder, id));
        let settings = Dependencies::PLAN_SETTINGS | Dependencies::SYSTEM_VARIABLES;
        let view = view.filter(|_| settings.contains(reads.dependencies()))?;
        let mut plan = self.plan.clone();
        // These include tables that normalization has removed because of their current keys.
        let tables = sources(binder.cx.info_schema.materialized_view(id)?, binder.cx.info_schema)?;
        // A new unique key can remove a self-join that multiplied the stored rows.
        if tables.iter().map(|table| table.id).collect::<BTreeSet<_>>().len() < tables.len() {
            return None;
        }
        let Replaced::Groups(merge) = view.replace_in(binder, &mut plan)? else {
            let root = optimize(binder, plan, &self.columns, self.order.clone())?;
            return Some(ViewPlan {
                plan: finish(binder, root, Vec::new()).into(),
                view: id,
                tables,
                groups: None,
            });
        };
        let columns = merge.plan.schema();
        let merging = optimize(binder, merge.plan, &columns, Vec::new())?;
        set_rows(&mut plan, merge.table, merging.rows());
        let rest = optimize(binder, plan, &self.columns, self.order.clone())?;
        let mut base = base(rest.rows(), rest.schema().to_vec());
        base.cost = cost_of(&merging) + cost_of(&rest);
        let root = PhysicalPlan::With(With { base, tables: vec![(merge.table, merging)], child: rest });
        let plan = finish(binder, Arc::new(root), Vec::new());
        let [merging, rest] = plan.root.children()[..] else { return None };
        let groups = Groups {
            changing: merge.changing,
            columns: merge.columns,
            merging: Arc::clone(merging),
            table: merge.table,
            rest: Arc::clone(rest),
        };
        Some(ViewPlan { plan: plan.into(), view: id, tables, groups: Some(groups) })
    }
}

impl View {
    fn bind(binder: &mut Binder<'_>, id: TableId) -> Option<Self> {
        let outer = binder.cx;
        let (database, info, definition) =
            outer.info_schema.materialized_views().find(|(_, own, _)| own.id == id)?;
        let parsed = parse_one(definition.fast_select.as_ref()?, &ParserOptions::default()).ok()?;
        let ast::Statement::Query(query) = &parsed.statement else { return None };
        let collation = Collation::from_name(definition.settings.get("collation_connection")?)?;
        let eval = EvalContext { collation, params: Vec::new().into(), ..outer.eval.clone() };
        let cx = PlanContext { eval: &eval, param_types: &[], vars: outer.vars.clone(), ..*outer };
        let mut inner = Binder::new(&cx);
        inner.set_next_column_id(binder.next_column_id());
        let bound = inner.bind_query(query).ok()?;
        binder.set_next_column_id(inner.next_column_id());
        let items: Vec<ColumnRef> = bound.columns.into_iter().map(|own| own.column).collect();
        let plan = normalize(bound.plan, &ids(&items), &eval).ok()?;
        let Logical::Projection { child, exprs, schema } = &plan else { return None };
        let (rows, grouping) = match &**child {
            Logical::Aggregation(grouping) => (Block::of(&grouping.child)?, Some(grouping)),
            other => (Block::of(other)?, None),
        };
        let keys =
            grouping.map(|own| own.group_by.iter().map(|(key, _)| rows.resolved(key)).collect::<Vec<_>>());
        let (mut values, mut aggregates) = (Stored::default(), Vec::new());
        let (database, alias) = (database.as_str().into(), info.name.as_str().into());
        let table = TableSource { database, alias, info: Arc::clone(info), partitions: None };
        let mut scan = binder.bind_unnamed_table(table).ok().filter(|_| info.partition.is_none())?;
        // A small view may never be analyzed, and would be assumed to be as large as any unknown table.
        if let Logical::DataSource(source) = &mut scan.plan
            && source.table_stats.pseudo
        {
            let rows = Estimator::of_finished(&plan, &eval).rows(&plan);
            source.table_stats = Arc::new(TableStats::pseudo_with_rows(rows.max(1.0)));
            source.stats = Arc::clone(&source.table_stats);
        }
        let mut add_value = |expr: Expr, column: ColumnRef| {
            if !is_rounded(&expr, &column) {
                values.add(expr, column);
            }
        };
        for stored in scan.columns.iter().filter(|own| own.origin.is_some()) {
            let Some(item) = items.get(stored.ordinal) else { continue };
            let expr = &exprs[schema.iter().position(|own| own.unique_id == item.unique_id)?];
            let column = stored.column.clone();
            let own = expr.field_type_ref();
            // In JSON, a binary string shows its type.
            if !is_same_form(own, &column.field_type)
                || (own.is_binary_string()
                    && own.code == TypeCode::String
                    && column.field_type.code != own.code)
            {
                continue;
            }
            let is_item =
                |own: &ColumnRef| matches!(expr, Expr::Column(item) if item.unique_id == own.unique_id);
            let Some(grouping) = grouping else {
                add_value(rows.resolved(expr), column);
                continue;
            };
            if let Some((key, _)) = grouping.group_by.iter().find(|(_, own)| is_item(own)) {
                add_value(rows.resolved(key), column);
            } else if let Some((call, _)) = grouping.aggregates.iter().find(|(_, own)| is_item(own)) {
                let args: Vec<Expr> = call.args.iter().map(|arg| rows.resolved(arg)).collect();
                if !args.iter().any(|arg| is_rounded(arg, &column)) {
                    aggregates.push((AggregateCall { args, ..call.clone() }, column));
                }
            }
        }
        let mut view = Self { scan: scan.plan, rows, keys, values, aggregates };
        // For example, a TIME that is converted to a DATETIME takes the date of the refresh.
        let is_stable = |expr: &&mut Expr| {
            Dependencies::STORE_SETTINGS.contains(Dependencies::of(expr)) && !has_parameter(expr)
        };
        view.exprs_mut().iter().all(is_stable).then_some(view)
    }

    fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let args = self.aggregates.iter_mut().flat_map(|(call, _)| &mut call.args);
        let keys = self.keys.iter_mut().flatten();
        self.rows.conditions_mut().chain(self.values.exprs_mut()).chain(keys).chain(args).collect()
    }

    /// Replaces the uppermost part of a plan that the view can answer.
    fn replace_in(&self, binder: &mut Binder<'_>, plan: &mut Logical) -> Option<Replaced> {
        self.replace(binder, plan).or_else(|| {
            plan.children_mut().into_iter().find_map(|child| deeper(|| self.replace_in(binder, child)))
        })
    }

    fn replace(&self, binder: &mut Binder<'_>, plan: &mut Logical) -> Option<Replaced> {
        let rows = match (&*plan, &self.keys) {
            (Logical::Aggregation(grouping), _) => Block::of(&grouping.child)?,
            (Logical::Projection { child, .. }, None) => Block::of(child)?,
            _ => return None,
        };
        let view = self.restricted_to(&rows, binder.cx.eval)?;
        let value = |expr: &Expr| view.value(&rows.resolved(expr));
        match &mut *plan {
            Logical::Aggregation(grouping) if view.keys.is_some() => {
                let (merge, groups) = merge::merge(binder, &view, &rows, grouping)?;
                *plan = groups;
                return Some(Replaced::Groups(merge));
            }
            Logical::Aggregation(grouping) => {
                let mut aggregates = grouping.aggregates.clone();
                for (call, _) in &mut aggregates {
                    call.args =
                        call.args.iter().map(value).collect::<Option<_>>().filter(|_| ignores_order(call))?;
                }
                // A key that is a column must be shown by that same column.
                let mut schema = view.scan.schema();
                let mut exprs: Vec<Expr> = schema.iter().cloned().map(Expr::Column).collect();
                for (key, column) in &grouping.group_by {
                    exprs.push(value(key)?);
                    schema.push(column.clone());
                }
                grouping.group_by.iter_mut().for_each(|(key, column)| *key = Expr::Column(column.clone()));
                grouping.aggregates = aggregates;
                grouping.child = Logical::Projection { child: Box::new(view.scan), exprs, schema };
            }
            Logical::Projection { child, exprs, .. } => {
                *exprs = exprs.iter().map(value).collect::<Option<_>>()?;
                **child = view.scan;
            }
            _ => return None,
        }
        Some(Replaced::Joins)
    }

    /// Returns the view in terms of the query's columns, with a scan that applies the query's other conditions.
    fn restricted_to(&self, query: &Block, eval: &EvalContext) -> Option<Self> {
        let renamed = self.rows.column_ids_in(query)?;
        let mut view = Self {
            scan: self.scan.clone(),
            rows: self.rows.clone(),
            keys: self.keys.clone(),
            values: self.values.clone(),
            aggregates: self.aggregates.clone(),
        };
        for expr in view.exprs_mut() {
            expr.rewrite(&mut |part| {
                if let Expr::Column(column) = part
                    && let Some(id) = renamed.get(&column.unique_id)
                {
                    column.unique_id = *id;
                }
            });
        }
        let remaining = view.rows.remaining_conditions(query, eval)?;
        let conditions =
            remaining.into_iter().map(|condition| view.value(condition)).collect::<Option<_>>()?;
        view.scan.replace_with(|scan| scan.filtered(conditions));
        Some(view)
    }

    /// Expresses a value by the view's columns. In a grouped view, all rows of a group must have that value.
    fn value(&self, expr: &Expr) -> Option<Expr> {
        let is_constant_in_group =
            |keys: &Vec<Expr>| self.values.column_of(expr).is_some() || keeps_groups_whole(expr, keys);
        self.keys.iter().all(is_constant_in_group).then(|| self.values.express(expr))?
    }
}

/// Whether storing a resolved expression in a column can round it. A computed DOUBLE has more digits than the fixed
/// number that its type shows.
fn is_rounded(expr: &Expr, column: &ColumnRef) -> bool {
    let own = &column.field_type;
    own.eval_type() == EvalType::Real && own.decimals >= 0 && !matches!(expr, Expr::Column(_))
}

/// Whether the order in which the rows are read cannot change the result of an aggregate.
fn ignores_order(call: &AggregateCall) -> bool {
    match call.function {
        Function::Sum | Function::Avg => call.field_type.code == TypeCode::NewDecimal,
        Function::Count | Function::Min | Function::Max => true,
        Function::BitAnd | Function::BitOr | Function::BitXor => true,
        _ => false,
    }
}

fn sources(view: &MaterializedView, schema: &InfoSchema) -> Option<Vec<Arc<TableInfo>>> {
    view.sources
        .iter()
        .map(|(database, name)| schema.table(database.lower(), name.lower()).cloned())
        .collect()
}

fn ids(columns: &[ColumnRef]) -> BTreeSet<u64> {
    columns.iter().map(|column| column.unique_id).collect()
}

fn optimize(
    binder: &mut Binder<'_>,
    plan: Logical,
    columns: &[ColumnRef],
    order: Vec<ColumnRef>,
) -> Option<Arc<PhysicalPlan>> {
    Some(trim(search(binder, plan, ids(columns), order).ok()?, columns))
}

/// The projection that trims a plan has no cost of its own yet.
fn cost_of(plan: &PhysicalPlan) -> f64 {
    plan.children().iter().map(|child| child.base().cost).fold(plan.base().cost, f64::max)
}

fn set_rows(plan: &mut Logical, wanted: u64, estimate: f64) {
    if let Logical::WorkingTable { table, rows, .. } = plan
        && *table == wanted
    {
        *rows = estimate;
    }
    plan.children_mut().into_iter().for_each(|child| deeper(|| set_rows(child, wanted, estimate)));
}
