//! The load reports of nodes.

use tidewater_proto::PdError;
use tidewater_proto::internal::{LoadReport, LoadResponse};

use super::PlacementDriver;
use super::plans::Plans;
use crate::tso::Oracle;

impl PlacementDriver {
    /// Returns the response, and the member that should lead instead of `member_id`, if any.
    pub(crate) fn answer_load(
        &self,
        report: &LoadReport,
        member_id: Option<u64>,
    ) -> Result<(LoadResponse, Option<u64>), PdError> {
        let (mut plans, cluster) = (self.plans.lock(), self.cluster.read());
        let store_id = report.store_id;
        let store = cluster.stores.get(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
        let Plans { config, coordinator, .. } = &mut *plans;
        let (response, next_leader) =
            coordinator.on_load_report(config, &cluster, report, member_id, self.clock.now_micros());
        let response = LoadResponse {
            header: self.header(),
            is_accepted: config.replicated,
            wants_store_heartbeat: store.stats.is_none(),
            ..response
        };
        Ok((response, next_leader))
    }

    pub(crate) fn oracle(&self) -> &Oracle {
        &self.oracle
    }
}
