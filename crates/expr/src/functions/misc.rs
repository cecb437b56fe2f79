//! User variables, SLEEP, BENCHMARK, network addresses, and what fits nowhere else.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tidewater_chunk::{Chunk, ColumnBuilder};
use tidewater_types::{Datum, EvalType, FieldType, MAX_PRECISION, TypeCode};

use super::ip_address;
use super::string::counts_bytes;
use crate::Value;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::pieces::ColumnSize;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const VOLATILE: FunctionTraits = FunctionTraits::VOLATILE;
const WAITS: FunctionTraits = VOLATILE.union(FunctionTraits::WAITS);

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // The variable's name is a literal.
    FunctionDef::new("getvar", 1, 1, infer_getvar, Kernel::Row(getvar)).with(VOLATILE),
    FunctionDef::new("setvar", 2, 2, infer_setvar, Kernel::Lazy(setvar)).with(VOLATILE),
    FunctionDef::new("sleep", 1, 1, infer_sleep, Kernel::Row(sleep)).with(WAITS),
    FunctionDef::new("benchmark", 2, 2, infer_benchmark, Kernel::Row(benchmark)).with(WAITS),
    FunctionDef::new("any_value", 1, 1, |i| Ok(i.arg(0).clone()), Kernel::Vector(|_, a| Ok(a[0].clone()))),
    FunctionDef::new("values", 1, 1, |i| Ok(i.arg(0).clone()), Kernel::Vector(|_, a| Ok(a[0].clone()))),
    FunctionDef::new("inet_aton", 1, 1, infer_aton, Kernel::Strict(inet_aton)),
    FunctionDef::new("inet_ntoa", 1, 1, infer_ntoa, Kernel::Strict(inet_ntoa)),
    FunctionDef::new("inet6_aton", 1, 1, infer_aton6, Kernel::Strict(inet6_aton)),
    FunctionDef::new("inet6_ntoa", 1, 1, infer_ntoa6, Kernel::Strict(inet6_ntoa)),
    FunctionDef::new(
        "is_ipv4",
        1,
        1,
        infer_text_test,
        Kernel::Strict(|_, a| test(a, |t| ip_address::parse_v4(t).is_some())),
    ),
    FunctionDef::new(
        "is_ipv6",
        1,
        1,
        infer_text_test,
        Kernel::Strict(|_, a| test(a, |t| ip_address::parse_v6(t).is_some())),
    ),
    FunctionDef::new(
        "is_ipv4_compat",
        1,
        1,
        infer_text_test,
        Kernel::Strict(|_, a| {
            Ok(address_test(a, |s| s[..6].iter().all(|p| *p == 0) && (s[6], s[7]) > (0, 1)))
        }),
    ),
    FunctionDef::new(
        "is_ipv4_mapped",
        1,
        1,
        infer_text_test,
        Kernel::Strict(|_, a| Ok(address_test(a, |s| s[..5].iter().all(|p| *p == 0) && s[5] == 0xffff))),
    ),
    FunctionDef::new("name_const", 2, 2, infer_name_const, Kernel::Row(|_, a| Ok(a[1].clone()))),
];

/// Name and value are literals, the value perhaps with a sign or a collation.
fn infer_name_const(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    match &i.args[..] {
        [Expr::Literal { .. }, Expr::Literal { .. }] => Ok(i.arg(1).clone()),
        [Expr::Literal { .. }, Expr::Function(call)]
            if call.function.name == "collate" && matches!(call.args[0], Expr::Literal { .. }) =>
        {
            Ok(i.arg(1).clone())
        }
        _ => Err(ExprError::WrongArguments { function: "NAME_CONST".to_owned() }),
    }
}

pub(crate) fn variable_name(args: &[Expr]) -> Option<String> {
    match args.first() {
        Some(Expr::Literal { value: Datum::Bytes(name), .. }) => {
            Some(String::from_utf8_lossy(name).to_lowercase())
        }
        _ => None,
    }
}

/// A variable has the type of what it holds when the statement is planned; an unset one is a NULL text. Its length does
/// not count: the statement may assign longer values.
fn infer_getvar(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let name =
        variable_name(&i.args).ok_or_else(|| ExprError::WrongArguments { function: i.name.to_owned() })?;
    let field_type = i.ctx.user_variable_type(&name);
    // The statement itself may give it a value, or take it away.
    let field_type = field_type.filter(|field_type| field_type.code != TypeCode::Null);
    let mut field_type = field_type.unwrap_or_else(|| FieldType::string().with_collation(i.ctx.collation()));
    if field_type.is_vector() {
        field_type = FieldType::vector(None);
    } else if field_type.code == TypeCode::Json {
        field_type = FieldType::string().with_collation(tidewater_types::Collation::Utf8mb4Bin);
    } else if field_type.has_charset() {
        field_type = FieldType::string().with_collation(field_type.collation);
    } else if field_type.eval_type() == EvalType::Real {
        field_type = FieldType::double();
    } else if field_type.code == TypeCode::Bit {
        field_type = FieldType::uint();
    } else if field_type.code == TypeCode::Year {
        // Unlike a YEAR, the number does not equal its last two digits. Arithmetic on years is signed.
        field_type = FieldType::int();
    } else if field_type.is_integer() && field_type.code != TypeCode::LongLong {
        // The statement may assign a larger number, and a binary row has only the bytes of the declared type.
        field_type = if field_type.is_unsigned() { FieldType::uint() } else { FieldType::int() };
    } else if field_type.code == TypeCode::NewDecimal {
        field_type.length = i32::from(MAX_PRECISION);
    }
    i.collation = field_type.collation;
    i.coercibility = crate::collate::Coercibility::Implicit;
    field_type.flags.remove(tidewater_types::TypeFlags::NOT_NULL | tidewater_types::TypeFlags::ZEROFILL);
    Ok(field_type)
}

fn getvar(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let name = variable_name(&call.call.args).unwrap_or_default();
    let held = call.eval.user_vars().lock().get(&name).cloned();
    match held {
        None => Ok(Datum::Null),
        // An assignment of this statement may have changed the type.
        Some((value, field_type)) => {
            crate::cast::cast_datum(&value, &field_type, call.field_type(), call.eval)
        }
    }
}

fn infer_setvar(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    variable_name(&i.args).ok_or_else(|| ExprError::WrongArguments { function: i.name.to_owned() })?;
    // A variable holds these as integers, not as bytes or as four digits.
    if matches!(i.arg(1).code, TypeCode::Bit | TypeCode::Year) {
        i.cast_as(1, FieldType::uint());
    }
    Ok(i.arg(1).clone())
}

/// Row by row: the value may read what the row before has assigned.
fn setvar(call: &CallContext<'_>, chunk: &Chunk) -> Result<Value, ExprError> {
    let (name, arg) = (variable_name(&call.call.args).unwrap_or_default(), &call.call.args[1]);
    let before = (call.rows > 1).then(|| call.eval.user_vars().lock().get(&name).cloned()).flatten();
    let (mut builder, mut size) =
        (ColumnBuilder::new(call.field_type(), call.rows), ColumnSize::new(call.rows));
    for row in 0..call.rows {
        call.eval.check_killed()?;
        let value =
            arg.operand_value(call.eval, &chunk.slice(row, 1))?.without_mask().datum(0, arg.field_type_ref());
        let mut variables = call.eval.user_vars().lock();
        if let Err(error) = size.add(&value) {
            // These rows come again, in smaller pieces.
            variables.insert(name, before.unwrap_or((Datum::Null, call.field_type().clone())));
            return Err(error);
        }
        builder.append(&value);
        variables.insert(name.clone(), (value, call.field_type().clone()));
    }
    Ok(Value::Array(builder.finish()))
}

fn infer_sleep(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Real);
    Ok(FieldType::int().not_null())
}

/// In slices, so that KILL gets through; 1 when it did.
fn sleep(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    const SLICE: Duration = Duration::from_millis(20);
    let seconds = match args[0] {
        Datum::Double(seconds) if seconds >= 0.0 => seconds.min(31_536_000.0),
        _ if call.eval.ignore_errors || !call.eval.sql_mode().is_strict() => {
            call.eval.warn(1210, "Incorrect arguments to sleep".to_owned());
            return Ok(Datum::Int(0));
        }
        _ => return Err(ExprError::WrongArguments { function: "sleep".to_owned() }),
    };
    let Some(sleeper) = call.eval.sleeper() else { return Ok(Datum::Int(0)) };
    let mut left = Duration::from_secs_f64(seconds);
    while !left.is_zero() {
        if call.eval.check_killed().is_err() {
            return Ok(Datum::Int(1));
        }
        let slice = left.min(SLICE);
        sleeper.sleep(slice);
        left -= slice;
    }
    Ok(Datum::Int(0))
}

fn infer_benchmark(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    Ok(FieldType::int())
}

/// The expression was evaluated once as our argument; the other times are done here.
fn benchmark(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Datum::Int(count) = args[0] else { return Ok(Datum::Null) };
    if count < 0 {
        return call.eval.unreadable("count", &count.to_string(), "benchmark");
    }
    let expr = &call.call.args[1];
    if expr.is_constant() || !matches!(expr, Expr::Column(_)) {
        for round in 1..count {
            if round % 1024 == 0 {
                call.eval.check_killed()?;
            }
            let _ = expr.eval_datum(call.eval)?;
        }
    }
    Ok(Datum::Int(0))
}

fn as_text(datum: &Datum) -> Option<&str> {
    match datum {
        Datum::Bytes(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

fn infer_text_test(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(crate::infer::boolean_type(false))
}

fn test(args: &[Datum], of: impl Fn(&str) -> bool) -> Result<Datum, ExprError> {
    Ok(Datum::Int(i64::from(as_text(&args[0]).is_some_and(of))))
}

fn infer_aton(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(FieldType::uint())
}

/// Short forms fill with zeros in the middle: '127.1' is 127.0.0.1.
fn inet_aton(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let text = as_text(&args[0]).unwrap_or_default();
    // A part may be empty, except for the last.
    let octet = |part: &str| {
        part.chars().try_fold(0, |sum, digit| {
            Some(sum * 10 + u64::from(digit.to_digit(10)?)).filter(|sum| *sum < 256)
        })
    };
    let is_complete = text.ends_with(|last: char| last.is_ascii_digit());
    let parts = text.split('.').map(octet).collect::<Option<Vec<u64>>>().filter(|_| is_complete);
    let address = match parts.as_deref() {
        Some([a]) => *a,
        Some([a, b]) => a << 24 | b,
        Some([a, b, c]) => a << 24 | b << 16 | c,
        Some([a, b, c, d]) => a << 24 | b << 16 | c << 8 | d,
        _ => return call.eval.unreadable("string", text, "inet_aton"),
    };
    Ok(Datum::UInt(address))
}

fn infer_ntoa(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    i.collation = i.ctx.collation();
    Ok(i.text(15))
}

fn inet_ntoa(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let number = match args[0] {
        Datum::Int(number) => i128::from(number),
        Datum::UInt(number) => i128::from(number),
        _ => return Ok(Datum::Null),
    };
    match u32::try_from(number) {
        Ok(address) => Ok(Datum::Bytes(Ipv4Addr::from(address).to_string().into_bytes())),
        Err(_) => call.eval.unreadable("integer", &number.to_string(), "inet_ntoa"),
    }
}

fn infer_aton6(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    i.collation = tidewater_types::Collation::Binary;
    Ok(FieldType { length: 16, ..FieldType::binary_string() })
}

fn inet6_aton(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let text = as_text(&args[0]).unwrap_or_default();
    if let Some(v4) = ip_address::parse_v4(text) {
        return Ok(Datum::Bytes(v4.octets().to_vec()));
    }
    if let Some(v6) = ip_address::parse_v6(text) {
        return Ok(Datum::Bytes(v6.octets().to_vec()));
    }
    call.eval.unreadable("string", text, "inet6_aton")
}

fn infer_ntoa6(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    i.collation = i.ctx.collation();
    Ok(i.text(39))
}

fn inet6_ntoa(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Datum::Bytes(bytes) = &args[0] else { return Ok(Datum::Null) };
    match ip_address::to_text(bytes).filter(|_| counts_bytes(call, 0)) {
        Some(text) => Ok(Datum::Bytes(text.into_bytes())),
        None => call.eval.unreadable("string", &String::from_utf8_lossy(bytes), "inet6_ntoa"),
    }
}

fn address_test(args: &[Datum], of: impl Fn([u16; 8]) -> bool) -> Datum {
    let octets = match &args[0] {
        Datum::Bytes(bytes) => <[u8; 16]>::try_from(bytes.as_slice()).ok(),
        _ => None,
    };
    Datum::Int(i64::from(octets.is_some_and(|o| of(Ipv6Addr::from(o).segments()))))
}
