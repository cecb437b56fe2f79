//! Divides an aggregate into parts that one side of a join computes, and a call that merges them above the join.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{
    AggregateCall, AggregateFunction as Function, AggregateMode, ColumnRef, EvalContext, Expr, build_cast,
};
use tidewater_types::{Datum, TypeCode};

use super::union::parts_of;
use crate::expr_tools::{as_call, call, column_ids, covered_by, never_fails, same, substitute};
use crate::rules::RuleContext;

#[derive(Default)]
pub(super) struct Split {
    /// Each with the id of the placeholder for its result.
    parts: Vec<(AggregateCall, u64)>,
    /// The arguments of the merging call.
    merged: Vec<Expr>,
}

impl Split {
    /// Returns `None` unless the side with the columns `own` can compute the parts.
    pub(super) fn of(whole: &AggregateCall, own: &BTreeSet<u64>, eval: &EvalContext) -> Option<Self> {
        let is_own = |input: &Expr| covered_by(input, own) && can_move(input);
        let parts = match (whole.function, &whole.args[..]) {
            (Function::Min | Function::Max | Function::Count | Function::Sum | Function::Avg, args)
                if args.iter().all(is_own) =>
            {
                parts_of(whole, eval)?
            }
            (Function::Sum, [arg]) if !whole.distinct => return Self::of_branches(whole, arg, own, eval),
            _ => return None,
        };
        let mut split = Self::default();
        split.merged = parts.into_iter().map(|part| split.add(part)).collect();
        Some(split)
    }

    /// `SUM(CASE WHEN d.day = 'Sunday' THEN s.price END)`: all rows of a group take the same branch.
    fn of_branches(
        whole: &AggregateCall,
        arg: &Expr,
        own: &BTreeSet<u64>,
        eval: &EvalContext,
    ) -> Option<Self> {
        let (name @ ("case" | "if"), args) = as_call(arg)? else { return None };
        if whole.mode != AggregateMode::Complete || whole.field_type.code != TypeCode::NewDecimal {
            return None;
        }
        let (mut split, mut merged) = (Self::default(), args.to_vec());
        for (at, arg) in merged.iter_mut().enumerate() {
            if at % 2 == 0 && at + 1 < args.len() {
                (arg.is_deterministic() && column_ids(arg).is_disjoint(own)).then_some(())?;
            } else if !matches!(arg, Expr::Literal { value: Datum::Null, .. }) && number(arg) != Some(0.0) {
                (covered_by(arg, own) && never_fails(arg)).then_some(())?;
                *arg = split.add(AggregateCall::new(Function::Sum, vec![arg.clone()], false, eval).ok()?);
            }
        }
        split.merged.push(build_cast(call(name, merged, eval).ok()?, whole.field_type.clone()));
        Some(split)
    }

    fn add(&mut self, part: AggregateCall) -> Expr {
        let (unique_id, field_type) = (u64::MAX - self.parts.len() as u64, part.field_type.clone());
        self.parts.push((part, unique_id));
        Expr::Column(ColumnRef { unique_id, index: 0, field_type, name: "".into() })
    }

    /// Adds the parts that `below` lacks, and makes `whole` merge them.
    pub(super) fn apply(
        self,
        whole: &mut AggregateCall,
        below: &mut Vec<(AggregateCall, ColumnRef)>,
        cx: &mut RuleContext<'_>,
    ) {
        let mut results = BTreeMap::new();
        for (part, placeholder) in self.parts {
            let at = below.iter().position(|(known, _)| is_same_call(known, &part)).unwrap_or_else(|| {
                let column = cx.new_column(part.field_type.clone());
                below.push((part, column));
                below.len() - 1
            });
            results.insert(placeholder, Expr::Column(below[at].1.clone()));
        }
        (whole.mode, whole.args) = (AggregateMode::Final, self.merged);
        whole.args.iter_mut().for_each(|arg| substitute(arg, &results));
    }
}

fn is_same_call(one: &AggregateCall, other: &AggregateCall) -> bool {
    (one.function, one.mode, &one.field_type) == (other.function, other.mode, &other.field_type)
        && matches!((&one.args[..], &other.args[..]), ([one], [other]) if same(one, other))
}

/// Whether an argument may be computed for rows that the join would drop.
fn can_move(arg: &Expr) -> bool {
    match as_call(arg) {
        Some(("case" | "if", args)) => args
            .iter()
            .all(|own| !own.field_type_ref().is_string() && (own.is_harmless() || never_fails(own))),
        _ => never_fails(dividend(arg).unwrap_or(arg)),
    }
}

/// The dividend of a division that cannot fail.
fn dividend(expr: &Expr) -> Option<&Expr> {
    let ("div", [dividend, divisor]) = as_call(expr)? else { return None };
    (number(divisor)? >= 1.0 && expr.field_type_ref().length < 65).then_some(dividend)
}

fn number(expr: &Expr) -> Option<f64> {
    match expr {
        Expr::Literal { value: Datum::Int(value), .. } => Some(*value as f64),
        Expr::Literal { value: Datum::Decimal(value), .. } => Some(value.to_f64()),
        _ => None,
    }
}
