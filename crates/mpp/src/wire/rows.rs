//! Rows between processes: an Arrow stream in which integers and decimals take 32 bits if all values of a column fit.
//!
//! A batch is copied several times on its way, which costs more than narrowing it. Chunks have no 32-bit integers of
//! their own, so the receiver widens every such column.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, PrimitiveArray};
use arrow::datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Int32Type, Int64Type, UInt64Type};
use bytes::Bytes;
use tidewater_chunk::{Chunk, IpcError, arrow_type, from_ipc, to_ipc};
use tidewater_types::FieldType;

pub(crate) fn encode(chunks: &[Chunk], types: &[FieldType]) -> Vec<u8> {
    to_ipc(&[convert(&Chunk::concat(chunks), types, narrow)], types)
}

pub(crate) fn decode(stream: Bytes, types: &[FieldType]) -> Result<Vec<Chunk>, IpcError> {
    Ok(from_ipc(stream)?.iter().map(|chunk| convert(chunk, types, widen)).collect())
}

fn convert(chunk: &Chunk, types: &[FieldType], column: fn(&ArrayRef, DataType) -> Option<ArrayRef>) -> Chunk {
    let columns = chunk.columns().iter().zip(types);
    let columns = columns
        .map(|(own, field_type)| column(own, arrow_type(field_type)).unwrap_or_else(|| Arc::clone(own)));
    Chunk::new(columns.collect(), chunk.num_rows())
}

fn narrow(column: &ArrayRef, declared: DataType) -> Option<ArrayRef> {
    match declared {
        _ if *column.data_type() != declared => None,
        DataType::Int64 => narrow_values(column.as_primitive::<Int64Type>(), |value| value as i32),
        DataType::UInt64 => narrow_values(column.as_primitive::<UInt64Type>(), |value| value as i32),
        DataType::Decimal128(..) => {
            narrow_values(column.as_primitive::<Decimal128Type>(), |value| value as i32)
        }
        _ => None,
    }
}

fn narrow_values<T: ArrowPrimitiveType<Native: TryInto<i32>>>(
    column: &PrimitiveArray<T>,
    truncate: impl Fn(T::Native) -> i32,
) -> Option<ArrayRef> {
    let fits = column.values().iter().all(|value| (*value).try_into().is_ok());
    fits.then(|| Arc::new(column.unary::<_, Int32Type>(truncate)) as _)
}

fn widen(column: &ArrayRef, declared: DataType) -> Option<ArrayRef> {
    let narrow = column.as_primitive_opt::<Int32Type>()?;
    Some(match declared {
        DataType::Int64 => Arc::new(narrow.unary::<_, Int64Type>(i64::from)),
        DataType::UInt64 => Arc::new(narrow.unary::<_, UInt64Type>(|value| value as u64)),
        DataType::Decimal128(..) => {
            Arc::new(narrow.unary::<_, Decimal128Type>(i128::from).with_data_type(declared))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use arrow::array::{Decimal128Array, Int64Array, UInt64Array};

    use super::*;

    #[test]
    fn values_at_the_limits_are_restored() {
        let types = [FieldType::int(), FieldType::uint(), FieldType::decimal(20, 2)];
        let sizes = [(1_i64 << 31) - 1, 1 << 31, -1, -(1 << 31), -(1 << 31) - 1].map(|value| {
            let values = || (0..1000).map(|row| (row > 0).then_some(value));
            let decimals: Decimal128Array = values().map(|own| own.map(i128::from)).collect();
            let columns: Vec<ArrayRef> = vec![
                Arc::new(values().collect::<Int64Array>()),
                Arc::new(values().map(|own| own.map(|own| own as u64)).collect::<UInt64Array>()),
                Arc::new(decimals.with_data_type(arrow_type(&types[2]))),
            ];
            let stream = encode(&[Chunk::new(columns.clone(), 1000)], &types);
            assert_eq!(decode(stream.clone().into(), &types).unwrap()[0].columns(), &columns[..]);
            stream.len()
        });
        assert!(sizes[0] * 2 < sizes[1]);
    }
}
