//! A member's answers to clients: the driver's while it leads, a refusal else.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_proto::internal::{
    GenerationRequest, GenerationResponse, LoadReport, LoadResponse, StatusRequest, StatusResponse,
    SurveyRequest, SurveyResponse, VersionRequest, VersionResponse,
};
use tidewater_proto::{KeyValues, PdError, PdService, keyspacepb, metapb, pdpb};
use tidewater_raft::Role;
use tokio::time::{Instant, sleep};

use super::Member;
use super::member::Session;

/// How long a leader without lease is waited for: it has just been elected, or a majority is slow to answer.
const LEASE_PATIENCE: Duration = Duration::from_secs(1);
const LEASE_LOOK: Duration = Duration::from_millis(2);

impl Member {
    /// Whether this member leads the given cluster, and has the lease.
    #[doc(hidden)]
    pub fn leads_cluster(&self, cluster_id: u64) -> bool {
        self.leading().is_some_and(|session| session.driver.cluster_id() == cluster_id)
    }

    /// The session that may answer.
    pub(super) async fn session(&self) -> Result<Arc<Session>, PdError> {
        let asked = Instant::now();
        loop {
            if let Some(session) = self.leading() {
                return Ok(session);
            }
            if self.group.status().role != Role::Leader || asked.elapsed() > LEASE_PATIENCE {
                return Err(PdError::NotLeader);
            }
            sleep(LEASE_LOOK).await;
        }
    }
}

impl Session {
    /// What was read may leave only if nobody else can have answered anything before it was read.
    pub(super) fn leased<T>(&self, answer: Result<T, PdError>) -> Result<T, PdError> {
        match self.leadership.has_lease() {
            true => answer,
            false => Err(PdError::NotLeader),
        }
    }
}

/// Answers from what is known: nothing is changed, or it may be done again.
macro_rules! read {
    ($self:ident, $method:ident($($argument:expr),*)) => {{
        let session = $self.session().await?;
        let answer = session.driver.$method($($argument),*).await;
        session.leased(answer)
    }};
}

/// What was written stays written, whoever leads by now.
macro_rules! write {
    ($self:ident, $method:ident($($argument:expr),*)) => {{
        let session = $self.session().await?;
        session.driver.$method($($argument),*).await
    }};
}

macro_rules! service {
    ($($how:ident $method:ident($request:path) -> $response:path;)*) => {
        #[async_trait]
        impl PdService for Member {
            /// Timestamps taken without the lease are thrown away: a new leader may have given out later ones.
            async fn timestamps(&self, count: u32) -> Result<pdpb::Timestamp, PdError> {
                read!(self, timestamps(count))
            }

            fn try_timestamp(&self) -> Option<pdpb::Timestamp> {
                let session = self.current()?;
                let timestamp = session.driver.try_timestamp()?;
                session.leadership.has_lease().then_some(timestamp)
            }

            async fn cluster_version(&self, request: VersionRequest) -> Result<VersionResponse, PdError> {
                self.answer_version(request).await
            }

            async fn report_load(&self, report: LoadReport) -> Result<LoadResponse, PdError> {
                super::transfer::answer_load(self, &report).await
            }

            async fn poll_survey(&self, request: SurveyRequest) -> Result<SurveyResponse, PdError> {
                read!(self, poll_survey(request))
            }

            async fn cluster_status(&self, request: StatusRequest) -> Result<StatusResponse, PdError> {
                self.answer_status(request).await
            }

            fn key_values(&self) -> Option<&dyn KeyValues> {
                Some(self)
            }

            async fn change_store_state(&self, store_id: u64, state: metapb::StoreState) -> Result<(), PdError> {
                write!(self, change_store_state(store_id, state))
            }

            async fn is_bootstrapped(&self) -> Result<bool, PdError> {
                read!(self, is_bootstrapped())
            }

            async fn alloc_id(&self, count: u32) -> Result<u64, PdError> {
                write!(self, alloc_id(count))
            }

            async fn load_keyspace(&self, name: &str) -> Result<keyspacepb::KeyspaceMeta, PdError> {
                read!(self, load_keyspace(name))
            }

            async fn keyspaces(&self) -> Result<Vec<keyspacepb::KeyspaceMeta>, PdError> {
                read!(self, keyspaces())
            }

            async fn create_keyspace(&self, name: &str) -> Result<keyspacepb::KeyspaceMeta, PdError> {
                write!(self, create_keyspace(name))
            }

            $(async fn $method(&self, request: $request) -> Result<$response, PdError> {
                $how!(self, $method(request))
            })*
        }
    };
}

service! {
    read get_region(pdpb::GetRegionRequest) -> pdpb::GetRegionResponse;
    read get_prev_region(pdpb::GetRegionRequest) -> pdpb::GetRegionResponse;
    read get_region_by_id(pdpb::GetRegionByIdRequest) -> pdpb::GetRegionResponse;
    read scan_regions(pdpb::ScanRegionsRequest) -> pdpb::ScanRegionsResponse;
    read get_store(pdpb::GetStoreRequest) -> pdpb::GetStoreResponse;
    read get_all_stores(pdpb::GetAllStoresRequest) -> pdpb::GetAllStoresResponse;
    write put_store(pdpb::PutStoreRequest) -> pdpb::PutStoreResponse;
    read store_heartbeat(pdpb::StoreHeartbeatRequest) -> pdpb::StoreHeartbeatResponse;
    read note_generation(GenerationRequest) -> GenerationResponse;
    write bootstrap(pdpb::BootstrapRequest) -> pdpb::BootstrapResponse;
    read region_heartbeat(pdpb::RegionHeartbeatRequest) -> pdpb::RegionHeartbeatResponse;
    write ask_batch_split(pdpb::AskBatchSplitRequest) -> pdpb::AskBatchSplitResponse;
    write report_batch_split(pdpb::ReportBatchSplitRequest) -> pdpb::ReportBatchSplitResponse;
    write set_rule_group(pdpb::SetRuleGroupRequest) -> pdpb::SetRuleGroupResponse;
    write scatter_region(pdpb::ScatterRegionRequest) -> pdpb::ScatterRegionResponse;
    read get_operator(pdpb::GetOperatorRequest) -> pdpb::GetOperatorResponse;
    write split_regions(pdpb::SplitRegionsRequest) -> pdpb::SplitRegionsResponse;
    write split_and_scatter_regions(pdpb::SplitAndScatterRegionsRequest) -> pdpb::SplitAndScatterRegionsResponse;
    read get_cluster_config(pdpb::GetClusterConfigRequest) -> pdpb::GetClusterConfigResponse;
    read get_gc_safe_point(pdpb::GetGcSafePointRequest) -> pdpb::GetGcSafePointResponse;
    write update_gc_safe_point(pdpb::UpdateGcSafePointRequest) -> pdpb::UpdateGcSafePointResponse;
    write update_service_gc_safe_point(pdpb::UpdateServiceGcSafePointRequest) -> pdpb::UpdateServiceGcSafePointResponse;
    read get_gc_state(pdpb::GetGcStateRequest) -> pdpb::GetGcStateResponse;
    read get_all_keyspaces_gc_states(pdpb::GetAllKeyspacesGcStatesRequest) -> pdpb::GetAllKeyspacesGcStatesResponse;
    write advance_txn_safe_point(pdpb::AdvanceTxnSafePointRequest) -> pdpb::AdvanceTxnSafePointResponse;
    write advance_gc_safe_point(pdpb::AdvanceGcSafePointRequest) -> pdpb::AdvanceGcSafePointResponse;
    write set_gc_barrier(pdpb::SetGcBarrierRequest) -> pdpb::SetGcBarrierResponse;
    write delete_gc_barrier(pdpb::DeleteGcBarrierRequest) -> pdpb::DeleteGcBarrierResponse;
    write set_global_gc_barrier(pdpb::SetGlobalGcBarrierRequest) -> pdpb::SetGlobalGcBarrierResponse;
    write delete_global_gc_barrier(pdpb::DeleteGlobalGcBarrierRequest) -> pdpb::DeleteGlobalGcBarrierResponse;
}
