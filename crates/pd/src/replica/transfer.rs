//! Transfers PD's leadership to the member whose node takes most timestamps.

use std::sync::Arc;
use std::time::Duration;

use tidewater_proto::PdError;
use tidewater_proto::internal::{LoadReport, LoadResponse};
use tidewater_raft::{Group, Role};
use tokio::time::{Instant, sleep};

use super::Member;
use super::member::Session;

/// The entries that a successor may be behind, and how long it may have been silent.
const LAG_MAX: u64 = 16;
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// How long timestamps are held back for the successor.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn answer_load(member: &Member, report: &LoadReport) -> Result<LoadResponse, PdError> {
    let session = member.session().await?;
    let (response, successor) = session.leased(session.driver.answer_load(report, Some(member.id())))?;
    if let Some(successor) = successor.filter(|successor| is_ready(&member.group, *successor)) {
        tokio::spawn(transfer(session, member.group.clone(), successor));
    }
    Ok(response)
}

fn is_ready(group: &Group, member_id: u64) -> bool {
    let membership = group.status().membership;
    membership.is_voter(member_id)
        && !membership.is_joint()
        && group.is_caught_up(member_id, LAG_MAX)
        && group.silent_members(SILENCE_MAX).iter().all(|(silent, _)| *silent != member_id)
}

async fn transfer(session: Arc<Session>, group: Arc<Group>, successor: u64) {
    tracing::info!(successor, "transferring PD leadership to the node that takes most timestamps");
    let transfer = async {
        if let Err(error) = group.transfer_leader(successor).await {
            return tracing::info!(%error, successor, "failed to transfer PD leadership");
        }
        metrics::counter!("tidewater_pd_gather_moves_total", "reason" => "timestamps").increment(1);
        let started = Instant::now();
        while group.status().role == Role::Leader && started.elapsed() < TIMEOUT {
            sleep(Duration::from_millis(2)).await;
        }
    };
    if let Err(error) = session.driver.oracle().without_window(transfer).await {
        tracing::info!(%error, successor, "failed to transfer PD leadership");
    }
}
