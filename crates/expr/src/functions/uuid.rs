//! UUIDs: making, reading, and storing them.

use std::sync::atomic::{AtomicU64, Ordering};

use tidewater_types::{Collation, Datum, Decimal, EvalType, FieldType};
use uuid::Uuid;

use super::string::bytes;
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const VOLATILE: FunctionTraits = FunctionTraits::VOLATILE;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("uuid", 0, 0, infer_made, Kernel::Row(version_1)).with(VOLATILE),
    FunctionDef::new("uuid_v4", 0, 0, infer_made, Kernel::Row(version_4)).with(VOLATILE),
    FunctionDef::new("uuid_v7", 0, 0, infer_made, Kernel::Row(version_7)).with(VOLATILE),
    FunctionDef::new("uuid_short", 0, 0, |_| Ok(FieldType::uint().not_null()), Kernel::Row(short))
        .with(VOLATILE),
    FunctionDef::new("is_uuid", 1, 1, infer_test, Kernel::Strict(is_uuid)),
    FunctionDef::new("uuid_to_bin", 1, 2, infer_to_bin, Kernel::Row(to_bin)),
    FunctionDef::new("bin_to_uuid", 1, 2, infer_from_bin, Kernel::Row(from_bin)),
    FunctionDef::new("uuid_version", 1, 1, infer_version, Kernel::Strict(version)),
    FunctionDef::new("uuid_timestamp", 1, 1, infer_timestamp, Kernel::Strict(timestamp)),
];

/// Ticks of 100 ns between the calendar reform of 1582, from which UUIDs count, and 1970.
const REFORM_TO_EPOCH: u64 = 0x01b2_1dd2_1381_4000;

fn infer_made(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.collation = i.ctx.collation();
    Ok(i.text(36).not_null())
}

fn text(uuid: Uuid) -> Datum {
    Datum::Bytes(uuid.hyphenated().to_string().into_bytes())
}

/// The time, then what is random where MySQL has the network card's address.
fn version_1(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let random = call.eval.random().next_u64();
    let ticks = (call.eval.now_micros().max(0) as u64) * 10 + random % 10 + REFORM_TO_EPOCH;
    let sequence = call.eval.random().next_u64();
    let mut bytes = [0u8; 16];
    bytes[..4].copy_from_slice(&(ticks as u32).to_be_bytes());
    bytes[4..6].copy_from_slice(&((ticks >> 32) as u16).to_be_bytes());
    bytes[6..8].copy_from_slice(&((ticks >> 48) as u16 & 0x0fff | 0x1000).to_be_bytes());
    bytes[8..].copy_from_slice(&(sequence & 0x3fff_ffff_ffff_ffff | 0x8000_0000_0000_0000).to_be_bytes());
    // A node address made up carries the multicast bit.
    bytes[10] |= 1;
    Ok(text(Uuid::from_bytes(bytes)))
}

fn random_bits(call: &CallContext<'_>) -> u128 {
    u128::from(call.eval.random().next_u64()) << 64 | u128::from(call.eval.random().next_u64())
}

/// Version and variant put over 128 bits, as RFC 9562 has them.
fn marked(bits: u128, version: u128) -> Uuid {
    const MARKS: u128 = 0xf << 76 | 0b11 << 62;
    Uuid::from_u128(bits & !MARKS | version << 76 | 0b10 << 62)
}

fn version_4(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(text(marked(random_bits(call), 4)))
}

/// Milliseconds first, so that later ones sort behind earlier ones.
fn version_7(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let millis = (call.eval.now_micros().max(0) / 1000) as u128;
    Ok(text(marked(millis << 80 | random_bits(call) >> 48, 7)))
}

/// A counter that starts at the time of its first use, prefixed with the node's number.
fn short(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    // One counter serves the whole process, including column defaults evaluated without a session.
    static COUNT: AtomicU64 = AtomicU64::new(0);
    static START_MICROS: std::sync::OnceLock<u64> = std::sync::OnceLock::new();
    let start_micros = *START_MICROS.get_or_init(|| call.eval.clock().now_micros().max(0) as u64);
    let node = call.eval.services().map_or(0, |services| services.node_number());
    Ok(Datum::UInt(first_short(node, start_micros) + COUNT.fetch_add(1, Ordering::Relaxed)))
}

/// Microseconds fit in 52 bits. A cluster node gets a new number at each start. A standalone server keeps its number,
/// so it has 56 bits: as in MySQL, values stay unique across a restart unless it averaged 16 million per second.
fn first_short(node: u16, start_micros: u64) -> u64 {
    match node {
        0 => (1 << 56) + (start_micros << 4),
        _ => (2 << 56) + (u64::from(node) << 52) + start_micros,
    }
}

/// Plain, with hyphens, or with hyphens in braces.
fn parse(datum: &Datum) -> Option<Uuid> {
    let text = std::str::from_utf8(bytes(datum)).ok()?;
    if text.starts_with("urn:") { None } else { Uuid::try_parse(text).ok() }
}

fn wrong(call: &CallContext<'_>, datum: &Datum) -> ExprError {
    ExprError::IncorrectArgument {
        value: String::from_utf8_lossy(bytes(datum)).into_owned(),
        function: call.call.function.name,
    }
}

fn infer_test(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(crate::infer::boolean_type(false))
}

fn is_uuid(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Int(i64::from(parse(&args[0]).is_some())))
}

fn infer_to_bin(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::String, EvalType::Int]);
    i.collation = Collation::Binary;
    Ok(FieldType { length: 16, ..FieldType::binary_string() })
}

/// Whether the halves of the time change places, so that the part that changes slowly comes first in an index.
fn swapped(args: &[Datum]) -> bool {
    matches!(args.get(1), Some(Datum::Int(flag)) if *flag != 0)
}

fn to_bin(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    if args[0].is_null() {
        return Ok(Datum::Null);
    }
    let uuid = parse(&args[0]).ok_or_else(|| wrong(call, &args[0]))?;
    let b = *uuid.as_bytes();
    Ok(Datum::Bytes(if swapped(args) { [&b[6..8], &b[4..6], &b[..4], &b[8..]].concat() } else { b.to_vec() }))
}

fn infer_from_bin(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::String, EvalType::Int]);
    i.collation = i.ctx.collation();
    Ok(i.text(36))
}

fn from_bin(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    if args[0].is_null() {
        return Ok(Datum::Null);
    }
    let Ok(mut b) = <[u8; 16]>::try_from(bytes(&args[0])) else { return Err(wrong(call, &args[0])) };
    if swapped(args) {
        b = std::array::from_fn(|at| match at {
            0..4 => b[at + 4],
            4..6 => b[at - 2],
            6..8 => b[at - 6],
            _ => b[at],
        });
    }
    Ok(text(Uuid::from_bytes(b)))
}

fn infer_version(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(FieldType { length: 10, ..FieldType::int() })
}

fn version(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let uuid = parse(&args[0]).ok_or_else(|| wrong(call, &args[0]))?;
    Ok(Datum::Int(uuid.get_version_num() as i64))
}

fn infer_timestamp(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(FieldType::decimal(18, 6))
}

/// Seconds since 1970. Versions without a time give NULL.
fn timestamp(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let uuid = parse(&args[0]).ok_or_else(|| wrong(call, &args[0]))?;
    let bits = uuid.as_u128();
    let since_reform = |ticks: u128| (ticks as i64 - REFORM_TO_EPOCH as i64).div_euclid(10);
    let micros = match uuid.get_version_num() {
        1 => since_reform((bits >> 64 & 0xfff) << 48 | (bits >> 80 & 0xffff) << 32 | bits >> 96),
        6 => since_reform((bits >> 80) << 12 | bits >> 64 & 0xfff),
        7 => (bits >> 80) as i64 * 1000,
        _ => return Ok(Datum::Null),
    };
    Ok(Datum::Decimal(Decimal::from_i128(i128::from(micros), 6)))
}
