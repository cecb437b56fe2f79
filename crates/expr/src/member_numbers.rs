//! ENUM and SET results of conditional functions in a numeric context.
//!
//! In MySQL, IF, CASE and ELT pass the context on to the chosen branch, so a member counts as its number. COALESCE and
//! IFNULL convert the member's name.

use tidewater_types::{FieldType, TypeCode, deeper};

use crate::expr::Expr;
use crate::infer::build_cast;

fn is_member(expr: &Expr) -> bool {
    matches!(expr.field_type_ref().code, TypeCode::Enum | TypeCode::Set)
}

/// The positions of the arguments to which a function passes its context.
fn branches(name: &str, count: usize) -> impl Iterator<Item = usize> {
    let end = if matches!(name, "if" | "case" | "elt") { count } else { 0 };
    (1..end).filter(move |index| name != "case" || index % 2 == 1 || index + 1 == count)
}

/// The positions of the ENUM and SET branches, before type inference converts them to text.
pub(crate) fn member_branches(name: &str, args: &[Expr]) -> Vec<usize> {
    branches(name, args.len()).filter(|index| is_member(&args[*index])).collect()
}

/// Keeps the members in the type of an implicit conversion, which distinguishes it from `CAST(e AS CHAR)`.
pub(crate) fn mark(branch: &mut Expr) {
    if let Expr::Function(cast) = branch
        && cast.function.name == "cast"
        && cast.field_type.is_string()
    {
        cast.field_type.elements = cast.args[0].field_type_ref().elements.clone();
    }
}

fn yields_member(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    call.field_type.is_string()
        && match call.function.name {
            "cast" => !call.field_type.elements.is_empty() && is_member(&call.args[0]),
            name => branches(name, call.args.len()).any(|index| deeper(|| yields_member(&call.args[index]))),
        }
}

/// Prepares an expression for its conversion to a number or a truth value.
pub(crate) fn in_numeric_context(expr: Expr) -> Expr {
    if !yields_member(&expr) {
        return expr;
    }
    let Expr::Function(mut call) = expr else { return expr };
    if call.function.name == "cast" {
        return call.args.swap_remove(0);
    }
    for index in branches(call.function.name, call.args.len()) {
        let branch = std::mem::replace(&mut call.args[index], Expr::null());
        // The result stays text and is converted afterwards, so that a branch that is not taken cannot warn.
        call.args[index] = if yields_member(&branch) {
            let number = deeper(|| in_numeric_context(branch));
            if is_member(&number) {
                build_cast(build_cast(number, FieldType::uint()), FieldType::string())
            } else {
                number
            }
        } else {
            branch
        };
    }
    Expr::Function(call)
}
