//! The way of a statement through the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_codec::TableId;
use tidewater_expr::internal::record;
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_plan::*;
use tidewater_types::deeper;

use crate::binder::origins::ColumnOrigins;
use crate::binder::{
    Binder, Bound, BoundDml, BoundSource, BoundViewCheck, DmlKind, ViewTest, WriteTarget,
    keep_selected_digits,
};
use crate::budget::Budget;
use crate::logical::Logical;
use crate::optimizer::{Optimizer, base, bind_all, handle_positions, internal};
use crate::provisional::use_provisional_stats;
use crate::rules::{RuleContext, rewrite};
use crate::{Plan, PlanContext, PlanError, TraceStep};

/// Plans a query, an INSERT or REPLACE, an UPDATE or a DELETE.
pub fn plan(statement: &ast::Statement, cx: &PlanContext<'_>) -> Result<Plan, PlanError> {
    plan_with(&mut Binder::new(cx), statement)
}

/// Plans a statement, and returns what its column names refer to.
pub fn plan_with_origins(
    statement: &ast::Statement,
    cx: &PlanContext<'_>,
) -> Result<(Plan, ColumnOrigins), PlanError> {
    let mut binder = Binder::new(cx);
    binder.origins = Some(ColumnOrigins::default());
    let plan = plan_with(&mut binder, statement)?;
    Ok((plan, binder.origins.take().unwrap_or_default()))
}

/// Plans a statement, and tells how: the plan after each rule that has changed it, what the search for join orders has
/// found, and the result.
pub fn trace(statement: &ast::Statement, cx: &PlanContext<'_>) -> Result<Vec<TraceStep>, PlanError> {
    let mut binder = Binder::new(cx);
    binder.trace = Some(Vec::new());
    let plan = plan_with(&mut binder, statement)?;
    let line = |row: crate::ExplainRow| {
        let object =
            if row.access_object.is_empty() { row.access_object } else { format!("  {}", row.access_object) };
        format!("{}  rows:{:.2}, cost:{:.2}{object}\n", row.id, row.est_rows, row.est_cost)
    };
    let text = crate::explain(&plan.root).into_iter().map(line).collect();
    Ok(binder.trace.into_iter().flatten().chain([TraceStep { name: "search", text }]).collect())
}

/// The query by which a row is checked against a view WITH CHECK OPTION.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ViewCheck {
    /// The number of the [`WorkingTable`] that holds the new row of the table.
    pub row: u64,
    /// Returns one row if the new row is visible in the view, and none otherwise.
    pub plan: Plan,
}

/// Plans the query that one of the [`WriteTable::view_checks`] stands for. Returns `None` for a plain condition.
pub fn view_check(condition: &Expr, cx: &PlanContext<'_>) -> Result<Option<ViewCheck>, PlanError> {
    let Expr::Correlated { unique_id, slot, .. } = condition else { return Ok(None) };
    view_test(TableId(unique_id.cast_signed()), *slot, ViewTest::CheckOption, cx).map(Some)
}

/// Plans the query that tells whether a view of one table shows a row of that table.
pub fn view_filter(view: TableId, cx: &PlanContext<'_>) -> Result<ViewCheck, PlanError> {
    view_test(view, 0, ViewTest::AllFilters, cx)
}

fn view_test(
    view: TableId,
    position: usize,
    test: ViewTest,
    cx: &PlanContext<'_>,
) -> Result<ViewCheck, PlanError> {
    let binder = &mut Binder::new(cx);
    let mut row = 0;
    let plan = recorded(binder, |binder| {
        let BoundViewCheck { working_table, query } = binder.bind_view_check(view, position, test)?;
        row = working_table;
        let root = plan_query(binder, query, Vec::new())?;
        Ok(finish(binder, root, Vec::new()))
    })?;
    Ok(ViewCheck { row, plan })
}

pub(crate) fn plan_with(binder: &mut Binder<'_>, statement: &ast::Statement) -> Result<Plan, PlanError> {
    recorded(binder, |binder| plan_with_variables(binder, statement))
}

/// Restricts the reuse of a plan by what planning has read from the evaluation context. A template can be checked
/// against each execution; other plans hold only under the same [`crate::PlannerSettings`].
fn recorded<'a>(
    binder: &mut Binder<'a>,
    make: impl FnOnce(&mut Binder<'a>) -> Result<Plan, PlanError>,
) -> Result<Plan, PlanError> {
    let cx = binder.cx;
    let (plan, reads) = record(cx.eval, || make(binder));
    let mut plan = plan?;
    match &mut binder.template {
        Some(template) => {
            plan.cacheable &= reads.are_comparable();
            template.reads = reads;
        }
        None => plan.cacheable &= reads.are_plan_settings(),
    }
    Ok(plan)
}

/// Conditions take the values that variables have now. Where the statement turns out to change variables, it is planned
/// again without.
fn plan_with_variables(binder: &mut Binder<'_>, statement: &ast::Statement) -> Result<Plan, PlanError> {
    let (cx, warned) = (binder.cx, binder.cx.eval.warnings.count());
    // A wider type of one variable can widen another, so a few tries may be needed.
    for _ in 0..4 {
        let plan = plan_statement(binder, statement);
        if !binder.variables.are_stale() {
            return plan;
        }
        cx.eval.warnings.rewind(warned);
        let (trace, variables) = (binder.trace.as_ref().map(|_| Vec::new()), binder.variables.for_next_try());
        let origins = binder.origins.take();
        *binder = Binder::new(cx);
        (binder.trace, binder.variables, binder.origins) = (trace, variables, origins);
    }
    plan_statement(binder, statement)
}

fn plan_statement(binder: &mut Binder<'_>, statement: &ast::Statement) -> Result<Plan, PlanError> {
    match &*crate::query_blocks::place_hints(statement) {
        ast::Statement::Query(query) => {
            let (bound, shown) = bind_outermost(binder, query)?;
            let output = bound.columns.iter().map(|column| column.output()).collect();
            let root = plan_query(binder, bound, shown)?;
            Ok(finish(binder, root, output))
        }
        ast::Statement::Insert(insert) => {
            let bound = binder.bind_insert(insert)?;
            plan_dml(binder, bound)
        }
        ast::Statement::Update(update) => {
            let bound = binder.bind_update(update)?;
            plan_dml(binder, bound)
        }
        ast::Statement::Delete(delete) => {
            let bound = binder.bind_delete(delete)?;
            plan_dml(binder, bound)
        }
        _ => Err(PlanError::Unsupported("planning this statement".to_owned())),
    }
}

/// Binds the query of a SELECT statement. Also returns the columns by which the session wants all results sorted.
pub(crate) fn bind_outermost(
    binder: &mut Binder<'_>,
    query: &ast::Query,
) -> Result<(Bound, Vec<ColumnRef>), PlanError> {
    let vars = &binder.cx.vars;
    let is_assigned = matches!(query.into, Some(ast::SelectInto::Variables(_) | ast::SelectInto::Targets(_)));
    let mut bound = if is_assigned {
        let mut bound = binder.bind_consumed(query, |binder| binder.bind_query(query))?;
        keep_selected_digits(&mut bound, |_, from| from.code == tidewater_types::TypeCode::NewDecimal);
        bound
    } else {
        binder.bind_query(query)?
    };
    if vars.select_limit != u64::MAX && takes_select_limit(query) {
        bound.plan = Logical::Limit { child: Box::new(bound.plan), offset: 0, count: vars.select_limit };
    }
    let shown = bound.columns.iter().filter(|_| vars.orders_results).map(|own| own.column.clone()).collect();
    Ok((bound, shown))
}

/// `sql_select_limit` yields to a LIMIT, also within parentheses, and is not for a query that stands for an expression.
fn takes_select_limit(mut query: &ast::Query) -> bool {
    if matches!(&query.into, Some(ast::SelectInto::Targets(targets)) if targets.is_empty()) {
        return false;
    }
    while let (None, ast::QueryBody::Query(inner)) = (&query.limit, &query.body) {
        query = inner;
    }
    query.limit.is_none()
}

pub(crate) fn finish(
    binder: &mut Binder<'_>,
    mut root: Arc<PhysicalPlan>,
    output: Vec<crate::OutputColumn>,
) -> Plan {
    number(&mut root, &mut 0);
    Plan {
        traits: crate::PlanTraits::of(&root),
        root,
        output,
        cacheable: binder.cacheable,
        whole_parameters: std::mem::take(&mut binder.whole_parameters),
        tables: binder.take_tables(),
        columns: std::mem::take(&mut binder.columns).into_iter().collect(),
    }
}

/// The plan of a query, with exactly its output columns in order.
fn plan_query(
    binder: &mut Binder<'_>,
    bound: Bound,
    shown: Vec<ColumnRef>,
) -> Result<Arc<PhysicalPlan>, PlanError> {
    let wanted: Vec<ColumnRef> = bound.columns.iter().map(|column| column.column.clone()).collect();
    let required = wanted.iter().map(|column| column.unique_id).collect();
    let root = search(binder, bound.plan, required, shown)?;
    Ok(trim(root, &wanted))
}

/// Rules, then search.
pub(crate) fn search(
    binder: &mut Binder<'_>,
    mut plan: Logical,
    required: BTreeSet<u64>,
    output: Vec<ColumnRef>,
) -> Result<Arc<PhysicalPlan>, PlanError> {
    binder.require_calls_beside_assignments(&mut plan);
    let cx = binder.cx;
    let budget = Budget::new(&cx.vars, cx.eval.clock_for_time_limit());
    let mut rules = rule_context(binder, &budget, required, output);
    check_engines(&plan, cx)?;
    let mut plan = rewrite(plan, &mut rules)?;
    use_provisional_stats(&mut plan, cx.stats);
    if let Some(template) = &mut binder.template {
        template.note_filters(&plan);
    }
    let mut optimizer = Optimizer::new(&plan, cx.eval, &cx.vars, &budget, rules.next_id, Some(rules));
    let root = match binder.nth_plan.take() {
        Some(number) => optimizer.nth_plan(&plan, number)?,
        None => optimizer.optimize(&plan)?,
    };
    binder.cacheable &= !optimizer.depends_on_values(&root);
    if let Some(template) = &mut binder.template {
        template.cost += optimizer.chosen_cost;
    }
    binder.trace = optimizer.rules.and_then(|rules| rules.trace);
    binder.set_next_column_id(optimizer.next_id);
    Ok(root)
}

pub(crate) fn rule_context<'a, 'b: 'a>(
    binder: &mut Binder<'b>,
    budget: &'a Budget<'a>,
    required: BTreeSet<u64>,
    output: Vec<ColumnRef>,
) -> RuleContext<'a> {
    let cx = binder.cx;
    RuleContext {
        eval: cx.eval,
        vars: &cx.vars,
        budget,
        next_id: binder.next_column_id(),
        slot_count: binder.slot_count(),
        required,
        output,
        trace: binder.trace.take(),
    }
}

fn check_engines(plan: &Logical, cx: &PlanContext<'_>) -> Result<(), PlanError> {
    match plan {
        _ if cx.vars.engines().reads_rows => Ok(()),
        Logical::DataSource(source) => source.storage.check(&source.table, cx),
        _ => plan.children().into_iter().try_for_each(|child| deeper(|| check_engines(child, cx))),
    }
}

/// Narrows to these columns, if there are others or another order.
pub(crate) fn trim(mut root: Arc<PhysicalPlan>, wanted: &[ColumnRef]) -> Arc<PhysicalPlan> {
    let given = root.schema();
    let is_exact = given.len() == wanted.len()
        && given.iter().zip(wanted).all(|(given, wanted)| given.unique_id == wanted.unique_id);
    if is_exact {
        return root;
    }
    if let Some(PhysicalPlan::PointGet(PointGet { base, columns, .. })) = Arc::get_mut(&mut root)
        && let Some(picked) = picked_columns(&base.schema, columns, wanted)
    {
        (base.schema, *columns) = (wanted.into(), picked);
        return root;
    }
    let exprs = bind_all(wanted.iter().cloned().map(Expr::Column).collect(), root.schema());
    let node = Projection { base: base(root.rows(), wanted.to_vec()), exprs, child: root };
    Arc::new(PhysicalPlan::Projection(node))
}

/// The columns that a read has to decode to give `wanted` by itself; `None` if one is wanted twice.
fn picked_columns(
    schema: &[ColumnRef],
    columns: &[ScanColumn],
    wanted: &[ColumnRef],
) -> Option<Arc<[ScanColumn]>> {
    let mut unused: BTreeMap<_, _> = schema.iter().map(|column| column.unique_id).zip(columns).collect();
    wanted.iter().map(|column| unused.remove(&column.unique_id).cloned()).collect()
}

fn plan_dml(binder: &mut Binder<'_>, bound: BoundDml) -> Result<Plan, PlanError> {
    let ignore = bound.ignore;
    let empty = || base(0.0, Vec::new());
    let root = match bound.kind {
        DmlKind::Insert { table, columns, source, replace, on_duplicate, reads } => {
            let source = match source {
                BoundSource::Values(rows) => InsertSource::Values(rows),
                BoundSource::Query(query) => InsertSource::Query(plan_query(binder, query, Vec::new())?),
            };
            let reads = reads.map(|reads| {
                let required = reads.columns.iter().map(|column| column.unique_id).collect();
                let root = search(binder, reads.plan, required, Vec::new())?;
                Ok::<_, PlanError>(DuplicateReads { row: reads.row, plan: trim(root, &reads.columns) })
            });
            PhysicalPlan::Insert(Box::new(Insert {
                base: empty(),
                table,
                columns,
                source,
                replace,
                ignore,
                on_duplicate,
                reads: reads.transpose()?,
            }))
        }
        DmlKind::Update { plan, targets } => {
            let child = plan_written(binder, plan, &targets)?;
            let mut bound = Vec::new();
            for mut target in targets {
                let row = row_positions(&target, child.schema())?;
                place_joined_columns(&mut target, child.schema());
                let assignments = target
                    .assignments
                    .into_iter()
                    .map(|assignment| Assignment {
                        value: assignment.value.map(|value| crate::optimizer::bind(value, child.schema())),
                        ..assignment
                    })
                    .collect();
                let may_be_absent = target.may_be_absent;
                bound.push(UpdateTarget { table: target.table, row, assignments, may_be_absent });
            }
            PhysicalPlan::Update(Box::new(Update { base: empty(), child, targets: bound, ignore }))
        }
        DmlKind::Delete { plan, targets } => {
            let child = plan_written(binder, plan, &targets)?;
            let mut bound = Vec::new();
            for target in targets {
                let row = row_positions(&target, child.schema())?;
                let may_be_absent = target.may_be_absent;
                bound.push(DeleteTarget { table: target.table, row, may_be_absent });
            }
            PhysicalPlan::Delete(Box::new(Delete { base: empty(), child, targets: bound, ignore }))
        }
    };
    let mut plan = finish(binder, Arc::new(root), Vec::new());
    // The check of a view is no part of the tree of an INSERT.
    plan.traits.calls_functions |= binder.variables.calls_function;
    Ok(plan)
}

/// The rows a statement changes, with all columns it needs of them.
fn plan_written(
    binder: &mut Binder<'_>,
    plan: Logical,
    targets: &[WriteTarget],
) -> Result<Arc<PhysicalPlan>, PlanError> {
    search(binder, plan, written_columns(targets), Vec::new())
}

/// The columns that a write needs of the rows that it changes.
pub(crate) fn written_columns(targets: &[WriteTarget]) -> BTreeSet<u64> {
    let mut required = BTreeSet::new();
    for target in targets {
        // The writer computes the virtual columns of the old row itself, by rules under which they do not fail.
        let columns = target.columns.iter().zip(&target.table.source.info.columns);
        required.extend(columns.filter(|(_, info)| !info.is_virtual_generated()).filter_map(|(id, _)| *id));
        required.extend(target.handle.iter().copied());
        for (_, condition) in &target.table.view_checks {
            crate::expr_tools::collect_columns(condition, &mut required);
        }
        for assignment in &target.assignments {
            if let Some(value) = &assignment.value {
                crate::expr_tools::collect_columns(value, &mut required);
            }
        }
    }
    required
}

/// In the checks of views, the columns of other tables are those of the child's row, which follows the table's row.
fn place_joined_columns(target: &mut WriteTarget, schema: &[ColumnRef]) {
    let width = target.columns.len();
    for (_, condition) in &mut target.table.view_checks {
        condition.rewrite(&mut |expr| {
            if let Expr::Column(column) = expr
                && column.index >= width
                && let Some(position) = schema.iter().position(|own| own.unique_id == column.unique_id)
            {
                column.index = width + position;
            }
        });
    }
}

fn row_positions(target: &WriteTarget, schema: &[ColumnRef]) -> Result<RowPositions, PlanError> {
    let position = |id: u64| schema.iter().position(|column| column.unique_id == id);
    Ok(RowPositions {
        columns: target.columns.iter().map(|id| id.and_then(position)).collect(),
        handle: handle_positions(&target.table.source, &target.handle, schema)
            .ok_or_else(|| internal("a written table without handle"))?,
    })
}

/// Numbers the nodes, leaves first.
fn number(plan: &mut Arc<PhysicalPlan>, next: &mut u32) {
    deeper(|| number_here(plan, next));
}

fn number_here(plan: &mut Arc<PhysicalPlan>, next: &mut u32) {
    let is_exchange = plan.as_exchange().is_some();
    let mut give = |base: &mut PlanBase| {
        *next += 1;
        base.id = *next;
    };
    match Arc::make_mut(plan) {
        PhysicalPlan::PointGet(node) => give(&mut node.base),
        PhysicalPlan::BatchPointGet(node) => give(&mut node.base),
        PhysicalPlan::VirtualTableScan(node) => give(&mut node.base),
        PhysicalPlan::TableDual(node) => give(&mut node.base),
        PhysicalPlan::WorkingTable(node) => give(&mut node.base),
        PhysicalPlan::TableReader(node) => {
            give(&mut node.scan.base);
            node.cop.iter_mut().for_each(|step| give(&mut step.base));
            give(&mut node.base);
        }
        PhysicalPlan::IndexReader(node) => {
            give(&mut node.scan.base);
            node.cop.iter_mut().for_each(|step| give(&mut step.base));
            give(&mut node.base);
        }
        PhysicalPlan::IndexLookUp(node) => {
            give(&mut node.index_scan.base);
            node.index_cop.iter_mut().for_each(|step| give(&mut step.base));
            give(&mut node.table_scan.base);
            node.table_cop.iter_mut().for_each(|step| give(&mut step.base));
            give(&mut node.base);
        }
        PhysicalPlan::UnionScan(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::Selection(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::Projection(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => {
            inner(&mut node.child, &mut node.base, next)
        }
        PhysicalPlan::Sort(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::TopN(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::Limit(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::Expand(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::MaxOneRow(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::SelectLock(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::HashJoin(node) | PhysicalPlan::MergeJoin(node) => {
            number(&mut node.left, next);
            inner(&mut node.right, &mut node.base, next);
        }
        PhysicalPlan::IndexJoin(node) => {
            number(&mut node.outer, next);
            inner(&mut node.inner, &mut node.base, next);
        }
        PhysicalPlan::Apply(node) => {
            number(&mut node.outer, next);
            inner(&mut node.inner, &mut node.base, next);
        }
        PhysicalPlan::RecursiveUnion(node) => {
            number(&mut node.first, next);
            inner(&mut node.step, &mut node.base, next);
        }
        PhysicalPlan::With(node) => {
            node.tables.iter_mut().for_each(|(_, table)| number(table, next));
            inner(&mut node.child, &mut node.base, next);
        }
        PhysicalPlan::Window(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::Generate(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::UnionAll(node) => {
            node.children.iter_mut().for_each(|child| number(child, next));
            // The sender of an exchange has a number too.
            *next += 1 + u32::from(is_exchange);
            node.base.id = *next;
        }
        PhysicalPlan::Insert(node) => {
            if let Some(reads) = &mut node.reads {
                number(&mut reads.plan, next);
            }
            if let InsertSource::Query(child) = &mut node.source {
                number(child, next);
            }
            *next += 1;
            node.base.id = *next;
        }
        PhysicalPlan::Update(node) => inner(&mut node.child, &mut node.base, next),
        PhysicalPlan::Delete(node) => inner(&mut node.child, &mut node.base, next),
    }
}

fn inner(child: &mut Arc<PhysicalPlan>, base: &mut PlanBase, next: &mut u32) {
    number(child, next);
    *next += 1;
    base.id = *next;
    // Nodes that the search has not priced cost what their input does.
    if base.cost == 0.0 {
        base.cost = child.base().cost;
    }
}
