//! Where a TIMESTAMP is an instant, and where it becomes a local time.
//!
//! A value of the hour that is repeated when clocks are set back carries a mark (`tidewater_types::internal`). Rows,
//! keys and groups keep it. Functions and operators see the local time, as in MySQL, except those named in
//! [`takes_instants`].

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use arrow::datatypes::UInt64Type;
use tidewater_types::internal::{SECOND_PASS_BIT, local_part, order_key, passes, timestamp_at};
use tidewater_types::{Datum, FieldType, Time, TimeZone, TypeCode};

use crate::aggregate::{AggregateCall, AggregateFunction, Aggregator};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall};
use crate::value::Value;

/// A flag of fragments: the SQL node tells the two passes of a repeated local time apart. Releases up to 0.1.1, and
/// clients of TiKV, do not.
pub const FLAG_MARKS_PASSES: u64 = 1 << 47;

/// Whether a call needs the instants of its TIMESTAMP arguments.
pub(crate) fn takes_instants(call: &FunctionCall) -> bool {
    match call.function.name {
        "unix_timestamp" | "timestamp_at_utc" => true,
        "cast" | "column_value" => call.field_type.code == TypeCode::Timestamp,
        _ => false,
    }
}

/// Whether a value may have the mark. A constant that was sent to a store has lost its exact type.
#[inline]
pub(crate) fn may_be_marked(value: &Value, field_type: &FieldType) -> bool {
    field_type.code == TypeCode::Timestamp || matches!(value, Value::Constant(Datum::Time(_)))
}

/// Converts TIMESTAMP values to local times.
pub(crate) fn to_local(value: Value) -> Value {
    match value {
        Value::Constant(datum) => Value::Constant(local_datum(datum)),
        Value::Array(array) => Value::Array(local_array(array)),
        other => other,
    }
}

pub(crate) fn local_datum(datum: Datum) -> Datum {
    if let Datum::Time(time) = datum { Datum::Time(local_part(time)) } else { datum }
}

fn local_array(array: ArrayRef) -> ArrayRef {
    match array.as_primitive_opt::<UInt64Type>() {
        Some(times) if times.values().iter().fold(0, |bits, time| bits | time) & SECOND_PASS_BIT != 0 => {
            Arc::new(times.unary::<_, UInt64Type>(|time| time & !SECOND_PASS_BIT))
        }
        _ => array,
    }
}

/// Returns what `DEFAULT CURRENT_TIMESTAMP` stores in a column. Unlike the result of NOW(), it is an instant.
pub fn current_timestamp(ctx: &EvalContext, column: &FieldType) -> Time {
    let now = timestamp_at(ctx.time_zone(), ctx.now_micros()).truncate(column.fsp());
    if column.code == TypeCode::Timestamp { now } else { local_part(now) }
}

/// Whether values of this type sort differently as instants than as local times.
pub fn sorts_by_instant(field_type: &FieldType, zone: &TimeZone) -> bool {
    field_type.code == TypeCode::Timestamp && !zone.has_one_offset()
}

/// Replaces TIMESTAMP values by numbers that sort as their instants do.
pub fn order_keys(times: &ArrayRef, zone: &TimeZone) -> ArrayRef {
    map_times(times, |time| order_key(zone, time))
}

/// Turns local times into TIMESTAMP values. Where one occurs twice, it gets the offset from UTC of its reference.
pub fn in_pass_of(times: &ArrayRef, references: &ArrayRef, zone: &TimeZone) -> ArrayRef {
    let (Some(local), Some(references)) =
        (times.as_primitive_opt::<UInt64Type>(), references.as_primitive_opt::<UInt64Type>())
    else {
        return Arc::clone(times);
    };
    let offset = |time: Time| Some(zone.offset_seconds(zone.utc_micros(time).ok()?));
    let second_pass = |time: u64, reference: u64| {
        let second = passes(zone, Time::from_packed(time)?)?.second;
        (offset(second) == offset(Time::from_packed(reference)?)).then_some(second.packed())
    };
    let pairs = local.values().iter().zip(references.values());
    let values = pairs.map(|(time, reference)| second_pass(*time, *reference).unwrap_or(*time));
    Arc::new(UInt64Array::new(values.collect(), local.nulls().cloned()))
}

fn map_times(array: &ArrayRef, map: impl Fn(Time) -> u64) -> ArrayRef {
    let Some(times) = array.as_primitive_opt::<UInt64Type>() else { return Arc::clone(array) };
    Arc::new(times.unary::<_, UInt64Type>(|packed| Time::from_packed(packed).map_or(packed, &map)))
}

/// Runs an aggregate that orders its input, such as MAX, on instants.
pub(crate) struct InUtc {
    inner: Box<dyn Aggregator>,
    zone: TimeZone,
    /// The positions of the input columns that are TIMESTAMP values to sort by.
    columns: Vec<usize>,
    /// Whether the result is one of these values.
    returns_input: bool,
}

impl InUtc {
    pub(crate) fn if_needed(
        inner: Box<dyn Aggregator>,
        call: &AggregateCall,
        ctx: &EvalContext,
    ) -> Box<dyn Aggregator> {
        let needs_utc = |expr: &Expr| {
            expr.field_type_ref().code == TypeCode::Timestamp && !ctx.time_zone().has_one_offset()
        };
        let returns_input = matches!(call.function, AggregateFunction::Min | AggregateFunction::Max);
        // The keys of ORDER BY follow the arguments.
        let sorted = call.args.iter().map(|arg| returns_input && needs_utc(arg));
        let sorted = sorted.chain(call.order_by.iter().map(|item| needs_utc(&item.expr)));
        let columns: Vec<usize> =
            sorted.enumerate().filter_map(|(at, is_sorted)| is_sorted.then_some(at)).collect();
        if columns.is_empty() {
            return inner;
        }
        Box::new(Self { inner, zone: ctx.time_zone().clone(), columns, returns_input })
    }

    fn input(&self, args: &[ArrayRef]) -> Vec<ArrayRef> {
        let convert = |(at, arg): (usize, &ArrayRef)| match self.columns.contains(&at) {
            true => order_keys(arg, &self.zone),
            false => Arc::clone(arg),
        };
        args.iter().enumerate().map(convert).collect()
    }

    fn output(&self, result: ArrayRef) -> ArrayRef {
        match self.returns_input {
            true => map_times(&result, |utc| self.zone.timestamp_to_local(utc).packed()),
            false => result,
        }
    }
}

impl Aggregator for InUtc {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.inner.update(&self.input(args), group_ids, groups)
    }

    fn update_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<(), ExprError> {
        self.inner.update_all(&self.input(args), rows)
    }

    fn resize(&mut self, groups: usize) {
        self.inner.resize(groups);
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        self.inner.finish().map(|result| self.output(result))
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        Ok(self.inner.finish_partial()?.into_iter().map(|result| self.output(result)).collect())
    }

    fn memory_size(&self) -> usize {
        self.inner.memory_size()
    }
}
