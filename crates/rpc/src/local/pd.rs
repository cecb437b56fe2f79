//! Calls the PD member of this process directly while it leads.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_proto::internal::{
    GenerationRequest, GenerationResponse, LoadReport, LoadResponse, StatusRequest, StatusResponse,
    SurveyRequest, SurveyResponse, VersionRequest, VersionResponse,
};
use tidewater_proto::keyspacepb::KeyspaceMeta;
use tidewater_proto::{KeyValues, PdError, PdService, metapb, pdpb};
use tokio::time::timeout;

use super::Colocated;

/// After this time, a direct call is abandoned and the remote client looks for the leader.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Reaches the PD leader by direct calls while it is in this process, and otherwise through another client.
pub struct LocalPd {
    remote: Arc<dyn PdService>,
    cluster_id: u64,
    colocated: Colocated,
}

impl LocalPd {
    /// Wraps a client of the cluster `cluster_id`. A member of another cluster is never called.
    pub fn new(remote: Arc<dyn PdService>, cluster_id: u64, colocated: Colocated) -> Self {
        Self { remote, cluster_id, colocated }
    }
}

/// Returns `None` if the request has to be repeated at the next leader.
async fn response_of<T>(call: BoxFuture<'_, Result<T, PdError>>) -> Option<Result<T, PdError>> {
    let response = timeout(CALL_TIMEOUT, call).await.ok();
    response.filter(|response| !matches!(response, Err(PdError::NotLeader | PdError::LeadershipLost)))
}

/// The listed methods may be executed twice, as they may by [`GrpcPd`](crate::GrpcPd).
macro_rules! service {
    ($($method:ident($($argument:ident: $type:ty),*) -> $response:ty;)*) => {
        #[async_trait]
        impl PdService for LocalPd {
            fn try_timestamp(&self) -> Option<pdpb::Timestamp> {
                self.colocated.leader_of(self.cluster_id)?.try_timestamp()
            }

            // This must not be repeated.
            async fn bootstrap(&self, request: pdpb::BootstrapRequest) -> Result<pdpb::BootstrapResponse, PdError> {
                self.remote.bootstrap(request).await
            }

            // The server lists the members, not the member's service.
            async fn members(&self) -> Result<Vec<pdpb::Member>, PdError> {
                self.remote.members().await
            }

            // Watches and leases outlive a leader.
            fn key_values(&self) -> Option<&dyn KeyValues> {
                self.remote.key_values()
            }

            async fn load_keyspace(&self, name: &str) -> Result<KeyspaceMeta, PdError> {
                self.remote.load_keyspace(name).await
            }

            async fn create_keyspace(&self, name: &str) -> Result<KeyspaceMeta, PdError> {
                self.remote.create_keyspace(name).await
            }

            $(async fn $method(&self $(, $argument: $type)*) -> Result<$response, PdError> {
                if let Some(leader) = self.colocated.leader_of(self.cluster_id)
                    && let Some(response) = response_of(leader.$method($(Clone::clone(&$argument)),*)).await
                {
                    return response;
                }
                self.remote.$method($($argument),*).await
            })*
        }
    };
}

service! {
    timestamps(count: u32) -> pdpb::Timestamp;
    alloc_id(count: u32) -> u64;
    is_bootstrapped() -> bool;
    keyspaces() -> Vec<KeyspaceMeta>;
    change_store_state(store_id: u64, state: metapb::StoreState) -> ();
    note_generation(request: GenerationRequest) -> GenerationResponse;
    cluster_version(request: VersionRequest) -> VersionResponse;
    poll_survey(request: SurveyRequest) -> SurveyResponse;
    report_load(report: LoadReport) -> LoadResponse;
    cluster_status(request: StatusRequest) -> StatusResponse;
    get_region(request: pdpb::GetRegionRequest) -> pdpb::GetRegionResponse;
    get_prev_region(request: pdpb::GetRegionRequest) -> pdpb::GetRegionResponse;
    get_region_by_id(request: pdpb::GetRegionByIdRequest) -> pdpb::GetRegionResponse;
    scan_regions(request: pdpb::ScanRegionsRequest) -> pdpb::ScanRegionsResponse;
    get_store(request: pdpb::GetStoreRequest) -> pdpb::GetStoreResponse;
    get_all_stores(request: pdpb::GetAllStoresRequest) -> pdpb::GetAllStoresResponse;
    put_store(request: pdpb::PutStoreRequest) -> pdpb::PutStoreResponse;
    store_heartbeat(request: pdpb::StoreHeartbeatRequest) -> pdpb::StoreHeartbeatResponse;
    region_heartbeat(request: pdpb::RegionHeartbeatRequest) -> pdpb::RegionHeartbeatResponse;
    ask_batch_split(request: pdpb::AskBatchSplitRequest) -> pdpb::AskBatchSplitResponse;
    report_batch_split(request: pdpb::ReportBatchSplitRequest) -> pdpb::ReportBatchSplitResponse;
    set_rule_group(request: pdpb::SetRuleGroupRequest) -> pdpb::SetRuleGroupResponse;
    scatter_region(request: pdpb::ScatterRegionRequest) -> pdpb::ScatterRegionResponse;
    get_operator(request: pdpb::GetOperatorRequest) -> pdpb::GetOperatorResponse;
    split_regions(request: pdpb::SplitRegionsRequest) -> pdpb::SplitRegionsResponse;
    split_and_scatter_regions(request: pdpb::SplitAndScatterRegionsRequest) -> pdpb::SplitAndScatterRegionsResponse;
    get_cluster_config(request: pdpb::GetClusterConfigRequest) -> pdpb::GetClusterConfigResponse;
    get_gc_safe_point(request: pdpb::GetGcSafePointRequest) -> pdpb::GetGcSafePointResponse;
    update_gc_safe_point(request: pdpb::UpdateGcSafePointRequest) -> pdpb::UpdateGcSafePointResponse;
    update_service_gc_safe_point(request: pdpb::UpdateServiceGcSafePointRequest)
        -> pdpb::UpdateServiceGcSafePointResponse;
    get_gc_state(request: pdpb::GetGcStateRequest) -> pdpb::GetGcStateResponse;
    get_all_keyspaces_gc_states(request: pdpb::GetAllKeyspacesGcStatesRequest) -> pdpb::GetAllKeyspacesGcStatesResponse;
    advance_txn_safe_point(request: pdpb::AdvanceTxnSafePointRequest) -> pdpb::AdvanceTxnSafePointResponse;
    advance_gc_safe_point(request: pdpb::AdvanceGcSafePointRequest) -> pdpb::AdvanceGcSafePointResponse;
    set_gc_barrier(request: pdpb::SetGcBarrierRequest) -> pdpb::SetGcBarrierResponse;
    delete_gc_barrier(request: pdpb::DeleteGcBarrierRequest) -> pdpb::DeleteGcBarrierResponse;
    set_global_gc_barrier(request: pdpb::SetGlobalGcBarrierRequest) -> pdpb::SetGlobalGcBarrierResponse;
    delete_global_gc_barrier(request: pdpb::DeleteGlobalGcBarrierRequest) -> pdpb::DeleteGlobalGcBarrierResponse;
}
