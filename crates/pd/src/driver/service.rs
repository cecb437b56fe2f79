//! The driver as the service that clients and stores know: which call is answered where.

use async_trait::async_trait;
use tidewater_proto::internal::{
    GenerationRequest, GenerationResponse, LoadReport, LoadResponse, NodeVersions, StatusRequest,
    StatusResponse, SurveyRequest, SurveyResponse, VersionRange, VersionRequest, VersionResponse,
};
use tidewater_proto::{KeyValues, PdError, PdService, keyspacepb::KeyspaceMeta, metapb, pdpb};

use super::PlacementDriver;
use crate::StoreState;

macro_rules! service {
    ($($method:ident($request:ident) -> $response:ident by $answer:ident;)*) => {
        #[async_trait]
        impl PdService for PlacementDriver {
            async fn timestamps(&self, count: u32) -> Result<pdpb::Timestamp, PdError> {
                self.take_timestamps(count).await
            }

            fn try_timestamp(&self) -> Option<pdpb::Timestamp> {
                let (physical, logical) = self.oracle.try_take()?;
                self.timestamps_issued.increment(1);
                Some(pdpb::Timestamp { physical, logical, suffix_bits: 0 })
            }

            async fn alloc_id(&self, count: u32) -> Result<u64, PdError> {
                self.take_ids(count).await
            }

            async fn note_generation(&self, request: GenerationRequest) -> Result<GenerationResponse, PdError> {
                self.answer_generation(request).await
            }

            async fn is_bootstrapped(&self) -> Result<bool, PdError> {
                Ok(self.cluster.read().bootstrapped)
            }

            async fn change_store_state(&self, store_id: u64, state: metapb::StoreState) -> Result<(), PdError> {
                let state = match state {
                    metapb::StoreState::Up => StoreState::Up,
                    metapb::StoreState::Offline => StoreState::Offline,
                    metapb::StoreState::Tombstone => StoreState::Tombstone,
                };
                self.set_store_state(store_id, state).await
            }

            async fn members(&self) -> Result<Vec<pdpb::Member>, PdError> {
                let binary_version = env!("CARGO_PKG_VERSION").to_owned();
                Ok(vec![pdpb::Member { name: "pd".to_owned(), binary_version, ..Default::default() }])
            }

            async fn cluster_version(&self, request: VersionRequest) -> Result<VersionResponse, PdError> {
                let member = NodeVersions::new("PD member", "pd".to_owned(), VersionRange::SUPPORTED);
                self.answer_version(request, vec![member]).await
            }

            async fn report_load(&self, report: LoadReport) -> Result<LoadResponse, PdError> {
                Ok(self.answer_load(&report, None)?.0)
            }

            async fn poll_survey(&self, request: SurveyRequest) -> Result<SurveyResponse, PdError> {
                self.answer_survey_poll(request).await
            }

            async fn cluster_status(&self, request: StatusRequest) -> Result<StatusResponse, PdError> {
                let status = self.status(async { vec![super::status::sole_member()] }, &request.stopping).await?;
                Ok(self.status_response(&status))
            }

            fn key_values(&self) -> Option<&dyn KeyValues> {
                Some(&*self.keys)
            }

            async fn load_keyspace(&self, name: &str) -> Result<KeyspaceMeta, PdError> {
                self.cluster.read().keyspaces.get(name)
            }

            async fn keyspaces(&self) -> Result<Vec<KeyspaceMeta>, PdError> {
                Ok(self.cluster.read().keyspaces.all())
            }

            async fn create_keyspace(&self, name: &str) -> Result<KeyspaceMeta, PdError> {
                self.found_keyspace(name).await
            }

            $(async fn $method(&self, request: pdpb::$request) -> Result<pdpb::$response, PdError> {
                self.$answer(request).await
            })*
        }
    };
}

service! {
    get_store(GetStoreRequest) -> GetStoreResponse by answer_store;
    get_all_stores(GetAllStoresRequest) -> GetAllStoresResponse by answer_stores;
    put_store(PutStoreRequest) -> PutStoreResponse by take_store;
    store_heartbeat(StoreHeartbeatRequest) -> StoreHeartbeatResponse by answer_store_heartbeat;

    get_region(GetRegionRequest) -> GetRegionResponse by answer_region;
    get_prev_region(GetRegionRequest) -> GetRegionResponse by answer_region_before;
    get_region_by_id(GetRegionByIdRequest) -> GetRegionResponse by answer_region_by_id;
    scan_regions(ScanRegionsRequest) -> ScanRegionsResponse by answer_scan;
    bootstrap(BootstrapRequest) -> BootstrapResponse by found_cluster;
    region_heartbeat(RegionHeartbeatRequest) -> RegionHeartbeatResponse by answer_region_heartbeat;
    ask_batch_split(AskBatchSplitRequest) -> AskBatchSplitResponse by answer_ask_split;
    report_batch_split(ReportBatchSplitRequest) -> ReportBatchSplitResponse by take_split;

    scatter_region(ScatterRegionRequest) -> ScatterRegionResponse by answer_scatter;
    set_rule_group(SetRuleGroupRequest) -> SetRuleGroupResponse by take_rule_group;
    get_operator(GetOperatorRequest) -> GetOperatorResponse by answer_operator;
    split_regions(SplitRegionsRequest) -> SplitRegionsResponse by answer_split;
    split_and_scatter_regions(SplitAndScatterRegionsRequest) -> SplitAndScatterRegionsResponse by answer_split_and_scatter;

    get_cluster_config(GetClusterConfigRequest) -> GetClusterConfigResponse by answer_cluster_config;
    get_gc_safe_point(GetGcSafePointRequest) -> GetGcSafePointResponse by answer_gc_safe_point;
    update_gc_safe_point(UpdateGcSafePointRequest) -> UpdateGcSafePointResponse by raise_gc_safe_point;
    update_service_gc_safe_point(UpdateServiceGcSafePointRequest) -> UpdateServiceGcSafePointResponse by set_service_safe_point;
    get_gc_state(GetGcStateRequest) -> GetGcStateResponse by answer_gc_state;
    get_all_keyspaces_gc_states(GetAllKeyspacesGcStatesRequest) -> GetAllKeyspacesGcStatesResponse by answer_gc_states;
    advance_txn_safe_point(AdvanceTxnSafePointRequest) -> AdvanceTxnSafePointResponse by advance_txn_point;
    advance_gc_safe_point(AdvanceGcSafePointRequest) -> AdvanceGcSafePointResponse by advance_gc_point;
    set_gc_barrier(SetGcBarrierRequest) -> SetGcBarrierResponse by set_keyspace_barrier;
    delete_gc_barrier(DeleteGcBarrierRequest) -> DeleteGcBarrierResponse by delete_keyspace_barrier;
    set_global_gc_barrier(SetGlobalGcBarrierRequest) -> SetGlobalGcBarrierResponse by set_global_barrier;
    delete_global_gc_barrier(DeleteGlobalGcBarrierRequest) -> DeleteGlobalGcBarrierResponse by delete_global_barrier;
}
