//! The operator that reads a virtual table.

use std::sync::Arc;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, MemoryReservation, Operator};
use tidewater_planner::{ScanColumn, VirtualTableScan};
use tidewater_statement::error::no_such_table;
use tidewater_types::{Datum, FieldType};

use crate::{Batches, Filter, Row, Source};

/// Where the virtual tables of one statement get their rows.
#[derive(Clone)]
#[non_exhaustive]
pub enum VirtualRows {
    /// From the node's registry.
    Registered(Arc<Source>),
    /// Every scan returns these rows. `SHOW ... WHERE` is planned as such a scan.
    Given(Arc<[Row]>),
}

impl VirtualRows {
    /// Builds the operator. It computes nothing before it is opened.
    pub fn scan(&self, ctx: &ExecContext, plan: &VirtualTableScan) -> BoxedOperator {
        Box::new(Scan {
            ctx: ctx.clone(),
            plan: plan.clone(),
            types: plan.base.field_types(),
            rows: self.clone(),
            batches: stream::empty().boxed(),
            batch: Default::default(),
            memory: ctx.memory.reservation(),
        })
    }
}

struct Scan {
    ctx: ExecContext,
    plan: VirtualTableScan,
    types: Vec<FieldType>,
    rows: VirtualRows,
    batches: Batches,
    batch: std::vec::IntoIter<Row>,
    memory: MemoryReservation,
}

#[async_trait]
impl Operator for Scan {
    fn schema(&self) -> &[FieldType] {
        &self.types
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.batches = match &self.rows {
            VirtualRows::Given(rows) => stream::iter([Ok(rows.to_vec())]).boxed(),
            VirtualRows::Registered(source) => {
                let filter = Arc::new(Filter::of_scan(&self.plan, &self.ctx.eval));
                let scanned = &self.plan.table;
                let table = source.node.registry.get(scanned.info.id);
                let table = table.ok_or_else(|| no_such_table(&scanned.database, scanned.info.name.as_str()));
                let table = table.map_err(ExecError::Sql)?;
                if table.needs_lease && !source.node.services.ddl.has_lease() {
                    source.confirm_schema().await.map_err(ExecError::Sql)?;
                }
                let batches = table.read(Source { filter, ..Source::clone(source) });
                batches.map_err(ExecError::Sql)?.fuse().boxed()
            }
        };
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        while self.batch.as_slice().is_empty() {
            self.ctx.kill.check()?;
            let Some(batch) = self.batches.try_next().await.map_err(ExecError::Sql)? else {
                self.memory.free();
                return Ok(None);
            };
            self.memory.resize(batch.iter().flatten().map(crate::cells::size).sum())?;
            self.batch = batch.into_iter();
        }
        let count = self.batch.len().min(self.ctx.max_chunk_rows);
        let mut builder = ChunkBuilder::new(&self.types, count);
        for row in self.batch.by_ref().take(count) {
            for (output, column) in builder.columns_mut().iter_mut().zip(self.plan.columns.iter()) {
                let value = if let ScanColumn::Column(offset) = column { row.get(*offset) } else { None };
                output.append(value.unwrap_or(&Datum::Null));
            }
        }
        builder.add_rows(count);
        Ok(Some(builder.finish()))
    }

    async fn close(&mut self) {
        (self.batches, self.batch) = (stream::empty().boxed(), Default::default());
        self.memory.free();
    }
}
