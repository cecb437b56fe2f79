//! PD's safe points and operators, after `gc_state_manager.go` and `grpc_service.go`. It has no private methods.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_proto::{KeyValues, PdError, PdService, metapb, pdpb};

pub struct StrictPd {
    inner: Arc<dyn PdService>,
    /// The physical part of the last timestamp.
    pub(super) now_ms: AtomicI64,
    /// Lists a TiFlash node, which cannot be reached.
    pub has_tiflash: AtomicBool,
    state: Mutex<GcState>,
}

#[derive(Default)]
struct GcState {
    txn_safe_point: u64,
    barriers: BTreeMap<Bytes, u64>,
}

impl StrictPd {
    pub fn new(inner: Arc<dyn PdService>) -> Self {
        Self {
            inner,
            now_ms: AtomicI64::new(0),
            has_tiflash: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }
}

fn refused<T>(reason: &str) -> Result<T, PdError> {
    Err(PdError::InvalidValue { reason: reason.to_owned() })
}

macro_rules! strict_pd {
    ($($method:ident($($argument:ident: $request:ty)?) -> $response:ty;)*) => {
        #[async_trait]
        impl PdService for StrictPd {
            $(async fn $method(&self $(, $argument: $request)?) -> Result<$response, PdError> {
                self.inner.$method($($argument)?).await
            })*

            fn key_values(&self) -> Option<&dyn KeyValues> {
                self.inner.key_values()
            }

            async fn timestamps(&self, count: u32) -> Result<pdpb::Timestamp, PdError> {
                let last = self.inner.timestamps(count).await?;
                self.now_ms.fetch_max(last.physical, Ordering::Relaxed);
                Ok(last)
            }

            async fn get_all_stores(
                &self,
                request: pdpb::GetAllStoresRequest,
            ) -> Result<pdpb::GetAllStoresResponse, PdError> {
                let mut response = self.inner.get_all_stores(request).await?;
                if self.has_tiflash.load(Ordering::Relaxed) {
                    let labels = vec![metapb::StoreLabel { key: "engine".into(), value: "tiflash".into() }];
                    response.stores.push(metapb::Store { id: 1 << 40, labels, ..Default::default() });
                }
                Ok(response)
            }

            async fn get_operator(
                &self,
                request: pdpb::GetOperatorRequest,
            ) -> Result<pdpb::GetOperatorResponse, PdError> {
                Err(PdError::RegionNotFound { region_id: request.region_id })
            }

            async fn update_gc_safe_point(
                &self,
                request: pdpb::UpdateGcSafePointRequest,
            ) -> Result<pdpb::UpdateGcSafePointResponse, PdError> {
                if request.safe_point > self.state.lock().txn_safe_point {
                    return refused("ErrGCSafePointExceedsTxnSafePoint");
                }
                self.inner.update_gc_safe_point(request).await
            }

            async fn update_service_gc_safe_point(
                &self,
                request: pdpb::UpdateServiceGcSafePointRequest,
            ) -> Result<pdpb::UpdateServiceGcSafePointResponse, PdError> {
                let min_safe_point = self.state.lock().update(request)?;
                Ok(pdpb::UpdateServiceGcSafePointResponse { min_safe_point, ..Default::default() })
            }
        }
    };
}

strict_pd! {
    get_region(request: pdpb::GetRegionRequest) -> pdpb::GetRegionResponse;
    get_prev_region(request: pdpb::GetRegionRequest) -> pdpb::GetRegionResponse;
    get_region_by_id(request: pdpb::GetRegionByIdRequest) -> pdpb::GetRegionResponse;
    scan_regions(request: pdpb::ScanRegionsRequest) -> pdpb::ScanRegionsResponse;
    get_store(request: pdpb::GetStoreRequest) -> pdpb::GetStoreResponse;
    put_store(request: pdpb::PutStoreRequest) -> pdpb::PutStoreResponse;
    store_heartbeat(request: pdpb::StoreHeartbeatRequest) -> pdpb::StoreHeartbeatResponse;
    is_bootstrapped() -> bool;
    members() -> Vec<pdpb::Member>;
    bootstrap(request: pdpb::BootstrapRequest) -> pdpb::BootstrapResponse;
    alloc_id(count: u32) -> u64;
    region_heartbeat(request: pdpb::RegionHeartbeatRequest) -> pdpb::RegionHeartbeatResponse;
    ask_batch_split(request: pdpb::AskBatchSplitRequest) -> pdpb::AskBatchSplitResponse;
    report_batch_split(request: pdpb::ReportBatchSplitRequest) -> pdpb::ReportBatchSplitResponse;
    get_gc_safe_point(request: pdpb::GetGcSafePointRequest) -> pdpb::GetGcSafePointResponse;
}

impl GcState {
    fn update(&mut self, request: pdpb::UpdateServiceGcSafePointRequest) -> Result<u64, PdError> {
        let target = request.safe_point;
        if request.service_id == "gc_worker" {
            if request.ttl != i64::MAX {
                return refused("the TTL of gc_worker must be infinite");
            }
            if target < self.txn_safe_point {
                return refused("ErrDecreasingTxnSafePoint");
            }
            self.txn_safe_point =
                self.barriers.values().copied().fold(target, u64::min).max(self.txn_safe_point);
        } else if request.ttl <= 0 {
            self.barriers.remove(&request.service_id);
        } else if target >= self.txn_safe_point {
            // A barrier that comes too late is dropped without an error.
            self.barriers.insert(request.service_id, target);
        }
        Ok(self.txn_safe_point)
    }
}
