//! The members' part in the status of the cluster, and the regular surveys.

use std::convert::Infallible;
use std::time::Duration;

use tidewater_proto::PdError;
use tidewater_proto::internal::{StatusRequest, StatusResponse, VersionRange};
use tidewater_proto::metapb::PeerRole;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::member::Member;
use super::roster;
use crate::status::{Condition, Liveness, MemberFacts, MemberStatus};

const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// A member that takes longer to respond counts as down.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that lacks more log entries has not caught up.
const LAG_MAX: u64 = 16;

/// Withdraws the gauges of a member that has ended, because its node may keep running without it.
struct Retract;

impl Drop for Retract {
    fn drop(&mut self) {
        metrics::gauge!("tidewater_pd_has_leader").set(f64::NAN);
        metrics::gauge!("tidewater_pd_status_timestamp_seconds").set(0);
    }
}

impl Member {
    /// Surveys the cluster regularly while this member leads, for the metrics and the health checks of the stores.
    #[doc(hidden)]
    pub async fn watch_status(&self) -> Infallible {
        let _retract = Retract;
        loop {
            metrics::gauge!("tidewater_pd_has_leader").set(u8::from(self.check_health().is_ok()));
            let mut is_published = false;
            if let Some(session) = self.leading()
                && let Ok(status) = session.leased(session.driver.status(self.ask_members(), &[]).await)
            {
                session.driver.publish_status(&status);
                is_published = true;
            }
            if !is_published {
                metrics::gauge!("tidewater_pd_status_timestamp_seconds").set(0);
            }
            sleep(SURVEY_INTERVAL).await;
        }
    }

    pub(super) async fn answer_status(&self, request: StatusRequest) -> Result<StatusResponse, PdError> {
        let session = self.session().await?;
        let status = session.leased(session.driver.status(self.ask_members(), &request.stopping).await)?;
        Ok(session.driver.status_response(&status))
    }

    async fn ask_members(&self) -> Vec<MemberFacts> {
        let members = roster::members(&self.state.read().records);
        let mut asked = JoinSet::new();
        for id in members.iter().map(|member| member.id).filter(|id| *id != self.id()) {
            let links = self.links.clone();
            asked.spawn(async move { (id, timeout(RESPONSE_TIMEOUT, links.supported_versions(id)).await) });
        }
        let mut versions = vec![(self.id(), VersionRange::SUPPORTED)];
        while let Some(response) = asked.join_next().await {
            if let Ok((id, Ok(Ok(report)))) = response {
                versions.push((id, VersionRange::from_report(&report)));
            }
        }
        let voters = self.group.status().membership.voters;
        let silent = self.group.silent_members(RESPONSE_TIMEOUT);
        let describe = |member: tidewater_proto::pdpeerpb::Member| {
            let (id, leader) = (member.id, member.id == self.id());
            let range = versions.iter().find(|(other, _)| *other == id).map(|(_, range)| range.to_string());
            let is_current =
                self.group.is_caught_up(id, LAG_MAX) && silent.iter().all(|(other, _)| *other != id);
            let (state, condition) = match range {
                None => (Liveness::Down, Condition::Down),
                Some(_) if leader || is_current => (Liveness::Up, Condition::Current),
                Some(_) => (Liveness::Up, Condition::Behind),
            };
            let role =
                match [voters.first(), voters.last()].map(|set| set.is_some_and(|set| set.contains(&id))) {
                    [true, true] => PeerRole::Voter,
                    [true, false] => PeerRole::DemotingVoter,
                    [false, true] => PeerRole::IncomingVoter,
                    [false, false] => PeerRole::Learner,
                };
            let url = member.client_urls.into_iter().next().unwrap_or_default();
            let status = MemberStatus {
                name: member.name,
                url,
                cluster_versions: range,
                state,
                leader,
                ..MemberStatus::default()
            };
            MemberFacts { id, status, role, condition }
        };
        members.into_iter().map(describe).collect()
    }
}
