//! What is served of what is led: a member that becomes leader puts its region into the table of those that requests
//! are answered for, and takes it out.
//!
//! Between the two a request may come too early, or while the lease of a leader that slept is being renewed. It waits
//! for that, since clients that are sent to a leader go there at once and have few attempts.
//!
//! # Locks in memory
//! Pessimistic locks are in the memory of the leader, and nobody may find one there that is older than a write of
//! another leader. So whoever begins to serve a region has no locks of it but those that its predecessor handed over
//! ([`super::hand_over`]). The one exception is the first term of a part that was cut out of a region led here: nobody
//! can have led the part before, and its locks stay where they are. For that a region is out of the table, and its
//! locks are gone, before an entry of a later leader cuts it.

use std::{sync::Arc, time::Duration};

use futures::future::try_join;
use tidewater_proto::{PdError, errorpb, kvrpcpb, metapb};
use tidewater_raft::Role;
use tokio::time::Instant;

use super::{Event, Replicas, Report};
use crate::{
    apply::RegionEvent,
    gc::current_safe_point,
    mvcc::{DataKey, PessimisticChange},
    node::{approximate_bytes, current_ts},
    region::Region,
    replica::{HandedLocks, Lead, Replica},
};

/// Between looks at whether a new leader has applied everything.
const READINESS_LOOK: Duration = Duration::from_millis(2);
/// How long a leader that slept may take to hear from the others.
const BARRIER_PATIENCE: Duration = Duration::from_millis(500);
/// Between attempts to get a timestamp for a new leader.
const TIMESTAMP_RETRY: Duration = Duration::from_millis(100);
/// How long a request waits for a region that will be served in a moment. Clients wait for 2 s (`tikv-client`) or
/// longer for an answer.
const SERVICE_PATIENCE: Duration = Duration::from_millis(400);
/// Between looks, at first and at most.
const SERVICE_LOOKS: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(16));

/// The first term of a group. Whoever leads in it is the first who does.
const FIRST_TERM: u64 = 1;

/// Whether a refusal is of the kind that may be over in a moment.
pub(crate) fn may_pass(error: Option<&errorpb::Error>) -> bool {
    error.is_some_and(|error| error.not_leader.is_some() || error.stale_command.is_some())
}

/// How it stands with a region that a request is for.
enum Standing {
    /// It is served, or is not going to be: the request gets an answer now.
    Settled,
    /// It is led here, and the lease has lapsed or was given up.
    Unleased(Lead),
    /// It is led here, and not served yet; or it is served, and is about to be split or merged.
    Between,
}

impl Replicas {
    /// Waits while a region is led here and cannot be served yet, or at the moment; not for long.
    pub(crate) async fn until_served(&self, context: &kvrpcpb::Context) {
        let deadline = Instant::now() + SERVICE_PATIENCE;
        let mut pause = SERVICE_LOOKS.0;
        let mut has_asked = false;
        loop {
            match self.standing(context) {
                Standing::Settled => return,
                Standing::Unleased(lead) if !has_asked => {
                    has_asked = true;
                    let _ = tokio::time::timeout_at(deadline, lead.group.ask_the_others()).await;
                    continue;
                }
                Standing::Unleased(_) | Standing::Between => {}
            }
            if Instant::now() >= deadline {
                return;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(SERVICE_LOOKS.1);
        }
    }

    /// Whether a request for a region gets an answer that a moment's patience will not change.
    pub(crate) fn is_settled(&self, context: &kvrpcpb::Context) -> bool {
        matches!(self.standing(context), Standing::Settled)
    }

    fn standing(&self, context: &kvrpcpb::Context) -> Standing {
        if let Some(region) = self.regions.get(context.region_id) {
            let standing = match &region.lead {
                Some(lead) if lead.may_read() && region.is_open() && !region.is_splitting() => {
                    return Standing::Settled;
                }
                Some(lead) if lead.may_read() => Standing::Between,
                Some(lead) if lead.group.is_leading() => Standing::Unleased(lead.clone()),
                _ => return Standing::Settled,
            };
            // Who has another region in mind learns that at once.
            return match self.regions.check_identity(&region, context) {
                Ok(()) => standing,
                Err(_) => Standing::Settled,
            };
        }
        let is_coming = self.get(context.region_id).is_some_and(|replica| {
            let shape = replica.shape.lock();
            let is_servable = shape.region.is_some() && !shape.is_damaged;
            drop(shape);
            is_servable && replica.group.is_leading()
        });
        if is_coming { Standing::Between } else { Standing::Settled }
    }

    /// The member leads: the region is served here as soon as that is safe.
    pub(super) async fn begin_leading(self: Arc<Self>, region_id: u64, term: u64) {
        let leads = |replica: &Replica| {
            let status = replica.group.status();
            status.role == Role::Leader && status.term == term
        };
        loop {
            let Some(replica) = self.get(region_id) else {
                return;
            };
            if !leads(&replica) {
                return;
            }
            if replica.group.leased_term() == Some(term) {
                break;
            }
            if replica.group.is_asleep() {
                // Elected while this task was waited for, and asleep since: nobody renews the lease of a sleeper.
                let _ = tokio::time::timeout(BARRIER_PATIENCE, replica.group.read_barrier()).await;
            }
            tokio::time::sleep(READINESS_LOOK).await;
        }
        while let Err(error) = self.raise_fence().await {
            tracing::warn!(%error, region = region_id, "new leader is waiting for a timestamp");
            tokio::time::sleep(TIMESTAMP_RETRY).await;
        }
        let replica = self.get(region_id);
        let Some(replica) = replica.filter(|replica| leads(replica)) else { return };
        if let Some(region) = self.serve(&replica, term) {
            self.report(Report::Region(region.id()));
        }
    }

    /// Accounts for the earlier leaders of a region that this store is about to serve. Their reads had timestamps below
    /// the present one, and they have collected garbage up to PD's safe point at most.
    pub(super) async fn raise_fence(&self) -> Result<(), PdError> {
        let (now, safe_point) = try_join(current_ts(&*self.pd), current_safe_point(&*self.pd)).await?;
        self.scheduler.concurrency.note_collection(safe_point);
        self.scheduler.pessimistic.shared.raise_horizon(now);
        if !self.config.flaws.skips_leader_fence {
            self.scheduler.concurrency.note_read(now);
        }
        Ok(())
    }

    fn serve(&self, replica: &Replica, term: u64) -> Option<Arc<Region>> {
        // As long as this is held no entry changes the region, so that what is put into the table is not older than
        // what is there.
        let mut known = replica.shape.lock();
        if known.is_damaged {
            return None;
        }
        let region_meta = known.region.clone()?;
        if self
            .regions
            .get(region_meta.id)
            .is_some_and(|served| served.lead.as_ref().is_some_and(|lead| lead.term == term))
        {
            return None;
        }
        // From an earlier term, if this member lost leadership and got it back before anybody looked.
        self.stop_serving(region_meta.id);
        let mut region = match Region::new(region_meta, self.store_id) {
            Ok(region) => region,
            Err(error) => {
                tracing::error!(%error, "failed to serve a region after becoming its leader");
                return None;
            }
        };
        let is_careless = self.config.flaws.reads_without_lease;
        region.lead = Some(Lead { group: replica.group.clone(), term, is_careless });
        let bytes = approximate_bytes(&*self.scheduler.engine, &region);
        region.load.bytes.store(bytes, std::sync::atomic::Ordering::Relaxed);
        if known.merging_into.is_some() {
            region.close();
            let _ = self.events.send(Event::Merging(region.id()));
        }
        let region = Arc::new(region);
        if term > FIRST_TERM {
            self.inherit_locks(&region, term, std::mem::take(&mut known.handed));
        }
        self.scheduler.stream.notify(&RegionEvent::Role { region: &region, is_leader: true });
        self.regions.install(vec![region.clone()]);
        Some(region)
    }

    /// The member does not lead: nothing of the region is served, and what only a leader knows is forgotten.
    pub(super) fn stop_serving(&self, region_id: u64) {
        let Some(region) = self.regions.get(region_id) else { return };
        region.close();
        self.scheduler.stream.notify(&RegionEvent::Role { region: &region, is_leader: false });
        self.regions.remove(region_id);
        let (lower, upper) = region.data_range();
        self.scheduler.pessimistic.forget(&lower, &upper);
        self.wake_waiters(&region);
    }

    /// An entry of this term was applied: who serves the region in an earlier one does so no more, even if nobody has
    /// told him yet.
    pub(super) fn stop_serving_before(&self, region_id: u64, term: u64) {
        let led = self.regions.get(region_id).and_then(|region| region.lead.as_ref().map(|lead| lead.term));
        if led.is_some_and(|led| led < term) {
            self.stop_serving(region_id);
        }
    }

    /// Another store leads: locks on a part of a region that was led here are of no use any more.
    pub(super) fn forget_locks_of(&self, replica: &Replica) {
        let region = replica.meta().and_then(|meta| Region::new(meta, self.store_id).ok());
        if let Some(region) = region.filter(|_| !self.scheduler.pessimistic.is_empty()) {
            let (lower, upper) = region.data_range();
            self.scheduler.pessimistic.forget(&lower, &upper);
            self.wake_waiters(&region);
        }
    }

    fn inherit_locks(&self, region: &Region, term: u64, mut handed: HandedLocks) {
        let (lower, upper) = region.data_range();
        self.scheduler.pessimistic.forget(&lower, &upper);
        let span = DataKey::from_engine(&lower)..DataKey::from_engine(&upper);
        self.scheduler.pessimistic.ranges.inherit(&span, &handed.ranges);
        self.scheduler.pessimistic.ranges.inherit_intentions(&span, handed.take_intentions(term));
        let is_own = |key: &DataKey| *key.as_bytes() >= lower[..] && *key.as_bytes() < upper[..];
        let locks = handed.into_locks().filter(|(key, _)| is_own(key));
        let locks = locks.map(|(key, lock)| PessimisticChange::Put(key, Box::new(lock))).collect();
        self.scheduler.pessimistic.apply(locks, Default::default(), || true);
    }

    /// Those who wait for locks come and see that they have to go elsewhere.
    pub(super) fn wake_waiters(&self, region: &Region) {
        let (lower, upper) = region.data_range();
        self.scheduler.waits.wake_range(&DataKey::from_engine(&lower), &DataKey::from_engine(&upper));
    }

    /// A region that is served has other boundaries or peers.
    pub(super) fn reshape_served(&self, meta: &metapb::Region, parts: usize) {
        let Some(old) = self.regions.get(meta.id) else { return };
        if old.meta.region_epoch == meta.region_epoch {
            return;
        }
        match old.reshaped(meta.clone(), self.store_id) {
            Ok(region) => {
                if parts > 1 {
                    region.load.take_share(&old.load, parts);
                }
                self.regions.install(vec![Arc::new(region)]);
            }
            Err(error) => {
                tracing::error!(%error, region = meta.id, "failed to serve a region after it changed");
                self.stop_serving(meta.id);
            }
        }
    }
}
