//! Every operator gives only the columns that are read above it.

use std::collections::BTreeSet;

use tidewater_expr::{AggregateCall, AggregateFunction, EvalContext, Expr, TableFunction};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::RuleContext;
use super::eliminate_sort::shows_input_order;
use super::push_down_aggregation::ignores_repeats;
use crate::PlanError;
use crate::expr_tools::{collect_columns, correlated_ids};
use crate::logical::{Join, Logical};

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    prune(&mut plan, &cx.required, cx.eval)?;
    Ok(plan)
}

pub(crate) fn prune(
    plan: &mut Logical,
    required: &BTreeSet<u64>,
    ctx: &EvalContext,
) -> Result<(), PlanError> {
    ctx.check_killed()?;
    deeper(|| prune_here(plan, required, ctx))
}

fn prune_here(plan: &mut Logical, required: &BTreeSet<u64>, ctx: &EvalContext) -> Result<(), PlanError> {
    match plan {
        Logical::DataSource(source) => {
            let mut used = required.clone();
            for condition in &source.conditions {
                collect_columns(condition, &mut used);
            }
            source.columns.retain(|(_, column)| used.contains(&column.unique_id));
        }
        Logical::Selection { child, conditions } => {
            let mut used = required.clone();
            conditions.iter().for_each(|condition| collect_columns(condition, &mut used));
            prune(child, &used, ctx)?;
        }
        Logical::Projection { child, exprs, schema } => {
            let mut used = BTreeSet::new();
            let kept: Vec<bool> = exprs
                .iter()
                .zip(schema.iter())
                .map(|(expr, column)| required.contains(&column.unique_id) || !expr.is_deterministic())
                .collect();
            retain(exprs, &kept);
            retain(schema, &kept);
            exprs.iter().for_each(|expr| collect_columns(expr, &mut used));
            prune(child, &used, ctx)?;
        }
        Logical::Aggregation(agg) => {
            agg.aggregates.retain(|(_, column)| required.contains(&column.unique_id));
            if agg.aggregates.is_empty() && agg.group_by.is_empty() {
                // One row whatever the input: something has to be counted.
                let call = AggregateCall::new(AggregateFunction::Count, vec![Expr::int(1)], false, ctx)?;
                let name = "Column#0".into();
                let field_type = call.field_type.clone();
                let column = tidewater_expr::ColumnRef { unique_id: 0, index: 0, field_type, name };
                agg.aggregates.push((call, column));
            }
            let mut used = BTreeSet::new();
            agg.group_by.iter().for_each(|(expr, _)| collect_columns(expr, &mut used));
            for (call, _) in &agg.aggregates {
                call.inputs().for_each(|expr| collect_columns(expr, &mut used));
            }
            if agg.aggregates.iter().any(|(call, _)| shows_input_order(call)) {
                used.extend(ordering_column(&agg.child));
            }
            prune(&mut agg.child, &used, ctx)?;
            if agg.aggregates.iter().all(|(call, _)| call.distinct || ignores_repeats(call)) {
                drop_repeating_joins(plan, BTreeSet::new());
            }
        }
        Logical::Join(join)
            if (only_repeats_rows(join, required) && join.has_one_match(ctx))
                || is_unread_subquery(join, required) =>
        {
            *plan = join.left.take();
            return prune(plan, required, ctx);
        }
        Logical::Join(join) => {
            let mut used = required.clone();
            join.conditions.iter().for_each(|condition| collect_columns(condition, &mut used));
            for (left, right) in &join.null_aware {
                collect_columns(left, &mut used);
                collect_columns(right, &mut used);
            }
            if join.apply {
                join.right.for_each(&mut |node| {
                    node.exprs().iter().for_each(|expr| used.extend(correlated_ids(expr)));
                });
            }
            prune(&mut join.left, &used, ctx)?;
            prune(&mut join.right, &used, ctx)?;
        }
        Logical::Union { children, schema } => {
            let kept: Vec<bool> = schema.iter().map(|column| required.contains(&column.unique_id)).collect();
            for child in children {
                prune_operand(child, &kept, ctx)?;
            }
            retain(schema, &kept);
        }
        Logical::Expand(expand) => {
            let mut used = required.clone();
            expand.keys.iter().for_each(|(key, _)| collect_columns(key, &mut used));
            prune(&mut expand.child, &used, ctx)?;
        }
        Logical::Recursion(recursion) => {
            // The next round may need what nothing above does.
            let all = vec![true; recursion.schema.len()];
            prune_operand(&mut recursion.first, &all, ctx)?;
            prune_operand(&mut recursion.step, &all, ctx)?;
        }
        Logical::WorkingTable { schema, positions, .. } => {
            let kept: Vec<bool> = schema.iter().map(|column| required.contains(&column.unique_id)).collect();
            retain(schema, &kept);
            retain(positions, &kept);
        }
        Logical::With(with) => {
            prune(&mut with.child, required, ctx)?;
            // A table may read those before it: what these give is known when it has been pruned.
            for at in (0..with.tables.len()).rev() {
                let (before, readers) = with.tables.split_at_mut(at + 1);
                let (number, table) = &mut before[at];
                let mut readers: Vec<&mut Logical> = readers.iter_mut().map(|(_, reader)| reader).collect();
                readers.push(&mut with.child);
                let mut kept = vec![false; table.schema().len()];
                for reader in &mut readers {
                    scans(reader, *number, &mut |positions| {
                        positions.iter().for_each(|position| kept[*position] = true);
                    });
                }
                prune_operand(table, &kept, ctx)?;
                let moved = |position: usize| kept[..position].iter().filter(|kept| **kept).count();
                for reader in readers {
                    scans(reader, *number, &mut |positions| {
                        positions.iter_mut().for_each(|position| *position = moved(*position));
                    });
                }
            }
        }
        Logical::Window(window) => {
            window.calls.retain(|(_, column)| required.contains(&column.unique_id));
            if window.calls.is_empty() {
                *plan = window.child.take();
                return prune(plan, required, ctx);
            }
            let mut used = required.clone();
            plan.exprs().into_iter().for_each(|expr| collect_columns(expr, &mut used));
            plan.children_mut().into_iter().try_for_each(|child| prune(child, &used, ctx))?;
        }
        Logical::Generate(call) if call.is_optional && !required.contains(&call.columns[0].unique_id) => {
            *plan = call.child.take();
            return prune(plan, required, ctx);
        }
        Logical::Generate(generate) => {
            let mut used = required.clone();
            generate.args.iter().for_each(|arg| collect_columns(arg, &mut used));
            // A copy of the document in each of its rows would take quadratic time.
            if matches!(generate.function, TableFunction::JsonTable(_)) {
                generate.consumed = &used - required;
            }
            prune(&mut generate.child, &used, ctx)?;
        }
        Logical::Sort { child, by } | Logical::TopN { child, by, .. } => {
            let mut used = required.clone();
            by.iter().for_each(|item| collect_columns(&item.expr, &mut used));
            prune(child, &used, ctx)?;
        }
        Logical::Limit { child, .. } => {
            let mut used = required.clone();
            used.extend(ordering_column(child));
            prune(child, &used, ctx)?;
        }
        Logical::MaxOneRow { child } => prune(child, required, ctx)?,
        Logical::Lock { child, targets, .. } => {
            let mut used = required.clone();
            for target in targets {
                used.extend(target.handle.iter().map(|column| column.unique_id));
            }
            prune(child, &used, ctx)?;
        }
        Logical::Dual { schema, .. } => schema.retain(|column| required.contains(&column.unique_id)),
    }
    Ok(())
}

/// A column that keeps the window which sorts these rows, if it is required.
///
/// MySQL computes a window function even if nothing reads it. Drizzle relies on that: it sorts the input of `LIMIT` and
/// `JSON_ARRAYAGG` with an unread `ROW_NUMBER()`.
fn ordering_column(plan: &Logical) -> Option<u64> {
    match plan {
        Logical::Window(window) if window.has_keys() => {
            window.calls.first().map(|(_, column)| column.unique_id)
        }
        Logical::Selection { child, .. } | Logical::Limit { child, .. } => deeper(|| ordering_column(child)),
        Logical::Join(join) if join.kind == JoinKind::LeftOuter => deeper(|| ordering_column(&join.left)),
        Logical::Projection { child, exprs, schema } => {
            let below = deeper(|| ordering_column(child))?;
            let position = exprs.iter().position(|expr| {
                let mut read = BTreeSet::new();
                collect_columns(expr, &mut read);
                read.contains(&below)
            })?;
            schema.get(position).map(|column| column.unique_id)
        }
        _ => None,
    }
}

/// Removes left joins with unread tables below an operator to which duplicate rows make no difference.
fn drop_repeating_joins(mut plan: &mut Logical, mut read: BTreeSet<u64>) {
    while plan.exprs().into_iter().all(Expr::is_deterministic) {
        plan.exprs().into_iter().for_each(|expr| collect_columns(expr, &mut read));
        let Some(child) = plan.children_mut().into_iter().next() else { return };
        while let Logical::Join(join) = &mut *child
            && only_repeats_rows(join, &read)
        {
            *child = join.left.take();
        }
        match &*child {
            Logical::Selection { .. } | Logical::Projection { .. } => {}
            Logical::Join(join) if !join.apply => {}
            _ => return,
        }
        plan = child;
    }
}

/// A left join with a table that nothing reads: views and the counts of ORMs have them.
fn only_repeats_rows(join: &Join, required: &BTreeSet<u64>) -> bool {
    join.kind == JoinKind::LeftOuter
        && matches!(&join.right, Logical::DataSource(source) if source.conditions.iter().chain(&join.conditions).all(Expr::is_deterministic))
        && join.right.column_ids().is_disjoint(required)
}

/// A scalar subquery that nothing reads and that has no effects, as in a column of a view or the select list of EXISTS.
/// It must not fail for having several rows.
fn is_unread_subquery(join: &Join, required: &BTreeSet<u64>) -> bool {
    if join.kind != JoinKind::LeftOuter
        || !matches!(join.right, Logical::MaxOneRow { .. })
        || !join.conditions.is_empty()
        || !join.right.column_ids().is_disjoint(required)
    {
        return false;
    }
    let mut is_needed = false;
    join.right.for_each(&mut |node| {
        // A common table is computed once for all its readers, whatever it calls.
        is_needed |=
            matches!(node, Logical::Lock { .. } | Logical::Generate(_) | Logical::WorkingTable { .. })
                || !node.exprs().into_iter().all(Expr::is_deterministic);
    });
    !is_needed
}

/// Calls `visit` with the positions of each scan of a table.
fn scans(plan: &mut Logical, wanted: u64, visit: &mut dyn FnMut(&mut Vec<usize>)) {
    if let Logical::WorkingTable { table, positions, .. } = plan
        && *table == wanted
    {
        visit(positions);
    }
    plan.children_mut().into_iter().for_each(|child| deeper(|| scans(child, wanted, visit)));
}

/// Prunes a plan that is read by position: it must give the columns kept and no others.
fn prune_operand(plan: &mut Logical, kept: &[bool], ctx: &EvalContext) -> Result<(), PlanError> {
    let mut wanted = plan.schema();
    retain(&mut wanted, kept);
    prune(plan, &wanted.iter().map(|column| column.unique_id).collect(), ctx)?;
    let given = plan.schema();
    let is_exact = given.len() == wanted.len()
        && given.iter().zip(&wanted).all(|(given, wanted)| given.unique_id == wanted.unique_id);
    if !is_exact {
        plan.replace_with(|child| Logical::Projection {
            child: Box::new(child),
            exprs: wanted.iter().cloned().map(Expr::Column).collect(),
            schema: wanted,
        });
    }
    Ok(())
}

fn retain<T>(items: &mut Vec<T>, kept: &[bool]) {
    let mut position = 0;
    items.retain(|_| {
        position += 1;
        kept[position - 1]
    });
}
