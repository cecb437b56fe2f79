//! Keeps the number of runs logarithmic by merging those of one tier into a run of the next.
//!
//! A merge advances by a bounded amount each time the buffer spills, so no write waits for gigabytes to be copied.
//!
//! A statement that only writes reads its runs in sequence, and gains nothing from a merge. So the first merge waits
//! until searches have cost as much as it would, or the runs have become too many.

use std::ops::Range;
use std::sync::Arc;

use tidewater_codec::Key;

use super::layers::{Layer, Layers};
use super::run::RunWriter;
use super::scan::Merger;
use crate::TxnError;
use crate::scan::Direction;

/// The fewest runs in one merge.
const FAN_IN: usize = 8;
/// The most runs in one merge. So many are merged even if they are never searched.
const FAN_IN_MAX: usize = 32;
/// Runs with fewer writes than this together are not worth their files.
const DEFERRED_WRITES_MIN: usize = 4096;
/// The bytes that each merge copies for a byte that is spilled. At [`FAN_IN`] it would only just keep up.
const MERGE_PACE: usize = 2 * FAN_IN;

/// The runs of a write buffer, and the merges in progress.
#[derive(Debug, Default)]
pub(crate) struct Tiers {
    /// Their tiers never increase from the oldest to the newest.
    layers: Layers,
    /// At most one for each tier. A merge is abandoned when one of its inputs changes.
    merges: Vec<Merge>,
}

#[derive(Debug)]
struct Merge {
    inputs: Vec<Arc<Layer>>,
    merger: Merger,
    writer: RunWriter,
}

impl Tiers {
    #[inline]
    pub(crate) fn layers(&self) -> &Layers {
        &self.layers
    }

    /// Adds the newest run, and returns the size of its keys and values.
    pub(crate) fn push(&mut self, writer: RunWriter) -> Result<usize, TxnError> {
        let Some(layer) = Layer::finish(writer, 0)? else { return Ok(0) };
        let bytes = layer.bytes();
        self.set(self.layers.iter().cloned().chain([layer]).collect());
        Ok(bytes)
    }

    /// Does the merging that `spilled_bytes` of new writes pay for. After an error the writes are unchanged.
    pub(crate) fn merge(&mut self, stages: &[u64], spilled_bytes: usize) -> Result<(), TxnError> {
        for tier in 0..=self.layers.list.first().map_or(0, |oldest| oldest.tier) {
            let start = self.layers.list.partition_point(|layer| layer.tier > tier);
            let count = self.layers.list[start..].partition_point(|layer| layer.tier == tier);
            let runs = &self.layers.list[start..start + count.min(FAN_IN_MAX)];
            let mut merge = match self.merges.iter().position(|merge| merge.inputs[0].tier == tier) {
                Some(index) => self.merges.swap_remove(index),
                None if is_worth_merging(runs) => Merge::new(runs, stages)?,
                None => continue,
            };
            if merge.advance(spilled_bytes.saturating_mul(MERGE_PACE))? {
                let inputs = start..start + merge.inputs.len();
                let mut pairs = merge.inputs.iter().zip(&self.layers.list[inputs.clone()]);
                assert!(
                    pairs.all(|(input, listed)| Arc::ptr_eq(input, listed)),
                    "the oldest runs are merged"
                );
                let mut list = self.layers.list.clone();
                list.splice(inputs, Layer::finish(merge.writer, tier + 1)?);
                self.set(list);
            } else {
                self.merges.push(merge);
            }
        }
        Ok(())
    }

    /// Drops the versions that were written since the stage with this id was opened.
    pub(crate) fn roll_back(&mut self, stage: u64) {
        self.set(self.layers.iter().filter_map(|layer| layer.before(stage)).collect());
    }

    /// Drops all versions in some ranges; false if there were none.
    pub(crate) fn forget(&mut self, ranges: &[Range<Key>], stages: &[u64]) -> bool {
        let mut is_changed = false;
        let rest = |layer: &Arc<Layer>| {
            let rest = ranges.iter().fold(Arc::clone(layer), |rest, range| rest.without(range));
            if Arc::ptr_eq(&rest, layer) {
                return Some(rest);
            }
            is_changed = true;
            // The copy only frees disk space, so the ranges stay hidden in the old run if it fails.
            let copy = Merge::new(std::slice::from_ref(&rest), stages).and_then(|mut merge| {
                merge.advance(usize::MAX)?;
                Layer::finish(merge.writer, layer.tier)
            });
            copy.unwrap_or(Some(rest))
        };
        let list = self.layers.iter().filter_map(rest).collect();
        self.set(list);
        is_changed
    }

    fn set(&mut self, list: Vec<Arc<Layer>>) {
        let is_listed = |input: &Arc<Layer>| list.iter().any(|layer| Arc::ptr_eq(layer, input));
        self.merges.retain(|merge| merge.inputs.iter().all(is_listed));
        self.layers = Layers::new(list);
    }
}

/// `runs` are the oldest of one tier.
fn is_worth_merging(runs: &[Arc<Layer>]) -> bool {
    let writes: usize = runs.iter().map(|layer| layer.writes()).sum();
    let searches: usize = runs.iter().map(|layer| layer.run.searches()).sum();
    runs.len() >= FAN_IN
        && (runs[0].tier > 0 || runs.len() == FAN_IN_MAX || writes <= searches.max(DEFERRED_WRITES_MIN))
}

impl Merge {
    fn new(inputs: &[Arc<Layer>], stages: &[u64]) -> Result<Self, TxnError> {
        let writer =
            RunWriter::new(inputs[0].spill(), stages, inputs.iter().map(|layer| layer.bytes()).sum())?;
        let mut merger = Merger::new(Range::default(), Direction::Forward);
        merger.open(inputs)?;
        Ok(Self { inputs: inputs.to_vec(), merger, writer })
    }

    /// Copies about this many bytes; true if nothing is left.
    fn advance(&mut self, bytes: usize) -> Result<bool, TxnError> {
        let limit = self.writer.written_bytes().saturating_add(bytes);
        while let Some(key) = self.merger.key() {
            if self.writer.written_bytes() > limit {
                return Ok(false);
            }
            self.writer.next_key();
            for version in self.merger.versions() {
                self.writer.copy(key, &version)?;
            }
            self.merger.advance()?;
        }
        Ok(true)
    }
}
