//! Expressions as text: as TiDB's EXPLAIN shows them, and as MySQL's error messages quote them.

use std::fmt;

use tidewater_types::{Datum, FieldType, deeper};

use crate::expr::{Expr, FunctionCall};

/// `gt(test.t.a, 1)`.
impl fmt::Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal { value, field_type } => write_literal(f, value, field_type),
            Self::Column(column) => f.write_str(&column.name),
            Self::Parameter { index, .. } => match crate::implicit_parameters::function_of(*index) {
                Some((name, 0)) => write!(f, "{name}()"),
                Some((name, precision)) => write!(f, "{name}({precision})"),
                None => write!(f, "?{index}"),
            },
            Self::Correlated { name, .. } => f.write_str(name),
            Self::Function(call) => {
                write!(f, "{}(", call.function.name)?;
                for (i, arg) in call.args.iter().enumerate() {
                    if i > 0 {
                        f.write_str(", ")?;
                    }
                    deeper(|| arg.fmt(f))?;
                }
                if matches!(call.function.name, "cast" | "convert_json") {
                    write!(f, ", {}", call.field_type.to_sql())?;
                }
                f.write_str(")")
            }
        }
    }
}

fn write_literal(f: &mut fmt::Formatter<'_>, value: &Datum, field_type: &FieldType) -> fmt::Result {
    if field_type.is_vector() {
        const ELEMENTS_SHOWN: usize = 5;
        let text = datum_text(value, field_type);
        let mut commas = text.match_indices(',');
        return match commas.nth(ELEMENTS_SHOWN - 1) {
            Some((end, _)) => write!(f, "{},({} more)...]", &text[..end], commas.count() + 1),
            None => f.write_str(&text),
        };
    }
    match value {
        Datum::Bytes(bytes) => write!(f, "\"{}\"", String::from_utf8_lossy(bytes)),
        other => f.write_str(&datum_text(other, field_type)),
    }
}

/// A value's text as a client sees it.
pub fn datum_text(value: &Datum, field_type: &FieldType) -> String {
    let mut out = Vec::new();
    write_datum(value, field_type, &mut out);
    String::from_utf8(out).unwrap_or_else(|e| String::from_utf8_lossy(e.as_bytes()).into_owned())
}

/// Appends a value's text as a client sees it. NULL is `NULL`.
pub fn write_datum(value: &Datum, field_type: &FieldType, out: &mut Vec<u8>) {
    match value {
        Datum::Null => out.extend_from_slice(b"NULL"),
        value => field_type.write_text(value, out),
    }
}

/// An ENUM's text; "" for index 0 and for indexes it has not.
pub fn enum_name(index: u64, field_type: &FieldType) -> &str {
    let position = usize::try_from(index).ok().and_then(|i| i.checked_sub(1));
    position.and_then(|i| field_type.elements.get(i)).map_or("", String::as_str)
}

/// A BIT(n) value as ⌈n/8⌉ bytes.
pub fn bit_bytes(value: u64, field_type: &FieldType) -> Vec<u8> {
    let len = usize::try_from((field_type.length.clamp(1, 64) + 7) / 8).unwrap_or(8);
    value.to_be_bytes()[8 - len..].to_vec()
}

/// A double as TiDB's messages quote it: `1e+06`.
fn quoted_double(value: f64) -> String {
    let text = format!("{value:e}");
    match text.split_once('e').and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?))) {
        Some((digits, power)) if !(-4..6).contains(&power) => {
            let sign = if power < 0 { '-' } else { '+' };
            format!("{digits}e{sign}{:02}", power.abs())
        }
        _ => value.to_string(),
    }
}

/// As messages quote an expression: `(test.t.a + 1)`.
pub fn sql_text(expr: &Expr) -> String {
    let mut text = String::new();
    write_sql(expr, &[], &mut text);
    text
}

/// Like [`sql_text`], but with the values of the parameters, which may stand for literals of a cached statement.
pub(crate) fn call_text(call: &FunctionCall, params: &[Datum]) -> String {
    let mut text = String::new();
    write_call(call, params, &mut text);
    text
}

fn write_sql(expr: &Expr, params: &[Datum], out: &mut String) {
    match expr {
        Expr::Literal { value: Datum::Double(value), .. } => out.push_str(&quoted_double(*value)),
        Expr::Literal { value: Datum::Bytes(bytes), field_type } if !field_type.is_vector() => {
            out.extend(["'", &String::from_utf8_lossy(bytes), "'"]);
        }
        Expr::Literal { value, field_type } => out.push_str(&datum_text(value, field_type)),
        Expr::Column(column) => out.push_str(&column.name),
        Expr::Parameter { index, field_type } => match params.get(*index) {
            Some(value) => write_sql(&Expr::literal(value.clone(), field_type.clone()), params, out),
            None => out.push('?'),
        },
        Expr::Correlated { name, .. } => out.push_str(name),
        Expr::Function(call) => deeper(|| write_call(call, params, out)),
    }
}

fn write_call(call: &FunctionCall, params: &[Datum], out: &mut String) {
    let name = call.function.name;
    match (&call.args[..], operator(name)) {
        ([arg], _) if name == "cast" && !arg.field_type_ref().is_string() => write_sql(arg, params, out),
        ([arg], _) if name == "unaryminus" => {
            out.push_str("-(");
            write_sql(arg, params, out);
            out.push(')');
        }
        ([left, right], Some(sign)) => {
            out.push('(');
            write_sql(left, params, out);
            out.extend([" ", sign, " "]);
            write_sql(right, params, out);
            out.push(')');
        }
        (args, _) => {
            out.extend([name, "("]);
            for (position, arg) in args.iter().enumerate() {
                if position > 0 {
                    out.push_str(", ");
                }
                write_sql(arg, params, out);
            }
            out.push(')');
        }
    }
}

pub(crate) fn operator(name: &str) -> Option<&'static str> {
    Some(match name {
        "plus" => "+",
        "minus" => "-",
        "mul" => "*",
        "div" => "/",
        "intdiv" => "DIV",
        "mod" => "%",
        "eq" => "=",
        "ne" => "<>",
        "lt" => "<",
        "le" => "<=",
        "gt" => ">",
        "ge" => ">=",
        "nulleq" => "<=>",
        "and" => "and",
        "or" => "or",
        "xor" => "xor",
        "bitand" => "&",
        "bitor" => "|",
        "bitxor" => "^",
        "leftshift" => "<<",
        "rightshift" => ">>",
        _ => return None,
    })
}
