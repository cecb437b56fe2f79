//! Expressions in the words of MySQL's catalog: every operator in parentheses, words in lower case, strings with their
//! character set. What the rules below do not name is written as we write SQL elsewhere; it means the same.

use std::fmt::{self, Display, Formatter};

use tidewater_catalog::quote_identifier;
use tidewater_parser::ast::{BinaryOp, Expr, Literal, Truth, TypeName, UnaryOp};
use tidewater_types::deeper;

/// Returns a stored expression as MySQL's catalog words it.
pub fn catalog_text(stored: &str) -> String {
    super::parse_expression(stored).map_or_else(|| stored.to_owned(), |expr| Condition(&expr).to_string())
}

/// Shows a condition.
pub(super) struct Condition<'a>(pub(super) &'a Expr);

impl Display for Condition<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        deeper(|| self.write(f))
    }
}

impl Condition<'_> {
    fn write(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let not = |negated: bool| if negated { "not " } else { "" };
        match self.0 {
            Expr::Column(column) => f.write_str(&quote_identifier(column.name.as_str(), '`')),
            Expr::Literal(Literal::String(string)) if string.charset.is_none() => {
                write!(f, "_utf8mb4{}", self.0)
            }
            Expr::Literal(Literal::Int(value)) if *value < 0 => write!(f, "-({})", value.unsigned_abs()),
            Expr::Literal(Literal::Bool(value)) => write!(f, "{value}"),
            Expr::Literal(Literal::Decimal(digits)) if digits.starts_with('-') => {
                write!(f, "-({})", &digits[1..])
            }
            Expr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), .. } => {
                write!(f, "({})", Terms(self.0, *op))
            }
            Expr::Binary { left, op: BinaryOp::Concat, right } => {
                write!(f, "concat({},{})", Condition(left), Condition(right))
            }
            Expr::Binary { left, op: BinaryOp::JsonExtract, right } => {
                write!(f, "json_extract({},{})", Condition(left), Condition(right))
            }
            Expr::Binary { left, op: BinaryOp::JsonExtractUnquote, right } => {
                write!(f, "json_unquote(json_extract({},{}))", Condition(left), Condition(right))
            }
            Expr::Binary { left, op, right } => match operator(*op) {
                Some(word) => write!(f, "({} {word} {})", Condition(left), Condition(right)),
                None => write!(f, "({})", self.0),
            },
            Expr::Unary { op: UnaryOp::Not, expr } => write!(f, "(not({}))", Condition(expr)),
            Expr::Unary { op: UnaryOp::Minus, expr } => write!(f, "-({})", Condition(expr)),
            Expr::IsNull { expr, negated } => {
                write!(f, "({} is {}null)", Condition(expr), not(*negated))
            }
            Expr::IsTruth { expr, truth, negated } => {
                let truth = match truth {
                    Truth::True => "true",
                    Truth::False => "false",
                    Truth::Unknown => "null",
                };
                write!(f, "({} is {}{truth})", Condition(expr), not(*negated))
            }
            Expr::Between { expr, low, high, negated } => {
                let (expr, low, high) = (Condition(expr), Condition(low), Condition(high));
                write!(f, "({expr} {}between {low} and {high})", not(*negated))
            }
            Expr::InList { expr, list, negated } => {
                write!(f, "({} {}in ({}))", Condition(expr), not(*negated), List(list))
            }
            Expr::Like { expr, pattern, escape, negated } => {
                let escape = escape.as_ref().map(|escape| format!(" escape {}", Condition(escape)));
                let like = format!(
                    "({} like {}{})",
                    Condition(expr),
                    Condition(pattern),
                    escape.unwrap_or_default()
                );
                if *negated { write!(f, "(not({like}))") } else { f.write_str(&like) }
            }
            Expr::Regexp { expr, pattern, negated } => {
                let like = format!("regexp_like({},{})", Condition(expr), Condition(pattern));
                if *negated { write!(f, "(not({like}))") } else { f.write_str(&like) }
            }
            Expr::Case(case) => {
                f.write_str("(case")?;
                case.operand.iter().try_for_each(|operand| write!(f, " {}", Condition(operand)))?;
                for (condition, result) in &case.branches {
                    write!(f, " when {} then {}", Condition(condition), Condition(result))?;
                }
                case.otherwise.iter().try_for_each(|result| write!(f, " else {}", Condition(result)))?;
                f.write_str(" end)")
            }
            Expr::Cast { expr, to, array } => {
                let target = match to.name {
                    TypeName::BigInt if to.unsigned => "unsigned".to_owned(),
                    TypeName::BigInt => "signed".to_owned(),
                    _ => to.to_string().to_lowercase(),
                };
                write!(f, "cast({} as {target}{})", Condition(expr), if *array { " array" } else { "" })
            }
            Expr::Collate { expr, collation } if is_word(collation) && collation != "binary" => {
                write!(f, "({} collate {collation})", Condition(expr))
            }
            Expr::Interval { value, unit } => {
                write!(f, "interval {} {}", Condition(value), unit.name().to_lowercase())
            }
            Expr::Unit(unit) => f.write_str(&unit.name().to_lowercase()),
            Expr::Function(call) if call.schema.is_none() && is_word(&call.name) => {
                match (call.name.as_str(), call.args.as_slice()) {
                    ("date_add" | "adddate", [date, span @ Expr::Interval { .. }]) => {
                        write!(f, "({} + {})", Condition(date), Condition(span))
                    }
                    ("date_sub" | "subdate", [date, span @ Expr::Interval { .. }]) => {
                        write!(f, "({} - {})", Condition(date), Condition(span))
                    }
                    ("extract", [unit, value]) => {
                        write!(f, "extract({} from {})", Condition(unit), Condition(value))
                    }
                    ("trim", [text, remove, Expr::Literal(Literal::String(side))]) => {
                        let side = side.text().to_lowercase();
                        write!(f, "trim({side} {} from {})", Condition(remove), Condition(text))
                    }
                    ("trim", [_, _, ..]) | ("json_value", [_, _, _, ..]) | ("get_format", _) => self.0.fmt(f),
                    ("substring", args) => write!(f, "substr({})", List(args)),
                    ("current_date", []) => f.write_str("curdate()"),
                    (name, args) => write!(f, "{name}({})", List(args)),
                }
            }
            Expr::Literal(_) | Expr::Function(_) => self.0.fmt(f),
            other => write!(f, "({other})"),
        }
    }
}

/// The operands of nested ANDs, or of nested ORs, as one list.
struct Terms<'a>(&'a Expr, BinaryOp);

impl Display for Terms<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Expr::Binary { left, op, right } if *op == self.1 => deeper(|| {
                let word = if *op == BinaryOp::And { "and" } else { "or" };
                write!(f, "{} {word} {}", Terms(left, *op), Terms(right, *op))
            }),
            other => Condition(other).fmt(f),
        }
    }
}

struct List<'a>(&'a [Expr]);

impl Display for List<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, member) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str(",")?;
            }
            Condition(member).fmt(f)?;
        }
        Ok(())
    }
}

fn is_word(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn operator(op: BinaryOp) -> Option<&'static str> {
    Some(match op {
        BinaryOp::Or => "or",
        BinaryOp::Xor => "xor",
        BinaryOp::And => "and",
        BinaryOp::Eq => "=",
        BinaryOp::NullSafeEq => "<=>",
        BinaryOp::Ne => "<>",
        BinaryOp::Lt => "<",
        BinaryOp::Le => "<=",
        BinaryOp::Gt => ">",
        BinaryOp::Ge => ">=",
        BinaryOp::BitOr => "|",
        BinaryOp::BitAnd => "&",
        BinaryOp::ShiftLeft => "<<",
        BinaryOp::ShiftRight => ">>",
        BinaryOp::Plus => "+",
        BinaryOp::Minus => "-",
        BinaryOp::Multiply => "*",
        BinaryOp::Divide => "/",
        BinaryOp::IntDivide => "DIV",
        BinaryOp::Modulo => "%",
        BinaryOp::BitXor => "^",
        BinaryOp::Concat | BinaryOp::SoundsLike | BinaryOp::JsonExtract | BinaryOp::JsonExtractUnquote => {
            return None;
        }
    })
}

#[cfg(test)]
mod tests {
    use tidewater_parser::ast::{SelectItem, Statement};
    use tidewater_parser::{ParserOptions, parse_one};

    use super::Condition;

    /// The catalog's text of a condition, which must read as the same condition again.
    fn shown(condition: &str) -> String {
        let parse = |text: &str| {
            let parsed = parse_one(&format!("SELECT {text}"), &ParserOptions::default()).expect("it parses");
            let Statement::Query(query) = parsed.statement else { panic!("a query") };
            let Some(SelectItem::Expr { expr, .. }) =
                query.as_select().expect("a SELECT").items.first().cloned()
            else {
                panic!("an expression")
            };
            expr
        };
        let text = Condition(&parse(condition)).to_string();
        assert_eq!(Condition(&parse(&text)).to_string(), text);
        text
    }

    #[test]
    fn conditions_read_as_in_mysql() {
        for (condition, expected) in [
            ("a > 0 AND b != -5", "((`a` > 0) and (`b` <> -(5)))"),
            ("a IN (1, 2) OR a IS NOT NULL", "((`a` in (1,2)) or (`a` is not null))"),
            ("a BETWEEN 1 AND 2 + 3", "(`a` between 1 and (2 + 3))"),
            ("s LIKE 'x%'", "(`s` like _utf8mb4'x%')"),
            ("NOT json_valid(s)", "(not(json_valid(`s`)))"),
            ("char_length(s) < 5", "(char_length(`s`) < 5)"),
            ("CASE WHEN a THEN b END = 1", "((case when `a` then `b` end) = 1)"),
            ("a AND b AND (c OR d OR e)", "(`a` and `b` and (`c` or `d` or `e`))"),
            ("j->>'$.a'", "json_unquote(json_extract(`j`,_utf8mb4'$.a'))"),
            ("DATE_ADD(d, INTERVAL 1 DAY)", "(`d` + interval 1 day)"),
            ("d - INTERVAL (a + 1) DAY", "(`d` - interval (`a` + 1) day)"),
            ("d + INTERVAL -1 DAY", "(`d` + interval -(1) day)"),
            ("CURRENT_DATE", "curdate()"),
            ("EXTRACT(YEAR FROM d)", "extract(year from `d`)"),
            ("TIMESTAMPDIFF(DAY, d, e)", "timestampdiff(day,`d`,`e`)"),
            ("TRIM(LEADING 'x' FROM s)", "trim(leading _utf8mb4'x' from `s`)"),
            ("CAST(s AS DECIMAL(5,2)) > -1.5", "(cast(`s` as decimal(5,2)) > -(1.5))"),
            ("CAST(s AS UNSIGNED) IS NOT TRUE", "(cast(`s` as unsigned) is not true)"),
            ("s LIKE 'a!%' ESCAPE '!'", "(`s` like _utf8mb4'a!%' escape _utf8mb4'!')"),
            ("s COLLATE utf8mb4_bin <> SUBSTRING(s, 1, 2)", "((`s` collate utf8mb4_bin) <> substr(`s`,1,2))"),
        ] {
            assert_eq!(shown(condition), expected);
        }
    }
}
