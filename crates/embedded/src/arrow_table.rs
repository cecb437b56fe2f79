//! Arrow record batches as a read-only table of one session.

mod columns;

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchReader};
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Operator};
use tidewater_planner::{ScanColumn, VirtualTableScan};
use tidewater_session::Session;
use tidewater_session::internal::{FileSource, register_table};
use tidewater_types::{ErrorCode, FieldType, SqlError};

/// MySQL's limit for a table.
const COLUMNS_MAX: usize = 4096;

/// The rows that a worker takes at a time.
const PART_ROWS: usize = 32_768;

/// Record batches that can be registered as a table. Values are converted when a query reads them.
pub struct ArrowTable {
    schema: SchemaRef,
    parts: Vec<RecordBatch>,
}

impl ArrowTable {
    /// Takes all batches of a reader, without copying their values.
    pub fn read(reader: impl RecordBatchReader) -> Result<Self, SqlError> {
        let schema = reader.schema();
        match schema.fields().len() {
            0 => return Err(SqlError::with(ErrorCode::TableMustHaveColumns, &[])),
            1..=COLUMNS_MAX => {}
            _ => return Err(SqlError::with(ErrorCode::TooManyFields, &[])),
        }
        let mut names = HashSet::new();
        if let Some(twice) = schema.fields().iter().find(|field| !names.insert(field.name().to_lowercase())) {
            return Err(SqlError::with(ErrorCode::DupFieldname, &[twice.name()]));
        }
        let mut parts = Vec::new();
        for batch in reader {
            let batch = batch.map_err(|error| invalid(format!("Cannot read the data frame: {error}")))?;
            let types = batch.columns().iter().map(|column| column.data_type());
            if !types.eq(schema.fields().iter().map(|field| field.data_type())) {
                return Err(invalid("A batch of the data frame does not match its schema".to_owned()));
            }
            let rows = batch.num_rows();
            parts.extend((0..rows).step_by(PART_ROWS).map(|at| batch.slice(at, PART_ROWS.min(rows - at))));
        }
        Ok(Self { schema, parts })
    }

    /// Makes the batches a table of this session, in place of an earlier one of the same name.
    pub fn register(self, session: &mut Session, name: &str) -> Result<(), SqlError> {
        register_table(session, name, |collation| {
            let fields = self.schema.fields().iter();
            let columns = fields
                .map(|field| (field.name().clone(), columns::sql_type(field.data_type(), collation)))
                .collect();
            Arc::new(Source { name: name.to_owned(), columns, parts: self.parts })
        })
    }
}

fn invalid(message: String) -> SqlError {
    SqlError::new(ErrorCode::UnknownError, message)
}

struct Source {
    name: String,
    columns: Vec<(String, FieldType)>,
    parts: Vec<RecordBatch>,
}

impl FileSource for Source {
    fn columns(&self) -> &[(String, FieldType)] {
        &self.columns
    }

    fn rows(&self) -> u64 {
        self.parts.iter().map(|part| part.num_rows() as u64).sum()
    }

    fn distinct_values(&self, _column: usize) -> Option<u64> {
        None
    }

    fn scan(self: Arc<Self>, ctx: &ExecContext, plan: &VirtualTableScan) -> BoxedOperator {
        let positions = plan.columns.iter().map(|column| match column {
            ScanColumn::Column(position) => *position,
            ScanColumn::RowId | ScanColumn::Partition => {
                unreachable!("a virtual table has no hidden columns")
            }
        });
        Box::new(Scan {
            source: self,
            ctx: ctx.clone(),
            positions: positions.collect(),
            types: plan.base.field_types(),
            next_part: Arc::default(),
            current: None,
        })
    }
}

/// Alone it returns the rows in order. Its shares take turns with the parts.
#[derive(Clone)]
struct Scan {
    source: Arc<Source>,
    ctx: ExecContext,
    positions: Vec<usize>,
    types: Vec<FieldType>,
    next_part: Arc<AtomicUsize>,
    /// A part and its first unread row.
    current: Option<(usize, usize)>,
}

#[async_trait]
impl Operator for Scan {
    fn schema(&self) -> &[FieldType] {
        &self.types
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        debug_assert!(self.current.is_none(), "a scan is shared before it is read");
        Ok((0..workers).map(|_| Box::new(self.clone()) as BoxedOperator).collect())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.kill.check()?;
        let (number, start) =
            self.current.take().unwrap_or_else(|| (self.next_part.fetch_add(1, Ordering::Relaxed), 0));
        let Some(part) = self.source.parts.get(number) else { return Ok(None) };
        let rows = self.ctx.max_chunk_rows.clamp(1, part.num_rows() - start);
        self.current = Some((number, start + rows)).filter(|(_, next)| *next < part.num_rows());
        let convert = |position: &usize| {
            let (table, (column, field_type)) = (&self.source.name, &self.source.columns[*position]);
            columns::convert(&part.column(*position).slice(start, rows), field_type, &self.ctx.eval.time_zone)
                .map_err(|reason| invalid(format!("Cannot read column '{column}' of '{table}': {reason}")))
        };
        let columns = self.positions.iter().map(convert).collect::<Result<_, _>>().map_err(ExecError::Sql)?;
        Ok(Some(Chunk::new(columns, rows)))
    }

    async fn close(&mut self) {
        self.current = None;
    }
}
