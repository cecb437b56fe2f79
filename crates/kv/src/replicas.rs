//! The life of this node's replicas: which run, which are led here, which come and go.

mod closed_ts;
mod consistency;
mod damage;
mod disk;
mod follower;
mod hand_over;
mod merge;
mod read_indexes;
mod removal;
mod serving;
mod snapshots;
mod ties;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use futures::StreamExt;
use parking_lot::{Mutex, RwLock};
use tidewater_codec::DecodeError;
use tidewater_proto::{
    PdService, metapb,
    raftpb::{self, refusal::Reason, request::Body},
};
use tidewater_raft::internal::Pacing;
use tidewater_raft::{Applied, DeviceError, Position, RaftNode, Role, SnapshotCounts, StartError};
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::sync::mpsc;

use self::{
    consistency::Consistency,
    damage::Damages,
    removal::{check_stale_replicas, decide_move},
    snapshots::{Arrivals, have_common_keys},
    ties::{StoreTransport, Ties},
};
use crate::{
    Durability, NodeConfig, NodeError, RaftSettings, WriteBatch,
    health::Health,
    links::Links,
    meta,
    node::Parts,
    region::RegionTable,
    replica::{RegionMachine, Replica, Shape, Unfinished, members_of},
    scheduler::Scheduler,
    tasks::Tasks,
};

pub use consistency::{ConsistencyError, ConsistencyReport, Finding};
pub(crate) use follower::{FollowerRead, FollowerView, not_ready};
pub(crate) use hand_over::SILENCE_MAX;
pub(crate) use serving::may_pass;

/// Parts of regions that become replicas at the same time.
const PARTS_UNDER_WAY: usize = 64;
/// For so long who is asked for a vote in a new region waits for the split that makes its replica here.
const SPLIT_PATIENCE: Duration = Duration::from_millis(300);

/// Between questions to the placement driver whether a replica was removed.
const REMOVAL_PATIENCE: Duration = Duration::from_secs(5);

/// All replicas of a node.
pub(crate) struct Replicas {
    config: Arc<NodeConfig>,
    store_id: u64,
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    compute: tokio::runtime::Handle,
    health: Arc<Health>,
    links: Arc<Links>,
    this: Weak<Self>,
    reports: mpsc::UnboundedSender<Report>,
    pub consistency: Consistency,
    raft: Arc<RaftNode>,
    table: RwLock<BTreeMap<u64, Arc<Replica>>>,
    events: mpsc::UnboundedSender<Event>,
    /// Members come and go one after the other: never may two work on one log.
    lives: tokio::sync::Mutex<()>,
    /// Told when there is another one in the table.
    begun: tokio::sync::Notify,
    /// Regions for which an order is being carried out: the placement driver repeats what it does not see done.
    pub busy: Mutex<BTreeSet<u64>>,
    /// Regions whose merge is being brought to its end, one way or the other.
    merging: Mutex<BTreeSet<u64>>,
    /// Regions that may have moved away before an upgrade. They hold their keys but do not run.
    undecided: Mutex<BTreeMap<u64, metapb::Region>>,
    /// Snapshots that come. It is locked before the table and the shapes.
    arrivals: Arc<Mutex<Arrivals>>,
    /// Those that are not to be used.
    damages: Mutex<Damages>,
    install_bytes_max: usize,
}

/// A heartbeat that should not wait for its regular time.
pub(crate) enum Report {
    Store,
    Region(u64),
}

/// What happened to a replica, for the task that has time to act on it.
enum Event {
    /// The region was cut: these are its parts, of which the first has its id.
    Cut(Vec<metapb::Region>),
    /// This peer of the region is not among the members any more.
    Removed(u64, u64),
    /// Another member says so.
    MaybeRemoved(u64),
    /// The placement driver should know.
    Changed(u64),
    /// The region is led here, and prepared to become a part of another one.
    Merging(u64),
    /// Another region has taken this one in.
    Absorbed(u64),
    /// Its data is not what it should be, for this reason.
    Damaged(u64, String),
}

/// A replica, for operators.
#[derive(Debug, Clone, serde::Serialize)]
pub struct ReplicaInfo {
    /// The region.
    pub region_id: u64,
    /// This node's peer of it.
    pub peer_id: u64,
    /// The region's version as applied here; 0 if nothing is here yet.
    pub version: u64,
    /// The latest term it knows.
    pub term: u64,
    /// What it does in its group.
    pub role: String,
    /// The peer that leads, if known.
    pub leader: Option<u64>,
    /// All peers.
    pub members: Vec<u64>,
    /// The last log index applied.
    pub applied: Option<u64>,
    /// The term it is served in, if it is.
    pub served: Option<u64>,
    /// Whether it may be read without asking the others.
    pub has_lease: bool,
    /// Whether its clocks stand still.
    pub is_asleep: bool,
}

impl Replicas {
    /// Starts the stored replicas and their background tasks.
    pub(crate) async fn open(
        parts: &Parts,
        settings: &RaftSettings,
        unfinished: Vec<Unfinished>,
        reports: mpsc::UnboundedSender<Report>,
        tasks: &Tasks,
        shortcuts: Shortcuts,
    ) -> Result<Arc<Self>, NodeError> {
        let Parts { config, store_id, pd, scheduler, regions, compute, health, links, .. } = parts.clone();
        let transport = Arc::new(StoreTransport { links: Arc::downgrade(&links), health: health.clone() });
        let RaftSettings { device, config: raft_config, spools, install_bytes_max } = settings.clone();
        let pacing = Pacing {
            pipelines: shortcuts.has(Shortcut::PipelinedAppends),
            delays_spares: shortcuts.has(Shortcut::DelayedAppends),
        };
        let raft = RaftNode::new(store_id, raft_config, device, spools, transport)?.with_pacing(pacing);
        let (events, received) = mpsc::unbounded_channel();
        let opened = Arc::new_cyclic(|this| Self {
            config,
            store_id,
            pd,
            scheduler,
            regions,
            compute,
            health,
            links,
            this: this.clone(),
            reports,
            consistency: Consistency::default(),
            raft: Arc::new(raft),
            table: RwLock::default(),
            events,
            lives: tokio::sync::Mutex::default(),
            begun: tokio::sync::Notify::new(),
            busy: Mutex::default(),
            merging: Mutex::default(),
            undecided: Mutex::default(),
            arrivals: Arc::default(),
            damages: Mutex::default(),
            install_bytes_max,
        });
        opened.start(unfinished, received, tasks).await?;
        Ok(opened)
    }

    fn report(&self, report: Report) {
        // The receiver lives as long as the node.
        let _ = self.reports.send(report);
    }

    /// Reports a region to PD after the events that are queued.
    pub(crate) fn note_changed(&self, region_id: u64) {
        let _ = self.events.send(Event::Changed(region_id));
    }

    /// The region and peer of each damaged replica.
    pub(crate) fn damaged_peers(&self) -> Vec<(u64, u64)> {
        self.damages.lock().all()
    }

    /// Writes something to the log's device that changes nothing; `done` is called when it is durable.
    fn probe_log(&self, done: impl FnOnce(Result<(), DeviceError>) + Send + 'static) {
        self.raft.probe(done);
    }

    /// Waits for the replica that is asked for a vote: its region may have been cut out of another one a moment ago,
    /// and this store has its data, too, as soon as it gets there in the log of the whole. Tells whether it has. An
    /// empty replica would be sent all of it in a snapshot.
    async fn awaits_part(&self, request: &raftpb::Request) -> bool {
        // Who joins a region that is led hears of entries first, and is not kept waiting.
        if !matches!(request.body, Some(Body::Vote(_))) {
            return false;
        }
        let begins = async {
            loop {
                // Registered before the look, so that none is missed.
                let begun = self.begun.notified();
                if self
                    .get(request.group_id)
                    .is_some_and(|replica| replica.group.peer_id() == request.to_peer)
                {
                    return;
                }
                begun.await;
            }
        };
        tokio::time::timeout(SPLIT_PATIENCE, begins).await.is_ok()
    }

    pub(crate) fn snapshot_counts(&self) -> SnapshotCounts {
        self.raft.snapshot_counts()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Replica>> {
        self.table.read().values().cloned().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.table.read().len()
    }

    pub(crate) fn get(&self, region_id: u64) -> Option<Arc<Replica>> {
        self.table.read().get(&region_id).cloned()
    }

    /// The replicas of other regions that hold keys of this one.
    fn overlapping(&self, region: &metapb::Region) -> Vec<Arc<Replica>> {
        let overlaps = |other: metapb::Region| other.id != region.id && have_common_keys(&other, region);
        let table = self.table.read();
        table.values().filter(|replica| replica.meta().is_some_and(overlaps)).cloned().collect()
    }

    async fn start(
        self: &Arc<Self>,
        unfinished: Vec<Unfinished>,
        events: mpsc::UnboundedReceiver<Event>,
        tasks: &Tasks,
    ) -> Result<(), NodeError> {
        let stored = meta::load_regions(&*self.scheduler.engine.snapshot())?;
        if self.raft.is_device_empty()? && meta::has_applied_entries(&*self.scheduler.engine, &stored)? {
            return Err(NodeError::LogMissing);
        }
        for Unfinished { region_id, peer_id, reason } in &unfinished {
            let region = meta::load_region(&*self.scheduler.engine, *region_id)?;
            let error = NodeError::HalfInstalled { region_id: *region_id, reason: reason.clone() };
            if !self.leave_out(*region_id, *peer_id, region, &error)? {
                return Err(error);
            }
        }
        let mut skipped: BTreeSet<_> = unfinished.iter().map(|each| each.region_id).collect();
        let mut moves = Vec::new();
        for (region_id, receiver) in meta::load_moves(&*self.scheduler.engine.snapshot())? {
            if let Some(region) = stored.iter().find(|region| region.id == region_id)
                && meta::load_applied(&*self.scheduler.engine, region_id)?.is_none()
            {
                skipped.insert(region_id);
                self.undecided.lock().insert(region_id, region.clone());
                moves.push(decide_move(Arc::downgrade(self), region.clone(), receiver));
            }
        }
        self.start_all_stored(stored, skipped).await?;
        moves.into_iter().for_each(|deciding| tasks.spawn(deciding));
        let replicas = Arc::downgrade(self);
        let leaders = Box::new(move |region_id| {
            let replica = replicas.upgrade()?.get(region_id)?;
            let leader = replica.group.status().leader;
            Some(replica.meta()?.peers.into_iter().find(|peer| Some(peer.id) == leader))
        });
        self.regions.set_followed(leaders);
        tasks.spawn(follow_events(self.this.clone(), events));
        tasks.spawn(check_stale_replicas(self.this.clone()));
        tasks.spawn(RaftNode::watch_idleness(Arc::downgrade(&self.raft)));
        tasks.spawn(RaftNode::watch_stores(Arc::downgrade(&self.raft)));
        tasks.spawn(RaftNode::watch_snapshots(Arc::downgrade(&self.raft)));
        tasks.spawn(RaftNode::watch_logs(Arc::downgrade(&self.raft)));
        tasks.spawn(disk::watch_latency(self.this.clone()));
        tasks.spawn(damage::watch_engine(self.this.clone()));
        if let Some(interval) = self.config.consistency_check_interval {
            tasks.spawn(consistency::check_regularly(self.this.clone(), interval));
        }
        Ok(())
    }

    /// Starts what is stored here, but for the regions in `known`.
    ///
    /// A power failure may have taken back that a region was cut, and not what its parts have promised in logs of their
    /// own. The region's log says that it was cut, and is read again as the replica starts: so there may be more
    /// regions afterwards. All of them run before any other store is answered.
    async fn start_all_stored(
        self: &Arc<Self>,
        stored: Vec<metapb::Region>,
        mut known: BTreeSet<u64>,
    ) -> Result<(), NodeError> {
        let engine = &*self.scheduler.engine;
        let mut found = stored;
        loop {
            found.retain(|region| known.insert(region.id));
            if found.is_empty() {
                return Ok(());
            }
            // Those that are prepared to become parts of others first: the others' logs may say that they have.
            let (mut merging, mut rest) = (Vec::new(), Vec::new());
            for region in found {
                match meta::load_merging(engine, region.id)? {
                    Some(_) => merging.push(region),
                    None => rest.push(region),
                }
            }
            for region in merging.into_iter().chain(rest) {
                self.start_stored(region).await?;
            }
            found = meta::load_regions(&*engine.snapshot())?;
        }
    }

    /// Starts a replica that is stored here; one that cannot be started is left where it is, if there are others.
    async fn start_stored(self: &Arc<Self>, region: metapb::Region) -> Result<(), NodeError> {
        let region_id = region.id;
        let started = match self.found_replica(&region).await {
            Ok(()) => self.start_replica(region_id, Some(region.clone())).await,
            Err(error) => Err(error),
        };
        let Err(error) = started else { return Ok(()) };
        let is_damaged = matches!(
            error,
            NodeError::Raft(StartError::Log(DeviceError::Corrupt { .. }) | StartError::Member(_))
                | NodeError::RaftLog(DeviceError::Corrupt { .. })
                | NodeError::LogCutShort { .. }
        );
        let peer_id = meta::load_applied(&*self.scheduler.engine, region_id)?.map(|(peer_id, _)| peer_id);
        match peer_id.filter(|_| is_damaged) {
            Some(peer_id) if self.leave_out(region_id, peer_id, Some(region), &error)? => Ok(()),
            _ => Err(error),
        }
    }

    /// Makes sure that a stored region has a log and knows how far it has applied it: a region that had one copy until
    /// now begins so, and one that was cut out of another before a crash.
    async fn found_replica(&self, region: &metapb::Region) -> Result<(), NodeError> {
        let engine = &self.scheduler.engine;
        match meta::load_applied(&**engine, region.id)? {
            Some((_, applied)) if applied.position > Some(Position::ORIGIN) => {
                let (logged, end) = (meta::load_logged(&**engine, region.id)?, self.raft.log_end(region.id)?);
                let end = end.unwrap_or_default();
                return match end < logged {
                    true => Err(NodeError::LogCutShort { region_id: region.id, logged, end }),
                    // It may begin, and end, with a snapshot.
                    false => Ok(()),
                };
            }
            Some(_) => {}
            None => {
                let own = region.peers.iter().find(|peer| peer.store_id == self.store_id);
                let own = own.ok_or(DecodeError::Invalid("region without a peer on this store"))?.id;
                let mut batch = WriteBatch::new();
                meta::put_applied(&mut batch, region.id, own, &Applied::origin(members_of(region)), 0);
                engine.write(batch, Durability::Sync)?;
            }
        }
        Ok(self.raft.create_origin(region.id).await?)
    }

    async fn start_replica(
        self: &Arc<Self>,
        region_id: u64,
        region: Option<metapb::Region>,
    ) -> Result<(), NodeError> {
        let engine = &*self.scheduler.engine;
        let Some((peer_id, _)) = meta::load_applied(engine, region_id)? else { return Ok(()) };
        if meta::load_tombstone(engine, region_id)?.is_some_and(|gone| gone >= peer_id) {
            // It was removed, and the process ended before its remains were.
            let _ = self.events.send(Event::Removed(region_id, peer_id));
            return Ok(());
        }
        self.start_member(region_id, peer_id, region).await
    }

    async fn start_member(
        self: &Arc<Self>,
        region_id: u64,
        peer_id: u64,
        region: Option<metapb::Region>,
    ) -> Result<(), NodeError> {
        let engine = self.scheduler.engine.clone();
        let applied = match region {
            Some(_) => {
                meta::load_applied(&*engine, region_id)?.map(|(_, applied)| applied).unwrap_or_default()
            }
            None => Applied::default(),
        };
        let ties = Arc::new(Ties { replicas: self.this.clone(), region_id, peer_id });
        let merging_into = meta::load_merging(&*engine, region_id)?;
        let damage = meta::load_damage(&*engine, region_id)?;
        let is_damaged = damage.is_some_and(|damage| damage.peer_id == peer_id);
        let shape = Arc::new(Mutex::new(Shape { region, merging_into, is_damaged, ..Shape::default() }));
        let is_absorbed = Arc::default();
        let machine = RegionMachine {
            region_id,
            peer_id,
            store_id: self.store_id,
            engine,
            stream: self.scheduler.stream.clone(),
            shape: shape.clone(),
            is_absorbed: Arc::clone(&is_absorbed),
            hooks: ties.clone(),
            applied,
            logged: 0,
            install_bytes_max: self.install_bytes_max,
        };
        let group = self.raft.start(region_id, peer_id, Box::new(machine), ties).await?;
        let (follower, hashed) = (FollowerView::default(), Mutex::default());
        let replica = Arc::new(Replica { group, shape, is_absorbed, follower, hashed });
        self.table.write().insert(region_id, replica.clone());
        self.begun.notify_waiters();
        if replica.shape.lock().is_damaged {
            self.keep_out(&replica);
        }
        // The member may have been quicker.
        let status = replica.group.status();
        if status.role == Role::Leader {
            tokio::spawn(self.clone().begin_leading(region_id, status.term));
        }
        Ok(())
    }

    pub(crate) fn replica_infos(&self) -> Vec<ReplicaInfo> {
        let all: Vec<_> = self.table.read().iter().map(|(id, replica)| (*id, replica.clone())).collect();
        let info = |(region_id, replica): (u64, Arc<Replica>)| {
            let status = replica.group.status();
            ReplicaInfo {
                region_id,
                peer_id: replica.group.peer_id(),
                version: replica.meta().and_then(|meta| meta.region_epoch).map_or(0, |epoch| epoch.version),
                term: status.term,
                role: format!("{:?}", status.role),
                leader: status.leader,
                members: status.membership.members.into_keys().collect(),
                applied: replica.group.applied_index(),
                served: self.regions.get(region_id).and_then(|region| Some(region.lead.as_ref()?.term)),
                has_lease: replica.group.has_lease(),
                is_asleep: replica.group.is_asleep(),
            }
        };
        all.into_iter().map(info).collect()
    }

    pub(crate) async fn close(&self) {
        self.raft.stop_all().await;
        self.regions.all().iter().for_each(|region| self.stop_serving(region.id()));
    }

    pub(crate) fn raft_node(&self) -> &RaftNode {
        &self.raft
    }

    /// A message between members.
    pub(crate) async fn raft(&self, request: raftpb::Request) -> raftpb::Response {
        // First, because the sender takes this refusal as the sign that the address has changed hands.
        if request.to_store != self.store_id {
            return refusal(Reason::Malformed, format!("this is store {}", self.store_id));
        }
        if let Some(reason) = self.lacks_room_for(&request) {
            return refusal(Reason::NotReady, reason);
        }
        if self.undecided.lock().contains_key(&request.group_id) {
            return refusal(Reason::NotReady, "an earlier move of the region is unresolved".to_owned());
        }
        // A sleeping leader sends no heartbeats, so its snapshot has to restart a member that was stopped while empty.
        let starts_replication = match &request.body {
            Some(Body::Snapshot(piece)) => piece.number == 0,
            body => matches!(body, Some(Body::Append(_))),
        };
        let known = self.get(request.group_id);
        let comes_after = |replica: &Arc<Replica>| replica.group.peer_id() < request.to_peer;
        let idle = self.damages.lock().idle_peer(request.group_id);
        let has_predecessor =
            known.as_ref().map_or(idle.is_some_and(|idle| idle < request.to_peer), comes_after);
        if starts_replication && has_predecessor {
            // There was a peer here that was removed, and did not hear of it. A message alone destroys nothing.
            if !self.has_peer_by_pd(request.group_id, request.to_peer).await {
                return refusal(Reason::NotReady, "the peer is not yet registered in PD".to_owned());
            }
            if let Err(error) = self.destroy_replica(request.group_id, request.to_peer, None).await {
                tracing::error!(%error, region = request.group_id, "failed to delete a removed replica");
            }
        }
        let is_new = request.group_id != 0 && known.is_none_or(|replica| comes_after(&replica));
        // Members that got all of a region in a snapshot know nothing of parts that were split off before: without
        // their votes nobody might ever lead such a part.
        let may_create = starts_replication || matches!(request.body, Some(Body::Vote(_)));
        if is_new && may_create && !self.awaits_part(&request).await {
            let tombstone = meta::load_tombstone(&*self.scheduler.engine, request.group_id);
            match tombstone {
                Ok(tombstone) if tombstone.is_none_or(|gone| gone < request.to_peer) => {}
                Ok(_) => return refusal(Reason::ReceiverRemoved, "the peer was removed".to_owned()),
                Err(error) => return refusal(Reason::NotReady, error.to_string()),
            }
            if let Some(replicas) = self.this.upgrade()
                && let Err(error) = replicas.create_empty(request.group_id, request.to_peer).await
            {
                tracing::warn!(%error, region = request.group_id, "failed to create a replica");
            }
        }
        if let Some(Body::Snapshot(piece)) = &request.body {
            match self.admit_snapshot(request.group_id, piece).await {
                Ok(None) => {}
                Ok(Some(landing)) => {
                    // A separate task completes the installation even if the request is canceled.
                    let raft = self.raft.clone();
                    let landed = tokio::spawn(async move {
                        let response = raft.handle(request).await;
                        drop(landing);
                        response
                    });
                    return landed.await.unwrap_or_else(|error| refusal(Reason::NotReady, error.to_string()));
                }
                Err((reason, message)) => return refusal(reason, message),
            }
        }
        self.raft.handle(request).await
    }

    /// A member that has nothing yet: somebody leads its group and will send a snapshot.
    async fn create_empty(self: &Arc<Self>, region_id: u64, peer_id: u64) -> Result<(), NodeError> {
        let _lives = self.lives.lock().await;
        // A region that is stored here, or was cut out of another a moment ago, is about to start with what it has.
        let is_known = self.get(region_id).is_some()
            || meta::load_applied(&*self.scheduler.engine, region_id)?.is_some();
        if is_known {
            return Ok(());
        }
        // The log of a peer that was removed is still here if the store stopped, or its disk failed, before the log
        // went, too. Its successor has none of what those entries build on. A log with votes and no entries counts as
        // empty, and stays: votes are promises.
        if !self.raft.is_log_empty(region_id)? {
            // Of a peer that was removed there is a tombstone, which was durable before its log went. Without one this
            // is the log of a member that lives, and whose region a power failure has taken back: it comes with the log
            // of the region that it was cut out of.
            if meta::load_tombstone(&*self.scheduler.engine, region_id)?.is_none() {
                return Ok(());
            }
            self.raft.remove(region_id).await?;
        }
        // What was removed was another peer's: this one has promised nobody anything, or its vote is still here.
        self.start_member(region_id, peer_id, None).await
    }

    /// Regions that were cut out of others become replicas of their own: all at once, for each waits for the log's
    /// device.
    async fn begin_parts(self: &Arc<Self>, cuts: Vec<Vec<metapb::Region>>) {
        let _lives = self.lives.lock().await;
        let parts = cuts.iter().flat_map(|cut| {
            let [whole, parts @ ..] = &cut[..] else { return Vec::new() };
            let is_led = self.regions.get(whole.id).is_some();
            parts.iter().map(|part| (part, is_led)).collect()
        });
        let begin = async |(part, is_led): (&metapb::Region, bool)| {
            if let Err(error) = self.begin_part(part, is_led).await {
                tracing::error!(%error, region = part.id, "failed to create a replica after a region split");
                // The part keeps its keys, and only a restart can start it.
                self.health.note_failure(error.to_string());
            }
        };
        futures::stream::iter(parts).for_each_concurrent(PARTS_UNDER_WAY, begin).await;
    }

    async fn begin_part(
        self: &Arc<Self>,
        part: &metapb::Region,
        whole_is_led: bool,
    ) -> Result<(), NodeError> {
        let release = || self.arrivals.lock().release_part(part.id);
        // If the split was replayed when the store opened, the part has been started or left out.
        let is_idle = self.damages.lock().idle_peer(part.id).is_some();
        if is_idle || self.get(part.id).is_some_and(|existing| existing.meta().is_some()) {
            release();
            return Ok(());
        }
        if let Some(existing) = self.get(part.id) {
            // It was created by a message from another member, and has nothing yet: what is needed is here now.
            self.raft.stop(part.id).await;
            existing.retire().await;
            self.table.write().remove(&part.id);
        }
        let engine = &self.scheduler.engine;
        let Some(stored) = meta::load_region(&**engine, part.id)? else {
            release();
            return Ok(());
        };
        self.found_replica(&stored).await?;
        self.start_replica(part.id, Some(stored)).await?;
        // A peer that was removed meanwhile does not start. It keeps its keys until `destroy_replica` has deleted them.
        let Some(replica) = self.get(part.id) else { return Ok(()) };
        release();
        // Nobody leads it yet, and everybody knows who would: the one where the whole was led.
        if whole_is_led {
            let _ = replica.group.campaign().await;
        }
        Ok(())
    }
}

async fn follow_events(replicas: Weak<Replicas>, mut events: mpsc::UnboundedReceiver<Event>) {
    let mut asked = BTreeMap::new();
    let mut next = None;
    while let Some(event) = match next.take() {
        Some(event) => Some(event),
        None => events.recv().await,
    } {
        let Some(replicas) = replicas.upgrade() else { return };
        match event {
            Event::Cut(parts) => {
                // Those that have come meanwhile begin together.
                let mut cuts = vec![parts];
                while next.is_none() {
                    match events.try_recv() {
                        Ok(Event::Cut(parts)) => cuts.push(parts),
                        Ok(other) => next = Some(other),
                        Err(_) => break,
                    }
                }
                replicas.begin_parts(cuts).await;
            }
            Event::Removed(region_id, peer_id) => {
                // A later peer may be here by now.
                if let Err(error) = replicas.destroy_replica(region_id, peer_id + 1, None).await {
                    tracing::error!(%error, region = region_id, "failed to delete a removed replica");
                }
            }
            Event::MaybeRemoved(region_id) => {
                let now = tokio::time::Instant::now();
                let is_due = asked.get(&region_id).is_none_or(|last| now - *last >= REMOVAL_PATIENCE);
                if is_due {
                    asked.insert(region_id, now);
                    // The placement driver may be long in coming, and parts of regions cannot wait.
                    tokio::spawn(async move { replicas.ask_about_removal(region_id).await });
                }
            }
            Event::Merging(region_id) => {
                tokio::spawn(replicas.finish_merge(region_id));
            }
            Event::Absorbed(region_id) => {
                if let Err(error) = replicas.bury(region_id).await {
                    tracing::error!(%error, region = region_id, "failed to delete the Raft log of a merged region");
                }
            }
            Event::Damaged(region_id, reason) => replicas.take_out(region_id, reason),
            Event::Changed(region_id) => replicas.report(Report::Region(region_id)),
        }
    }
}

pub(crate) fn refusal(reason: Reason, message: String) -> raftpb::Response {
    let refusal = raftpb::Refusal { reason: reason.into(), message };
    raftpb::Response { body: Some(raftpb::response::Body::Refusal(refusal)), ..Default::default() }
}
