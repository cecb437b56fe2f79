//! A column of a view or derived table that can fail is computed where it is used.
//!
//! MySQL merges such a table into the query that reads it. It therefore does not compute `a / b` for a row that a join
//! drops, nor in a branch of `CASE` that is not taken. Other columns stay, because a join can repeat their rows.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::internal::may_fail;
use tidewater_expr::{ColumnRef, EvalContext, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::{TypeFlags, deeper};

use super::RuleContext;
use super::outer_to_inner::is_null_with;
use crate::PlanError;
use crate::equality::is_same_form;
use crate::estimate::Estimator;
use crate::expr_tools::{
    COPIED_CALLS_MAX, call_count, collect_columns, column_ids, correlated_ids, substitute,
};
use crate::logical::Logical;

/// A column stays before a join that returns many rows and repeats each more often than this.
const REPEATS_MAX: f64 = 4.0;
const FEW_ROWS: f64 = 10_000.0;

/// Expressions by the id of the column that showed them.
type Deferred = BTreeMap<u64, Expr>;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    defer(&mut plan, cx.eval);
    Ok(plan)
}

fn defer(plan: &mut Logical, ctx: &EvalContext) {
    let mut has_failing_input = false;
    for_each_input(plan, false, &mut |input, _| {
        deeper(|| defer(input, ctx));
        has_failing_input |=
            matches!(input, Logical::Projection { exprs, .. } if exprs.iter().any(|own| may_fail(own, ctx)));
    });
    match plan {
        _ if !has_failing_input => {}
        Logical::Join(_) | Logical::Selection { .. } => lift_above_joins(plan, ctx),
        Logical::Projection { .. } | Logical::Aggregation(_) => merge_into(plan, ctx),
        _ => {}
    }
}

/// Visits the inputs of a node. A tree of joins and selections counts as one node, since a projection within it would
/// fix the order of its joins. The flag tells that an outer join can pad the input with NULL.
fn for_each_input(plan: &mut Logical, is_padded: bool, visit: &mut dyn FnMut(&mut Logical, bool)) {
    let padded_side = match plan {
        Logical::Join(join) if join.kind == JoinKind::LeftOuter => Some(1),
        Logical::Join(join) if join.kind == JoinKind::RightOuter => Some(0),
        _ => None,
    };
    let is_tree = is_in_tree(plan);
    for (side, child) in plan.children_mut().into_iter().enumerate() {
        let is_padded = is_padded || padded_side == Some(side);
        if is_tree && is_in_tree(child) {
            deeper(|| for_each_input(child, is_padded, visit));
        } else {
            visit(child, is_padded);
        }
    }
}

fn is_in_tree(plan: &Logical) -> bool {
    matches!(plan, Logical::Join(_) | Logical::Selection { .. })
}

fn lift_above_joins(plan: &mut Logical, ctx: &EvalContext) {
    let schema = plan.schema();
    let mut movable: BTreeSet<u64> = schema.iter().map(|column| column.unique_id).collect();
    remove_used(plan, &mut movable);
    let rows = |plan: &Logical| Estimator::of_finished(plan, ctx).rows(plan);
    let (mut deferred, joined_rows) = (Deferred::new(), rows(plan));
    for_each_input(plan, false, &mut |input, is_padded| {
        if joined_rows > FEW_ROWS && joined_rows > rows(input) * REPEATS_MAX {
            return;
        }
        let mut own = extract(input, ctx, &|id, expr| {
            let keeps_padding = || is_null_with(expr, &column_ids(expr));
            movable.contains(&id) && (!is_padded || keeps_padding())
        });
        if is_padded {
            own.values_mut().for_each(allow_nulls);
        }
        deferred.extend(own);
    });
    if !deferred.is_empty() {
        let shown = |own: &ColumnRef| deferred.remove(&own.unique_id).unwrap_or(Expr::Column(own.clone()));
        let exprs = schema.iter().map(shown).collect();
        plan.replace_with(|child| Logical::Projection { child: Box::new(child), exprs, schema });
    }
}

/// Removes the columns that the conditions of a tree or its correlated subqueries read.
fn remove_used(plan: &Logical, ids: &mut BTreeSet<u64>) {
    if !is_in_tree(plan) {
        return;
    }
    let mut used = BTreeSet::new();
    plan.exprs().into_iter().for_each(|expr| collect_columns(expr, &mut used));
    if let Logical::Join(join) = plan
        && join.apply
    {
        join.right.for_each(&mut |node| used.extend(node.exprs().into_iter().flat_map(correlated_ids)));
    }
    ids.retain(|id| !used.contains(id));
    plan.children().into_iter().for_each(|child| deeper(|| remove_used(child, ids)));
}

fn allow_nulls(expr: &mut Expr) {
    expr.rewrite(&mut |part| match part {
        Expr::Column(column) => column.field_type.flags.remove(TypeFlags::NOT_NULL),
        Expr::Function(call) => call.field_type.flags.remove(TypeFlags::NOT_NULL),
        _ => {}
    });
}

/// How often an operator reads a column.
#[derive(Clone, Copy, Default)]
struct Uses {
    all: usize,
    /// Those in an argument that is evaluated for only some rows.
    guarded: usize,
}

fn merge_into(plan: &mut Logical, ctx: &EvalContext) {
    let mut uses = BTreeMap::new();
    plan.exprs().into_iter().for_each(|expr| count_uses(expr, false, &mut uses));
    // A join may still drop the rows of a projection, but not those that an aggregation reads.
    let hands_on_rows = matches!(plan, Logical::Projection { .. });
    let mut deferred = Deferred::new();
    for_each_input(plan, false, &mut |input, _| {
        deferred = extract(input, ctx, &|id, expr| {
            let Uses { all, guarded } = uses.get(&id).copied().unwrap_or_default();
            (all == guarded || (all == 1 && hands_on_rows)) && all * call_count(expr) <= COPIED_CALLS_MAX
        });
    });
    plan.exprs_mut().into_iter().for_each(|expr| substitute(expr, &deferred));
}

fn count_uses(expr: &Expr, is_guarded: bool, uses: &mut BTreeMap<u64, Uses>) {
    match expr {
        Expr::Column(column) => {
            let own = uses.entry(column.unique_id).or_default();
            own.all += 1;
            own.guarded += usize::from(is_guarded);
        }
        Expr::Function(call) => {
            let guards =
                matches!(call.function.name, "case" | "if" | "ifnull" | "coalesce" | "and" | "or" | "elt");
            for (position, arg) in call.args.iter().enumerate() {
                deeper(|| count_uses(arg, is_guarded || (guards && position > 0), uses));
            }
        }
        _ => {}
    }
}

/// Replaces the failing columns of a projection that `may_move` accepts with the columns that they read.
fn extract(plan: &mut Logical, ctx: &EvalContext, may_move: &dyn Fn(u64, &Expr) -> bool) -> Deferred {
    let mut deferred = Deferred::new();
    let Logical::Projection { child, exprs, schema } = plan else { return deferred };
    if !is_merged(child) || !exprs.iter().all(Expr::is_deterministic) {
        return deferred;
    }
    for (expr, column) in std::mem::take(exprs).into_iter().zip(std::mem::take(schema)) {
        // A column of an outer row may not exist above the join.
        if may_fail(&expr, ctx)
            && !expr.is_correlated()
            && is_same_form(expr.field_type_ref(), &column.field_type)
            && may_move(column.unique_id, &expr)
        {
            deferred.insert(column.unique_id, expr);
        } else {
            exprs.push(expr);
            schema.push(column);
        }
    }
    deferred.values().for_each(|expr| hand_on(expr, exprs, schema));
    deferred
}

/// Adds the columns that `reader` reads to a projection.
pub(super) fn hand_on(reader: &Expr, exprs: &mut Vec<Expr>, schema: &mut Vec<ColumnRef>) {
    reader.columns(&mut |column| {
        if !schema.iter().any(|own| own.unique_id == column.unique_id) {
            exprs.push(Expr::Column(column.clone()));
            schema.push(column.clone());
        }
    });
}

/// Whether MySQL would merge a query with this input instead of materializing it.
fn is_merged(mut plan: &Logical) -> bool {
    while let Logical::Projection { child, .. } | Logical::Selection { child, .. } = plan {
        plan = child;
    }
    matches!(plan, Logical::DataSource(_) | Logical::Join(_))
}
