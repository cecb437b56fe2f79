//! The functions that have been compared with `tidb_query_expr`. Any other signature is a violation.
//!
//! As in TiKV, every argument is evaluated, and a column has the type of the executor below.

use std::cmp::Ordering;

use tidewater_codec::number;
use tidewater_proto::tipb::{self, ExprType, FieldType};
use tidewater_types::{Collation, Decimal};

use super::Checked;
use super::datum::{self, Datum, Kind, Value, is_unsigned, text};
use super::store::require;

/// The order of the signatures within most families.
const KINDS: [Kind; 6] = [Kind::Int, Kind::Real, Kind::Decimal, Kind::Bytes, Kind::Time, Kind::Duration];

pub(super) struct Expr {
    node: Node,
    pub(super) ty: FieldType,
}

enum Node {
    Column(usize),
    Constant(Value),
    Call(i32, Vec<Expr>, Collation),
}

impl Expr {
    pub(super) fn parse(message: &tipb::Expr, input: &[FieldType]) -> Checked<Self> {
        let ty = message.field_type.clone().unwrap_or_default();
        let (kind, payload) = (datum::kind(&ty)?, &mut &message.val[..]);
        require(ty.tp != 7 && !matches!(kind, Kind::Json | Kind::Enum), "an operand type is not modeled")?;
        let constant = match (message.tp(), kind) {
            (ExprType::ColumnRef, _) => {
                let index = number::read_i64(payload).map_err(text)? as usize;
                let own = input.get(index).ok_or("a column offset is out of range")?;
                require(datum::kind(own)? == kind, "a column has another type than its reference")?;
                return Ok(Self { node: Node::Column(index), ty: own.clone() });
            }
            (ExprType::ScalarFunc, _) => {
                let args = Self::parse_all(&message.children, input)?;
                let count = args.len();
                for (index, own) in args.iter().map(|arg| &arg.ty).chain([&ty]).enumerate() {
                    let fits = Some(datum::kind(own)?) == expected(message.sig, index, count);
                    require(
                        fits,
                        &format!("signature {} is unknown, or type {index} is wrong", message.sig),
                    )?;
                }
                let compares_text = matches!(message.sig, 100..=169 | 4001..=4006)
                    && expected(message.sig, 0, count) == Some(Kind::Bytes);
                let collation = datum::order(if compares_text { Kind::Bytes } else { Kind::Int }, &ty)?;
                return Ok(Self { node: Node::Call(message.sig, args, collation), ty });
            }
            (ExprType::Null, _) => Value::Null,
            (ExprType::Int64, Kind::Int) | (ExprType::MysqlDuration, Kind::Duration) => {
                datum::with_sign(number::read_i64(payload).map_err(text)? as u64, kind, &ty)
            }
            (ExprType::Uint64, Kind::Int) | (ExprType::MysqlTime, Kind::Time) => {
                datum::with_sign(number::read_u64(payload).map_err(text)?, kind, &ty)
            }
            (ExprType::Float32 | ExprType::Float64, Kind::Real) => {
                Value::Real(number::read_f64(payload).map_err(text)?)
            }
            (ExprType::MysqlDecimal, Kind::Decimal) => Value::Decimal(datum::read_decimal(payload)?.0),
            (ExprType::String | ExprType::Bytes, Kind::Bytes) => Value::Bytes(payload.to_vec()),
            (other, _) => return Err(format!("unexpected constant {other:?} of type {kind:?}")),
        };
        require(kind != Kind::Time || (-1..=6).contains(&ty.decimal), "a time has too many digits")?;
        Ok(Self { node: Node::Constant(constant), ty })
    }

    pub(super) fn parse_all(messages: &[tipb::Expr], input: &[FieldType]) -> Checked<Vec<Self>> {
        messages.iter().map(|message| Self::parse(message, input)).collect()
    }

    /// The collation of a key for sorting or grouping.
    pub(super) fn order(&self) -> Checked<Collation> {
        datum::order(datum::kind(&self.ty)?, &self.ty)
    }

    pub(super) fn eval(&self, row: &[Datum]) -> Checked<Value> {
        match &self.node {
            Node::Column(index) => datum::decode(&row[*index], &self.ty),
            Node::Constant(value) => Ok(value.clone()),
            Node::Call(sig, args, collation) => {
                let args = args.iter().map(|arg| arg.eval(row)).collect::<Checked<Vec<_>>>()?;
                // An integer is only its bits, which the next function reads by this type.
                Ok(match call(*sig, &args, *collation, &self.ty)? {
                    Value::Int(value) => datum::with_sign(value as u64, datum::kind(&self.ty)?, &self.ty),
                    other => other,
                })
            }
        }
    }
}

/// The type of an argument, or of the result if `index` is `count`.
fn expected(sig: i32, index: usize, count: usize) -> Option<Kind> {
    use Kind::{Bytes, Decimal, Duration, Int, Real, Time};
    let family = |first: i32| KINDS.get((sig - first) as usize).copied();
    let (argument, result) = match sig {
        100..=169 => (family(sig / 10 * 10)?, Int),
        4001..=4006 => (family(4001)?, Int),
        4101..=4106 => return family(4101),
        4201..=4206 => return family(4201),
        4107..=4112 => return if index == 0 { Some(Int) } else { family(4107) },
        4208..=4213 => {
            return if index.is_multiple_of(2) && index + 1 < count { Some(Int) } else { family(4208) };
        }
        203 | 207 | 210 | 3101..=3104 | 3116 | 3118..=3120 | 3122 | 3125 => (Int, Int),
        3106 | 3113 | 3123 | 3126 => (Real, Int),
        3105 | 3111 | 3124 | 3127 => (Decimal, Int),
        3112 => (Duration, Int),
        3114 => (Bytes, Int),
        3115 | 6017 | 6022 | 6029 => (Time, Int),
        4310 => (if index < 2 { Bytes } else { Int }, Int),
        201 | 205 | 209 | 23 => (Decimal, Decimal),
        2 => (Int, Real),
        4 => (Int, Decimal),
        11 => (Real, Real),
        21 => (Decimal, Real),
        _ => return None,
    };
    Some(if index < count { argument } else { result })
}

pub(super) fn truth(value: &Value) -> Option<bool> {
    match value {
        Value::Null | Value::Bytes(_) => None,
        Value::Int(value) => Some(*value != 0),
        Value::Real(value) => Some(*value != 0.0),
        Value::Decimal(value) => Some(!value.is_zero()),
    }
}

fn call(sig: i32, args: &[Value], collation: Collation, ty: &FieldType) -> Checked<Value> {
    use Value::{Int, Null};
    let flag = |holds: bool| Int(holds.into());
    let order = |index: usize| datum::compare(&args[0], &args[index], collation);
    let any_is = |wanted: bool| args.iter().any(|arg| truth(arg) == Some(wanted));
    Ok(match (sig, args) {
        (160..=165, _) => flag(order(1).is_eq()),
        (3111..=3116, _) => flag(args[0] == Null),
        (3122..=3127, _) => flag(any_is(sig <= 3124)),
        (3101, _) if any_is(false) => flag(false),
        (3102, _) if any_is(true) => flag(true),
        (4001..=4006, _) if args[0] != Null && (1..args.len()).any(|index| order(index).is_eq()) => {
            flag(true)
        }
        (4101..=4106 | 4201..=4206, _) => args.iter().find(|arg| **arg != Null).cloned().unwrap_or(Null),
        (4107..=4112 | 4208..=4213, _) => {
            let chosen = args.chunks(2).find(|branch| branch.len() == 1 || truth(&branch[0]) == Some(true));
            chosen.and_then(<[Value]>::last).cloned().unwrap_or(Null)
        }
        _ if args.contains(&Null) => Null,
        (100..=159, _) => {
            let tests = [Ordering::is_lt, Ordering::is_le, Ordering::is_gt, Ordering::is_ge, Ordering::is_eq];
            flag(tests.get(sig as usize / 10 - 10).map_or(order(1).is_ne(), |test| test(order(1))))
        }
        (3101, _) => flag(true),
        (3102 | 4001..=4006, _) => flag(false),
        (3103, [left, right]) => flag(truth(left) != truth(right)),
        (3104..=3106, _) => flag(any_is(false)),
        (3118, [Int(left), Int(right)]) => Int(left & right),
        (3119, [Int(left), Int(right)]) => Int(left | right),
        (3120, [Int(left), Int(right)]) => Int(left ^ right),
        (203 | 207 | 210, [Int(left), Int(right)]) => {
            let exact = match sig {
                203 => left + right,
                207 => left - right,
                _ => left.saturating_mul(*right),
            };
            require(i64::try_from(exact).is_ok() && !is_unsigned(ty), "integer arithmetic can fail")?;
            Int(exact)
        }
        (201, [Value::Decimal(left), Value::Decimal(right)]) => {
            Value::Decimal(left.checked_add(*right).map_err(text)?)
        }
        (205, [Value::Decimal(left), Value::Decimal(right)]) => {
            Value::Decimal(left.checked_sub(*right).map_err(text)?)
        }
        (209, [Value::Decimal(left), Value::Decimal(right)]) => {
            Value::Decimal(left.checked_mul(*right).map_err(text)?)
        }
        (2, [Int(value)]) if is_unsigned(ty) => Value::Real(*value as u64 as f64),
        (2, [Int(value)]) => Value::Real(*value as f64),
        (11, [value]) => value.clone(),
        (21, [Value::Decimal(value)]) => Value::Real(value.to_string().parse().map_err(text)?),
        (4, [Int(value)]) => fit(Decimal::from_i128(*value, 0), ty)?,
        (23, [Value::Decimal(value)]) => fit(*value, ty)?,
        (6029, [Int(time)]) => Int(datum::date_of(*time as u64)[0].into()),
        (6017, [Int(time)]) => Int(datum::date_of(*time as u64)[1].into()),
        (6022, [Int(time)]) => Int(datum::date_of(*time as u64)[2].into()),
        (4310, [Value::Bytes(target), Value::Bytes(pattern), Int(escape)]) => {
            require(collation.is_bin(), "LIKE under this collation depends on TiKV's release")?;
            let units = |bytes: &[u8]| -> Vec<u32> {
                match collation {
                    Collation::Binary => bytes.iter().map(|byte| u32::from(*byte)).collect(),
                    _ => String::from_utf8_lossy(bytes).chars().map(u32::from).collect(),
                }
            };
            flag(like(&units(target), &units(pattern), *escape as u32))
        }
        _ => return Err(format!("signature {sig} has the wrong number of arguments")),
    })
}

/// A cast that loses anything warns or fails, with TiDB's codes.
fn fit(value: Decimal, ty: &FieldType) -> Checked<Value> {
    let fitted = value.rescale(ty.flen as u8, ty.decimal as u8).map_err(text)?;
    require(fitted == value && !(is_unsigned(ty) && value.is_negative()), "a cast changes its value")?;
    Ok(Value::Decimal(fitted))
}

fn like(target: &[u32], mut pattern: &[u32], escape: u32) -> bool {
    // For each length, whether the pattern so far matches the target's prefix.
    let mut matches = vec![false; target.len() + 1];
    matches[0] = true;
    while let [first, rest @ ..] = pattern {
        let is_escaped = *first == escape && !rest.is_empty();
        let unit = pattern[usize::from(is_escaped)];
        pattern = &rest[usize::from(is_escaped)..];
        if !is_escaped && unit == u32::from('%') {
            (1..matches.len()).for_each(|end| matches[end] |= matches[end - 1]);
            continue;
        }
        let is_any = !is_escaped && unit == u32::from('_');
        (1..matches.len())
            .rev()
            .for_each(|end| matches[end] = matches[end - 1] && (is_any || target[end - 1] == unit));
        matches[0] = false;
    }
    matches[target.len()]
}
