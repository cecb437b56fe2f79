//! Applies the logs of a stopped store to their ends, with the state machine of a running one.
//!
//! A survey runs this on a copy of the node's records, and a plan on the store itself, so both reach the same state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message;
use tidewater_codec::mvcc::Lock;
use tidewater_proto::metapb;
use tidewater_proto::regionpb::{self, command::Command};
use tidewater_raft::internal::StoredLog;
use tidewater_raft::{Applied, Committed, Content, LogDevice, Position, StateMachine};

use super::{ForcedError, KeyRange, ReplicaReport};
use crate::apply::ApplyStream;
use crate::mvcc::{data_range, large_values, split_ts};
use crate::region::Region;
use crate::replica::{HashTask, Hooks, Neighbor, RegionMachine, Shape, encode_write, members_of, put_op};
use crate::{Cf, Durability, Engine, EngineError, WriteBatch, meta};

/// Where the writes of the entries go.
#[derive(Clone, Copy)]
pub(super) enum Data<'e> {
    Skip,
    InPlace,
    CopyTo(&'e dyn Engine),
}

#[derive(Default)]
pub(super) struct Replayed {
    pub replicas: Vec<ReplicaReport>,
    /// The number of entries whose writes were copied.
    pub writes: u64,
    pub newest_ts: u64,
}

pub(super) struct Replay<'e> {
    engine: Arc<dyn Engine>,
    stream: Arc<ApplyStream>,
    device: &'e Arc<dyn LogDevice>,
    store_id: u64,
    data: Data<'e>,
    hooks: Arc<Offline>,
    waiting: VecDeque<(RegionMachine, ReplicaReport)>,
    result: Replayed,
}

/// Stands in for the node.
#[derive(Default)]
struct Offline {
    replicas: Mutex<BTreeMap<u64, Neighbor>>,
    /// The parts of the last split.
    parts: Mutex<Vec<u64>>,
    /// The target of each merged region.
    targets: Mutex<BTreeMap<u64, u64>>,
    failure: Mutex<Option<EngineError>>,
}

impl<'e> Replay<'e> {
    pub(super) fn new(
        engine: Arc<dyn Engine>,
        stream: Arc<ApplyStream>,
        device: &'e Arc<dyn LogDevice>,
        store_id: u64,
        data: Data<'e>,
    ) -> Self {
        let (hooks, waiting, result) = Default::default();
        Self { engine, stream, device, store_id, data, hooks, waiting, result }
    }

    /// Replays the stored regions that are wanted, and the parts that their logs split off.
    pub(super) fn run(mut self, is_wanted: &dyn Fn(u64) -> bool) -> Result<Replayed, ForcedError> {
        let snapshot = self.engine.snapshot();
        let half_installed: BTreeSet<_> =
            meta::load_installations(&*snapshot)?.iter().map(|each| each.region_id).collect();
        for region in meta::load_regions(&*snapshot)?.into_iter().filter(|region| is_wanted(region.id)) {
            let report =
                ReplicaReport { is_damaged: half_installed.contains(&region.id), ..Default::default() };
            self.enqueue(region, report)?;
        }
        // A source that has rolled its merge back must do so before a stale entry of the target can absorb it.
        self.waiting.make_contiguous().sort_by_key(|(_, report)| report.merging_into.is_none());
        while let Some((mut machine, mut report)) = self.waiting.pop_front() {
            if !half_installed.contains(&report.region_id) {
                self.replay(&mut machine, &mut report)?;
            }
            let Applied { position, membership, .. } = machine.applied;
            report.last = position.map_or((0, 0), |position| (position.term, position.index));
            (report.voters, report.members) = (membership.voters, membership.members);
            report.is_damaged |= machine.shape.lock().is_damaged;
            self.result.replicas.push(report);
        }
        let targets = self.hooks.targets.lock();
        for report in &mut self.result.replicas {
            report.absorbed_by = targets.get(&report.region_id).copied();
        }
        self.result.replicas.sort_by_key(|report| report.region_id);
        Ok(self.result)
    }

    fn enqueue(&mut self, region: metapb::Region, mut report: ReplicaReport) -> Result<(), EngineError> {
        let (engine, region_id) = (&*self.engine, region.id);
        // A region of a former standalone server has no log until its first start in a cluster.
        let (peer_id, applied) = meta::load_applied(engine, region_id)?.unwrap_or_else(|| {
            let own = region.peers.iter().find(|peer| peer.store_id == self.store_id);
            (own.map_or(0, |peer| peer.id), Applied::origin(members_of(&region)))
        });
        (report.region_id, report.peer_id, report.extent) = (region_id, peer_id, KeyRange::of(&region));
        report.cannot_vote = meta::load_tombstone(engine, region_id)?.is_some_and(|gone| gone >= peer_id);
        let shape = Shape {
            region: Some(region),
            merging_into: meta::load_merging(engine, region_id)?,
            is_damaged: meta::load_damage(engine, region_id)?.is_some_and(|damage| damage.peer_id == peer_id),
            ..Shape::default()
        };
        note_shape(&mut report, &shape, true);
        let replica =
            Neighbor { region_id, peer_id, shape: Arc::new(Mutex::new(shape)), is_absorbed: Arc::default() };
        let machine = RegionMachine {
            region_id,
            peer_id,
            store_id: self.store_id,
            engine: self.engine.clone(),
            stream: self.stream.clone(),
            shape: replica.shape.clone(),
            is_absorbed: replica.is_absorbed.clone(),
            hooks: self.hooks.clone(),
            applied,
            logged: meta::load_logged(engine, region_id)?,
            install_bytes_max: usize::MAX,
        };
        self.hooks.replicas.lock().insert(region_id, replica);
        self.waiting.push_back((machine, report));
        Ok(())
    }

    fn replay(&mut self, machine: &mut RegionMachine, report: &mut ReplicaReport) -> Result<(), ForcedError> {
        let log = StoredLog::open(self.device.clone(), machine.region_id)?;
        report.cannot_vote |= log.last().map_or(0, |last| last.index) < machine.logged;
        // Only a committed split starts a group that appends entries.
        report.is_tentative &= log.last() <= Some(Position::ORIGIN);
        let committed = log.committed().map_or(0, |position| position.index);
        let mut applied = machine.applied.position.unwrap_or_default();
        // Applied entries matter only for their timestamps.
        let mut read = matches!(self.data, Data::InPlace).then_some(applied.index);
        // After a split, the entries of the parent say nothing about the keys of its parts.
        let mut is_whole = true;
        loop {
            let entries = log.entries_after(read)?;
            let Some(last) = entries.last() else { return Ok(()) };
            read = Some(last.position.index);
            for entry in entries {
                let (position, write) = (entry.position, write_of(&entry));
                let commit_ts = write.as_ref().map_or(0, |write| self.note_timestamps(write));
                if position.index > applied.index {
                    // A snapshot can leave entries behind that do not follow it.
                    let follows = position.index == applied.index + 1 && position.term >= applied.term;
                    if !follows || !self.apply(machine, entry, write)? {
                        machine.applied.position = Some(applied);
                        report.cannot_vote = true;
                        return Ok(());
                    }
                    applied = position;
                    let is_committed = position.index <= committed;
                    note_shape(report, &machine.shape.lock(), is_committed);
                    let has_split = self.enqueue_parts(report, is_committed)?;
                    is_whole &= is_committed || !has_split;
                }
                if is_whole {
                    report.complete_until = report.complete_until.max(commit_ts);
                }
            }
        }
    }

    /// Returns false if the entry cannot be applied, such as a merge whose source has rolled back.
    fn apply(
        &mut self,
        machine: &mut RegionMachine,
        mut entry: Committed,
        write: Option<regionpb::Write>,
    ) -> Result<bool, EngineError> {
        let write = write.filter(|_| !matches!(self.data, Data::InPlace));
        if let Some(write) = &write {
            // The machine still decides whether the write is accepted.
            entry.content = Content::Command(encode_write(write.version, WriteBatch::new()));
        }
        let Ok(answers) = machine.apply(vec![entry]) else {
            return self.hooks.failure.lock().take().map_or(Ok(false), Err);
        };
        if let (Data::CopyTo(copy), Some(write)) = (self.data, write)
            && answers.iter().all(|answer| answer.is_empty())
        {
            let mut batch = WriteBatch::new();
            if write.ops.into_iter().try_for_each(|op| put_op(&mut batch, op)).is_err() {
                return Ok(false);
            }
            large_values::note_format(&mut batch);
            copy.write(batch, Durability::Buffered)?;
            self.result.writes += 1;
        }
        Ok(true)
    }

    /// Returns whether the last entry was a split.
    fn enqueue_parts(&mut self, parent: &ReplicaReport, is_committed: bool) -> Result<bool, EngineError> {
        let parts = std::mem::take(&mut *self.hooks.parts.lock());
        for region_id in &parts {
            let is_known = self.hooks.replicas.lock().contains_key(region_id);
            if !is_known && let Some(region) = meta::load_region(&*self.engine, *region_id)? {
                let (is_tentative, complete_until) = (!is_committed, parent.complete_until);
                self.enqueue(region, ReplicaReport { is_tentative, complete_until, ..Default::default() })?;
            }
        }
        Ok(!parts.is_empty())
    }

    /// Returns the newest timestamp of a version that the entry writes.
    fn note_timestamps(&mut self, write: &regionpb::Write) -> u64 {
        let (data_prefix, mut newest_version) = (data_range(&[], &[]).0, 0);
        for op in write.ops.iter().filter(|op| op.key.starts_with(&data_prefix)) {
            let Some(value) = &op.value else { continue };
            if op.cf == Cf::Write as u32
                && let Ok((_, ts)) = split_ts(&op.key)
            {
                newest_version = newest_version.max(ts.into_inner());
            } else if op.cf == Cf::Lock as u32
                && let Ok(lock) = Lock::decode(value)
            {
                let newest = lock.start_ts.0.max(lock.min_commit_ts).into_inner();
                self.result.newest_ts = self.result.newest_ts.max(newest);
            }
        }
        self.result.newest_ts = self.result.newest_ts.max(newest_version);
        newest_version
    }
}

fn write_of(entry: &Committed) -> Option<regionpb::Write> {
    let Content::Command(command) = &entry.content else { return None };
    match regionpb::Command::decode(command.clone()).ok()?.command? {
        Command::Write(write) if write.locks.is_empty() => Some(write),
        _ => None,
    }
}

fn note_shape(report: &mut ReplicaReport, shape: &Shape, is_committed: bool) {
    for region in shape.region.iter().chain(&shape.merging_into) {
        report.extent.extend(&KeyRange::of(region));
    }
    if let Some(region) = shape.region.as_ref().filter(|_| is_committed) {
        report.range = KeyRange::of(region);
        let epoch = region.region_epoch.unwrap_or_default();
        (report.version, report.conf_ver) = (epoch.version, epoch.conf_ver);
        report.merging_into = shape.merging_into.as_ref().map(|target| target.id);
    }
}

impl Hooks for Offline {
    fn split(&self, parts: &[metapb::Region]) {
        *self.parts.lock() = parts.iter().map(|part| part.id).collect();
    }

    fn absorbed(&self, region: &metapb::Region, source_id: u64) {
        self.targets.lock().insert(source_id, region.id);
    }

    fn engine_failed(&self, error: &EngineError) {
        *self.failure.lock() = Some(error.clone());
    }

    fn replica(&self, region_id: u64) -> Option<Neighbor> {
        self.replicas.lock().get(&region_id).cloned()
    }

    // Nothing is served, compared or installed.
    fn served(&self) -> Option<Arc<Region>> {
        None
    }

    fn overlapping(&self, _: &metapb::Region) -> Vec<Neighbor> {
        Vec::new()
    }

    fn reached(&self, _: u64) {}
    fn reserve_part(&self, _: &metapb::Region) {}
    fn reshaped(&self, _: &metapb::Region) {}
    fn removed(&self) {}
    fn installed(&self, _: &metapb::Region) {}
    fn merge_prepared(&self, _: &metapb::Region) {}
    fn merge_rolled_back(&self, _: &metapb::Region) {}
    fn hash(&self, _: HashTask) {}
    fn verify_hash(&self, _: u64, _: u64) {}
    fn damaged(&self, _: &str) {}
}
