//! Bit operations on binary strings of any length, such as `INET6_ATON(address) & INET6_ATON(mask)`.

use tidewater_types::{Collation, Datum, ErrorDefinition, EvalType, FieldType};

use super::string::{bytes, int};
use crate::error::ExprError;
use crate::expr::Expr;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const UNEQUAL_LENGTHS: ErrorDefinition =
    ErrorDefinition::new(3513, b"HY000", "Binary operands of bitwise operators must be of equal length");

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // name of the operation, operands
    FunctionDef::new("bitwise_bytes", 2, 3, infer, Kernel::Strict(evaluate)),
];

/// Whether a call operates on bytes. Hexadecimal literals alone are taken as numbers.
pub(super) fn applies(name: &str, args: &[Expr]) -> bool {
    let operands = match (name, args.len()) {
        ("bitand" | "bitor" | "bitxor", 2) | ("bitneg" | "bit_count", 1) => args,
        ("leftshift" | "rightshift", 2) => &args[..1],
        _ => return false,
    };
    are_bit_strings(operands)
}

/// Whether a bit operation on these operands yields a binary string.
pub(crate) fn are_bit_strings(operands: &[Expr]) -> bool {
    operands.iter().all(|arg| arg.field_type_ref().is_binary_string())
        && operands.iter().any(|arg| !arg.field_type_ref().is_unsigned())
}

fn infer(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    match i.literal(0).map(bytes) {
        Some(b"bit_count") => return Ok(FieldType::int()),
        Some(b"leftshift" | b"rightshift") => i.cast(2, EvalType::Int),
        Some(_) => {}
        None => return Err(ExprError::WrongArguments { function: i.name.to_owned() }),
    }
    i.collation = Collation::Binary;
    Ok(i.text(i.arg(1).length))
}

fn evaluate(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (left, right) = (bytes(&args[1]), &args[args.len() - 1]);
    let pairwise = |op: fn(u8, u8) -> u8| match bytes(right) {
        right if right.len() == left.len() => {
            Ok(left.iter().zip(right).map(|(a, b)| op(*a, *b)).collect::<Vec<u8>>())
        }
        _ => Err(ExprError::defined(UNEQUAL_LENGTHS, &[])),
    };
    // The count is unsigned, so a negative one shifts everything out.
    let count = if int(right) < 0 { i64::MAX } else { int(right) };
    Ok(Datum::Bytes(match bytes(&args[0]) {
        b"bit_count" => return Ok(Datum::Int(left.iter().map(|byte| i64::from(byte.count_ones())).sum())),
        b"bitand" => pairwise(|a, b| a & b)?,
        b"bitor" => pairwise(|a, b| a | b)?,
        b"bitxor" => pairwise(|a, b| a ^ b)?,
        b"bitneg" => left.iter().map(|byte| !byte).collect(),
        b"leftshift" => shift_left(left, count),
        b"rightshift" => shift_left(left, -count),
        _ => return Err(ExprError::Malformed { what: "bit operation" }),
    }))
}

fn shift_left(value: &[u8], bits: i64) -> Vec<u8> {
    let byte = |at: i64| usize::try_from(at).ok().and_then(|at| value.get(at)).copied().unwrap_or(0);
    let shifted =
        |at: i64| (u16::from_be_bytes([byte(at), byte(at + 1)]) << bits.rem_euclid(8)).to_be_bytes()[0];
    (bits.div_euclid(8)..).take(value.len()).map(shifted).collect()
}
