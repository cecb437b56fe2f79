//! LIMIT and ORDER BY .. LIMIT move towards the tables: sort and limit become one top-N; both pass projections, and a
//! copy goes into each side whose rows all come out: union operands, the preserved side of an outer join.
//!
//! They pass locking, so that only rows are locked that come out. Not if locked rows are to be left out: then the limit
//! counts the others, and whoever locks needs the rows in order.

use std::collections::BTreeMap;

use tidewater_expr::Expr;
use tidewater_plan::{JoinKind, LockWait, SortItem};
use tidewater_types::deeper;

use super::{RuleContext, empty};
use crate::PlanError;
use crate::expr_tools::{covered_by, is_constant, same, substitute};
use crate::logical::{Generate, Logical};

pub(crate) fn apply(plan: Logical, _: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    Ok(push(plan))
}

fn push(plan: Logical) -> Logical {
    let mut plan = match plan {
        Logical::Limit { count: 0, .. } | Logical::TopN { count: 0, .. } => return empty(&plan),
        Logical::Limit { child, offset, count } => match *child {
            Logical::Sort { child, by } => push_top_n(*child, by, offset, count),
            Logical::Limit { child, offset: inner_offset, count: inner_count } => {
                // The inner window is cut first.
                let left = inner_count.saturating_sub(offset);
                Logical::Limit { child, offset: inner_offset.saturating_add(offset), count: count.min(left) }
            }
            other => push_limit(other, offset, count),
        },
        Logical::TopN { child, by, offset, count } => push_top_n(*child, by, offset, count),
        // EXISTS is answered by one row.
        Logical::Join(mut join)
            if join.kind.is_semi() && join.conditions.is_empty() && join.null_aware.is_empty() =>
        {
            join.right = Logical::Limit { child: Box::new(join.right), offset: 0, count: 1 };
            Logical::Join(join)
        }
        other => other,
    };
    for child in plan.children_mut() {
        let inner = deeper(|| push(child.take()));
        *child = inner;
    }
    plan
}

fn push_limit(plan: Logical, offset: u64, count: u64) -> Logical {
    deeper(|| push_limit_here(plan, offset, count))
}

fn push_limit_here(plan: Logical, offset: u64, count: u64) -> Logical {
    let wanted = offset.saturating_add(count);
    match plan {
        Logical::Projection { child, exprs, schema } => {
            Logical::Projection { child: Box::new(push_limit(*child, offset, count)), exprs, schema }
        }
        Logical::Generate(mut call) if call.is_call() => {
            call.child = push_limit(call.child, offset, count);
            Logical::Generate(call)
        }
        Logical::With(mut with) => {
            with.child = push_limit(with.child, offset, count);
            Logical::With(with)
        }
        Logical::Lock { child, targets, wait, shared } if wait != LockWait::SkipLocked => {
            Logical::Lock { child: Box::new(push_limit(*child, offset, count)), targets, wait, shared }
        }
        Logical::Union { children, schema } => {
            let children = children.into_iter().map(|child| push_limit(child, 0, wanted)).collect();
            Logical::Limit { child: Box::new(Logical::Union { children, schema }), offset, count }
        }
        Logical::Join(mut join) if (join.kind == JoinKind::LeftOuter || join.kind.has_mark()) => {
            // Every left row comes out at least once.
            join.left = push_limit(join.left, 0, wanted);
            Logical::Limit { child: Box::new(Logical::Join(join)), offset, count }
        }
        Logical::Limit { child, offset: inner_offset, count: inner_count }
            if inner_offset == 0 && offset == 0 =>
        {
            Logical::Limit { child, offset: 0, count: count.min(inner_count) }
        }
        other => Logical::Limit { child: Box::new(other), offset, count },
    }
}

fn push_top_n(plan: Logical, by: Vec<SortItem>, offset: u64, count: u64) -> Logical {
    deeper(|| push_top_n_here(plan, by, offset, count))
}

fn push_top_n_here(plan: Logical, mut by: Vec<SortItem>, offset: u64, count: u64) -> Logical {
    by.retain(|item| !(is_constant(&item.expr) && item.expr.is_deterministic()));
    if by.is_empty() {
        return push_limit(plan, offset, count);
    }
    let wanted = offset.saturating_add(count);
    // A second top-N would compute other keys for the same rows.
    let may_be_copied = by.iter().all(|item| item.expr.is_deterministic());
    match plan {
        Logical::Projection { child, exprs, schema } if exprs.iter().all(Expr::is_deterministic) => {
            let shown: BTreeMap<u64, Expr> =
                schema.iter().map(|column| column.unique_id).zip(exprs.iter().cloned()).collect();
            by.iter_mut().for_each(|item| substitute(&mut item.expr, &shown));
            Logical::Projection { child: Box::new(push_top_n(*child, by, offset, count)), exprs, schema }
        }
        Logical::Union { children, schema } if may_be_copied => {
            let children = children
                .into_iter()
                .map(|child| {
                    let own: BTreeMap<u64, Expr> = schema
                        .iter()
                        .map(|column| column.unique_id)
                        .zip(child.schema().into_iter().map(Expr::Column))
                        .collect();
                    let mut by = by.clone();
                    by.iter_mut().for_each(|item| substitute(&mut item.expr, &own));
                    push_top_n(child, by, 0, wanted)
                })
                .collect();
            Logical::TopN { child: Box::new(Logical::Union { children, schema }), by, offset, count }
        }
        Logical::Join(mut join)
            if may_be_copied && (join.kind == JoinKind::LeftOuter || join.kind.has_mark()) && {
                let left = join.left.column_ids();
                by.iter().all(|item| covered_by(&item.expr, &left))
            } =>
        {
            join.left = push_top_n(join.left, by.clone(), 0, wanted);
            Logical::TopN { child: Box::new(Logical::Join(join)), by, offset, count }
        }
        Logical::Lock { child, targets, wait: LockWait::SkipLocked, shared } => {
            let child = Box::new(sort_below_effects(*child, by));
            let lock = Logical::Lock { child, targets, wait: LockWait::SkipLocked, shared };
            Logical::Limit { child: Box::new(lock), offset, count }
        }
        Logical::Lock { child, targets, wait, shared } => {
            Logical::Lock { child: Box::new(push_top_n(*child, by, offset, count)), targets, wait, shared }
        }
        Logical::Generate(mut call) if is_sorted_without(&call, &by) => {
            call.child = push_top_n(call.child, by, offset, count);
            Logical::Generate(call)
        }
        Logical::With(mut with) => {
            with.child = push_top_n(with.child, by, offset, count);
            Logical::With(with)
        }
        Logical::Selection { .. } if goes_above_sort(&plan, &by) => {
            Logical::Limit { child: Box::new(sort_below_effects(plan, by)), offset, count }
        }
        Logical::Sort { child, .. } => push_top_n(*child, by, offset, count),
        Logical::TopN { child, by: inner, offset: 0, count: inner_count }
            if offset == 0
                && inner.len() == by.len()
                && inner.iter().zip(&by).all(|(a, b)| a.desc == b.desc && same(&a.expr, &b.expr)) =>
        {
            Logical::TopN { child, by, offset, count: count.min(inner_count) }
        }
        other => Logical::TopN { child: Box::new(other), by, offset, count },
    }
}

/// Sorts below calls and effects, so that a limit above ends them early. `GET_LOCK(..) ORDER BY id LIMIT 1` then takes
/// one lock, and a stored function is not called for every row.
fn sort_below_effects(mut plan: Logical, by: Vec<SortItem>) -> Logical {
    if !goes_above_sort(&plan, &by) {
        return Logical::Sort { child: Box::new(plan), by };
    }
    plan.children_mut().swap_remove(0).replace_with(|child| deeper(|| sort_below_effects(child, by)));
    plan
}

fn goes_above_sort(plan: &Logical, by: &[SortItem]) -> bool {
    let is_spared = match plan {
        Logical::Generate(call) => is_sorted_without(call, by),
        // Assignments keep their place, which decides their values.
        Logical::Selection { child, conditions } if !conditions.iter().any(Expr::sets_variable) => {
            conditions.iter().any(Expr::has_effect) || deeper(|| goes_above_sort(child, by))
        }
        _ => false,
    };
    is_spared && by.iter().all(|item| item.expr.is_deterministic())
}

/// Whether this is a call whose result the order does not need.
fn is_sorted_without(call: &Generate, by: &[SortItem]) -> bool {
    call.is_call() && by.iter().all(|item| covered_by(&item.expr, &call.child.column_ids()))
}
