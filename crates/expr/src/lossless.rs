//! The collation of a result that holds the values of several operands, as a column of a UNION does.
//!
//! The operands are cast to the type of that result, and a cast writes `?` for a character that it cannot represent.
//! The result therefore becomes utf8mb4 where an operand is known to need that. MySQL does the same beside a stored
//! function or for a variable of a stored program. Otherwise it raises an error or loses the character.

use tidewater_types::{Charset, Collation, Datum, deeper};

use crate::collate::{Coercibility, claiming_arguments};
use crate::context::EvalContext;
use crate::expr::Expr;

/// Functions that return the text of a JSON document.
const JSON_TEXT: &[&str] = &["json_pretty", "json_unquote", "json_value"];

/// The collation that was derived for the operands, or that of an operand which it cannot represent. The result depends
/// on the values of the parameters in those operands for which [`is_wider`] holds.
pub fn lossless_collation(
    (collation, coercibility): (Collation, Coercibility),
    operands: &[Expr],
    ctx: &EvalContext,
) -> Collation {
    // The result of a stored function has this coercibility here, but that of a literal in MySQL.
    let yields = coercibility == Coercibility::SystemConstant;
    let is_needed = |own: &Expr| (yields && !own.is_constant()) || exceeds(own, collation.charset(), ctx);
    let wider = operands.iter().find(|own| is_wider(own, collation) && is_needed(own));
    wider.map_or(collation, |own| own.field_type_ref().collation)
}

/// Whether an operand is utf8mb4 text, and the collation is one of another character set for text.
pub fn is_wider(operand: &Expr, collation: Collation) -> bool {
    let own = operand.field_type_ref();
    !matches!(collation.charset(), Charset::Utf8mb4 | Charset::Binary)
        && own.is_text()
        && own.charset() == Charset::Utf8mb4
}

/// Whether the text of an expression comes from a source with characters that the character set lacks.
fn exceeds(expr: &Expr, charset: Charset, ctx: &EvalContext) -> bool {
    let is_foreign = |value: &Datum| matches!(value, Datum::Bytes(text) if charset.accepts(text).is_err());
    match expr {
        _ if !expr.field_type_ref().is_text() => false,
        Expr::Literal { value, .. } => is_foreign(value),
        Expr::Parameter { index, .. } => ctx.params.get(*index).is_some_and(is_foreign),
        // Beside utf8mb3, MySQL converts such text and keeps the collation.
        Expr::Function(call) if JSON_TEXT.contains(&call.function.name) => !charset.is_unicode(),
        Expr::Function(call) => {
            let sources = claiming_arguments(call.function.name, &call.args);
            deeper(|| sources.iter().any(|source| exceeds(source, charset, ctx)))
        }
        Expr::Column(_) | Expr::Correlated { .. } => false,
    }
}
