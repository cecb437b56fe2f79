//! The forms of conditions, and the expressions that advice may evaluate.

use tidewater_expr::{EvalContext, datum_text};
use tidewater_parser::ast::{BinaryOp, ColumnName, Expr, Literal, SelectItem, Statement, UnaryOp};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_types::{Datum, FieldType, deeper};

/// The statement may be another account's, so only functions without side effects are ever evaluated. An index
/// accepts all of these.
const PURE_FUNCTIONS: &str = "abs ceil ceiling char_length coalesce concat date date_add date_format date_sub day \
    dayofmonth floor hex hour ifnull lcase left length lower ltrim md5 month replace reverse right round rtrim sha1 \
    sha2 substring substring_index trim ucase upper year";
const CLOCK_FUNCTIONS: &str = "curdate now unix_timestamp utc_date utc_timestamp";

/// What a condition asks of its subject.
#[derive(Clone, Copy)]
pub(crate) enum Test<'e> {
    Compare(BinaryOp, &'e Expr),
    Between(&'e Expr, &'e Expr),
    In(&'e [Expr]),
    Like(&'e Expr),
}

impl<'e> Test<'e> {
    /// The readings of a condition as a subject and a test that an index could serve.
    pub fn readings(condition: &'e Expr) -> Vec<(&'e Expr, Self)> {
        match condition {
            Expr::Binary { left, op, right } if op.is_comparison() && *op != BinaryOp::Ne => {
                vec![(&**left, Self::Compare(*op, right)), (&**right, Self::Compare(flipped(*op), left))]
            }
            Expr::Between { expr, low, high, negated: false } => vec![(&**expr, Self::Between(low, high))],
            Expr::InList { expr, list, negated: false } => vec![(&**expr, Self::In(list))],
            Expr::Like { expr, pattern, escape: None, negated: false } => {
                vec![(&**expr, Self::Like(pattern))]
            }
            _ => Vec::new(),
        }
    }

    pub fn values(self) -> Vec<&'e Expr> {
        match self {
            Self::Compare(_, value) | Self::Like(value) => vec![value],
            Self::Between(low, high) => vec![low, high],
            Self::In(list) => list.iter().collect(),
        }
    }

    pub fn is_equality(self) -> bool {
        matches!(self, Self::Compare(BinaryOp::Eq | BinaryOp::NullSafeEq, _) | Self::In(_))
    }

    /// Writes the test for another subject, with each value replaced.
    pub fn sql(self, subject: &str, value: &dyn Fn(&Expr) -> Option<String>) -> Option<String> {
        let values = self.values().into_iter().map(value).collect::<Option<Vec<_>>>()?;
        let operator = match self {
            Self::Between(..) => {
                return Some(format!("({subject}) BETWEEN ({}) AND ({})", values[0], values[1]));
            }
            Self::In(_) => "IN",
            Self::Like(_) => "LIKE",
            Self::Compare(BinaryOp::Lt, _) => "<",
            Self::Compare(BinaryOp::Le, _) => "<=",
            Self::Compare(BinaryOp::Gt, _) => ">",
            Self::Compare(BinaryOp::Ge, _) => ">=",
            Self::Compare(BinaryOp::NullSafeEq, _) => "<=>",
            Self::Compare(..) => "=",
        };
        Some(format!("({subject}) {operator} ({})", values.join(", ")))
    }
}

/// The comparison with its operands swapped.
pub(super) fn flipped(op: BinaryOp) -> BinaryOp {
    match op {
        BinaryOp::Lt => BinaryOp::Gt,
        BinaryOp::Le => BinaryOp::Ge,
        BinaryOp::Gt => BinaryOp::Lt,
        BinaryOp::Ge => BinaryOp::Le,
        same => same,
    }
}

/// Parses an expression that was composed of printed ones.
pub(super) fn parsed(sql: &str) -> Option<Expr> {
    let statement = parse_one(&format!("SELECT {sql}"), &ParserOptions::default()).ok()?.statement;
    let Statement::Query(query) = &statement else { return None };
    match &query.as_select()?.items[..] {
        [SelectItem::Expr { expr, .. }] => Some(expr.clone()),
        _ => None,
    }
}

/// The column names in an expression, outside of its subqueries.
pub(crate) fn columns(expr: &Expr) -> Vec<&ColumnName> {
    let (mut names, mut pending) = (Vec::new(), vec![expr]);
    while let Some(expr) = pending.pop() {
        if let Expr::Column(name) = expr {
            names.push(name);
        }
        pending.extend(expr.children());
    }
    names
}

/// Copies an expression without the qualifiers of its columns.
pub(super) fn unqualified(expr: &Expr, column: &str) -> Expr {
    fn rename(expr: &mut Expr, column: &str) {
        if let Expr::Column(name) = expr {
            *name = ColumnName::bare(column);
        }
        expr.children_mut().into_iter().for_each(|child| deeper(|| rename(child, column)));
    }
    let mut copy = expr.clone();
    rename(&mut copy, column);
    copy
}

/// Whether the value depends on columns and literals alone.
pub(super) fn is_pure(expr: &Expr) -> bool {
    calls_only(expr, &[PURE_FUNCTIONS])
}

/// Whether the value is the same for all rows of a statement.
pub(super) fn is_constant(expr: &Expr) -> bool {
    calls_only(expr, &[PURE_FUNCTIONS, CLOCK_FUNCTIONS]) && columns(expr).is_empty()
}

/// Whether the value is the same at any time.
pub(super) fn is_literal(expr: &Expr) -> bool {
    is_pure(expr) && columns(expr).is_empty()
}

fn calls_only(expr: &Expr, lists: &[&str]) -> bool {
    use BinaryOp::{BitAnd, Divide, IntDivide, Minus, Modulo, Multiply, Plus};
    let is_allowed = match expr {
        Expr::Function(call) => {
            call.schema.is_none()
                && lists.iter().flat_map(|list| list.split(' ')).any(|name| name == call.name)
        }
        Expr::Binary { op, .. } => {
            matches!(op, Plus | Minus | Multiply | Divide | IntDivide | Modulo | BitAnd)
        }
        Expr::Literal(_) | Expr::Column(_) | Expr::Interval { .. } => true,
        Expr::Unary { op: UnaryOp::Minus, .. } | Expr::Cast { array: false, .. } => true,
        _ => false,
    };
    is_allowed && expr.children().into_iter().all(|child| deeper(|| calls_only(child, lists)))
}

/// The text and type of a constant that is not NULL.
pub(super) fn evaluated(expr: &Expr, eval: &EvalContext) -> Option<(String, FieldType)> {
    if !is_constant(expr) {
        return None;
    }
    let (value, field_type) = tidewater_planner::constant(expr, eval).ok()?;
    (!matches!(value, Datum::Null)).then(|| (datum_text(&value, &field_type), field_type))
}

/// The value of a literal expression of an integer type.
pub(super) fn integer(expr: &Expr, eval: &EvalContext) -> Option<i128> {
    evaluated(expr, eval).filter(|(_, own)| own.is_integer() && is_literal(expr))?.0.parse().ok()
}

/// The contents of a string literal without an introducer.
pub(super) fn string(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(Literal::String(text)) if text.charset.is_none() => {
            std::str::from_utf8(&text.value).ok()
        }
        _ => None,
    }
}

pub(super) fn quoted(text: &str) -> String {
    Expr::Literal(Literal::String(tidewater_parser::ast::StringLiteral::new(text))).to_string()
}
