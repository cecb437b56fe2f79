//! Sets of transaction ids as MySQL's replication writes them: GTID_SUBSET, GTID_SUBTRACT.

use std::collections::BTreeMap;

use tidewater_types::{Datum, ErrorCode, EvalType, FieldType};
use uuid::Uuid;

use super::string::bytes;
use crate::error::ExprError;
use crate::infer::boolean_type;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("gtid_subset", 2, 2, infer_subset, Kernel::Strict(subset)),
    FunctionDef::new("gtid_subtract", 2, 2, infer_subtract, Kernel::Strict(subtract)),
];

/// For each server the numbers of its transactions, as ranges that do not touch; both ends belong to them.
type GtidSet = BTreeMap<Uuid, Vec<(u64, u64)>>;

fn infer_subset(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::String);
    Ok(boolean_type(false))
}

fn infer_subtract(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::String);
    // Splitting an interval makes the text longer.
    Ok(i.text(-1))
}

/// `uuid:1-5:7, uuid:3`.
fn parse(datum: &Datum) -> Result<GtidSet, ExprError> {
    let text = String::from_utf8_lossy(bytes(datum));
    let malformed = || ExprError::refused(ErrorCode::MalformedGtidSetSpecification, &[&text]);
    let mut set = GtidSet::new();
    for server in text.split(',').map(str::trim).filter(|server| !server.is_empty()) {
        let mut parts = server.split(':').map(str::trim);
        let uuid = parts.next().and_then(|uuid| Uuid::try_parse(uuid).ok()).ok_or_else(malformed)?;
        let ranges = set.entry(uuid).or_default();
        for range in parts {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let number = |text: &str| text.trim().parse::<u64>().ok().filter(|number| *number > 0);
            let (first, last) = number(first).zip(number(last)).ok_or_else(malformed)?;
            if first <= last {
                ranges.push((first, last));
            }
        }
    }
    for ranges in set.values_mut() {
        ranges.sort_unstable();
        let mut joined: Vec<(u64, u64)> = Vec::with_capacity(ranges.len());
        for &(first, last) in ranges.iter() {
            match joined.last_mut() {
                Some(before) if first <= before.1.saturating_add(1) => before.1 = before.1.max(last),
                _ => joined.push((first, last)),
            }
        }
        *ranges = joined;
    }
    set.retain(|_, ranges| !ranges.is_empty());
    Ok(set)
}

/// What is in the first set and not in the second.
fn difference(set: GtidSet, without: &GtidSet) -> GtidSet {
    let mut rest = GtidSet::new();
    for (uuid, ranges) in set {
        let removed = without.get(&uuid).map_or(&[][..], Vec::as_slice);
        let mut kept = Vec::new();
        for (mut first, last) in ranges {
            for &(from, to) in removed {
                if to < first {
                    continue;
                }
                if from > last || first > last {
                    break;
                }
                if from > first {
                    kept.push((first, from - 1));
                }
                first = to.saturating_add(1);
            }
            if first <= last {
                kept.push((first, last));
            }
        }
        if !kept.is_empty() {
            rest.insert(uuid, kept);
        }
    }
    rest
}

fn subset(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Int(i64::from(difference(parse(&args[0])?, &parse(&args[1])?).is_empty())))
}

fn subtract(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let rest = difference(parse(&args[0])?, &parse(&args[1])?);
    let range = |(first, last): &(u64, u64)| {
        if first == last { format!(":{first}") } else { format!(":{first}-{last}") }
    };
    let servers =
        rest.iter().map(|(uuid, ranges)| format!("{uuid}{}", ranges.iter().map(range).collect::<String>()));
    Ok(Datum::Bytes(servers.collect::<Vec<_>>().join(",\n").into_bytes()))
}
