//! The operator that reads files. Alone it returns the rows in order; its shares take turns with the parts.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, MemoryReservation, Operator};
use tidewater_expr::{EvalContext, Expr};
use tidewater_planner::{ScanColumn, VirtualTableScan};
use tidewater_types::{FieldType, SqlError};
use tokio::sync::Mutex;

use crate::columns::Column;
use crate::table::{Chunks, Part, Table};

/// How often a scan that waits for storage looks whether its statement was killed.
const KILL_CHECK: std::time::Duration = std::time::Duration::from_millis(100);

/// What a scan wants of each file.
pub(crate) struct Request {
    pub(crate) columns: Vec<Column>,
    /// Over `columns`. They are evaluated above the scan, so it may return rows that fail them.
    #[cfg_attr(not(feature = "parquet"), allow(dead_code, reason = "only Parquet has statistics"))]
    pub(crate) conditions: Vec<Expr>,
    pub(crate) eval: EvalContext,
    pub(crate) chunk_rows: usize,
}

/// The parts that no worker has taken.
struct Queue {
    table: Arc<Table>,
    request: Arc<Request>,
    /// The position of each requested column in the table.
    positions: Vec<usize>,
    next_file: usize,
    parts: std::vec::IntoIter<Box<dyn Part>>,
}

impl Queue {
    async fn take(&mut self) -> Result<Option<Box<dyn Part>>, SqlError> {
        while self.parts.as_slice().is_empty()
            && let Some(file) = self.table.files.get(self.next_file)
        {
            self.next_file += 1;
            let field = |wanted: &usize| file.positions.iter().position(|own| own == wanted);
            let fields = self.positions.iter().map(field).collect();
            self.parts = file.contents.parts(&self.request, fields).await?.into_iter();
        }
        Ok(self.parts.next())
    }
}

pub(crate) struct Scan {
    ctx: ExecContext,
    types: Vec<FieldType>,
    queue: Arc<Mutex<Queue>>,
    current: Option<Box<dyn Chunks>>,
    /// The columns that may be returned as dictionaries.
    undecoded: Vec<usize>,
    part_memory: MemoryReservation,
    chunk_memory: MemoryReservation,
}

impl Scan {
    pub(crate) fn new(table: Arc<Table>, ctx: &ExecContext, plan: &VirtualTableScan) -> Self {
        let positions = Vec::from_iter(plan.columns.iter().map(|column| match column {
            ScanColumn::Column(position) => *position,
            ScanColumn::RowId | ScanColumn::Partition => {
                unreachable!("a virtual table has no hidden columns")
            }
        }));
        let request = Arc::new(Request {
            columns: positions.iter().map(|position| table.columns[*position].clone()).collect(),
            conditions: plan.hints.clone(),
            eval: ctx.eval.clone(),
            chunk_rows: ctx.max_chunk_rows.max(1),
        });
        let queue = Queue { table, request, positions, next_file: 0, parts: Vec::new().into_iter() };
        Self::worker(ctx, plan.base.field_types(), Arc::new(Mutex::new(queue)))
    }

    fn worker(ctx: &ExecContext, types: Vec<FieldType>, queue: Arc<Mutex<Queue>>) -> Self {
        let (part_memory, chunk_memory) = (ctx.memory.reservation(), ctx.memory.reservation());
        Self {
            ctx: ctx.clone(),
            types,
            queue,
            current: None,
            undecoded: Vec::new(),
            part_memory,
            chunk_memory,
        }
    }

    async fn open_part(&mut self) -> Result<Option<Box<dyn Chunks>>, ExecError> {
        let Some(part) = self.queue.lock().await.take().await.map_err(ExecError::Sql)? else {
            return Ok(None);
        };
        self.part_memory.resize(part.memory_size())?;
        part.open().await.map(Some).map_err(ExecError::Sql)
    }
}

#[async_trait]
impl Operator for Scan {
    fn schema(&self) -> &[FieldType] {
        &self.types
    }

    fn allow_dictionaries(&mut self, columns: &[usize]) {
        columns.clone_into(&mut self.undecoded);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        let worker = |_| Box::new(Self::worker(&self.ctx, self.types.clone(), Arc::clone(&self.queue))) as _;
        Ok((0..workers).map(worker).collect())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.kill.check()?;
            if let Some(chunks) = &mut self.current
                && let Some(chunk) = chunks.next(&self.undecoded).map_err(ExecError::Sql)?
            {
                if chunk.is_empty() {
                    continue;
                }
                self.chunk_memory.resize(chunk.memory_size())?;
                return Ok(Some(chunk));
            }
            self.current = None;
            let kill = self.ctx.kill.clone();
            let mut opening = Box::pin(self.open_part());
            let opened = loop {
                match tokio::time::timeout(KILL_CHECK, &mut opening).await {
                    Ok(opened) => break opened?,
                    Err(_) => kill.check()?,
                }
            };
            drop(opening);
            self.current = opened;
            if self.current.is_none() {
                return Ok(None);
            }
        }
    }

    async fn close(&mut self) {
        self.current = None;
        self.part_memory.free();
        self.chunk_memory.free();
    }
}
