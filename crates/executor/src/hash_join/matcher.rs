//! The table of a semi join, for callers that need to know which of their rows it would return.

use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;
use tidewater_types::FieldType;

use super::{Built, HashJoin, JoinCore, Probe, State};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::join_spec::HashJoinSpec;
use crate::join_table::NO_ROW;
use crate::operator::BoxedOperator;
use crate::read_ahead::ReadAhead;
use crate::values::Values;

/// The most rows that are buffered for a matcher. The memory quota may allow fewer.
const ROWS_MAX: usize = 100_000;
/// The join itself may stop at a first match, so comparing every pair could take far longer than the join.
const PAIRS_PER_ROW_MAX: usize = 256;
/// A smaller chunk may compare as many pairs as one with this many rows.
const CHUNK_ROWS_MIN: usize = 1024;

/// Tells which rows may have a match in an input. Where it cannot tell, they all may.
pub struct Matcher {
    core: Arc<JoinCore>,
    /// `None` if the input is empty.
    table: Option<Arc<Built>>,
    /// A NULL key makes the result of NOT IN unknown, so it counts as a match.
    is_null_aware: bool,
}

impl Matcher {
    /// Reads ahead in the open right input of a semi join, whose left input has the columns `tested`. Returns an
    /// operator with all rows of that input, and a matcher unless they are too many.
    pub async fn read_ahead(
        ctx: &ExecContext,
        input: BoxedOperator,
        tested: Vec<FieldType>,
        mut spec: HashJoinSpec,
    ) -> Result<(BoxedOperator, Option<Self>), ExecError> {
        let schema = input.schema().to_vec();
        let input = ReadAhead::fill(ctx, input, ROWS_MAX).await?;
        let mut matcher = None;
        if let Some(chunks) = input.all_rows() {
            // The result of `NULL NOT IN (...)` depends on every row, so such a key rejects none.
            spec.null_aware_keys.retain(|key| {
                let mut columns = chunks.iter().map(|chunk| key.right.eval(&ctx.eval, chunk));
                columns.all(|column| column.is_ok_and(|column| column.logical_null_count() == 0))
            });
            let is_null_aware = !spec.null_aware_keys.is_empty();
            if !is_null_aware && spec.keys.is_empty() && spec.other_conditions.is_empty() {
                let input: BoxedOperator = Box::new(input);
                return Ok((input, None));
            }
            let (left, right) = (Values::empty(ctx, tested), Values::new(ctx, schema, chunks));
            let mut join = HashJoin::new(ctx, Box::new(left), Box::new(right), spec)?;
            let core = Arc::clone(&join.core);
            // An error is left to the join itself, which may never evaluate the key that causes it.
            matcher = match join.build().await {
                Ok(State::Probing { table, .. }) => Some(Self { core, table: Some(table), is_null_aware }),
                Ok(State::Done) => Some(Self { core, table: None, is_null_aware }),
                Ok(_) | Err(_) => None,
            };
        }
        let input: BoxedOperator = Box::new(input);
        Ok((input, matcher))
    }

    /// Whether no row can match.
    pub fn is_empty(&self) -> bool {
        self.table.is_none()
    }

    /// Whether each row may match. The chunk may have further columns behind those that are tested.
    pub fn mask(&self, chunk: &Chunk) -> Vec<bool> {
        let Some(table) = self.table.as_ref().filter(|_| !chunk.is_empty()) else {
            return vec![false; chunk.num_rows()];
        };
        let tested: Vec<usize> = (0..self.core.probe_schema.len()).collect();
        self.probe(table, chunk.project(&tested)).unwrap_or_else(|_| vec![true; chunk.num_rows()])
    }

    fn probe(&self, table: &Built, chunk: Chunk) -> Result<Vec<bool>, ExecError> {
        let (mut pieces, mut mask) = (Pieces::of(chunk), Vec::new());
        while let Some((piece, keys)) = self.core.probe_keys.next_piece(&self.core.ctx, &mut pieces)? {
            let mut probe = self.core.start_probe(table, piece, keys);
            self.compare(table, &mut probe)?;
            for (row, is_matched) in probe.matched.iter().enumerate() {
                mask.push(*is_matched || (self.is_null_aware && probe.keys.has_null(row)));
            }
        }
        Ok(mask)
    }

    /// Marks the rows that match, and those with equal keys for which no comparisons are left.
    fn compare(&self, table: &Built, probe: &mut Probe) -> Result<(), ExecError> {
        let (core, rows) = (&self.core, probe.chunk.num_rows());
        let mut pairs_left = PAIRS_PER_ROW_MAX * rows.max(CHUNK_ROWS_MIN);
        while !core.other_conditions.is_empty() && probe.row < rows && pairs_left > 0 {
            let (probe_rows, build_rows) = core.next_pairs(table, probe);
            pairs_left = pairs_left.saturating_sub(probe_rows.len());
            if !probe_rows.is_empty() {
                core.check_pairs(table, probe, probe_rows, build_rows)?;
            }
            core.ctx.kill.check()?;
        }
        for (is_matched, next) in probe.matched.iter_mut().zip(&probe.matches).skip(probe.row) {
            *is_matched |= *next != NO_ROW;
        }
        Ok(())
    }
}
