//! Where a transaction has range locks and intentions, so that it can renew and release them.
//!
//! One request to each store is enough as long as no range has moved. A store shows that one may have, by another lease
//! or by not responding. From then on, requests also go to the current leaders of the ranges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tidewater_codec::StartTs;
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::internal::rangelockpb::{Claim, Lease, Release, Renew, Request, Response, Withdraw};
use tidewater_types::on_heap;
use tokio::time::{Instant, sleep, timeout};

use super::request::Parts;
use crate::cluster::{Cluster, Sent};
use crate::transaction::lock::millis;
use crate::wire_keys::Outgoing;
use crate::{OnePhaseCommit, Region, TxnError};

/// The time allowed for one request. Entries that no attempt reaches expire.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
const ATTEMPTS_MAX: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

pub(in crate::transaction) struct Holdings {
    cluster: Arc<Cluster>,
    start: StartTs,
    places: Mutex<Places>,
}

#[derive(Default)]
struct Places {
    /// Each store that was sent a request, with the first lease that it granted.
    stores: BTreeMap<u64, Option<Lease>>,
    /// For each region, a range that includes all that were requested there.
    extents: BTreeMap<u64, Claim>,
    may_have_moved: bool,
}

impl Holdings {
    pub(super) fn new(cluster: Arc<Cluster>, start: StartTs) -> Self {
        Self { cluster, start, places: Mutex::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        let places = self.places.lock();
        places.stores.is_empty() && !places.may_have_moved
    }

    /// `parts` are sorted and disjoint.
    pub(super) fn note_ranges(&self, region: &Region, parts: &[Claim]) {
        let Some((first, last)) = parts.first().zip(parts.last()) else { return };
        let extents = &mut self.places.lock().extents;
        let extent = extents.entry(region.id()).or_insert_with(|| first.clone());
        extent.start = (&extent.start).min(&first.start).clone();
        extent.end = (&extent.end).max(&last.end).clone();
    }

    /// Called before a request is sent, and again with its lease.
    pub(super) fn note_store(&self, store_id: u64, lease: Option<Lease>) {
        let places = &mut *self.places.lock();
        let known = places.stores.entry(store_id).or_default();
        places.may_have_moved |= lease.is_some_and(|lease| *known.get_or_insert(lease) != lease);
    }

    /// The extent of all ranges with their lease, if the leader of this region can vouch for them.
    pub(super) fn extent_within(&self, region: &Region) -> Option<Claim> {
        let places = self.places.lock();
        let lease = (*places.stores.get(&region.leader_store())?).filter(|_| !places.may_have_moved)?;
        let extent = places.extents.values().next()?;
        let is_inside =
            region.contains(&extent.start) && (region.end().is_empty() || extent.end <= *region.end());
        let is_lone = self.cluster.config.one_phase_commit == OnePhaseCommit::AcrossRegions;
        (is_lone || (is_inside && places.extents.len() == 1))
            .then(|| Claim { lease: Some(lease), ..extent.clone() })
    }

    pub(super) fn forget_store(&self, store_id: u64) {
        self.places.lock().stores.remove(&store_id);
    }

    /// Renews the entries at once and then regularly.
    pub(in crate::transaction) async fn keep_alive(self: Arc<Self>, begun: Instant) {
        let config = &self.cluster.config;
        let renew = || async {
            let ttl_ms = millis(begun.elapsed() + config.lock_ttl);
            self.send_everywhere(Request { ttl_ms, ..self.request(Command::Renew(Renew {})) }).await;
            true
        };
        self.cluster.renew_periodically(self.start, begun, &|| Box::pin(renew())).await;
    }

    pub(super) async fn release(&self) {
        self.send_everywhere(self.request(Command::Release(Release {}))).await;
    }

    /// Removes the intentions on these keys, if there are any. Intentions never move.
    pub(super) async fn withdraw(&self, keys: &[Bytes], reservation: u64) {
        let stores: Vec<u64> = self.places.lock().stores.keys().copied().collect();
        for keys in keys.chunks(self.cluster.config.request_keys_max.max(1)) {
            let mut request = self.request(Command::Withdraw(Withdraw { keys: keys.to_vec(), reservation }));
            self.cluster.key_form.prefix().into_iter().for_each(|prefix| request.add(prefix));
            join_all(stores.iter().map(|store_id| self.send_to_store(*store_id, &request))).await;
        }
    }

    fn request(&self, command: Command) -> Request {
        Request { start_ts: self.start.into_inner(), command: Some(command), ..Default::default() }
    }

    async fn send_everywhere(&self, request: Request) {
        let stores = self.places.lock().stores.clone();
        let responses = join_all(stores.keys().map(|store_id| self.send_to_store(*store_id, &request))).await;
        let mut leases = stores.values().zip(responses.into_iter().map(|response| response?.lease));
        let extents: Vec<Claim> = {
            let places = &mut *self.places.lock();
            places.may_have_moved |= leases.any(|(known, current)| known.is_some() && *known != current);
            places.extents.values().filter(|_| places.may_have_moved).cloned().collect()
        };
        if !extents.is_empty()
            && let Err(error) = on_heap(|| self.send_to_leaders(extents, &request)).await
        {
            tracing::debug!(start = %self.start, %error, "failed to renew or release range locks; they will expire");
        }
    }

    async fn send_to_leaders(&self, mut extents: Vec<Claim>, request: &Request) -> Result<(), TxnError> {
        extents.sort_by(|a, b| a.start.cmp(&b.start));
        let (mut pending, mut backoff) = (Parts::new(extents), self.cluster.backoff(STORE_TIMEOUT));
        while let Some((region, parts)) = pending.next(&self.cluster, &mut backoff).await? {
            if let Sent::RegionChanged = self.cluster.send(&region, &mut backoff, || request.clone()).await? {
                pending.put_back(parts);
            }
        }
        Ok(())
    }

    async fn send_to_store(&self, store_id: u64, request: &Request) -> Option<Response> {
        let stores = &self.cluster.stores;
        for _ in 0..ATTEMPTS_MAX {
            let call = async { stores.open(store_id).await.ok()?.range_lock(request.clone()).await.ok()? };
            match timeout(STORE_TIMEOUT, call).await {
                Ok(Some(response)) if response.region_error.is_none() => return Some(response),
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => stores.forget(store_id),
            }
            sleep(RETRY_PAUSE).await;
        }
        None
    }
}
