//! Forced recovery: makes a stopped directory the only member of PD, from its own data or from the stores'.
//!
//! The result is one atomic batch of records, so a crash leaves either the old state or the new one. It names a new
//! Raft group, whose log begins at the next start. Lost members that return belong to the old group: they cannot vote
//! in the new one, and retire when they meet it (`greeting`).
//!
//! The lost members may have issued IDs and timestamps that are not recorded here, so both continue after a margin.

mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use prost::Message;
use tidewater_codec::TimeStamp;
use tidewater_proto::internal::ClusterVersion;
use tidewater_proto::{metapb, pdpeerpb};
use tidewater_raft::internal::read_entries;
use tidewater_raft::{Applied, DeviceError, LogDevice, MachineError, Membership, StateMachine};

use super::found::{self, Identity};
use super::roster::{self, Recovery};
use super::state::{self, Machine, State};
use crate::cluster::{Cluster, StoreGeneration};
use crate::driver::checks::is_gone;
use crate::regions::RegionRecord;
use crate::storage::{Batch, apply};
use crate::{MemoryStorage, OpenError, Storage, StorageError, key_values, records};
use report::Report;

/// The same as in PD's `pd-recover`.
const ID_MARGIN: u64 = 100_000_000;
/// Without a member, the margins of earlier recoveries are unknown unless the stores have used IDs above them.
const REBUILT_ID_MARGIN: u64 = 10 * ID_MARGIN;
/// Covers the lost leader's timestamp window and the difference of its clock.
const TIMESTAMP_MARGIN: Duration = Duration::from_secs(30);
/// Watchers of the key store continue after the last revision that they saw.
const REVISION_MARGIN: u64 = 100_000_000;
const MEMBER_ID_MARGIN: u64 = 1_000;
/// Garbage collection pauses for this long, so that backups and change feeds can renew their safe points.
const GC_PAUSE: Duration = Duration::from_secs(3600);
const GC_SERVICE: &[u8] = b"forced-recovery";

type Records = BTreeMap<String, Vec<u8>>;

/// What PD needs to know about a stopped store. Start from `default()`.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StoreSummary {
    /// The store's ID.
    pub store_id: u64,
    /// The cluster that it belongs to.
    pub cluster_id: u64,
    /// Whether it has recorded cluster version 0.2.
    pub is_finalized: bool,
    /// The regions of its replicas.
    pub regions: Vec<metapb::Region>,
    /// The highest ID that it knows besides those above, for example from tombstones and logs.
    pub highest_id: u64,
    /// The highest timestamp of its versions and locks.
    pub newest_ts: u64,
    /// The highest safe point at which it has collected garbage.
    pub gc_safe_point: u64,
}

/// Why PD cannot be recovered from the given data. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RebuildError {
    /// The records cannot be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A record is damaged.
    #[error(transparent)]
    Record(#[from] OpenError),
    /// The Raft log cannot be read.
    #[error(transparent)]
    Log(#[from] DeviceError),
    /// The Raft log does not fit the records.
    #[error(
        "the member's Raft log is unusable ({0}): use another member, or move this directory away \
         and rebuild PD from the stores"
    )]
    BadLog(String),
    /// The directory is not that of a member with data.
    #[error(
        "the directory holds no PD member with the data of a cluster: rebuild PD from the stores instead"
    )]
    NoMember,
    /// A rebuild would overwrite a member.
    #[error(
        "the directory holds a PD member of cluster {0}: recover that member, which keeps more, or move its \
         directory away"
    )]
    HasMember(u64),
    /// There is nothing to rebuild from.
    #[error("no store with a region was given")]
    NoRegions,
    /// A store is of another cluster.
    #[error("store {store_id} belongs to cluster {found}, not to cluster {expected}")]
    OtherCluster {
        /// The store.
        store_id: u64,
        /// Its cluster.
        found: u64,
        /// The cluster that is being recovered.
        expected: u64,
    },
    /// Stores that hold replicas are unaccounted for, and with them their IDs and timestamps.
    #[error("stores {0:?} hold replicas, but have no report: add their reports, or name them as lost")]
    MissingStores(Vec<u64>),
    /// A summary contradicts itself or the other arguments.
    #[error("the report of store {store_id} cannot be used: {reason}")]
    BadSummary {
        /// The store.
        store_id: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// The member has run since the plan was made.
    #[error("the member's data has changed since the plan was made")]
    Changed,
}

/// A plan for a forced recovery. `Display` describes it to the operator.
#[derive(Debug)]
pub struct Rebuild {
    before: Records,
    after: Records,
    report: Report,
}

impl Rebuild {
    /// Plans to make a surviving member the only one. `stored` and `log` are its data. `stores` may be empty; those
    /// that are given add what the member has missed.
    pub fn from_member(
        stored: Records,
        log: Arc<dyn LogDevice>,
        stores: &[StoreSummary],
        now_micros: i64,
    ) -> Result<Self, RebuildError> {
        let identity = identity_in(&stored)?.ok_or(RebuildError::NoMember)?;
        let mut after = replay(&stored, &identity, log)?;
        let cluster_id = cluster_in(&after)?.ok_or(RebuildError::NoMember)?;
        let mut report = Report { cluster_id, ..Report::default() };
        let previous = roster::recovery(&after);
        // A repeated command must not add the margins again.
        if !is_pending(&identity, &previous) {
            raise(&mut after, records::ID_BOUND, |bound| bound.saturating_add(ID_MARGIN))?;
            raise(&mut after, records::TSO_WINDOW, |window| window.saturating_add(millis(TIMESTAMP_MARGIN)))?;
            raise(&mut after, key_values::REVISION, |revision| revision.saturating_add(REVISION_MARGIN))?;
            raise(&mut after, records::NEXT_MEMBER, |id| id.saturating_add(MEMBER_ID_MARGIN))?;
        }
        let others = roster::members(&after).into_iter().filter(|member| member.id != identity.id);
        let others: Vec<_> = others.collect();
        report.removed_members = others.iter().map(|member| member.name.clone()).collect();
        let mut former_urls: BTreeSet<String> = previous.former_urls.into_iter().collect();
        former_urls.extend(others.into_iter().flat_map(|member| member.peer_urls));
        let recovery = Recovery {
            micros: now_micros.unsigned_abs().max(previous.micros.saturating_add(1)),
            former_urls: former_urls.into_iter().collect(),
            is_from_stores: false,
        };
        add_stores(&mut after, stores, &[], now_micros, &mut report)?;
        found_alone(&mut after, (identity.id, &identity.name), &recovery, &mut report)?;
        Ok(Self { before: stored, after, report })
    }

    /// Plans a new member named `name` from the stores alone. `stored` and `log` are what its directory holds now.
    /// Every store with a replica must be in `stores` or in `lost_stores`.
    pub fn from_stores(
        stored: Records,
        log: Arc<dyn LogDevice>,
        name: &str,
        stores: &[StoreSummary],
        lost_stores: &[u64],
        now_micros: i64,
    ) -> Result<Self, RebuildError> {
        // A PD that was started on an empty directory has founded a cluster that no store has joined, and may go.
        let (existing, is_repeated) = match identity_in(&stored)? {
            Some(identity) => {
                let previous = roster::recovery(&stored);
                let is_repeated = previous.is_from_stores && is_pending(&identity, &previous);
                (cluster_in(&replay(&stored, &identity, log)?)?, is_repeated)
            }
            None => (cluster_in(&stored)?, false),
        };
        let with_regions = stores.iter().find(|store| !store.regions.is_empty());
        let cluster_id = with_regions.ok_or(RebuildError::NoRegions)?.cluster_id;
        if let Some(existing) = existing.filter(|existing| !is_repeated || *existing != cluster_id) {
            return Err(RebuildError::HasMember(existing));
        }
        let mut after = Records::from([
            (records::CLUSTER_ID.to_owned(), records::encode_u64(cluster_id)),
            (records::BOOTSTRAPPED.to_owned(), records::encode_u64(1)),
        ]);
        let mut report = Report { cluster_id, is_from_stores: true, ..Report::default() };
        add_stores(&mut after, stores, lost_stores, now_micros, &mut report)?;
        let is_missing = |id: &u64| stores.iter().all(|store| store.store_id != *id);
        let missing: Vec<u64> = report.added_stores.iter().copied().filter(is_missing).collect();
        if !missing.is_empty() {
            return Err(RebuildError::MissingStores(missing));
        }
        let recovery = Recovery {
            micros: now_micros.unsigned_abs().max(1),
            former_urls: Vec::new(),
            is_from_stores: true,
        };
        found_alone(&mut after, (1, name), &recovery, &mut report)?;
        Ok(Self { before: stored, after, report })
    }

    /// Writes the result to the storage that the plan was made from.
    pub fn apply(&self, storage: &dyn Storage) -> Result<(), RebuildError> {
        let stored = storage.load()?;
        if stored == self.after {
            return Ok(());
        }
        if stored != self.before {
            return Err(RebuildError::Changed);
        }
        let removed = stored.keys().filter(|name| !self.after.contains_key(*name));
        let mut batch: Batch = removed.map(|name| (name.clone(), None)).collect();
        let changed = self.after.iter().filter(|(name, value)| stored.get(*name) != Some(*value));
        batch.extend(changed.map(|(name, value)| (name.clone(), Some(value.clone()))));
        Ok(storage.write(batch)?)
    }
}

impl std::fmt::Display for Rebuild {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.report, f)
    }
}

fn identity_in(stored: &Records) -> Result<Option<Identity>, OpenError> {
    stored.get(records::IDENTITY).map(|value| records::decode_message(records::IDENTITY, value)).transpose()
}

/// The ID of the cluster, if a store has bootstrapped it.
fn cluster_in(stored: &Records) -> Result<Option<u64>, OpenError> {
    let id = stored.get(records::CLUSTER_ID).filter(|_| stored.contains_key(records::BOOTSTRAPPED));
    id.map(|value| records::decode_u64(records::CLUSTER_ID, value)).transpose()
}

/// Whether the member is the result of a recovery, and has not started since.
fn is_pending(identity: &Identity, recovery: &Recovery) -> bool {
    recovery.micros != 0 && !identity.ready && !identity.joined
}

/// The replicated records after the whole log. Entries that are not known to be committed may have been acknowledged.
fn replay(stored: &Records, identity: &Identity, log: Arc<dyn LogDevice>) -> Result<Records, RebuildError> {
    let bad_log = |error: MachineError| RebuildError::BadLog(error.to_string());
    let is_empty =
        tidewater_raft::internal::StoredLog::open(log.clone(), identity.group_id)?.last().is_none();
    if is_empty && identity.ready {
        return Err(RebuildError::BadLog("it is missing".to_owned()));
    }
    let state = Arc::new(RwLock::new(State::of_stored(stored.clone()).map_err(bad_log)?));
    let mut machine = Machine { state: state.clone(), storage: Arc::new(MemoryStorage::new()) };
    let applied = machine.applied().map_err(bad_log)?.position.map(|position| position.index);
    let entries = read_entries(log, identity.group_id, applied)?;
    if entries.first().is_some_and(|first| Some(first.position.index) != applied.map(|index| index + 1)) {
        return Err(RebuildError::BadLog("entries are missing".to_owned()));
    }
    machine.apply(entries).map_err(bad_log)?;
    let replayed = std::mem::take(&mut state.write().records);
    Ok(replayed)
}

/// Replaces a number, which is zero if absent, and returns it. It never falls.
fn raise(after: &mut Records, name: &str, to: impl FnOnce(u64) -> u64) -> Result<u64, OpenError> {
    let old = after.get(name).map_or(Ok(0), |value| records::decode_u64(name, value))?;
    let new = to(old).max(old);
    after.insert(name.to_owned(), records::encode_u64(new));
    Ok(new)
}

fn millis(span: Duration) -> u64 {
    span.as_secs() * 1000
}

fn check_summaries(stores: &[StoreSummary], lost: &[u64], cluster_id: u64) -> Result<(), RebuildError> {
    let is_malformed = |region: &metapb::Region| {
        let is_inverted = !region.end_key.is_empty() && region.start_key >= region.end_key;
        region.id == 0 || region.region_epoch.is_none() || is_inverted
    };
    let mut seen = BTreeSet::new();
    for store in stores {
        let store_id = store.store_id;
        let reason = if store_id == 0 || store.cluster_id == 0 {
            "the store has not joined a cluster"
        } else if store.cluster_id != cluster_id {
            return Err(RebuildError::OtherCluster {
                store_id,
                found: store.cluster_id,
                expected: cluster_id,
            });
        } else if !seen.insert(store_id) {
            "it was given twice"
        } else if lost.contains(&store_id) {
            "the store is also named as lost"
        } else if store.regions.iter().any(is_malformed) {
            "it has a malformed region"
        } else if highest_id(store) > u64::MAX / 2 || store.newest_ts > u64::MAX / 2 {
            "it has an impossible ID or timestamp"
        } else {
            continue;
        };
        return Err(RebuildError::BadSummary { store_id, reason });
    }
    Ok(())
}

fn highest_id(store: &StoreSummary) -> u64 {
    let peers =
        store.regions.iter().flat_map(|region| &region.peers).flat_map(|peer| [peer.id, peer.store_id]);
    store
        .regions
        .iter()
        .map(|region| region.id)
        .chain(peers)
        .fold(store.store_id.max(store.highest_id), u64::max)
}

/// Brings the driver's records up to what the stores know.
fn add_stores(
    after: &mut Records,
    stores: &[StoreSummary],
    lost: &[u64],
    now_micros: i64,
    report: &mut Report,
) -> Result<(), RebuildError> {
    check_summaries(stores, lost, report.cluster_id)?;
    let of_driver = after.iter().filter(|(name, _)| records::is_of_driver(name));
    let of_driver: Records = of_driver.map(|(name, value)| (name.clone(), value.clone())).collect();
    let (mut cluster, _) = Cluster::load(&of_driver)?;
    add_regions(after, &mut cluster, stores);
    register_stores(after, &cluster, stores, lost, report);
    report.survey_regions(&cluster, lost);
    for (store_id, generation) in &cluster.generations {
        let lower_bound = StoreGeneration { is_exact: false, ..*generation };
        after.insert(records::store_generation(*store_id), lower_bound.encode_to_vec());
    }
    if stores.iter().any(|store| store.is_finalized) && cluster.version < ClusterVersion::V0_2 {
        cluster.version = ClusterVersion::V0_2;
        after.insert(records::CLUSTER_VERSION.to_owned(), cluster.version.to_string().into_bytes());
    }
    report.version = cluster.version;

    let highest = stores.iter().map(highest_id).chain(lost.iter().copied()).max().unwrap_or(0);
    let margin = if report.is_from_stores { REBUILT_ID_MARGIN } else { ID_MARGIN };
    report.id_bound = raise(after, records::ID_BOUND, |_| highest.saturating_add(margin))?;
    let now_ms = now_micros.unsigned_abs() / 1000;
    let newest_ms =
        stores.iter().map(|store| TimeStamp::new(store.newest_ts).physical_ms()).fold(now_ms, u64::max);
    let window = raise(after, records::TSO_WINDOW, |_| newest_ms + millis(TIMESTAMP_MARGIN))?;
    report.seconds_ahead = window.saturating_sub(now_ms) / 1000;

    // A client of the store's API can have requested any safe point, but no transaction may start below this one.
    let collected = stores.iter().map(|store| store.gc_safe_point).max().unwrap_or(0);
    let collected = collected.min(TimeStamp::compose(newest_ms, 0).into_inner());
    report.gc_safe_point = raise(after, records::GC_SAFE_POINT, |_| collected)?;
    // Stored deadlines are in the time of timestamps.
    let expires_micros = window.saturating_add(millis(GC_PAUSE)).saturating_mul(1_000);
    let expires_micros = i64::try_from(expires_micros).unwrap_or(i64::MAX);
    let claim = records::encode_service(GC_SERVICE, cluster.safe_points.txn().max(collected), expires_micros);
    after.insert(records::service(GC_SERVICE), claim);
    Ok(())
}

/// The epochs decide between replicas, as they do between heartbeats.
fn add_regions(after: &mut Records, cluster: &mut Cluster, stores: &[StoreSummary]) {
    let mut regions: Vec<&metapb::Region> = stores.iter().flat_map(|store| &store.regions).collect();
    regions.sort_by_key(|region| region.region_epoch.map(|epoch| (epoch.version, epoch.conf_ver)));
    for region in regions {
        let Ok(Some(change)) = cluster.regions.check(RegionRecord { region: region.clone(), leader: None })
        else {
            continue;
        };
        cluster.regions.apply(&change);
        for id in &change.remove {
            after.remove(&records::region(*id));
        }
        after.insert(records::region(region.id), records::encode_region(region, None));
    }
}

/// PD would take a store without a record for lost. The store adds its address and labels when it registers.
fn register_stores(
    after: &mut Records,
    cluster: &Cluster,
    stores: &[StoreSummary],
    lost: &[u64],
    report: &mut Report,
) {
    let peers = cluster.regions.scan(&[], &[]).flat_map(|record| &record.region.peers);
    let mut ids: BTreeSet<u64> = peers.map(|peer| peer.store_id).collect();
    ids.extend(stores.iter().map(|store| store.store_id).chain(lost.iter().copied()));
    for id in ids.into_iter().filter(|id| !cluster.stores.contains_key(id)) {
        let mut store = metapb::Store { id, physically_destroyed: lost.contains(&id), ..Default::default() };
        match is_gone(&store) {
            true => {
                store.set_state(metapb::StoreState::Offline);
                report.lost_stores.push(id);
            }
            false => report.added_stores.push(id),
        }
        after.insert(records::store(id), store.encode_to_vec());
    }
}

/// Replaces everything about Raft with a new group of one member, which publishes its URLs when it starts.
fn found_alone(
    after: &mut Records,
    (id, name): (u64, &str),
    recovery: &Recovery,
    report: &mut Report,
) -> Result<(), OpenError> {
    let next_id = raise(after, records::NEXT_MEMBER, |_| id + 1)?;
    after.retain(|name, _| records::is_of_driver(name));
    let member = pdpeerpb::Member { id, name: name.to_owned(), ..Default::default() };
    apply(after, roster::founding(std::slice::from_ref(&member)));
    let seed =
        found::hash(&[&report.cluster_id.to_be_bytes(), &recovery.micros.to_be_bytes(), name.as_bytes()]);
    let identity = Identity {
        id,
        name: name.to_owned(),
        group_id: seed.max(1),
        instance: recovery.micros,
        joined: false,
        ready: false,
        others: vec![member],
    };
    let origin = Applied::origin(Membership::of_voters([(id, id)]));
    after.insert(records::NEXT_MEMBER.to_owned(), records::encode_u64(next_id));
    after.insert(records::RECOVERY.to_owned(), recovery.encode_to_vec());
    after.insert(records::APPLIED.to_owned(), state::encode_applied(&origin));
    after.insert(records::IDENTITY.to_owned(), identity.encode_to_vec());
    name.clone_into(&mut report.member_name);
    Ok(())
}
