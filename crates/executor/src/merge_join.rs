//! MergeJoin: joins two inputs that are sorted by their keys, holding only the rows of the keys at hand.
//!
//! For each chunk of the outer side, the inner side is walked up to that chunk's last key. The chunk and the inner rows
//! that share its keys are then paired by the one join core, as the batches of an index join are.

use std::cmp::Ordering;

use arrow::array::UInt32Array;
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::hash_join::HashJoin;
use crate::join_spec::{BuildSide, HashJoinSpec, JoinKind};
use crate::keys::EncodedRows;
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};
use crate::sort_key::{SortKey, SortKeys};
use crate::values::Values;

/// See the module documentation.
pub struct MergeJoin {
    ctx: ExecContext,
    spec: HashJoinSpec,
    schema: Vec<FieldType>,
    outer: BoxedOperator,
    outer_keys: SortKeys,
    inner: InnerSide,
    current: Option<HashJoin>,
}

struct InnerSide {
    rows: BoxedOperator,
    keys: SortKeys,
    /// Rows that were read and may match a later chunk, the next ones last.
    unread: Vec<Chunk>,
    is_drained: bool,
    memory: MemoryReservation,
}

impl MergeJoin {
    /// Both inputs ascend by `spec.keys`, whose two sides have equal types. `spec.build` names the inner side.
    ///
    /// # Errors
    /// The join would have to keep inner rows without a match, or to look at all of them for NULL.
    pub fn new(
        ctx: &ExecContext,
        left: BoxedOperator,
        right: BoxedOperator,
        spec: HashJoinSpec,
    ) -> Result<MergeJoin, ExecError> {
        let keeps_inner = spec.kind != JoinKind::Inner
            && (spec.kind == JoinKind::RightOuter) != (spec.build == BuildSide::Left);
        if keeps_inner || !spec.null_aware_keys.is_empty() {
            return Err(ExecError::InvalidPlan {
                reason: "a merge join cannot preserve its inner side or use null-aware keys",
            });
        }
        let schema = spec.kind.schema(left.schema(), right.schema());
        let left = (
            left,
            SortKeys::new(ctx, spec.keys.iter().map(|key| SortKey::ascending(key.left.clone())).collect()),
        );
        let right = (
            right,
            SortKeys::new(ctx, spec.keys.iter().map(|key| SortKey::ascending(key.right.clone())).collect()),
        );
        let ((outer, outer_keys), (rows, keys)) =
            if spec.build == BuildSide::Right { (left, right) } else { (right, left) };
        let inner =
            InnerSide { rows, keys, unread: Vec::new(), is_drained: false, memory: ctx.memory.reservation() };
        Ok(MergeJoin { ctx: ctx.clone(), spec, schema, outer, outer_keys, inner, current: None })
    }

    async fn join_chunk(&mut self, chunk: Chunk) -> Result<HashJoin, ExecError> {
        let ctx = &self.ctx;
        let matching = self.inner.matching(ctx, &self.outer_keys.encode(ctx, &chunk)?).await?;
        let inner = Box::new(Values::new(ctx, self.inner.rows.schema().to_vec(), matching));
        let outer = Box::new(Values::new(ctx, self.outer.schema().to_vec(), vec![chunk]));
        let (left, right) = if self.spec.build == BuildSide::Right { (outer, inner) } else { (inner, outer) };
        let mut join = HashJoin::new(ctx, left, right, self.spec.clone())?;
        join.open().await?;
        Ok(join)
    }
}

impl InnerSide {
    /// The rows that have one of these ascending keys, of which there is one at least.
    async fn matching(&mut self, ctx: &ExecContext, wanted: &EncodedRows) -> Result<Vec<Chunk>, ExecError> {
        self.memory.resize(0)?;
        let last = wanted.row(wanted.len() - 1);
        let (mut matching, mut again, mut position) = (Vec::new(), Vec::new(), 0);
        while position < wanted.len()
            && let Some(chunk) = self.next().await?
        {
            ctx.kill.check()?;
            let keys = self.keys.encode(ctx, &chunk)?;
            let (mut found, mut row) = (Vec::new(), 0);
            while row < keys.len() && position < wanted.len() {
                match keys.row(row).cmp(wanted.row(position)) {
                    Ordering::Greater => position += 1,
                    Ordering::Less => row += 1,
                    Ordering::Equal => {
                        found.push(row as u32);
                        row += 1;
                    }
                }
            }
            // The next outer chunk may begin with the last key of this one.
            let passed = (0..row).rev().find(|row| keys.row(*row) != last).map_or(0, |row| row + 1);
            again.extend((passed < keys.len()).then(|| chunk.slice(passed, keys.len() - passed)));
            if !found.is_empty() {
                let found = chunk.take(&UInt32Array::from(found));
                self.memory.grow(found.memory_size())?;
                matching.push(found);
            }
        }
        self.unread.extend(again.into_iter().rev());
        Ok(matching)
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if self.unread.is_empty() && !self.is_drained {
            self.unread.extend(self.rows.next().await?);
            self.is_drained = self.unread.is_empty();
        }
        Ok(self.unread.pop())
    }
}

#[async_trait]
impl Operator for MergeJoin {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.outer.open().await?;
        self.inner.rows.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            if let Some(join) = &mut self.current
                && let Some(chunk) = join.next().await?
            {
                return Ok(Some(chunk));
            }
            self.current = None;
            let Some(chunk) = self.outer.next().await? else { return Ok(None) };
            if chunk.num_rows() > 0 {
                self.current = Some(self.join_chunk(chunk).await?);
            }
        }
    }

    async fn close(&mut self) {
        self.current = None;
        self.outer.close().await;
        self.inner.rows.close().await;
    }
}
