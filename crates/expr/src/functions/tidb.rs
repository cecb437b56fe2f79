//! TiDB's own functions: timestamps of the placement driver, keys, digests of statements.

use tidewater_codec::physical_key::{self, TableKeyKind};
use tidewater_codec::{EncodedKey, Handle, datum};
use tidewater_types::{Collation, Datum, EvalType, FieldType, JsonType, Time};

use super::string::{bytes, int};
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const SESSION: FunctionTraits = FunctionTraits::SESSION;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("tidb_parse_tso", 1, 1, infer_parse_tso, Kernel::Strict(parse_tso)).with(SESSION),
    FunctionDef::new("tidb_parse_tso_logical", 1, 1, infer_logical, Kernel::Strict(parse_tso_logical)),
    FunctionDef::new("tidb_current_tso", 0, 0, |_| Ok(FieldType::int()), Kernel::Row(current_tso))
        .with(SESSION),
    FunctionDef::new("tidb_bounded_staleness", 2, 2, infer_staleness, Kernel::Strict(bounded_staleness))
        .with(SESSION),
    FunctionDef::new("tidb_is_ddl_owner", 0, 0, |_| Ok(FieldType::int()), Kernel::Row(is_ddl_owner))
        .with(SESSION),
    FunctionDef::new("tidb_decode_key", 1, 1, infer_text, Kernel::Strict(decode_key)),
    FunctionDef::new("tidb_decode_base64_key", 1, 1, infer_text, Kernel::Strict(decode_base64_key)),
    // document, NULL of the type of its elements
    FunctionDef::new("json_sum_crc32", 2, 2, infer_sum, Kernel::Row(json_sum_crc32)),
    FunctionDef::new("tidb_encode_sql_digest", 1, 1, infer_text, Kernel::Strict(digest)).with(SESSION),
    FunctionDef::new("statement_digest", 1, 1, infer_text, Kernel::Strict(digest)).with(SESSION),
    FunctionDef::new("statement_digest_text", 1, 1, infer_text, Kernel::Strict(digest_text)).with(SESSION),
];

/// Bits of a timestamp that count within a millisecond.
const LOGICAL_BITS: u32 = 18;

fn infer_text(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    i.collation = i.ctx.collation();
    Ok(i.text(-1))
}

fn infer_parse_tso(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    Ok(FieldType::datetime(6))
}

fn infer_logical(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    Ok(FieldType::int())
}

fn parse_tso(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let ts = int(&args[0]);
    if ts <= 0 {
        return Ok(Datum::Null);
    }
    Ok(Datum::Time(call.eval.time_zone().local_time((ts >> LOGICAL_BITS) * 1000)))
}

fn parse_tso_logical(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let ts = int(&args[0]);
    Ok(if ts <= 0 { Datum::Null } else { Datum::Int(ts & ((1 << LOGICAL_BITS) - 1)) })
}

fn current_tso(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Int(call.eval.services().map_or(0, |services| services.start_ts() as i64)))
}

fn infer_staleness(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::DateTime);
    Ok(FieldType::datetime(3))
}

/// The latest time between two at which a read waits for nothing. Leaders of regions serve every time that is over, so
/// that is the later one, unless it is still to come.
fn bounded_staleness(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (Datum::Time(from), Datum::Time(to)) = (&args[0], &args[1]) else { return Ok(Datum::Null) };
    if !from.is_calendar_date() || !to.is_calendar_date() || from.packed() > to.packed() {
        return Ok(Datum::Null);
    }
    let now = call.eval.time_zone().local_time(call.eval.now_micros());
    let latest = |a: Time, b: Time| if a.packed() > b.packed() { a } else { b };
    let earliest = |a: Time, b: Time| if a.packed() < b.packed() { a } else { b };
    Ok(Datum::Time(latest(*from, earliest(*to, now))))
}

fn is_ddl_owner(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let owner = call.eval.services().is_some_and(|services| services.runs_schema_changes());
    Ok(Datum::Int(i64::from(owner)))
}

fn digest(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(normalized(call, &args[0]).map_or(Datum::Null, |(_, digest)| Datum::Bytes(digest.into_bytes())))
}

fn digest_text(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(normalized(call, &args[0]).map_or(Datum::Null, |(text, _)| Datum::Bytes(text.into_bytes())))
}

fn normalized(call: &CallContext<'_>, statement: &Datum) -> Option<(String, String)> {
    let services = call.eval.services()?;
    Some(services.normalize(&String::from_utf8_lossy(bytes(statement))))
}

/// A key in hexadecimal, as regions and locks show it, as a JSON text; one that is none of a table stays as it is.
fn decode_key(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let text = bytes(&args[0]);
    let decoded = hex::decode(text).ok().and_then(|key| {
        // Keys of regions and locks are in the form that keeps their order; some tools show the bare key.
        let raw = EncodedKey::from_encoded(key.clone()).decode().map(|key| key.into_bytes());
        describe(&raw.unwrap_or(key))
    });
    Ok(Datum::Bytes(match decoded {
        Some(description) => description.into_bytes(),
        None => {
            call.eval.warn(1105, format!("invalid key: {}", String::from_utf8_lossy(text).to_uppercase()));
            text.to_vec()
        }
    }))
}

/// As [`decode_key`], for the form in which logs have keys.
fn decode_base64_key(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    use base64::Engine;
    let text = bytes(&args[0]);
    match base64::engine::general_purpose::STANDARD.decode(text) {
        Ok(key) => decode_key(call, &[Datum::Bytes(hex::encode(key).into_bytes())]),
        Err(_) => {
            call.eval.warn(1105, format!("invalid key: {}", String::from_utf8_lossy(text)));
            Ok(args[0].clone())
        }
    }
}

fn infer_sum(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Json);
    Ok(FieldType::int())
}

/// The sum of the checksums of an array's elements, each as a text of the type: what an index over them holds, in any
/// order.
fn json_sum_crc32(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Datum::Json(document) = &args[0] else { return Ok(Datum::Null) };
    if document.as_ref().json_type() != JsonType::Array {
        return Err(ExprError::JsonType { position: 1, function: "JSON_SUM_CRC32" });
    }
    let to = call.arg_type(1);
    let mut sum = 0i64;
    for element in document.as_ref().elements() {
        let (value, from) = match element.as_str() {
            Some(text) => (Datum::Bytes(text.as_bytes().to_vec()), FieldType::string()),
            None => (Datum::Json(element.to_json()), FieldType::json()),
        };
        let value = crate::cast::cast_datum(&value, &from, &to, call.eval)?;
        let text = crate::display::datum_text(&value, &to);
        sum = sum.wrapping_add(i64::from(crc32fast::hash(text.as_bytes())));
    }
    Ok(Datum::Int(sum))
}

fn describe(key: &[u8]) -> Option<String> {
    let (table, kind) = physical_key::decode_table_key(key).ok()?;
    let table = table.0;
    Some(match kind {
        TableKeyKind::Row { handle } => match physical_key::decode_handle(handle).ok()? {
            Handle::Int(handle) => format!(r#"{{"_tidb_rowid":{handle},"table_id":"{table}"}}"#),
            Handle::Common(handle) => {
                format!(r#"{{"handle":"{{{}}}","table_id":{table}}}"#, values(&handle)?.join(", "))
            }
        },
        TableKeyKind::Index { index, values: entry } => {
            format!(
                r#"{{"index_id":{},"index_vals":"{}","table_id":{table}}}"#,
                index.0,
                values(entry)?.join(", ")
            )
        }
    })
}

/// The values of a key, whose types only the schema knows: the encoding tells numbers from bytes.
fn values(mut entry: &[u8]) -> Option<Vec<String>> {
    let mut values = Vec::new();
    while !entry.is_empty() {
        let value = datum::skip_key_datum(&mut entry).ok()?;
        let field_type = match *value.first()? {
            datum::INT_FLAG => FieldType::int(),
            datum::UINT_FLAG => FieldType::uint(),
            datum::FLOAT_FLAG => FieldType::double(),
            datum::DECIMAL_FLAG => FieldType::decimal(65, 30),
            datum::DURATION_FLAG => FieldType::duration(6),
            _ => FieldType::varchar(-1).with_collation(Collation::Binary),
        };
        let decoded = datum::decode_key_datum(&mut &value[..], &field_type).ok()?;
        let text = crate::display::datum_text(&decoded, &field_type);
        values.push(text.replace('\\', "\\\\").replace('"', "\\\""));
    }
    Some(values)
}
