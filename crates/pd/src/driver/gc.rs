//! Garbage collection as tools of today ask for it: two safe points, and barriers that hold the first of them back.
//!
//! ```text
//!  AdvanceTxnSafePoint ──> nobody may begin to read below it ──> locks are settled ──> AdvanceGCSafePoint ──> versions go
//!           ▲ held back by barriers, and by the safe points of services
//! ```
//!
//! A barrier and a service's safe point are one thing: whoever sets the one sees the other, and either way of
//! collecting respects both. Keyspaces have no garbage collection of their own, so what is asked of one is answered for
//! all.

use bytes::Bytes;
use tidewater_proto::{PdError, pdpb};

use super::PlacementDriver;
use super::checks::invalid;
use crate::cluster::Update;
use crate::safe_point::{Claim, SafePoints};

/// By which id all that is in no keyspace goes.
const NULL_KEYSPACE: u32 = u32::MAX;
/// The service by which old nodes collect. It is no barrier.
const COLLECTOR: &str = "gc_worker";
/// In front of the ids of global barriers, which are apart from the others: no text begins with this byte.
const GLOBAL: u8 = 0xff;
/// Seconds that stand for ever.
const FOR_EVER: i64 = i64::MAX;

/// Which barriers a call is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Keyspace,
    Global,
}

impl Scope {
    /// The service that a barrier is.
    fn service(self, barrier_id: &str) -> Result<Bytes, PdError> {
        match (self, barrier_id) {
            (_, "") => Err(invalid("a GC barrier needs an id".to_owned())),
            (Self::Keyspace, COLLECTOR) => Err(invalid(format!("the id {COLLECTOR} is reserved"))),
            (Self::Keyspace, id) => Ok(Bytes::copy_from_slice(id.as_bytes())),
            (Self::Global, id) => Ok([&[GLOBAL], id.as_bytes()].concat().into()),
        }
    }

    /// The barrier that a service is, if it is one of these.
    fn barrier_id(self, service: &[u8]) -> Option<String> {
        match (self, service) {
            (Self::Global, [GLOBAL, id @ ..]) => Some(String::from_utf8_lossy(id).into_owned()),
            (Self::Keyspace, [GLOBAL, ..]) | (Self::Global, _) => None,
            (Self::Keyspace, id) if id == COLLECTOR.as_bytes() => None,
            (Self::Keyspace, id) => Some(String::from_utf8_lossy(id).into_owned()),
        }
    }

    fn barriers(self, safe_points: &SafePoints, now_micros: i64) -> Vec<pdpb::GcBarrierInfo> {
        let live = safe_points.services.iter().filter(|(_, claim)| claim.expires_micros > now_micros);
        live.filter_map(|(id, claim)| Some(barrier(self.barrier_id(id)?, *claim, now_micros))).collect()
    }
}

fn barrier(barrier_id: String, claim: Claim, now_micros: i64) -> pdpb::GcBarrierInfo {
    let ttl_seconds = match claim.expires_micros {
        i64::MAX => FOR_EVER,
        expires => (expires.saturating_sub(now_micros) / 1_000_000).max(0),
    };
    pdpb::GcBarrierInfo { barrier_id, barrier_ts: claim.safe_point, ttl_seconds }
}

fn scope_of(keyspace_id: u32) -> Option<pdpb::KeyspaceScope> {
    Some(pdpb::KeyspaceScope { keyspace_id })
}

/// Nobody collects the garbage of a single keyspace.
fn check_collector(scope: Option<&pdpb::KeyspaceScope>) -> Result<(), PdError> {
    match scope {
        Some(scope) if scope.keyspace_id != NULL_KEYSPACE => {
            Err(invalid(format!("keyspace {} does not use keyspace-level GC", scope.keyspace_id)))
        }
        _ => Ok(()),
    }
}

impl PlacementDriver {
    fn gc_state(&self, with_barriers: bool) -> pdpb::GcState {
        let cluster = self.cluster.read();
        let barriers = || Scope::Keyspace.barriers(&cluster.safe_points, self.clock.now_micros());
        pdpb::GcState {
            keyspace_scope: scope_of(NULL_KEYSPACE),
            is_keyspace_level_gc: false,
            txn_safe_point: cluster.safe_points.txn(),
            gc_safe_point: cluster.safe_points.gc,
            gc_barriers: if with_barriers { barriers() } else { Vec::new() },
        }
    }

    fn global_barriers(&self) -> Vec<pdpb::GcBarrierInfo> {
        Scope::Global.barriers(&self.cluster.read().safe_points, self.clock.now_micros())
    }

    pub(super) async fn answer_gc_state(
        &self,
        request: pdpb::GetGcStateRequest,
    ) -> Result<pdpb::GetGcStateResponse, PdError> {
        let global = || pdpb::GlobalGcBarriersInfo { barriers: self.global_barriers() };
        Ok(pdpb::GetGcStateResponse {
            header: self.header(),
            gc_state: Some(self.gc_state(!request.exclude_gc_barriers)),
            global_gc_barriers: request.include_global_gc_barriers.then(global),
        })
    }

    pub(super) async fn answer_gc_states(
        &self,
        request: pdpb::GetAllKeyspacesGcStatesRequest,
    ) -> Result<pdpb::GetAllKeyspacesGcStatesResponse, PdError> {
        let mut gc_states = vec![self.gc_state(!request.exclude_gc_barriers)];
        let keyspaces = self.cluster.read().keyspaces.all();
        // Of these it is told only that the state above is theirs, too.
        gc_states.extend(
            keyspaces.into_iter().map(|keyspace| pdpb::GcState {
                keyspace_scope: scope_of(keyspace.id),
                ..Default::default()
            }),
        );
        let global = if request.exclude_global_gc_barriers { Vec::new() } else { self.global_barriers() };
        Ok(pdpb::GetAllKeyspacesGcStatesResponse {
            header: self.header(),
            gc_states,
            global_gc_barriers: global,
        })
    }

    pub(super) async fn advance_txn_point(
        &self,
        request: pdpb::AdvanceTxnSafePointRequest,
    ) -> Result<pdpb::AdvanceTxnSafePointResponse, PdError> {
        check_collector(request.keyspace_scope.as_ref())?;
        let (target, now) = (request.target, self.clock.now_micros());
        let (old, new, blocker) = self
            .update(move |cluster| {
                let points = &cluster.safe_points;
                let old = points.txn();
                if target < old {
                    return Err(invalid(format!(
                        "cannot decrease the txn safe point from {old} to {target}"
                    )));
                }
                let lowest = points.lowest(now).filter(|(_, claim)| claim.safe_point < target);
                let new = lowest.map_or(target, |(_, claim)| claim.safe_point.max(old));
                let blocker = lowest.map(|(id, claim)| {
                    format!("GC barrier {:?} at {}", String::from_utf8_lossy(id), claim.safe_point)
                });
                let changed = (new != old).then_some(Update::TxnSafePoint(new));
                Ok((changed.into_iter().collect(), (old, new, blocker)))
            })
            .await?;
        Ok(pdpb::AdvanceTxnSafePointResponse {
            header: self.header(),
            old_txn_safe_point: old,
            new_txn_safe_point: new,
            blocker_description: blocker.unwrap_or_default(),
        })
    }

    pub(super) async fn advance_gc_point(
        &self,
        request: pdpb::AdvanceGcSafePointRequest,
    ) -> Result<pdpb::AdvanceGcSafePointResponse, PdError> {
        check_collector(request.keyspace_scope.as_ref())?;
        let target = request.target;
        let old = self
            .update(move |cluster| {
                let (old, txn) = (cluster.safe_points.gc, cluster.safe_points.txn());
                if target < old {
                    return Err(invalid(format!("cannot decrease the GC safe point from {old} to {target}")));
                }
                if target > txn {
                    return Err(invalid(format!(
                        "the GC safe point {target} would be above the txn safe point {txn}"
                    )));
                }
                let changed = (target != old).then_some(Update::GcSafePoint(target));
                Ok((changed.into_iter().collect(), old))
            })
            .await?;
        Ok(pdpb::AdvanceGcSafePointResponse {
            header: self.header(),
            old_gc_safe_point: old,
            new_gc_safe_point: target,
        })
    }

    async fn set_barrier(
        &self,
        scope: Scope,
        barrier_id: String,
        safe_point: u64,
        ttl_seconds: i64,
    ) -> Result<pdpb::GcBarrierInfo, PdError> {
        let id = scope.service(&barrier_id)?;
        if ttl_seconds <= 0 {
            return Err(invalid(format!("the GC barrier TTL must be positive, not {ttl_seconds} seconds")));
        }
        let now = self.clock.now_micros();
        let expires_micros = now.saturating_add(ttl_seconds.saturating_mul(1_000_000));
        let claim = Claim { safe_point, expires_micros };
        self.update(move |cluster| {
            let txn = cluster.safe_points.txn();
            if safe_point < txn {
                return Err(invalid(format!(
                    "the GC barrier at {safe_point} is below the txn safe point {txn}"
                )));
            }
            Ok((vec![Update::Service { id, claim: Some(claim) }], ()))
        })
        .await?;
        Ok(barrier(barrier_id, claim, now))
    }

    async fn delete_barrier(
        &self,
        scope: Scope,
        barrier_id: String,
    ) -> Result<Option<pdpb::GcBarrierInfo>, PdError> {
        let id = scope.service(&barrier_id)?;
        let claim = self
            .update(move |cluster| {
                let claim = cluster.safe_points.services.get(&id[..]).copied();
                let removed = claim.map(|_| Update::Service { id, claim: None });
                Ok((removed.into_iter().collect(), claim))
            })
            .await?;
        Ok(claim.map(|claim| barrier(barrier_id, claim, self.clock.now_micros())))
    }

    pub(super) async fn set_keyspace_barrier(
        &self,
        request: pdpb::SetGcBarrierRequest,
    ) -> Result<pdpb::SetGcBarrierResponse, PdError> {
        let pdpb::SetGcBarrierRequest { barrier_id, barrier_ts, ttl_seconds, .. } = request;
        let set = self.set_barrier(Scope::Keyspace, barrier_id, barrier_ts, ttl_seconds).await?;
        Ok(pdpb::SetGcBarrierResponse { header: self.header(), new_barrier_info: Some(set) })
    }

    pub(super) async fn delete_keyspace_barrier(
        &self,
        request: pdpb::DeleteGcBarrierRequest,
    ) -> Result<pdpb::DeleteGcBarrierResponse, PdError> {
        let deleted_barrier_info = self.delete_barrier(Scope::Keyspace, request.barrier_id).await?;
        Ok(pdpb::DeleteGcBarrierResponse { header: self.header(), deleted_barrier_info })
    }

    pub(super) async fn set_global_barrier(
        &self,
        request: pdpb::SetGlobalGcBarrierRequest,
    ) -> Result<pdpb::SetGlobalGcBarrierResponse, PdError> {
        let pdpb::SetGlobalGcBarrierRequest { barrier_id, barrier_ts, ttl_seconds, .. } = request;
        let set = self.set_barrier(Scope::Global, barrier_id, barrier_ts, ttl_seconds).await?;
        Ok(pdpb::SetGlobalGcBarrierResponse { header: self.header(), new_barrier_info: Some(set) })
    }

    pub(super) async fn delete_global_barrier(
        &self,
        request: pdpb::DeleteGlobalGcBarrierRequest,
    ) -> Result<pdpb::DeleteGlobalGcBarrierResponse, PdError> {
        let deleted_barrier_info = self.delete_barrier(Scope::Global, request.barrier_id).await?;
        Ok(pdpb::DeleteGlobalGcBarrierResponse { header: self.header(), deleted_barrier_info })
    }
}
