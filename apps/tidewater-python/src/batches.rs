//! Rows as Arrow record batches, exported through the Arrow PyCapsule interface.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Decimal128Array, RecordBatchIterator};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, Decimal256Type, Field, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::ffi_stream::FFI_ArrowArrayStream;
use arrow::record_batch::RecordBatch;
use pyo3::prelude::*;
use pyo3::types::PyCapsule;
use tidewater_chunk::{Chunk, DECIMAL128_DIGITS};
use tidewater_embedded::internal::Layout;
use tidewater_session::ResultField;
use tidewater_types::{ErrorCode, SqlError};

use crate::failure::Failure;

/// Chunks are joined up to these sizes. A consumer's work per batch costs more than copying a small chunk.
const BATCH_ROWS: usize = 64 << 10;
const BATCH_BYTES: usize = 16 << 20;

/// Record batches in memory. They can be exported any number of times, and do not depend on the database.
#[pyclass(frozen, module = "tidewater_db._native")]
pub(crate) struct Batches {
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
}

#[pymethods]
impl Batches {
    /// The interface lets a producer return its own schema instead of the requested one.
    #[pyo3(signature = (requested_schema = None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        drop(requested_schema);
        let batches = self.batches.clone().into_iter().map(Ok);
        let reader = RecordBatchIterator::new(batches, self.schema.clone());
        PyCapsule::new_with_value(py, FFI_ArrowArrayStream::new(Box::new(reader)), c"arrow_array_stream")
    }

    fn __len__(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }
}

impl Batches {
    /// Turns each `Decimal256` column whose values all fit into `Decimal128`. A `SUM` is declared with more than 38
    /// digits, which Polars and others cannot read.
    pub(crate) fn with_narrow_decimals(self) -> Result<Self, Failure> {
        let mut fields = self.schema.fields().to_vec();
        let mut columns: Vec<_> = self.batches.iter().map(|batch| batch.columns().to_vec()).collect();
        for (index, field) in fields.iter_mut().enumerate() {
            let &DataType::Decimal256(_, scale) = field.data_type() else { continue };
            let narrowed: Option<Vec<_>> = columns.iter().map(|batch| narrow(&batch[index], scale)).collect();
            let Some(narrowed) = narrowed else { continue };
            *field = Arc::new(Field::new(field.name(), DataType::Decimal128(DECIMAL128_DIGITS, scale), true));
            columns.iter_mut().zip(narrowed).for_each(|(batch, column)| batch[index] = column);
        }
        let schema = Arc::new(Schema::new(fields));
        let batches = columns.into_iter().map(|columns| RecordBatch::try_new(Arc::clone(&schema), columns));
        Ok(Self { batches: batches.collect::<Result<_, _>>().map_err(conversion_error)?, schema })
    }
}

fn narrow(column: &ArrayRef, scale: i8) -> Option<ArrayRef> {
    let fits = |value: &i128| value.unsigned_abs() < 10u128.pow(DECIMAL128_DIGITS.into());
    let narrowed: Decimal128Array = column
        .as_primitive::<Decimal256Type>()
        .try_unary(|value| value.to_i128().filter(fits).ok_or(()))
        .ok()?;
    Some(Arc::new(narrowed.with_precision_and_scale(DECIMAL128_DIGITS, scale).ok()?))
}

/// Converts chunks as they arrive, while the query produces the next ones.
pub(crate) struct Collector<'a> {
    layout: Layout<'a>,
    batches: Vec<RecordBatch>,
    pending: Vec<RecordBatch>,
    pending_rows: usize,
    pending_bytes: usize,
}

impl<'a> Collector<'a> {
    pub(crate) fn new(fields: &'a [ResultField]) -> Self {
        Self {
            layout: Layout::new(fields),
            batches: Vec::new(),
            pending: Vec::new(),
            pending_rows: 0,
            pending_bytes: 0,
        }
    }

    pub(crate) fn push(&mut self, chunk: &Chunk) -> Result<(), Failure> {
        let (rows, bytes) = (chunk.num_rows(), chunk.memory_size());
        if self.pending_rows + rows > BATCH_ROWS || self.pending_bytes + bytes > BATCH_BYTES {
            self.flush()?;
        }
        self.pending.push(self.layout.batch(chunk).map_err(conversion_error)?);
        self.pending_rows += rows;
        self.pending_bytes += bytes;
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Batches, Failure> {
        self.flush()?;
        Ok(Batches { schema: self.layout.schema().clone(), batches: self.batches })
    }

    fn flush(&mut self) -> Result<(), Failure> {
        if self.pending.len() > 1 {
            self.batches.push(concat_batches(self.layout.schema(), &self.pending).map_err(conversion_error)?);
            self.pending.clear();
        }
        self.batches.append(&mut self.pending);
        (self.pending_rows, self.pending_bytes) = (0, 0);
        Ok(())
    }
}

fn conversion_error(error: ArrowError) -> Failure {
    SqlError::new(ErrorCode::UnknownError, format!("Cannot convert the result to Arrow: {error}")).into()
}
