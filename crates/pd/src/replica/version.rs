//! The cluster versions of the members. The leader asks them each time, because a member can be restarted with another
//! binary without a change to its record.

use std::time::Duration;

use tidewater_proto::internal::{
    ClusterVersion, NodeVersions, VersionRange, VersionRequest, VersionResponse,
};
use tidewater_proto::{PdError, pdpeerpb};
use tokio::time::timeout;

use super::member::{Member, Session};
use super::roster;
use crate::records;

/// A member that takes longer to report its versions counts as down.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

impl Member {
    pub(super) async fn answer_version(&self, request: VersionRequest) -> Result<VersionResponse, PdError> {
        let session = self.session().await?;
        if request.raise_to.is_empty() && !request.lists_nodes {
            return session.leased(session.driver.answer_version(request, Vec::new()).await);
        }
        // A member that joins is either asked here or checked against the new version before its promotion.
        let _changing = self.changing.lock().await;
        let is_raise = ClusterVersion::parse(&request.raise_to) > Some(session.driver.active_version());
        let mut reports = Vec::new();
        if is_raise || request.lists_nodes {
            let members = roster::members(&self.state.read().records);
            for member in &members {
                reports.push(self.ask_versions(member).await);
            }
        }
        session.leased(session.driver.answer_version(request, reports).await)
    }

    /// Whether a learner supports the active version. One that does not is removed, and then stops by itself.
    pub(super) async fn admit(&self, session: &Session, member_id: u64) -> bool {
        let _changing = self.changing.lock().await;
        let active = session.driver.active_version();
        if active == ClusterVersion::V0_1_1 {
            return true;
        }
        let member = roster::member(&self.state.read().records, member_id);
        let Some(member) = member else { return false };
        let report = self.ask_versions(&member).await;
        let Some(objection) = report.objection_to(active) else { return !report.is_down };
        tracing::error!(%objection, "removing a new PD member");
        if let Err(error) = session.leadership.write(vec![(records::member(member_id), None)]).await {
            tracing::warn!(%error, member = member_id, "failed to remove the PD member");
        }
        false
    }

    async fn ask_versions(&self, member: &pdpeerpb::Member) -> NodeVersions {
        let own = NodeVersions::new("PD member", member.name.clone(), VersionRange::SUPPORTED);
        if member.id == self.id() {
            return own;
        }
        let response = timeout(REPORT_TIMEOUT, self.links.supported_versions(member.id)).await;
        let report = response.ok().and_then(Result::ok);
        NodeVersions { is_down: report.is_none(), report, ..own }
    }
}
