//! What is proposed in a region's log, in bytes.

use bytes::Bytes;
use prost::Message;
use tidewater_codec::mvcc::Lock;
use tidewater_proto::internal::rangelockpb::HeldRange;
use tidewater_proto::{
    errorpb, metapb,
    regionpb::{self, command::Command},
};

use crate::{Cf, WriteBatch, WriteOp, mvcc::DataKey, range_locks::Intended};

/// A batch of changes, valid at one version of the region.
pub(crate) fn encode_write(version: u64, batch: WriteBatch) -> Bytes {
    let ops = batch.into_ops().into_iter().map(|op| match op {
        WriteOp::Put { cf, key, value } => {
            regionpb::Op { cf: cf as u32, key: key.into(), value: Some(value.into()) }
        }
        WriteOp::Delete { cf, key } => regionpb::Op { cf: cf as u32, key: key.into(), value: None },
    });
    encode(Command::Write(regionpb::Write { version, ops: ops.collect(), locks: Vec::new() }))
}

/// The `cf` of a handed lock whose value is a [`HeldRange`]. It needs cluster version 0.2.
pub(super) const RANGE_FAMILY: u32 = 100;

/// The `cf` of a handed intention, whose key ends with its transaction's timestamp. It has no value, so release 0.1.1
/// ignores it.
pub(super) const INTENTION_FAMILY: u32 = 101;

/// The pessimistic locks, ranges and intentions of a leader that is about to hand over.
pub(crate) fn encode_locks(
    of: &metapb::Region,
    locks: Vec<(DataKey, Lock)>,
    ranges: &[HeldRange],
    intended: &[Intended],
) -> Bytes {
    let intended = intended.iter().map(|(key, start_ts)| regionpb::Op {
        cf: INTENTION_FAMILY,
        key: key.with_ts(start_ts.0).into(),
        value: None,
    });
    let ranges = ranges.iter().map(|range| regionpb::Op {
        cf: RANGE_FAMILY,
        key: Bytes::new(),
        value: Some(range.encode_to_vec().into()),
    });
    let locks = locks.into_iter().map(|(key, lock)| regionpb::Op {
        cf: Cf::Lock as u32,
        key: key.to_vec().into(),
        value: Some(crate::pessimistic::encode_for_peer(lock).into()),
    });
    // A write of nothing, to a release that knows nothing of this.
    encode(Command::Write(regionpb::Write {
        version: version_of(of),
        ops: Vec::new(),
        locks: locks.chain(ranges).chain(intended).collect(),
    }))
}

/// Replaces what a leader has handed over with nothing. Without any entry, this would be an ordinary write.
pub(crate) fn encode_no_locks(of: &metapb::Region) -> Bytes {
    let locks = vec![regionpb::Op { cf: INTENTION_FAMILY, key: Bytes::new(), value: None }];
    encode(Command::Write(regionpb::Write { version: version_of(of), ops: Vec::new(), locks }))
}

/// A region cut into parts.
pub(crate) fn encode_split(of: &metapb::Region, parts: Vec<metapb::Region>) -> Bytes {
    let metapb::RegionEpoch { version, conf_ver } = of.region_epoch.unwrap_or_default();
    encode(Command::Split(regionpb::Split { version, parts, conf_ver }))
}

/// The region, as it is, is to become a part of a neighbor.
pub(crate) fn encode_prepare_merge(of: &metapb::Region, target: metapb::Region) -> Bytes {
    let metapb::RegionEpoch { version, conf_ver } = of.region_epoch.unwrap_or_default();
    encode(Command::PrepareMerge(regionpb::PrepareMerge { version, conf_ver, target: Some(target) }))
}

/// The region, as it is, takes a prepared neighbor in.
pub(crate) fn encode_commit_merge(of: &metapb::Region, source: metapb::Region) -> Bytes {
    let metapb::RegionEpoch { version, conf_ver } = of.region_epoch.unwrap_or_default();
    encode(Command::CommitMerge(regionpb::CommitMerge { version, conf_ver, source: Some(source) }))
}

/// The region, as it is, takes in nobody who was prepared for it.
pub(crate) fn encode_abort_merge(of: &metapb::Region) -> Bytes {
    encode(Command::AbortMerge(regionpb::AbortMerge { version: version_of(of) }))
}

/// The region that was prepared goes on by itself.
pub(crate) fn encode_rollback_merge(of: &metapb::Region) -> Bytes {
    encode(Command::RollbackMerge(regionpb::RollbackMerge { version: version_of(of) }))
}

/// The replicas are to be compared as they are after this entry.
pub(crate) fn encode_compute_hash(of: &metapb::Region) -> Bytes {
    encode(Command::ComputeHash(regionpb::ComputeHash { version: version_of(of) }))
}

/// A majority of the replicas has found this after that entry.
pub(crate) fn encode_verify_hash(of: &metapb::Region, index: u64, hash: u64) -> Bytes {
    encode(Command::VerifyHash(regionpb::VerifyHash { version: version_of(of), index, hash }))
}

fn version_of(region: &metapb::Region) -> u64 {
    region.region_epoch.map_or(0, |epoch| epoch.version)
}

fn encode(command: Command) -> Bytes {
    regionpb::Command { command: Some(command) }.encode_to_vec().into()
}

/// A step of a stored or sent batch.
pub(crate) fn put_op(batch: &mut WriteBatch, op: regionpb::Op) -> Result<(), String> {
    let cf = family(op.cf)?;
    match op.value {
        Some(value) => batch.put(cf, op.key.into(), value.into()),
        None => batch.delete(cf, op.key.into()),
    }
    Ok(())
}

pub(super) fn family(number: u32) -> Result<Cf, String> {
    Cf::ALL.get(number as usize).copied().ok_or_else(|| format!("unknown column family {number}"))
}

/// What the proposer is told.
pub(super) fn encode_answer(refusal: Option<errorpb::Error>) -> Bytes {
    match refusal {
        None => Bytes::new(),
        refusal => regionpb::Answer { refusal, ..Default::default() }.encode_to_vec().into(),
    }
}

/// What the proposer is told of an entry that was carried out, and that it will want to name.
pub(super) fn encode_index(index: u64) -> Bytes {
    regionpb::Answer { refusal: None, index }.encode_to_vec().into()
}

/// Why a proposal was not carried out, if it was not.
pub(crate) fn answer_error(answer: Bytes) -> Option<Box<errorpb::Error>> {
    if answer.is_empty() {
        return None;
    }
    match regionpb::Answer::decode(answer) {
        Ok(answer) => answer.refusal.map(Box::new),
        // It never left this process.
        Err(error) => Some(Box::new(errorpb::Error { message: error.to_string(), ..Default::default() })),
    }
}
