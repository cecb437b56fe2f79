//! The rows of a result, either complete or still being produced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use parking_lot::Mutex;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};
use tidewater_chunk::Chunk;
use tidewater_server::internal::describe_column;
use tidewater_session::{RecordSet, ResultField};

use crate::batches::{Batches, Collector};
use crate::failure::Failure;
use crate::runtime::{self, Owned};
use crate::session::Client;
use crate::values;

/// Rows that can be read once. Clones share their position.
#[pyclass(frozen, module = "tidewater_db._native")]
#[derive(Clone)]
pub(crate) struct Rows {
    fields: Arc<[ResultField]>,
    source: Arc<Source>,
}

enum Source {
    Buffered(Mutex<VecDeque<Chunk>>),
    Streamed(Owned<Arc<OpenQuery>>),
}

impl Rows {
    pub(crate) fn buffered(fields: Arc<[ResultField]>, chunks: Vec<Chunk>) -> Self {
        Self { fields, source: Arc::new(Source::Buffered(Mutex::new(chunks.into()))) }
    }

    pub(crate) fn streamed(query: Arc<OpenQuery>) -> Self {
        Self { fields: Arc::clone(&query.fields), source: Arc::new(Source::Streamed(Owned::new(query))) }
    }

    /// Passes whole chunks to `take`, until it has received `at_least` rows or all of them.
    fn read(
        &self,
        py: Python<'_>,
        at_least: Option<usize>,
        take: &mut (dyn FnMut(Chunk) -> Result<(), Failure> + Send),
    ) -> Result<(), Failure> {
        let mut drain = |next: &mut dyn FnMut() -> Result<Option<Chunk>, Failure>| {
            let mut missing = at_least.unwrap_or(usize::MAX);
            while missing > 0
                && let Some(chunk) = next()?
            {
                missing = missing.saturating_sub(chunk.num_rows());
                take(chunk)?;
            }
            Ok(())
        };
        match &*self.source {
            Source::Buffered(chunks) => {
                runtime::check_process()?;
                drain(&mut || Ok(chunks.lock().pop_front()))
            }
            Source::Streamed(query) => query.client.call(py, |_| {
                // After a failure some rows are lost, so the query is not put back.
                let mut records = query.records.lock().take().ok_or(Failure::Closed("result"))?;
                drain(&mut || {
                    tidewater_types::checkpoint();
                    match runtime::is_interrupted() {
                        true => Err(Failure::Closed("result")),
                        false => Ok(runtime::wait(Box::pin(records.next()))?),
                    }
                })?;
                query.warnings.store(records.warnings(), Ordering::Relaxed);
                *query.records.lock() = Some(records).filter(|_| !runtime::is_interrupted());
                Ok(())
            }),
        }
    }
}

#[pymethods]
impl Rows {
    /// Returns the columns as PyMySQL's `Cursor.description` does.
    fn description<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let columns = self.fields.iter().map(|field| {
            let column = describe_column(field);
            let (code, decimals) = (column.code as u16, u16::from(column.decimals));
            (
                field.name.as_str(),
                code,
                None::<u32>,
                column.length,
                column.length,
                decimals,
                column.is_nullable,
            )
        });
        PyTuple::new(py, columns)
    }

    /// Returns the alias of each column's table.
    fn tables(&self) -> Vec<String> {
        self.fields.iter().map(|field| field.table.clone()).collect()
    }

    /// Reads at least the given number of rows, or all remaining rows, as tuples.
    fn tuples<'py>(&self, py: Python<'py>, at_least: Option<usize>) -> PyResult<Bound<'py, PyList>> {
        let mut chunks = Vec::new();
        self.read(py, at_least, &mut |chunk| {
            chunks.push(chunk);
            Ok(())
        })?;
        let tuples = values::tuples(py, &self.fields, chunks);
        if tuples.is_err() {
            self.close(py)?;
        }
        tuples
    }

    /// Reads at least the given number of rows, or all remaining rows, as Arrow batches.
    fn batches(&self, py: Python<'_>, at_least: Option<usize>) -> PyResult<Batches> {
        let mut collector = Collector::new(&self.fields);
        self.read(py, at_least, &mut |chunk| collector.push(&chunk))?;
        let batches = collector.finish()?;
        // Batches that are read in parts must all have one schema.
        Ok(if at_least.is_none() { batches.with_narrow_decimals()? } else { batches })
    }

    /// Ends a streamed query.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        if let Source::Streamed(query) = &*self.source
            && runtime::check_process().is_ok()
        {
            runtime::enter(py, || {
                query.end();
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The number of warnings of a streamed query so far; `None` if the rows are buffered.
    #[getter]
    fn warnings(&self) -> Option<u16> {
        match &*self.source {
            Source::Buffered(_) => None,
            Source::Streamed(query) => Some(query.warnings.load(Ordering::Relaxed)),
        }
    }
}

/// A query whose rows are produced while they are read.
pub(crate) struct OpenQuery {
    /// `None` during a read, and after a failure or [`Self::end`].
    records: Mutex<Option<RecordSet>>,
    fields: Arc<[ResultField]>,
    warnings: AtomicU16,
    client: Arc<Client>,
}

impl OpenQuery {
    pub(crate) fn new(client: Arc<Client>, records: RecordSet) -> Self {
        let fields = Arc::clone(records.fields());
        Self { records: Mutex::new(Some(records)), fields, warnings: AtomicU16::new(0), client }
    }

    /// The caller must be within [`runtime::enter`].
    pub(crate) fn end(&self) {
        let records = self.records.lock().take();
        if let Some(mut records) = records {
            runtime::wait(Box::pin(records.close()));
        }
    }
}
