//! The conditions under which an expression of parameters can be reused.

use tidewater_expr::{EvalContext, Expr};
use tidewater_types::{EvalType, FieldType, TypeCode, deeper};

use crate::expr_tools::visit;

#[derive(Debug, Default)]
pub(super) struct Computed {
    /// The constant expressions of parameters. With literals they are folded, and so warn once instead of for each row.
    constants: Vec<Expr>,
    /// The casts of constants whose success has decided the plan, and whether they succeeded.
    pub(super) casts: Vec<(Expr, bool)>,
}

impl Computed {
    /// Records an expression whose parameters replace literals. Returns false if they may behave differently.
    pub(super) fn note(&mut self, expr: &Expr) -> bool {
        if !expr.contains(&is_replaced_literal) {
            return true;
        }
        self.note_constants(expr);
        has_ordinary_strings(expr)
    }

    pub(super) fn note_constants(&mut self, expr: &Expr) {
        let Expr::Function(call) = expr else { return };
        if !expr.is_constant() || expr.is_correlated() {
            return call.args.iter().for_each(|arg| deeper(|| self.note_constants(arg)));
        }
        // This spares the common `balance + ?` a second evaluation.
        let is_widened = matches!(&call.args[..], [Expr::Parameter { field_type, .. }]
            if call.function.name == "cast" && holds(&call.field_type, field_type));
        // A comparison reports its operands again. A duplicate that is missed only costs an evaluation.
        if !is_widened
            && expr.contains(&is_replaced_literal)
            && !self.constants.iter().rev().take(2).any(|own| own == expr)
        {
            self.constants.push(expr.clone());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.constants.is_empty() && self.casts.is_empty()
    }

    #[inline]
    pub(super) fn admits(&self, eval: &EvalContext) -> bool {
        self.constants.iter().all(|constant| is_quiet(constant, eval))
            && self.casts.iter().all(|(cast, succeeds)| converts(cast, eval) == *succeeds)
    }
}

/// Whether a cast of a constant gives a value. It leaves no warning.
pub(crate) fn converts(cast: &Expr, eval: &EvalContext) -> bool {
    let warnings = eval.warnings.count();
    let has_value = cast.eval_datum(eval).is_ok_and(|value| !value.is_null());
    eval.warnings.rewind(warnings);
    has_value
}

fn is_quiet(constant: &Expr, eval: &EvalContext) -> bool {
    let warnings = eval.warnings.count();
    let is_quiet = constant.eval_datum(eval).is_ok() && eval.warnings.count() == warnings;
    eval.warnings.rewind(warnings);
    is_quiet
}

/// Whether an expression computes something from a parameter that replaces a literal.
pub(crate) fn is_computed(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(_)) && expr.contains(&is_replaced_literal)
}

/// Whether the conversion of a number cannot warn.
fn holds(to: &FieldType, from: &FieldType) -> bool {
    match (to.code, from.eval_type()) {
        (TypeCode::Double, EvalType::Int | EvalType::Decimal) => true,
        (TypeCode::NewDecimal, EvalType::Int) => to.length - to.decimals.max(0) > i64::MAX.ilog10() as i32,
        _ => false,
    }
}

fn is_replaced_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Parameter { .. }) && !expr.is_implicit_parameter()
}

pub(super) fn is_hexadecimal(expr: &Expr) -> bool {
    matches!(expr, Expr::Parameter { field_type, .. } if field_type.is_string() && field_type.is_unsigned())
}

/// Whether no string parameter can be converted to a number, a time or another character set. For a literal, these
/// conversions depend on its value.
fn has_ordinary_strings(expr: &Expr) -> bool {
    let (mut charsets, mut has_string, mut has_time, mut has_hexadecimal) = (Vec::new(), false, false, false);
    visit(expr, &mut |part| {
        let own = part.field_type_ref();
        has_string |= is_replaced_literal(part) && own.is_string();
        has_hexadecimal |= is_hexadecimal(part);
        has_time |= matches!(own.eval_type(), EvalType::DateTime | EvalType::Duration);
        if own.is_text() && !charsets.contains(&own.charset()) {
            charsets.push(own.charset());
        }
    });
    !has_string || !(has_hexadecimal || has_time || charsets.len() > 1)
}
