//! BIT_AND, BIT_OR, BIT_XOR.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use arrow::datatypes::UInt64Type;
use tidewater_chunk::{ColumnBuilder, datum_at};
use tidewater_types::{Datum, ErrorDefinition, FieldType};

use super::{AggregateCall, AggregateFunction, Aggregator};
use crate::error::ExprError;
use crate::functions::bit_string::UNEQUAL_LENGTHS;

const OPERAND_TOO_LONG: ErrorDefinition = ErrorDefinition::new(
    3514,
    b"HY000",
    "Aggregate bitwise functions cannot accept arguments longer than 511 bytes; consider using the SUBSTRING() function",
);
const OPERAND_BYTES_MAX: usize = 511;

/// Whether a call combines binary strings instead of numbers.
pub(super) fn combines_strings(call: &AggregateCall) -> bool {
    use AggregateFunction::{BitAnd, BitOr, BitXor};
    matches!(call.function, BitAnd | BitOr | BitXor) && call.field_type.is_binary_string()
}

pub(super) fn aggregator(call: &AggregateCall) -> Box<dyn Aggregator> {
    // Without rows: all ones for BIT_AND, zero for the others.
    let (start, op): (u64, fn(u64, u64) -> u64) = match call.function {
        AggregateFunction::BitAnd => (u64::MAX, |a, b| a & b),
        AggregateFunction::BitOr => (0, |a, b| a | b),
        _ => (0, |a, b| a ^ b),
    };
    if combines_strings(call) {
        let length = usize::try_from(call.field_type.length).unwrap_or(0).min(OPERAND_BYTES_MAX);
        let (neutral, field_type) = (vec![start as u8; length], call.field_type.clone());
        return Box::new(BitStrings { neutral, op, field_type, values: Vec::new(), bytes: 0 });
    }
    Box::new(Bits { start, op, values: Vec::new() })
}

struct BitStrings {
    /// The result of a group without values. It has the declared length of the argument.
    neutral: Vec<u8>,
    op: fn(u64, u64) -> u64,
    field_type: FieldType,
    values: Vec<Option<Vec<u8>>>,
    bytes: usize,
}

impl Aggregator for BitStrings {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.resize(groups);
        for (row, group) in group_ids.iter().enumerate() {
            let Datum::Bytes(operand) = datum_at(&args[0], row, &self.field_type) else { continue };
            match &mut self.values[*group as usize] {
                _ if operand.len() > OPERAND_BYTES_MAX => {
                    return Err(ExprError::defined(OPERAND_TOO_LONG, &[]));
                }
                Some(value) if value.len() != operand.len() => {
                    return Err(ExprError::defined(UNEQUAL_LENGTHS, &[]));
                }
                Some(value) => {
                    for (byte, other) in value.iter_mut().zip(operand) {
                        *byte = (self.op)(u64::from(*byte), u64::from(other)) as u8;
                    }
                }
                first @ None => {
                    self.bytes += operand.capacity();
                    *first = Some(operand);
                }
            }
        }
        Ok(())
    }

    fn resize(&mut self, groups: usize) {
        if self.values.len() < groups {
            self.values.resize(groups, None);
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        let mut builder = ColumnBuilder::new(&self.field_type, self.values.len());
        for value in std::mem::take(&mut self.values) {
            builder.append_bytes(value.as_deref().unwrap_or(&self.neutral));
        }
        self.bytes = 0;
        Ok(builder.finish())
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        Err(ExprError::Malformed { what: "partial bit aggregate of binary strings" })
    }

    fn memory_size(&self) -> usize {
        self.bytes + self.values.capacity() * size_of::<Option<Vec<u8>>>()
    }
}

struct Bits {
    start: u64,
    op: fn(u64, u64) -> u64,
    values: Vec<u64>,
}

impl Aggregator for Bits {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.resize(groups);
        let Some(array) = args[0].as_primitive_opt::<UInt64Type>() else { return Ok(()) };
        for (row, group) in group_ids.iter().enumerate().filter(|(row, _)| array.is_valid(*row)) {
            let value = &mut self.values[*group as usize];
            *value = (self.op)(*value, array.value(row));
        }
        Ok(())
    }

    fn resize(&mut self, groups: usize) {
        if self.values.len() < groups {
            self.values.resize(groups, self.start);
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        Ok(Arc::new(UInt64Array::from(std::mem::take(&mut self.values))))
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        Ok(vec![self.finish()?])
    }

    fn memory_size(&self) -> usize {
        self.values.capacity() * 8
    }
}
