//! A join whose build side does not fit into memory, as smaller joins (Kitsuregawa et al.: "Application of hash to
//! data base machine and its architecture", 1983).
//!
//! Both sides go to partitions by their keys; a pair of partitions is a join that may be split again. Keys do not split
//! rows that all have the same one, or none. Then one side is cut anywhere, and each part meets all of the other side.

use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;

use super::repeats::Repeats;
use super::{HashJoin, NullAware};
use crate::error::ExecError;
use crate::join_spec::{BuildSide, HashJoinSpec};
use crate::partitions::Partitions;
use crate::spill::{Run, RunWriter};

/// A join is split this often at most, which is into 16^8 parts.
const LEVELS_MAX: u32 = 8;

/// How a join came from a larger one.
#[derive(Clone, Copy, Default)]
pub(super) struct Lineage {
    level: u32,
    /// Splitting by keys has left most build rows together.
    is_skewed: bool,
}

impl HashJoin {
    pub(super) fn can_split(&self) -> bool {
        self.lineage.level < LEVELS_MAX && (self.splits_by_keys() || !self.core.kind.is_semi())
    }

    /// Only where a split has been needed or is impossible. They take the room that is reserved for the join's table.
    pub(super) fn repeats(&self) -> Option<Repeats> {
        let is_worth_it = self.lineage.level > 0 || !self.can_split();
        is_worth_it.then(|| Repeats::of(&self.spec, &self.core.build_schema)).flatten()
    }

    fn splits_by_keys(&self) -> bool {
        match self.core.null_aware {
            None => !self.spec.keys.is_empty() && (!self.lineage.is_skewed || self.core.kind.is_semi()),
            Some(NullAware::Flags) => true,
            Some(NullAware::Pairs { .. }) => false,
        }
    }

    /// Reads both children to their ends; `held` are the build rows that were read before.
    pub(super) async fn split(&mut self, held: Vec<Chunk>) -> Result<Vec<HashJoin>, ExecError> {
        if self.splits_by_keys() { self.split_by_keys(held).await } else { self.split_anywhere(held).await }
    }

    async fn split_by_keys(&mut self, held: Vec<Chunk>) -> Result<Vec<HashJoin>, ExecError> {
        let mut builds = Partitions::new(&self.ctx, &self.core.build_schema, self.lineage.level);
        let (mut held, mut rows, mut has_null) = (held.into_iter(), 0, false);
        let mut pieces = Pieces::default();
        loop {
            let Some((chunk, keys)) = self.core.build_keys.next_piece(&self.ctx, &mut pieces)? else {
                let chunk = if held.len() > 0 { held.next() } else { self.build.next().await? };
                let Some(chunk) = chunk else { break };
                pieces.begin(chunk);
                continue;
            };
            if self.core.null_aware.is_some() && !has_null {
                // NOT IN asks whether there is any build row, and any NULL: each part gets a witness of both.
                let null = (0..keys.len()).find(|row| keys.has_null(*row));
                if let Some(witness) = null.or((rows == 0).then_some(0)) {
                    builds.push_to_all(&chunk.slice(witness, 1))?;
                }
                has_null = null.is_some();
            }
            rows += chunk.num_rows();
            builds.push(&chunk, &keys)?;
        }
        let builds = builds.finish()?;
        let mut probes = Partitions::new(&self.ctx, &self.core.probe_schema, self.lineage.level);
        while let Some(chunk) = self.probe.next().await? {
            pieces.begin(chunk);
            while let Some((piece, keys)) = self.core.probe_keys.next_piece(&self.ctx, &mut pieces)? {
                probes.push(&piece, &keys)?;
            }
        }
        let part = |(build, probe): (Arc<Run>, Arc<Run>)| {
            let lineage = Lineage { level: self.lineage.level + 1, is_skewed: build.rows() > rows / 10 * 9 };
            self.part(self.spec.build, &build, &probe, lineage)
        };
        builds.into_iter().zip(probes.finish()?).map(part).collect()
    }

    async fn split_anywhere(&mut self, held: Vec<Chunk>) -> Result<Vec<HashJoin>, ExecError> {
        let mut build = RunWriter::spilling(&self.ctx, &self.core.build_schema);
        held.into_iter().try_for_each(|chunk| build.push(chunk))?;
        let build = build.drain(&mut self.build).await?;
        let probe = RunWriter::spilling(&self.ctx, &self.core.probe_schema).drain(&mut self.probe).await?;
        // A row that an outer join preserves has to meet all of the other side in one part.
        let (side, cut, whole) = match (self.core.preserves_probe(), self.spec.build) {
            (false, side) => (side, build, probe),
            (true, BuildSide::Left) => (BuildSide::Right, probe, build),
            (true, BuildSide::Right) => (BuildSide::Left, probe, build),
        };
        let mut rows = cut.scan(&self.ctx);
        let mut parts = Partitions::new(&self.ctx, rows.schema(), self.lineage.level);
        while let Some(chunk) = rows.next().await? {
            parts.push_in_turn(chunk)?;
        }
        let lineage = Lineage { level: self.lineage.level + 1, is_skewed: true };
        let parts = parts.finish()?.into_iter().filter(|part| part.rows() > 0);
        parts.map(|part| self.part(side, &part, &whole, lineage)).collect()
    }

    fn part(
        &self,
        side: BuildSide,
        build: &Arc<Run>,
        probe: &Arc<Run>,
        lineage: Lineage,
    ) -> Result<HashJoin, ExecError> {
        let (left, right) = if side == BuildSide::Left { (build, probe) } else { (probe, build) };
        let spec = HashJoinSpec { build: side, ..self.spec.clone() };
        Ok(HashJoin {
            lineage,
            ..HashJoin::new(&self.ctx, left.scan(&self.ctx), right.scan(&self.ctx), spec)?
        })
    }
}
