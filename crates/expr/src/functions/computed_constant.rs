//! Constant arguments that are evaluated while a call is built, because their values decide its types.

use crate::context::EvalContext;
use crate::expr::Expr;

/// The arguments with those constants as literals; `None` if there are none.
pub(super) fn as_literals(name: &str, args: &[Expr], ctx: &EvalContext) -> Option<Vec<Expr>> {
    // The result has as many fractional digits as the text.
    if !matches!(
        name,
        "time" | "timestamp" | "unix_timestamp" | "convert_tz" | "timediff" | "addtime" | "subtime"
    ) {
        return None;
    }
    let mut changed: Option<Vec<Expr>> = None;
    for (index, arg) in args.iter().enumerate() {
        // An error is left to the execution, which may never reach the expression.
        if is_computed_text(arg)
            && let Ok(value) = arg.eval_datum(ctx)
        {
            changed.get_or_insert_with(|| args.to_vec())[index] = Expr::literal(value, arg.field_type());
        }
    }
    changed
}

fn is_computed_text(arg: &Expr) -> bool {
    matches!(arg, Expr::Function(_)) && arg.field_type_ref().is_string() && arg.is_literal_only()
}
