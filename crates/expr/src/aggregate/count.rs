//! COUNT.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Int64Type;

use super::{AggregateCall, AggregateMode, Aggregator};
use crate::error::ExprError;

pub(super) fn aggregator(call: &AggregateCall) -> Box<dyn Aggregator> {
    Box::new(Count { counts: Vec::new(), merges: call.mode == AggregateMode::Final })
}

/// Counts rows in which no argument is NULL.
struct Count {
    counts: Vec<i64>,
    merges: bool,
}

impl Aggregator for Count {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.resize(groups);
        let counts = &mut self.counts[..];
        if self.merges {
            for (group, count) in group_ids.iter().zip(args[0].as_primitive::<Int64Type>().values()) {
                counts[*group as usize] += count;
            }
            return Ok(());
        }
        if args.iter().all(|arg| arg.null_count() == 0) {
            for group in group_ids {
                counts[*group as usize] += 1;
            }
            return Ok(());
        }
        let nulls = args.iter().fold(None, |nulls, arg| NullBuffer::union(nulls.as_ref(), arg.nulls()));
        for (group, is_valid) in group_ids.iter().zip(nulls.iter().flatten()) {
            counts[*group as usize] += i64::from(is_valid);
        }
        Ok(())
    }

    fn update_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<(), ExprError> {
        self.resize(1);
        self.counts[0] += if self.merges {
            args[0].as_primitive::<Int64Type>().values().iter().sum()
        } else {
            match args {
                [] => rows as i64,
                [one] => (rows - one.null_count()) as i64,
                many => (0..rows).filter(|row| many.iter().all(|arg| arg.is_valid(*row))).count() as i64,
            }
        };
        Ok(())
    }

    fn resize(&mut self, groups: usize) {
        if self.counts.len() < groups {
            self.counts.resize(groups, 0);
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        Ok(Arc::new(Int64Array::from(std::mem::take(&mut self.counts))))
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        Ok(vec![self.finish()?])
    }

    fn memory_size(&self) -> usize {
        self.counts.capacity() * 8
    }
}
