//! IndexJoin: joins by reading, for each batch of outer rows, only the inner rows their keys point to.
//!
//! Each batch is a small hash join of the batch with what the inner factory reads for the batch's distinct keys; the
//! batches grow, so that a LIMIT above stays cheap and long inputs need few round trips.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use tidewater_types::{Datum, FieldType};

use crate::context::{CHUNK_BYTES_MIN, ExecContext};
use crate::error::ExecError;
use crate::group_table::GroupTable;
use crate::hash_join::HashJoin;
use crate::join_spec::{BuildSide, HashJoinSpec, JoinKind};
use crate::keys::KeyKind;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::{RuntimeFilter, can_skip_rows};
use crate::sort::Sort;
use crate::sort_key::SortKey;
use crate::values::Values;

/// Makes the inner operators that read the rows of these distinct keys (no NULL among them).
pub type LookupFactory =
    Box<dyn FnMut(&ExecContext, Vec<Vec<Datum>>) -> Result<BoxedOperator, ExecError> + Send>;

/// Rows of the first and of a full batch.
const BATCH_ROWS_INITIAL: usize = 256;
const BATCH_ROWS_MAX: usize = 16 * 1024;
/// A batch of wide rows ends at the size of this many of the largest chunks.
const BATCH_CHUNKS: usize = 2;
/// An order is kept only under a limit.
const BATCH_ROWS_INITIAL_ORDERED: usize = 32;
/// The first batch under a smaller limit, since the join may drop some rows.
const BATCH_ROWS_MIN: usize = 4;

/// An index join's parameters.
#[derive(Clone, Debug)]
pub struct IndexJoinSpec {
    /// The inner side's columns.
    pub inner_schema: Vec<FieldType>,
    /// Values over the outer columns that find the inner rows.
    pub lookup_keys: Vec<Expr>,
    /// The join itself. `build` names the inner side; what it preserves must be the outer side.
    pub join: HashJoinSpec,
}

/// See the module documentation.
pub struct IndexJoin {
    ctx: ExecContext,
    outer: BoxedOperator,
    outer_schema: Vec<FieldType>,
    factory: LookupFactory,
    spec: IndexJoinSpec,
    schema: Vec<FieldType>,
    batch_rows: usize,
    /// Otherwise a batch is one chunk of outer rows.
    reads_ahead: bool,
    /// About how many rows the outer side has in all.
    outer_rows: u64,
    order: Vec<SortKey>,
    current: Option<BoxedOperator>,
    /// What the last batch has left of an outer chunk.
    rest: Option<Chunk>,
    outer_done: bool,
}

impl IndexJoin {
    /// Joins `outer` with what `factory` reads.
    pub fn new(
        ctx: &ExecContext,
        outer: BoxedOperator,
        factory: LookupFactory,
        spec: IndexJoinSpec,
    ) -> IndexJoin {
        let outer_schema = outer.schema().to_vec();
        let schema = match spec.join.build {
            BuildSide::Right => spec.join.kind.schema(&outer_schema, &spec.inner_schema),
            BuildSide::Left => spec.join.kind.schema(&spec.inner_schema, &outer_schema),
        };
        IndexJoin {
            ctx: ctx.clone(),
            outer,
            outer_schema,
            factory,
            spec,
            schema,
            batch_rows: BATCH_ROWS_INITIAL,
            reads_ahead: true,
            outer_rows: u64::MAX,
            order: Vec::new(),
            current: None,
            rest: None,
            outer_done: false,
        }
    }

    /// Gives its rows in the order that the outer rows have, told over the join's columns. Each batch is sorted, since
    /// a hash join gives unmatched and spilled rows last.
    pub fn keeping_order(self, order: Vec<SortKey>) -> IndexJoin {
        let batch_rows = if order.is_empty() { self.batch_rows } else { BATCH_ROWS_INITIAL_ORDERED };
        IndexJoin { order, batch_rows, ..self }
    }

    pub(crate) fn reading_ahead(self, reads_ahead: bool) -> IndexJoin {
        IndexJoin { reads_ahead, ..self }
    }

    pub(crate) fn with_outer_rows(self, outer_rows: u64) -> IndexJoin {
        IndexJoin { outer_rows, ..self }
    }

    /// The next batch of outer rows.
    async fn next_batch(&mut self) -> Result<Vec<Chunk>, ExecError> {
        let mut chunks = Vec::new();
        let (mut rows, mut bytes) = (0, 0);
        let is_full = |bytes| bytes > CHUNK_BYTES_MIN && bytes > self.ctx.chunk_bytes_max() * BATCH_CHUNKS;
        while rows < self.batch_rows && !is_full(bytes) && !self.outer_done && (self.reads_ahead || rows == 0)
        {
            self.ctx.kill.check()?;
            let next = if self.rest.is_some() { self.rest.take() } else { self.outer.next().await? };
            match next {
                Some(mut chunk) => {
                    let room = self.batch_rows - rows;
                    if !self.order.is_empty() && chunk.num_rows() > room {
                        self.rest = Some(chunk.slice(room, chunk.num_rows() - room));
                        chunk = chunk.slice(0, room);
                    }
                    rows += chunk.num_rows();
                    bytes += chunk.memory_size();
                    chunks.push(chunk);
                }
                None => self.outer_done = true,
            }
        }
        self.batch_rows = (self.batch_rows * 2).min(BATCH_ROWS_MAX);
        Ok(chunks)
    }

    /// The distinct keys of a batch, in order of first appearance.
    fn lookup_keys(&self, batch: &[Chunk]) -> Result<Vec<Vec<Datum>>, ExecError> {
        let types: Vec<&FieldType> = self.spec.lookup_keys.iter().map(Expr::field_type_ref).collect();
        let mut groups = GroupTable::new(types.iter().map(|field_type| KeyKind::of(field_type)).collect());
        let (mut ids, mut first_rows) = (Vec::new(), Vec::new());
        let mut keys = Vec::new();
        for chunk in batch {
            let mut columns = Vec::with_capacity(types.len());
            for key in &self.spec.lookup_keys {
                columns.push(key.eval(&self.ctx.eval, chunk)?);
            }
            groups.assign(&columns, chunk.num_rows(), &mut ids, &mut first_rows);
            let key_chunk = Chunk::new(columns, chunk.num_rows());
            for row in &first_rows {
                let key: Vec<Datum> = (types.iter().enumerate())
                    .map(|(index, field_type)| key_chunk.datum(*row as usize, index, field_type))
                    .collect();
                if !key.contains(&Datum::Null) {
                    keys.push(key);
                }
            }
        }
        Ok(keys)
    }

    async fn start_batch(&mut self) -> Result<Option<BoxedOperator>, ExecError> {
        let batch = self.next_batch().await?;
        if batch.is_empty() {
            return Ok(None);
        }
        let keys = self.lookup_keys(&batch)?;
        let inner: BoxedOperator = if keys.is_empty() {
            Box::new(Values::empty(&self.ctx, self.spec.inner_schema.clone()))
        } else {
            (self.factory)(&self.ctx, keys)?
        };
        let outer: BoxedOperator = Box::new(Values::new(&self.ctx, self.outer_schema.clone(), batch));
        let (left, right) = match self.spec.join.build {
            BuildSide::Right => (outer, inner),
            BuildSide::Left => (inner, outer),
        };
        let mut join: BoxedOperator =
            Box::new(HashJoin::new(&self.ctx, left, right, self.spec.join.clone())?);
        if !self.order.is_empty() {
            join = Box::new(Sort::new(&self.ctx, join, self.order.clone()));
        }
        join.open().await?;
        Ok(Some(join))
    }
}

impl IndexJoinSpec {
    /// True when the join preserves no inner row: each batch sees only a part of the inner side.
    pub fn is_valid(&self) -> bool {
        match (self.join.kind, self.join.build) {
            (JoinKind::Inner, _)
            | (JoinKind::LeftOuter, BuildSide::Right)
            | (JoinKind::RightOuter, BuildSide::Left) => true,
            (JoinKind::LeftOuter, BuildSide::Left) | (JoinKind::RightOuter, BuildSide::Right) => false,
            (kind, build) => {
                kind.is_semi() && build == BuildSide::Right && self.join.null_aware_keys.is_empty()
            }
        }
    }
}

#[async_trait]
impl Operator for IndexJoin {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        let first = if self.spec.join.build == BuildSide::Left { self.spec.inner_schema.len() } else { 0 };
        if (first..first + self.outer_schema.len()).contains(&column)
            && can_skip_rows(self.spec.lookup_keys.iter().chain(&self.spec.join.other_conditions))
        {
            self.outer.push_filter(column - first, filter);
        }
    }

    fn expect_rows(&mut self, rows: u64) {
        // A scan that finds few rows probably runs to its end, and the hint would keep it on one core.
        if !self.order.is_empty() || rows.max(BATCH_ROWS_INITIAL as u64) < self.outer_rows {
            self.batch_rows = rows.clamp(BATCH_ROWS_MIN as u64, BATCH_ROWS_INITIAL as u64) as usize;
            self.outer.expect_rows(rows);
        }
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        if !self.spec.is_valid() {
            return Err(ExecError::InvalidPlan { reason: "an index join cannot preserve its inner side" });
        }
        self.outer.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            if let Some(join) = &mut self.current {
                if let Some(chunk) = join.next().await? {
                    return Ok(Some(chunk));
                }
                join.close().await;
            }
            self.current = self.start_batch().await?;
            if self.current.is_none() {
                return Ok(None);
            }
        }
    }

    async fn close(&mut self) {
        if let Some(join) = &mut self.current {
            join.close().await;
        }
        self.current = None;
        self.outer.close().await;
    }
}
