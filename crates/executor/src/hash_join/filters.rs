//! The runtime filters that a hash join produces, and those that it passes on.

use tidewater_chunk::Chunk;

use super::HashJoin;
use crate::error::ExecError;
use crate::join_spec::{BuildSide, JoinKind, KeyNulls};
use crate::key_filter::KeyFilter;
use crate::read_ahead::ReadAhead;
use crate::runtime_filter::{RuntimeFilter, can_skip_rows, filterable_column};

/// A filter takes no more than this fraction of the remaining quota.
const QUOTA_DIVISOR: u64 = 32;

/// Which input of a hash join is filtered by the keys of the other. That input is opened last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinFilter {
    /// Both inputs are opened at once.
    Neither,
    /// The keys of the build side filter the probe side.
    Probe,
    /// The probe side is read first. If it is small, its keys filter the build side.
    Build {
        /// The most probe rows that are buffered.
        probe_rows_max: usize,
    },
}

impl HashJoin {
    /// Requests runtime filters. There are none for an input whose unmatched rows affect the result.
    pub fn with_filter(self, filter: JoinFilter) -> HashJoin {
        let is_valid = match filter {
            JoinFilter::Neither => return HashJoin { filter, ..self },
            JoinFilter::Probe => self.core.needs_matches() || self.core.preserves_build(),
            JoinFilter::Build { .. } => !self.core.preserves_build(),
        };
        let is_useful = is_valid && self.can_skip_rows() && !self.key_columns().is_empty();
        HashJoin { filter: if is_useful { filter } else { JoinFilter::Neither }, ..self }
    }

    /// Opens the build side only once the probe side has a row, unless the build side's rows are preserved.
    pub(crate) fn probing_first(mut self) -> HashJoin {
        if !self.core.preserves_build() && !matches!(self.filter, JoinFilter::Build { .. }) {
            self.filter = JoinFilter::Build { probe_rows_max: 1 };
        }
        self
    }

    /// Reads ahead in the probe side and opens the build side. Returns false instead if there are no probe rows.
    pub(super) async fn open_build(&mut self, probe_rows_max: usize) -> Result<bool, ExecError> {
        let probe = self.take_probe();
        let (build_columns, probe_columns): (Vec<_>, Vec<_>) = self.key_columns().into_iter().unzip();
        let (probe, keys) =
            ReadAhead::fill_for_keys(&self.ctx, probe, probe_rows_max, &probe_columns).await?;
        if let Some(keys) = keys {
            if keys.chunks.iter().all(Chunk::is_empty) {
                return Ok(false);
            }
            for (key, build_column) in build_columns.into_iter().enumerate() {
                if let Some(filter) = self.filter_of(&keys.chunks, key)? {
                    self.build.push_filter(build_column, &filter);
                }
            }
        }
        self.probe = Box::new(probe);
        self.build.open().await?;
        Ok(true)
    }

    /// Opens the probe side if it has waited for filters. `build_rows` is `None` if they do not fit into memory.
    pub(super) async fn open_probe(&mut self, build_rows: Option<&[Chunk]>) -> Result<(), ExecError> {
        if self.filter != JoinFilter::Probe {
            return Ok(());
        }
        for (build_column, probe_column) in self.key_columns() {
            if let Some(rows) = build_rows
                && let Some(filter) = self.filter_of(rows, build_column)?
            {
                self.probe.push_filter(probe_column, &filter);
            }
        }
        self.probe.open().await
    }

    fn filter_of(&mut self, rows: &[Chunk], column: usize) -> Result<Option<RuntimeFilter>, ExecError> {
        self.ctx.kill.check()?;
        let columns: Vec<_> = rows.iter().map(|chunk| chunk.column(column).clone()).collect();
        let filter = KeyFilter::within_budget(&columns, self.ctx.memory.room() / QUOTA_DIVISOR);
        self.build_buffer.charge(filter.as_ref().map_or(0, |filter| filter.encode().len()))?;
        Ok(filter.map(RuntimeFilter::new))
    }

    /// Passes a filter on an output column to the input that has the column, and across an equality to the other.
    pub(super) fn forward_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        let builds_left = self.core.build_side == BuildSide::Left;
        let left_width =
            if builds_left { self.core.build_schema.len() } else { self.core.probe_schema.len() };
        let is_left = column < left_width;
        // Removing a row from the other side of an outer join would add a padded row.
        let is_valid =
            self.core.kind == JoinKind::Inner || is_left != (self.core.kind == JoinKind::RightOuter);
        if !is_valid || !self.can_skip_rows() {
            return;
        }
        let column = if is_left { column } else { column - left_width };
        let mut pairs = if self.core.needs_matches() { self.key_columns() } else { Vec::new() };
        let (own, other) = if is_left == builds_left {
            (&mut self.build, &mut self.probe)
        } else {
            pairs.iter_mut().for_each(|pair| *pair = (pair.1, pair.0));
            (&mut self.probe, &mut self.build)
        };
        own.push_filter(column, filter);
        if let Some((_, equal)) = pairs.iter().find(|pair| pair.0 == column) {
            other.push_filter(*equal, filter);
        }
    }

    /// Returns the build and probe columns of the equalities that support filters.
    fn key_columns(&self) -> Vec<(usize, usize)> {
        let keys = self.spec.keys.iter().filter(|key| {
            let (left, right) = (key.left.field_type_ref(), key.right.field_type_ref());
            key.nulls == KeyNulls::Reject && left.eval_type() == right.eval_type()
        });
        keys.filter_map(|key| Some((filterable_column(&key.left)?, filterable_column(&key.right)?)))
            .map(
                |(left, right)| {
                    if self.spec.build == BuildSide::Left { (left, right) } else { (right, left) }
                },
            )
            .collect()
    }

    fn can_skip_rows(&self) -> bool {
        let keys = self.spec.keys.iter().chain(&self.spec.null_aware_keys);
        can_skip_rows(keys.flat_map(|key| [&key.left, &key.right]).chain(&self.spec.other_conditions))
    }
}
