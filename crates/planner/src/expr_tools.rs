//! Small questions about expressions, and small changes to them.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::HashMap;
use foldhash::fast::FixedState;
use tidewater_expr::internal::rejects_some_values;
use tidewater_expr::{EvalContext, Expr, build_function};
use tidewater_plan::SortItem;
use tidewater_types::{Datum, FieldType, deeper};

use crate::PlanError;
use crate::equality::is_same_constant;

/// Calls `visit` for the expression and all within.
pub(crate) fn visit(expr: &Expr, visitor: &mut impl FnMut(&Expr)) {
    visitor(expr);
    let Expr::Function(call) = expr else { return };
    for arg in &call.args {
        match arg {
            Expr::Function(_) => deeper(|| visit(arg, visitor)),
            leaf => visitor(leaf),
        }
    }
}

/// The columns an expression reads.
pub(crate) fn column_ids(expr: &Expr) -> BTreeSet<u64> {
    let mut ids = BTreeSet::new();
    collect_columns(expr, &mut ids);
    ids
}

/// Adds the columns an expression reads.
pub(crate) fn collect_columns(expr: &Expr, ids: &mut BTreeSet<u64>) {
    visit(expr, &mut |expr| {
        if let Expr::Column(column) = expr {
            ids.insert(column.unique_id);
        }
    });
}

/// The outer columns an expression reads.
pub(crate) fn correlated_ids(expr: &Expr) -> BTreeSet<u64> {
    let mut ids = BTreeSet::new();
    visit(expr, &mut |expr| {
        if let Expr::Correlated { unique_id, .. } = expr {
            ids.insert(*unique_id);
        }
    });
    ids
}

/// Whether all columns of the expression are among `ids` (true for constants).
pub(crate) fn covered_by(expr: &Expr, ids: &BTreeSet<u64>) -> bool {
    let mut covered = true;
    visit(expr, &mut |expr| {
        if let Expr::Column(column) = expr {
            covered &= ids.contains(&column.unique_id);
        }
    });
    covered
}

/// Whether the expression reads a column.
pub(crate) fn has_columns(expr: &Expr) -> bool {
    !covered_by(expr, &BTreeSet::new())
}

/// Whether the value is known before the statement runs for a row: no column of the input.
pub(crate) fn is_constant(expr: &Expr) -> bool {
    !has_columns(expr)
}

/// Whether the value depends on a parameter or on an outer row.
pub(crate) fn is_deferred(expr: &Expr) -> bool {
    let mut deferred = false;
    visit(expr, &mut |expr| deferred |= matches!(expr, Expr::Parameter { .. } | Expr::Correlated { .. }));
    deferred
}

/// Whether the value depends on a parameter.
pub(crate) fn has_parameter(expr: &Expr) -> bool {
    let mut found = false;
    visit(expr, &mut |expr| found |= matches!(expr, Expr::Parameter { .. }));
    found
}

/// Whether this node is a column of an outer row, or a parameter that has no value yet.
pub(crate) fn is_unknown(expr: &Expr, eval: &EvalContext) -> bool {
    match expr {
        Expr::Parameter { index, .. } => *index >= eval.params.len() && !expr.is_implicit_parameter(),
        _ => matches!(expr, Expr::Correlated { .. }),
    }
}

/// The expression with the current values of its parameters.
pub(crate) fn with_values(expr: &Expr, eval: &EvalContext) -> Expr {
    expr.clone().transform(&mut |part| {
        let value = matches!(part, Expr::Parameter { .. }).then(|| part.eval_datum(eval));
        match value {
            Some(Ok(value)) => Expr::Literal { value, field_type: part.field_type() },
            _ => part,
        }
    })
}

/// Replaces columns by expressions.
pub(crate) fn substitute(expr: &mut Expr, by: &BTreeMap<u64, Expr>) {
    expr.rewrite(&mut |expr| {
        if let Expr::Column(column) = expr
            && let Some(replacement) = by.get(&column.unique_id)
        {
            *expr = replacement.clone();
        }
    });
}

/// Splits `a and b and c`.
pub(crate) fn split_and(expr: Expr, out: &mut Vec<Expr>) {
    expr.split_into("and", out);
}

/// The function's name and arguments.
pub(crate) fn as_call(expr: &Expr) -> Option<(&'static str, &[Expr])> {
    match expr {
        Expr::Function(call) => Some((call.function.name, &call.args)),
        _ => None,
    }
}

/// A call by name.
pub(crate) fn call(name: &str, args: Vec<Expr>, ctx: &EvalContext) -> Result<Expr, PlanError> {
    Ok(build_function(name, args, ctx)?)
}

/// `a and b and ..`; none is true.
pub(crate) fn conjunction(exprs: Vec<Expr>, ctx: &EvalContext) -> Result<Expr, PlanError> {
    if exprs.is_empty() {
        return Ok(int_literal(1));
    }
    balanced("and", exprs, ctx)
}

/// `a or b or ..`; none is false.
pub(crate) fn disjunction(exprs: Vec<Expr>, ctx: &EvalContext) -> Result<Expr, PlanError> {
    if exprs.is_empty() {
        return Ok(int_literal(0));
    }
    balanced("or", exprs, ctx)
}

/// A thousand alternatives make a tree ten levels deep, not a thousand: it is walked recursively.
fn balanced(name: &str, mut exprs: Vec<Expr>, ctx: &EvalContext) -> Result<Expr, PlanError> {
    if exprs.len() == 1 {
        return Ok(exprs.remove(0));
    }
    let right = exprs.split_off(exprs.len() / 2);
    let both = vec![balanced(name, exprs, ctx)?, balanced(name, right, ctx)?];
    call(name, both, ctx)
}

/// Whether it may be computed for rows that the statement would not have looked at: it gives neither errors nor
/// warnings.
pub(crate) fn never_fails(expr: &Expr) -> bool {
    match (expr, as_call(expr)) {
        (Expr::Column(_) | Expr::Literal { .. }, _) => true,
        (_, Some(("plus" | "minus" | "mul" | "cast", args))) => {
            let is_exact = |expr: &Expr| {
                let field_type = expr.field_type();
                field_type.is_integer() || field_type.code == tidewater_types::TypeCode::NewDecimal
            };
            // A cast that a user wrote may be too narrow, and so may a type of the most digits.
            let own = expr.field_type();
            let whole_digits = |of: &tidewater_types::FieldType| of.length - of.decimals.max(0);
            own.code == tidewater_types::TypeCode::NewDecimal
                && own.length < 65
                && args.iter().all(|arg| {
                    is_exact(arg)
                        && whole_digits(&arg.field_type()) <= whole_digits(&own)
                        && deeper(|| never_fails(arg))
                })
        }
        _ => false,
    }
}

/// Whether a condition may be tested on rows that an earlier condition rejects, or that the transaction has replaced.
///
/// Unlike [`never_fails`], this excludes only what commonly fails for stored values, because a condition that is tested
/// late makes a statement read and lock more rows.
pub(crate) fn is_safe_on_any_row(condition: &Expr) -> bool {
    let has_column = |expr: &Expr| expr.contains(&|part| matches!(part, Expr::Column(_)));
    !condition.contains(&|part| rejects_some_values(part) && has_column(part))
}

/// The most calls that a rewrite may add by copying an expression. Nested copies would grow exponentially.
pub(crate) const COPIED_CALLS_MAX: usize = 10_000;

pub(crate) fn call_count(expr: &Expr) -> usize {
    let mut calls = 0;
    visit(expr, &mut |part| calls += usize::from(matches!(part, Expr::Function(_))));
    calls
}

/// An integer constant.
pub(crate) fn int_literal(value: i64) -> Expr {
    Expr::Literal { value: Datum::Int(value), field_type: FieldType::int().not_null() }
}

/// Whether two expressions are the same computation.
pub(crate) fn same(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        (Expr::Column(a), Expr::Column(b)) => a.unique_id == b.unique_id,
        (Expr::Literal { value: a, field_type: at }, Expr::Literal { value: b, field_type: bt }) => {
            is_same_constant((a, at), (b, bt))
        }
        (Expr::Parameter { index: a, .. }, Expr::Parameter { index: b, .. }) => a == b,
        (Expr::Correlated { unique_id: a, .. }, Expr::Correlated { unique_id: b, .. }) => a == b,
        (Expr::Function(a), Expr::Function(b)) => {
            a.function.name == b.function.name
                && a.args.len() == b.args.len()
                && a.field_type == b.field_type
                && a.collation == b.collation
                && deeper(|| a.args.iter().zip(&b.args).all(|(a, b)| same(a, b)))
        }
        _ => false,
    }
}

/// Whether rows in one order are also in the other.
pub(crate) fn begins_with(order: &[SortItem], start: &[SortItem]) -> bool {
    order.len() >= start.len()
        && order.iter().zip(start).all(|(own, other)| own.desc == other.desc && same(&own.expr, &other.expr))
}

/// Expressions in the order they came, none of them twice. Finding one costs as much as reading it, however
/// many there are.
#[derive(Default)]
pub(crate) struct ExprSet {
    exprs: Vec<Expr>,
    by_hash: HashMap<u64, Vec<usize>>,
}

impl ExprSet {
    /// Whether the same computation is among them.
    pub(crate) fn contains(&self, expr: &Expr) -> bool {
        self.find(hash(expr), expr)
    }

    fn find(&self, hash: u64, expr: &Expr) -> bool {
        let positions = self.by_hash.get(&hash).map_or(&[][..], Vec::as_slice);
        positions.iter().any(|position| same(&self.exprs[*position], expr))
    }

    /// Adds the expression, unless it is there. Two calls of a volatile function are never the same.
    pub(crate) fn insert(&mut self, expr: Expr) -> bool {
        let hash = hash(&expr);
        let is_new = !self.find(hash, &expr) || !expr.is_deterministic();
        if is_new {
            self.by_hash.entry(hash).or_default().push(self.exprs.len());
            self.exprs.push(expr);
        }
        is_new
    }

    pub(crate) fn as_slice(&self) -> &[Expr] {
        &self.exprs
    }

    pub(crate) fn into_vec(self) -> Vec<Expr> {
        self.exprs
    }
}

/// Each of the expressions once, as an [`ExprSet`] has them.
pub(crate) fn distinct(exprs: Vec<Expr>) -> Vec<Expr> {
    if exprs.len() < 2 { exprs } else { exprs.into_iter().collect::<ExprSet>().into_vec() }
}

impl Extend<Expr> for ExprSet {
    fn extend<T: IntoIterator<Item = Expr>>(&mut self, exprs: T) {
        for expr in exprs {
            self.insert(expr);
        }
    }
}

impl FromIterator<Expr> for ExprSet {
    fn from_iter<T: IntoIterator<Item = Expr>>(exprs: T) -> Self {
        let mut set = ExprSet::default();
        set.extend(exprs);
        set
    }
}

/// Equal for expressions that [`same`] calls equal.
fn hash(expr: &Expr) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    visit(expr, &mut |expr| match expr {
        Expr::Column(column) => (0, column.unique_id).hash(&mut hasher),
        Expr::Literal { value, .. } => hash_datum(value, &mut hasher),
        Expr::Parameter { index, .. } => (1, index).hash(&mut hasher),
        Expr::Correlated { unique_id, .. } => (2, unique_id).hash(&mut hasher),
        Expr::Function(call) => (call.function.name, call.args.len()).hash(&mut hasher),
    });
    hasher.finish()
}

fn hash_datum(value: &Datum, hasher: &mut impl Hasher) {
    match value {
        Datum::Null => 0.hash(hasher),
        Datum::Int(value) => value.hash(hasher),
        Datum::UInt(value) => value.hash(hasher),
        // Both zeros are equal, and so are decimals with more or fewer digits behind the point.
        Datum::Float(value) => (value + 0.0).to_bits().hash(hasher),
        Datum::Double(value) => (value + 0.0).to_bits().hash(hasher),
        Datum::Decimal(value) => (value.to_f64() + 0.0).to_bits().hash(hasher),
        Datum::Bytes(value) => value.hash(hasher),
        Datum::Time(value) => value.packed().hash(hasher),
        Datum::Duration(value) => value.micros().hash(hasher),
        Datum::Json(value) => value.as_bytes().len().hash(hasher),
    }
}

/// The constant truth value of a condition: `Some(false)` for NULL too.
pub(crate) fn truth(expr: &Expr) -> Option<bool> {
    match expr {
        Expr::Literal { value: Datum::Null, .. } => Some(false),
        Expr::Literal { value: Datum::Int(value), .. } => Some(*value != 0),
        Expr::Literal { value: Datum::UInt(value), .. } => Some(*value != 0),
        _ => None,
    }
}

/// Whether the conditions give a column both a lower and an upper bound of some kind.
pub(crate) fn is_between(column: u64, conditions: &[Expr], is_bound: impl Fn(&Expr) -> bool) -> bool {
    let is_column = |expr: &Expr| matches!(expr, Expr::Column(own) if own.unique_id == column);
    let sides = || {
        conditions.iter().filter_map(|condition| match as_call(condition)? {
            ("lt" | "le", [low, high]) | ("gt" | "ge", [high, low]) => Some((low, high)),
            _ => None,
        })
    };
    sides().any(|(low, high)| is_column(high) && is_bound(low))
        && sides().any(|(low, high)| is_column(low) && is_bound(high))
}
