//! TopN: the first rows of an order without sorting, or holding, the rest.
//!
//! Rows collect in a buffer of a few times N; when it is full only the N smallest stay, and the largest of these
//! becomes the bar a later row must be under to be looked at again. Soon nearly all input fails at the bar.
//!
//! Where N rows do not fit into memory, a sort that spills and a limit take over.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::AsArray;
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Int64Type, UInt64Type};
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;
use tidewater_types::FieldType;

use crate::buffer::{ChunkBuffer, OrderedOutput};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::key_filter::KeyFilter;
use crate::keys::EncodedRows;
use crate::limit::Limit;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::{RuntimeFilter, can_skip_rows, filterable_column};
use crate::sort::Sort;
use crate::sort_key::{SortKey, SortKeys, SortOrder};
use crate::sort_order::smallest;
use crate::spill::RunWriter;
use crate::values::Values;

/// Rows the buffer may hold beyond N before it is cut back.
const SLACK_ROWS_MIN: usize = 128;
/// Large rows or keys end the slack sooner. A store cannot spill, so it would have to hold them all.
const SLACK_BYTES_MAX: usize = 4 << 20;

/// `ORDER BY .. LIMIT offset, count`.
pub struct TopN {
    ctx: ExecContext,
    child: BoxedOperator,
    keys: SortKeys,
    /// The keys can be much longer than the rows, and can be computed in advance to learn their size.
    reserves_keys: bool,
    offset: usize,
    /// Offset + count.
    wanted: usize,
    buffer: ChunkBuffer,
    /// The largest of the N smallest rows so far, and its key.
    bar: Option<(Chunk, Vec<u8>)>,
    /// Tells the leaves the first key of the bar.
    bound: Option<RuntimeFilter>,
    /// Without it the child gives the result.
    output: Option<OrderedOutput>,
    done: bool,
    /// Counts the rows that are skipped.
    skipped: Option<Arc<AtomicU64>>,
}

impl TopN {
    /// Rows `offset .. offset + count` of the child's rows in order of `keys`.
    pub fn new(ctx: &ExecContext, child: BoxedOperator, keys: Vec<SortKey>, offset: u64, count: u64) -> TopN {
        let wanted = if count == 0 { 0 } else { offset.saturating_add(count) };
        let keys = SortKeys::new(ctx, keys);
        TopN {
            ctx: ctx.clone(),
            child,
            reserves_keys: keys.computes_strings()
                && keys.items().iter().all(|key| key.expr.is_deterministic()),
            keys,
            offset: usize::try_from(offset).unwrap_or(usize::MAX),
            wanted: usize::try_from(wanted).unwrap_or(usize::MAX),
            buffer: ChunkBuffer::new(ctx, "TopN"),
            bar: None,
            bound: None,
            output: None,
            done: false,
            skipped: None,
        }
    }

    pub(crate) fn counting(self, skipped: Option<Arc<AtomicU64>>) -> TopN {
        TopN { skipped, ..self }
    }

    async fn collect(&mut self) -> Result<(), ExecError> {
        let capacity = self.wanted.saturating_add(self.wanted.max(SLACK_ROWS_MIN));
        let (mut rows_read, mut bytes_added) = (0, 0);
        while let Some(chunk) = self.child.next().await? {
            self.ctx.kill.check()?;
            rows_read += chunk.num_rows();
            let chunk = self.candidates(chunk);
            if chunk.is_empty() {
                continue;
            }
            let mut pieces = Pieces::of(chunk);
            while let Some((piece, key_bytes)) = self.next_under_the_bar(&mut pieces)? {
                let bytes = piece.memory_size() + key_bytes;
                let is_mostly_slack = self.buffer.rows() / 2 >= self.wanted;
                let must_spill = self.buffer.must_spill(&self.ctx, bytes);
                if must_spill && !is_mostly_slack {
                    return self.hand_over([Some(piece), pieces.take_rest()]).await;
                }
                if must_spill || (is_mostly_slack && bytes_added > SLACK_BYTES_MAX) {
                    self.cut_back()?;
                    bytes_added = 0;
                }
                bytes_added += bytes;
                self.buffer.charge(key_bytes)?;
                self.buffer.push(piece)?;
                // A first bar saves more than it costs as soon as the input proves long.
                let wants_bar =
                    self.bar.is_none() && self.buffer.rows() >= self.wanted && rows_read > capacity;
                if self.buffer.rows() > capacity || wants_bar {
                    self.cut_back()?;
                    bytes_added = 0;
                }
            }
        }
        let rows = self.buffer.take_all();
        let keys = self.keys.encode_all(&self.ctx, &rows)?;
        let order = smallest(&keys, self.wanted, &self.ctx.kill)?;
        let mut output = OrderedOutput::new(&self.ctx, rows, order);
        output.skip(self.offset);
        if let Some(skipped) = &self.skipped {
            skipped.store(rows_read.min(self.offset) as u64, Ordering::Relaxed);
        }
        self.output = Some(output);
        Ok(())
    }

    /// Puts a sort and a limit above the child, and gives the sort the rows that were read.
    async fn hand_over(&mut self, last: [Option<Chunk>; 2]) -> Result<(), ExecError> {
        let mut held = RunWriter::spilling(&self.ctx, self.child.schema());
        self.buffer
            .drain()
            .into_iter()
            .chain(last.into_iter().flatten())
            .try_for_each(|chunk| held.push(chunk))?;
        let mut held = held.finish()?.scan(&self.ctx);
        let nothing = Box::new(Values::empty(&self.ctx, self.child.schema().to_vec()));
        let mut sort =
            Sort::new(&self.ctx, std::mem::replace(&mut self.child, nothing), self.keys.items().to_vec());
        while let Some(chunk) = held.next().await? {
            sort.push(chunk).await?;
        }
        let (offset, count) = (self.offset as u64, (self.wanted - self.offset) as u64);
        self.child =
            Box::new(Limit::new(&self.ctx, Box::new(sort), offset, count).counting(self.skipped.take()));
        Ok(())
    }

    /// Removes the rows that their first key alone excludes.
    fn candidates(&self, chunk: Chunk) -> Chunk {
        let chunk = match &self.bar {
            Some((row, _)) => self.keys.not_behind(chunk, row),
            None => chunk,
        };
        if chunk.num_rows() / 2 > self.wanted.max(SLACK_ROWS_MIN) {
            return self.keys.leading(chunk, self.wanted);
        }
        chunk
    }

    /// The next rows to keep, and the memory to reserve for their keys.
    fn next_under_the_bar(&self, pieces: &mut Pieces) -> Result<Option<(Chunk, usize)>, ExecError> {
        if self.bar.is_none() && !self.reserves_keys {
            return Ok(pieces.take_rest().map(|rows| (rows, 0)));
        }
        // Without a bar, all keys are computed again from the buffer, and raise their warnings then.
        let quiet = self.bar.is_none().then(|| {
            let mut quiet = self.ctx.clone();
            quiet.eval.warnings = Default::default();
            quiet
        });
        while let Some((piece, keys)) = self.keys.next_piece(quiet.as_ref().unwrap_or(&self.ctx), pieces)? {
            // A row equal to the bar comes after the rows that are already here.
            let is_under = |row| self.bar.as_ref().is_none_or(|(_, bar)| keys.row(row) < bar.as_slice());
            let mask = BooleanBuffer::collect_bool(keys.len(), is_under);
            if mask.count_set_bits() > 0 {
                let key_bytes = self.key_bytes(&keys, mask.set_indices());
                return Ok(Some((piece.filter(&mask.into()), key_bytes)));
            }
        }
        Ok(None)
    }

    fn key_bytes(&self, keys: &EncodedRows, rows: impl Iterator<Item = usize>) -> usize {
        if self.reserves_keys { rows.map(|row| keys.row(row).len()).sum() } else { 0 }
    }

    fn cut_back(&mut self) -> Result<(), ExecError> {
        let rows = self.buffer.take_all();
        let keys = self.keys.encode_all(&self.ctx, &rows)?;
        let order = smallest(&keys, self.wanted, &self.ctx.kill)?;
        if let Some(last) = order.last() {
            self.bar = Some((rows.take(&vec![*last].into()), keys.row(*last as usize).to_vec()));
        }
        self.publish_bound();
        let key_bytes = self.key_bytes(&keys, order.iter().map(|row| *row as usize));
        self.buffer.keep(&rows, &order.into())?;
        self.buffer.charge(key_bytes)
    }

    fn publish_bound(&self) {
        let (Some(filter), Some((bar, _))) = (&self.bound, &self.bar) else { return };
        let Some((column, bound)) = self.keys.bound_of(bar) else { return };
        if filterable_column(&self.keys.items()[0].expr).is_none() {
            return filter.tighten_to(bound);
        }
        let bar = bar.column(column);
        let value = match bar.data_type() {
            _ if bar.is_null(0) => return,
            DataType::Int64 => bar.as_primitive::<Int64Type>().value(0).into(),
            DataType::UInt64 => bar.as_primitive::<UInt64Type>().value(0).into(),
            _ => return,
        };
        filter.tighten(match self.keys.items()[0].order {
            SortOrder::Ascending => KeyFilter::at_most(value),
            SortOrder::Descending => KeyFilter::at_least(value),
        });
    }
}

#[async_trait]
impl Operator for TopN {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        if self.wanted == 0 {
            return Ok(());
        }
        if let Some(column) = self.keys.first_column()
            && can_skip_rows(self.keys.items().iter().map(|key| &key.expr))
        {
            self.child.push_filter(column, self.bound.insert(RuntimeFilter::default()));
        }
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if !std::mem::replace(&mut self.done, true) && self.wanted > 0 {
            self.collect().await?;
        }
        self.ctx.kill.check()?;
        match &mut self.output {
            Some(output) => Ok(output.next().inspect(|chunk| {
                tidewater_meter::record(|usage| usage.sorted_rows += chunk.num_rows() as u64);
            })),
            None if self.wanted == 0 => Ok(None),
            None => self.child.next().await,
        }
    }

    async fn close(&mut self) {
        self.output = None;
        self.buffer.free();
        self.child.close().await;
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::{Collation, Datum};

    use tidewater_expr::Expr;

    use super::*;

    #[tokio::test]
    async fn long_keys_fit_a_quota_without_spilling() {
        let memory = crate::MemoryTracker::with_quota("statement", 24 << 20);
        let ctx = ExecContext { memory, spill: None, ..ExecContext::default() };
        let (schema, row) = (vec![FieldType::int()], |length| vec![Datum::Int(length)]);
        // Each row displaces the best one so far.
        let input = Values::from_rows(&ctx, schema.clone(), (400_000..400_100).map(row).collect());
        let args = vec![
            Expr::literal(Datum::from("x"), FieldType::varchar(1).with_collation(Collation::Binary)),
            Expr::column(0, FieldType::int(), "length"),
        ];
        let expr = tidewater_expr::build_function("repeat", args, &ctx.eval).unwrap();
        let mut top =
            TopN::new(&ctx, Box::new(input), vec![SortKey { expr, order: SortOrder::Descending }], 0, 1);
        let rows = Chunk::concat(&crate::collect(&mut top).await.unwrap());
        assert_eq!((rows.num_rows(), rows.row(0, &schema)), (1, row(400_099)));
    }

    #[tokio::test]
    async fn the_bound_passes_the_result_and_few_other_rows() {
        let ctx = ExecContext::default();
        let text = FieldType::varchar(9).with_collation(Collation::Utf8mb4GeneralCi);
        let schema = vec![FieldType::int(), FieldType::double(), text];
        let row = |at: i64| {
            vec![
                Datum::Int(at),
                Datum::Double(at as f64),
                Datum::from(&*format!("{}{at:03}", ["a", "A"][at as usize % 2])),
            ]
        };
        let input =
            || Values::from_rows(&ctx, schema.clone(), (0..1_000).map(|at| row(at * 7 % 1_000)).collect());
        let all = Chunk::concat(&crate::collect(&mut input()).await.unwrap());
        for (column, field_type) in schema.iter().enumerate() {
            for (order, expected) in [(SortOrder::Ascending, [1, 2]), (SortOrder::Descending, [998, 997])] {
                let key = SortKey { expr: Expr::column(column, field_type.clone(), "c"), order };
                let mut top = TopN::new(&ctx, Box::new(input()), vec![key], 1, 2);
                let rows = Chunk::concat(&crate::collect(&mut top).await.unwrap());
                assert_eq!([0, 1].map(|at| rows.row(at, &schema)), expected.map(row));
                let passed =
                    |rows: &Chunk| top.bound.as_ref().unwrap().mask(rows.column(column)).count_set_bits();
                assert_eq!(passed(&rows), 2);
                assert!(passed(&all) <= 3 + SLACK_ROWS_MIN);
            }
        }
    }
}
