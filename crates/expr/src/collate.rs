//! Which collation an operation on strings uses: the strongest claim wins (MySQL's coercibility).

use std::fmt;

use tidewater_types::internal::own_collation;
use tidewater_types::{Charset, Collation, Datum, EvalType, TypeCode};

use crate::error::ExprError;
use crate::expr::Expr;
use crate::lossless::is_wider;

/// How strongly an expression claims its collation. Lower is stronger, as in MySQL's COERCIBILITY().
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Coercibility {
    /// A COLLATE clause.
    Explicit = 0,
    /// A mix of implicit claims: no collation.
    None = 1,
    /// A column.
    Implicit = 2,
    /// A system constant such as USER().
    SystemConstant = 3,
    /// A literal.
    Coercible = 4,
    /// A number or time turned into text.
    Numeric = 5,
    /// NULL.
    Ignorable = 6,
}

impl Coercibility {
    fn name(self) -> &'static str {
        match self {
            Self::Explicit => "EXPLICIT",
            Self::None => "NONE",
            Self::Implicit => "IMPLICIT",
            Self::SystemConstant => "SYSCONST",
            Self::Coercible => "COERCIBLE",
            Self::Numeric => "NUMERIC",
            Self::Ignorable => "IGNORABLE",
        }
    }
}

/// The collation of an expression and how strongly it is claimed.
pub fn of(expr: &Expr) -> (Collation, Coercibility) {
    let field_type = expr.field_type();
    let text = field_type.is_string() || matches!(field_type.code, TypeCode::Enum | TypeCode::Set);
    let coercibility = match expr {
        Expr::Literal { value, .. } if value.is_null() => Coercibility::Ignorable,
        Expr::Function(call) if matches!(call.function.name, "getvar" | "setvar") && text => {
            Coercibility::Implicit
        }
        // Where a string is needed, a BIT value is a binary string.
        _ if field_type.code == TypeCode::Bit => return (Collation::Binary, Coercibility::Implicit),
        // The texts a number was made of have no claim on it.
        _ if !text && field_type.eval_type() != EvalType::Json => Coercibility::Numeric,
        Expr::Function(call) => call.coercibility,
        Expr::Literal { .. } | Expr::Parameter { .. } => Coercibility::Coercible,
        Expr::Column(_) | Expr::Correlated { .. } => Coercibility::Implicit,
    };
    (field_type.collation, coercibility)
}

/// Whether the text of an expression has a collation of its own, unlike that of a number or a time.
pub(crate) fn has_claim(expr: &Expr) -> bool {
    let field_type = expr.field_type_ref();
    own_collation(field_type).is_some() || field_type.code == TypeCode::Json
}

/// Operations that join strings: strings of equal claims may meet there, and their result claims no collation. Where
/// strings are compared it must be clear how.
const JOINING: &[&str] = &[
    "case",
    "coalesce",
    "concat",
    "concat_ws",
    "elt",
    "export_set",
    "group_concat",
    "if",
    "ifnull",
    "make_set",
    "union",
];
/// Operations whose result has none of their operands' text, so that no character can be lost in it.
const COMPARING: &[&str] = &[
    "between",
    "eq",
    "find_in_set",
    "ge",
    "gt",
    "ilike",
    "in",
    "le",
    "like",
    "lt",
    "ne",
    "nulleq",
    "regexp",
    "regexp_instr",
    "strcmp",
];
/// Operations that go by the collation of their first argument, whatever the others say.
const FIRST_DECIDES: &[&str] = &[
    "field",
    "insert",
    "instr",
    "lpad",
    "rpad",
    "replace",
    "substring_index",
    "trim",
    "trim_leading",
    "trim_trailing",
];

/// The arguments from which the result of a function takes its collation and coercibility. Counts have no part in
/// that, and text that the function generates is as weak as a literal.
pub(crate) fn claiming_arguments<'a>(function: &str, args: &'a [Expr]) -> &'a [Expr] {
    let claiming = match function {
        "date_add" | "date_sub" | "left" | "repeat" | "right" | "substring" => 0..1,
        "date_format" | "from_unixtime" | "time_format" => 1..2,
        "regexp_replace" | "regexp_substr" => 0..2,
        "bin" | "bin_to_uuid" | "char" | "conv" | "dayname" | "format" | "hex" | "inet6_ntoa"
        | "inet_ntoa" | "json_pretty" | "json_quote" | "json_type" | "json_unquote" | "json_value"
        | "md5" | "monthname" | "oct" | "sha1" | "sha2" | "space" | "to_base64" => 0..0,
        _ => return args,
    };
    args.get(claiming).unwrap_or(args)
}

/// A string and its claim.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Claim {
    collation: Collation,
    coercibility: Coercibility,
    /// Its text has no other characters, so that it is text of any charset.
    is_ascii: bool,
    /// It reads a computed column that has the coercibility of a system constant only to rank above literals, such as
    /// the result of a stored function.
    is_promoted: bool,
}

impl Claim {
    fn of(expr: &Expr) -> Self {
        let (collation, coercibility) = of(expr);
        let is_column = |part: &Expr| matches!(part, Expr::Column(_) | Expr::Correlated { .. });
        let is_promoted = coercibility == Coercibility::SystemConstant && expr.contains(&is_column);
        Self { collation, coercibility, is_ascii: only_ascii(expr), is_promoted }
    }

    /// Numbers and NULL claim nothing as long as a string is there.
    fn is_weak(self) -> bool {
        self.coercibility >= Coercibility::Numeric
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{}", self.collation.name(), self.coercibility.name())
    }
}

/// The collation for an operation on these expressions, by the rules of MySQL's manual ("Collation Coercibility in
/// Expressions").
pub fn derive(operation: &str, args: &[Expr]) -> Result<(Collation, Coercibility), ExprError> {
    let decisive = if operation == "locate" {
        args.get(1)
    } else {
        args.first().filter(|_| FIRST_DECIDES.contains(&operation))
    };
    let args = decisive.filter(|arg| arg.field_type_ref().has_charset()).map_or(args, std::slice::from_ref);
    // The number that selects is no part of the text, nor is the count of EXPORT_SET.
    let args = &args[usize::from(matches!(operation, "elt" | "make_set" | "export_set") && args.len() > 1)..];
    let args = args.get(..3).filter(|_| operation == "export_set").unwrap_or(args);
    let claims: Vec<Claim> = args.iter().map(Claim::of).collect();
    let Some((first, others)) = claims.split_first() else {
        return Ok((Collation::default(), Coercibility::Ignorable));
    };
    let joins = JOINING.contains(&operation);
    // A COLLATE clause also settles a conflict between the arguments before it.
    let first = claims.iter().find(|claim| claim.coercibility == Coercibility::Explicit).unwrap_or(first);
    let found = claims.iter().try_fold(*first, |found, claim| join(found, *claim));
    // The value of a variable or a parameter can be compared whatever its characters. Only literals are NOT NULL.
    let is_exempt = |arg: &Expr| !arg.field_type_ref().is_not_null() && COMPARING.contains(&operation);
    match found.map(|found| widened(found, args)) {
        Some(found)
            if (found.coercibility != Coercibility::None || joins || others.is_empty())
                && args.iter().all(|arg| fits(arg, found.collation) || is_exempt(arg)) =>
        {
            Ok((found.collation, found.coercibility))
        }
        _ => Err(mix(operation, &claims)),
    }
}

/// A promoted claim yields to a utf8mb4 literal that it cannot represent, since in MySQL both rank equally.
fn widened(found: Claim, args: &[Expr]) -> Claim {
    if !found.is_promoted {
        return found;
    }
    let charset = found.collation.charset();
    let is_foreign = |arg: &Expr| match arg {
        Expr::Literal { value: Datum::Bytes(text), .. } => charset.accepts(text).is_err(),
        _ => false,
    };
    let wider = args.iter().find(|arg| is_wider(arg, found.collation) && is_foreign(arg));
    wider.map_or(found, |arg| Claim { collation: arg.field_type_ref().collation, ..found })
}

/// What two claims together come to; `None` where that is undecidable.
fn join(a: Claim, b: Claim) -> Option<Claim> {
    if a.is_weak() || b.is_weak() {
        return Some(if a.coercibility <= b.coercibility { a } else { b });
    }
    let is_ascii = a.is_ascii && b.is_ascii;
    let stronger = if a.coercibility <= b.coercibility { a } else { b };
    if a.collation.current() == b.collation.current() {
        // Of two columns one may have been stored with older weights.
        let decided = a.coercibility != b.coercibility || a.collation == b.collation;
        let collation = if decided { stronger.collation } else { a.collation.current() };
        return Some(Claim { collation, is_ascii, ..stronger });
    }
    // MySQL's system constants are utf8mb3, so they conflict with no other text of their coercibility.
    if a.coercibility == b.coercibility && a.is_promoted != b.is_promoted {
        return Some(Claim { is_ascii, ..if a.is_promoted { a } else { b } });
    }
    if a.collation.charset() != b.collation.charset() {
        return join_charsets(a, b).map(|winner| Claim { is_ascii, ..winner });
    }
    if a.coercibility != b.coercibility {
        return Some(Claim { is_ascii, ..stronger });
    }
    if a.coercibility == Coercibility::Explicit {
        return None;
    }
    let by_code = |claim: &Claim| claim.collation.name().ends_with("_bin");
    if let Some(winner) = [a, b].into_iter().find(by_code) {
        return Some(Claim { is_ascii, ..winner });
    }
    if a.coercibility == Coercibility::SystemConstant {
        // A promotion must not cause a conflict. The choice is arbitrary, but independent of the operands' order.
        return Some(Claim { is_ascii, ..std::cmp::min_by_key(a, b, |claim| claim.collation.name()) });
    }
    Some(Claim {
        collation: a.collation.charset().bin_collation(),
        coercibility: Coercibility::None,
        is_ascii,
        is_promoted: false,
    })
}

fn join_charsets(a: Claim, b: Claim) -> Option<Claim> {
    // Bytes win over text of the same strength.
    if a.collation == Collation::Binary {
        return Some(if a.coercibility <= b.coercibility { a } else { b });
    }
    if b.collation == Collation::Binary {
        return Some(if b.coercibility <= a.coercibility { b } else { a });
    }
    if contains(a, b) {
        return Some(a);
    }
    if contains(b, a) {
        return Some(b);
    }
    // A literal follows a column, if it can.
    let follows = |strong: Claim, weak: Claim| {
        strong.coercibility < weak.coercibility && weak.coercibility >= Coercibility::SystemConstant
    };
    match () {
        () if follows(a, b) => Some(a),
        () if follows(b, a) => Some(b),
        () => None,
    }
}

/// Whether all text of `part` can become text of `whole` without asking its characters.
fn contains(whole: Claim, part: Claim) -> bool {
    let (wide, narrow) = (whole.collation.charset(), part.collation.charset());
    let stronger = whole.coercibility < part.coercibility;
    let equal = whole.coercibility == part.coercibility;
    let is_wider = !narrow.is_unicode() || matches!(wide, Charset::Utf8mb4 | Charset::Utf32);
    (wide.is_unicode() && (stronger || (equal && is_wider)))
        || (part.is_ascii && (stronger || (equal && !whole.is_ascii)))
}

fn only_ascii(expr: &Expr) -> bool {
    let field_type = expr.field_type_ref();
    match expr {
        Expr::Literal { value: Datum::Bytes(text), .. } => text.is_ascii(),
        _ if !field_type.is_string() => {
            !matches!(field_type.code, TypeCode::Enum | TypeCode::Set | TypeCode::Json | TypeCode::Bit)
        }
        Expr::Function(call) if call.function.name == "cast" => only_ascii(&call.args[0]),
        _ => field_type.charset() == Charset::Ascii,
    }
}

/// Whether a literal has only characters of the charset that it is to follow.
fn fits(expr: &Expr, collation: Collation) -> bool {
    match expr {
        Expr::Literal { value: Datum::Bytes(text), field_type } if field_type.is_text() => {
            field_type.charset() == collation.charset()
                || collation.charset().is_unicode()
                || collation.charset().accepts(text).is_ok()
        }
        _ => true,
    }
}

fn mix(operation: &str, claims: &[Claim]) -> ExprError {
    let operation = match operation {
        "eq" => "=",
        "ne" => "<>",
        "lt" => "<",
        "le" => "<=",
        "gt" => ">",
        "ge" => ">=",
        "nulleq" => "<=>",
        other => other,
    };
    match claims {
        [left, right] => ExprError::CollationMix {
            left: left.to_string(),
            right: right.to_string(),
            operation: operation.to_owned(),
        },
        _ => ExprError::CollationsMix {
            claims: claims.iter().map(Claim::to_string).collect(),
            operation: operation.to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::FieldType;

    use super::*;
    use crate::expr::ColumnRef;

    fn column(collation: &str) -> Expr {
        let collation = Collation::from_name(collation).expect("a collation");
        typed(collation)
    }

    fn typed(collation: Collation) -> Expr {
        let field_type = FieldType::varchar(10).with_collation(collation);
        Expr::Column(ColumnRef { unique_id: 0, index: 0, field_type, name: "c".into() })
    }

    fn literal(text: &str) -> Expr {
        Expr::string(text)
    }

    fn check(operation: &str, args: &[Expr], expected: &str) {
        let found = match derive(operation, args) {
            Ok((collation, coercibility)) => format!("{},{}", collation.name(), coercibility.name()),
            Err(error) => format!("{} {error}", error.code()),
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn the_strongest_claim_wins() {
        let (latin1, utf8mb4) = (column("latin1_swedish_ci"), column("utf8mb4_general_ci"));
        check("eq", &[latin1.clone(), utf8mb4.clone()], "utf8mb4_general_ci,IMPLICIT");
        check("eq", &[latin1.clone(), literal("é")], "latin1_swedish_ci,IMPLICIT");
        check(
            "eq",
            &[latin1.clone(), literal("ж")],
            "1267 Illegal mix of collations (latin1_swedish_ci,IMPLICIT) and (utf8mb4_bin,COERCIBLE) for operation '='",
        );
        check("concat", &[utf8mb4.clone(), Expr::int(1)], "utf8mb4_general_ci,IMPLICIT");
        check("concat", &[utf8mb4, column("binary")], "binary,IMPLICIT");
        check("concat", &[column("ascii_bin"), latin1], "latin1_swedish_ci,IMPLICIT");
    }

    #[test]
    fn equal_claims_cancel_each_other_out() {
        let (general, unicode) = (column("utf8mb4_general_ci"), column("utf8mb4_unicode_ci"));
        check("concat", &[general.clone(), unicode.clone()], "utf8mb4_bin,NONE");
        check(
            "lt",
            &[general.clone(), unicode.clone()],
            "1267 Illegal mix of collations (utf8mb4_general_ci,IMPLICIT) and (utf8mb4_unicode_ci,IMPLICIT) for operation '<'",
        );
        check("eq", &[general.clone(), column("utf8mb4_bin")], "utf8mb4_bin,IMPLICIT");
        check(
            "in",
            &[general.clone(), unicode.clone(), general.clone(), unicode],
            "1271 Illegal mix of collations for operation 'in'",
        );
    }

    #[test]
    fn older_weights_give_way_to_newer_ones() {
        let old = typed(Collation::Utf8mb4_0900AiCiV0);
        let found = |args: &[Expr]| derive("eq", args).expect("a collation").0;
        assert_eq!(found(&[old.clone(), literal("a")]), Collation::Utf8mb4_0900AiCiV0);
        assert_eq!(found(&[old.clone(), old.clone()]), Collation::Utf8mb4_0900AiCiV0);
        assert_eq!(found(&[old, column("utf8mb4_0900_ai_ci")]), Collation::Utf8mb4_0900AiCi);
    }
}
