//! Whether a condition of a query guarantees one of a view. A wrong "no" only costs the use of the view.

use tidewater_expr::{EvalContext, Expr};
use tidewater_types::{Collation, EvalType, TypeCode};

use crate::expr_tools::{call, same, truth};

/// Each value of a list is compared with those of the other condition.
const VALUES_MAX: usize = 256;

/// Like [`same`], but the sides of an equality may be exchanged.
pub(super) fn is_same_condition(one: &Expr, other: &Expr) -> bool {
    same(one, other)
        || one.as_call("eq").zip(other.as_call("eq")).is_some_and(|(one, other)| {
            one.collation == other.collation
                && one.args.iter().zip(other.args.iter().rev()).all(|(a, b)| same(a, b))
        })
}

/// Whether `wanted` is true for all rows for which `given` is.
pub(super) fn implies(given: &Expr, wanted: &Expr, eval: &EvalContext) -> bool {
    let narrows = |wanted: &Expr| {
        Comparison::of(given)
            .zip(Comparison::of(wanted))
            .is_some_and(|(given, wanted)| given.implies(&wanted, eval))
    };
    is_same_condition(given, wanted)
        || wanted.operands("or").into_iter().any(|part| is_same_condition(given, part) || narrows(part))
}

/// A comparison with literals of the operand's own kind.
struct Comparison<'e> {
    operator: &'static str,
    operand: &'e Expr,
    values: &'e [Expr],
    collation: Collation,
}

impl<'e> Comparison<'e> {
    fn of(condition: &'e Expr) -> Option<Self> {
        let Expr::Function(comparison) = condition else { return None };
        let (operator, (operand, values)) = (comparison.function.name, comparison.args.split_first()?);
        let is_exact = |kind| matches!(kind, EvalType::Int | EvalType::Decimal);
        let own = operand.field_type_ref().eval_type();
        let is_alike = |value: &Expr| {
            let kind = value.field_type_ref().eval_type();
            matches!(value, Expr::Literal { value, .. } if !value.is_null())
                && (kind == own || (is_exact(kind) && is_exact(own)))
        };
        (matches!(operator, "eq" | "in" | "ne" | "lt" | "le" | "gt" | "ge")
            && (1..=VALUES_MAX).contains(&values.len())
            && values.iter().all(is_alike))
        .then_some(Self { operator, operand, values, collation: comparison.collation })
    }

    fn implies(&self, wanted: &Self, eval: &EvalContext) -> bool {
        if !same(self.operand, wanted.operand) || self.collation != wanted.collation {
            return false;
        }
        // A folded string has lost its claim to a collation, and local times are not ordered as instants are.
        let own = self.operand.field_type_ref();
        let is_ordered = own.is_integer()
            || matches!(own.code, TypeCode::NewDecimal | TypeCode::Date | TypeCode::DateTime);
        let holds = |operator: &str, value: &Expr| {
            let compared = || call(operator, vec![value.clone(), wanted.values[0].clone()], eval);
            is_ordered && compared().is_ok_and(|compared| truth(&compared.fold(eval)) == Some(true))
        };
        let mut values = self.values.iter();
        match (self.operator, wanted.operator) {
            ("eq" | "in", "eq" | "in") => {
                values.all(|value| wanted.values.iter().any(|own| same(own, value)))
            }
            ("eq" | "in", operator) | ("ge", operator @ ("gt" | "ge")) | ("le", operator @ ("lt" | "le")) => {
                values.all(|value| holds(operator, value))
            }
            ("gt", "gt" | "ge") => holds("ge", &self.values[0]),
            ("lt", "lt" | "le") => holds("le", &self.values[0]),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::{Datum, FieldType};

    use super::*;

    #[test]
    fn implication_agrees_with_evaluation() {
        let eval = EvalContext::default();
        let compare = |operator: &str, operand: Expr, bound: i64| {
            call(operator, vec![operand, Expr::int(bound)], &eval).unwrap()
        };
        let all: Vec<(&str, i64)> = ["eq", "lt", "le", "gt", "ge"]
            .into_iter()
            .flat_map(|name| [(name, 0), (name, 4), (name, 8)])
            .collect();
        let holds = |(operator, bound): (&str, i64), value: i64| {
            compare(operator, Expr::int(value), bound).eval_datum(&eval).unwrap() == Datum::Int(1)
        };
        let condition =
            |(operator, bound): (&str, i64)| compare(operator, Expr::column(0, FieldType::int(), "a"), bound);
        for given in all.iter().copied() {
            for wanted in all.iter().copied() {
                let expected = (-2..=10).all(|value| !holds(given, value) || holds(wanted, value));
                assert_eq!(
                    implies(&condition(given), &condition(wanted), &eval),
                    expected,
                    "{given:?} {wanted:?}"
                );
            }
        }
    }
}
