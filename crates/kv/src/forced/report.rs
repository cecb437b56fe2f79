//! Describes the replicas of a stopped store, without changing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tidewater_proto::metapb;
use tidewater_raft::{LogDevice, Spools};
use xxhash_rust::xxh3::Xxh3;

use super::apply::{Stage, load_progress};
use super::replay::{Data, Replay};
use super::{ForcedError, Plan};
use crate::apply::ApplyStream;
use crate::replica::installed_shape;
use crate::row_cache::RowCache;
use crate::{Cf, Durability, Engine, EngineError, IteratorOptions, MemoryEngine, WriteBatch, meta};

/// Records that say nothing about the replicas. Some are large, and some change when a store is merely opened.
const IGNORED_PREFIXES: [&[u8]; 3] = [b"\x01columnar", b"\x01format", meta::RAFT_LOG_PREFIX];

/// A range of encoded keys, like the bounds of a region.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyRange {
    /// Inclusive.
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub start: Vec<u8>,
    /// Exclusive. Empty if the range is unbounded.
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub end: Vec<u8>,
}

fn to_hex<S: Serializer>(key: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex::encode(key))
}

fn from_hex<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    hex::decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

impl KeyRange {
    /// An empty `end` is unbounded.
    pub fn new(start: &[u8], end: &[u8]) -> Self {
        Self { start: start.to_vec(), end: end.to_vec() }
    }

    /// The bounds of a region.
    pub fn of(region: &metapb::Region) -> Self {
        Self::new(&region.start_key, &region.end_key)
    }

    /// Whether the range has a key.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && (self.end.is_empty() || *key < self.end[..])
    }

    /// Whether two ranges have a key in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(&other.start) || other.contains(&self.start)
    }

    /// Grows to the smallest range that also covers `other`.
    pub fn extend(&mut self, other: &Self) {
        if other.start < self.start {
            self.start.clone_from(&other.start);
        }
        if !self.end.is_empty() && (other.end.is_empty() || other.end > self.end) {
            self.end.clone_from(&other.end);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.contains(&self.start)
    }
}

impl std::fmt::Display for KeyRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let bound = |key: &[u8], open: &str| if key.is_empty() { open.to_owned() } else { hex::encode(key) };
        write!(f, "[{}, {})", bound(&self.start, "start"), bound(&self.end, "end"))
    }
}

/// A replica, including those that the unapplied entries of the store's logs create or end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaReport {
    /// The region.
    pub region_id: u64,
    /// This store's peer.
    pub peer_id: u64,
    /// The bounds after the last entry that is known to be committed.
    pub range: KeyRange,
    /// The version of the epoch after that entry.
    pub version: u64,
    /// The number of membership changes until then.
    pub conf_ver: u64,
    /// The target of a merge that is prepared after that entry.
    pub merging_into: Option<u64>,
    /// Covers the bounds and merge targets after every entry that has not been applied.
    pub extent: KeyRange,
    /// The term and index of the last entry, committed or not.
    pub last: (u64, u64),
    /// The voters after the last entry. There are two sets during a change.
    pub voters: Vec<BTreeSet<u64>>,
    /// The store of each member after the last entry.
    pub members: BTreeMap<u64, u64>,
    /// The region whose log merges this replica away.
    pub absorbed_by: Option<u64>,
    /// It comes from a split that may never have been committed.
    pub is_tentative: bool,
    /// Its data is known to be wrong or incomplete.
    pub is_damaged: bool,
    /// Its peer has been removed, or its log is incomplete.
    pub cannot_vote: bool,
    /// The replica has every write to `range` that was acknowledged before this timestamp. Zero if none is known.
    pub complete_until: u64,
}

/// What the planner knows of a survivor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoreReport {
    /// The cluster.
    pub cluster_id: u64,
    /// The store.
    pub store_id: u64,
    /// Changes with the store's own records and with the end of any log.
    pub fingerprint: u64,
    /// Whether the store has recorded cluster version 0.2.
    pub is_finalized: bool,
    /// The plan that has been applied to the store since it last ran. The replicas do not show what it has lost.
    pub earlier_plan: Option<Plan>,
    /// The highest ID of a store, region or peer.
    pub highest_id: u64,
    /// The newest timestamp in the logs.
    pub newest_ts: u64,
    /// In the order of their regions' IDs.
    pub replicas: Vec<ReplicaReport>,
}

impl StoreReport {
    /// The regions that certainly exist or existed, each with its committed epoch and its latest members.
    pub fn regions(&self) -> Vec<metapb::Region> {
        let region = |replica: &ReplicaReport| {
            let peer = |(&id, &store_id): (&u64, &u64)| {
                let is_voter = replica.voters.iter().any(|voters| voters.contains(&id));
                let role = if is_voter { metapb::PeerRole::Voter } else { metapb::PeerRole::Learner };
                metapb::Peer { id, store_id, role: role.into(), ..Default::default() }
            };
            metapb::Region {
                id: replica.region_id,
                start_key: replica.range.start.clone().into(),
                end_key: replica.range.end.clone().into(),
                region_epoch: Some(metapb::RegionEpoch {
                    conf_ver: replica.conf_ver,
                    version: replica.version,
                }),
                peers: replica.members.iter().map(peer).collect(),
            }
        };
        self.replicas.iter().filter(|replica| !replica.is_tentative).map(region).collect()
    }
}

/// Describes a store. `engine` needs only the node's own records.
pub fn survey(
    engine: &dyn Engine,
    log: &Arc<dyn LogDevice>,
    spools: &Arc<Spools>,
) -> Result<StoreReport, ForcedError> {
    let refused = |reason: &str| ForcedError::Refused(reason.to_owned());
    let (Some(cluster_id), Some(store_id)) = (meta::load_cluster_id(engine)?, meta::load_store_id(engine)?)
    else {
        return Err(refused("this store has never joined a cluster"));
    };
    let progress = load_progress(engine)?;
    if progress.as_ref().is_some_and(|progress| progress.stage != Stage::Done) {
        return Err(refused("a recovery of this store was interrupted; apply the same plan again"));
    }
    if !meta::load_moves(&*engine.snapshot())?.is_empty() {
        return Err(refused("this store has a region move that release 0.1.0 left unfinished"));
    }
    let mut hash = Xxh3::new();
    let scratch = copy_records(engine, &mut hash)?;
    assume_installations(&*scratch, spools)?;
    let stream = Arc::new(ApplyStream::new(RowCache::new(0)));
    let replayed = Replay::new(scratch, stream, log, store_id, Data::Skip).run(&|_| true)?;
    let mut ids = vec![store_id];
    for replica in &replayed.replicas {
        hash.update(&[replica.region_id, replica.last.0, replica.last.1].map(u64::to_be_bytes).concat());
        ids.push(replica.region_id);
        ids.extend(replica.members.iter().map(|(peer_id, store_id)| *peer_id.max(store_id)));
    }
    let earlier_plan = progress.map(|progress| progress.plan);
    Ok(StoreReport {
        cluster_id,
        store_id,
        fingerprint: hash.digest(),
        is_finalized: meta::is_finalized(engine)?,
        highest_id: ids.into_iter().fold(earlier_plan.as_ref().map_or(0, |plan| plan.last_id), u64::max),
        earlier_plan,
        newest_ts: replayed.newest_ts,
        replicas: replayed.replicas,
    })
}

/// Writes the changes that a store has logged but not applied to a copy of its data. Returns the number of entries and
/// the newest timestamp in the logs.
pub fn copy_logged_writes(
    engine: &dyn Engine,
    log: &Arc<dyn LogDevice>,
    copy: &dyn Engine,
) -> Result<(u64, u64), ForcedError> {
    let store_id = meta::load_store_id(engine)?.unwrap_or_default();
    let stream = Arc::new(ApplyStream::new(RowCache::new(0)));
    let scratch = copy_records(engine, &mut Xxh3::new())?;
    let replayed = Replay::new(scratch, stream, log, store_id, Data::CopyTo(copy)).run(&|_| true)?;
    Ok((replayed.writes, replayed.newest_ts))
}

fn copy_records(engine: &dyn Engine, hash: &mut Xxh3) -> Result<Arc<dyn Engine>, EngineError> {
    let mut records = engine.snapshot().iterator(Cf::Default, IteratorOptions::range(vec![1], Some(vec![2])));
    let mut batch = WriteBatch::new();
    records.seek(&[1])?;
    while records.valid() {
        let (key, value) = (records.key(), records.value());
        if !IGNORED_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            hash.update(key);
            hash.update(value);
            batch.put(Cf::Default, key.to_vec(), value.to_vec());
        }
        records.next()?;
    }
    let copy = MemoryEngine::new();
    copy.write(batch, Durability::Buffered)?;
    Ok(Arc::new(copy))
}

/// Changes the records as finishing the interrupted snapshots will.
fn assume_installations(scratch: &dyn Engine, spools: &Arc<Spools>) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    for installation in meta::load_installations(&*scratch.snapshot())? {
        if let Some((shape, region)) = installed_shape(spools, &installation) {
            meta::put_region(&mut batch, &region);
            meta::set_merging(&mut batch, region.id, shape.merging_into.as_ref());
            meta::put_applied(&mut batch, region.id, installation.peer_id, &installation.applied, 0);
            meta::delete_installation(&mut batch, region.id);
        }
    }
    scratch.write(batch, Durability::Buffered)
}
