//! The commands that wait for the cluster, and print what they are waiting for.

use std::time::Duration;

use hyper::Method;
use tidewater_cluster::internal::{ClusterError, NodeDirectory, NodeId, Operator, RemovalStep};
use tidewater_daemon::announce;
use tokio::time::{Instant, sleep};

use crate::ctl::http::Client;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A command outlasts an election or the restart of a member.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// PD refuses to write off a store that it has heard from recently. A longer refusal has another reason.
const WRITE_OFF_TIMEOUT: Duration = Duration::from_secs(5 * 60);

pub(super) async fn remove(operator: &Operator, directory: &NodeDirectory, id: NodeId) -> anyhow::Result<()> {
    let client = Client::with_security(&directory.pd_endpoints(), &directory.security())?;
    persist(async || operator.begin_removal(id).await).await?;
    // Once the node has left, only its ID is certain to identify it.
    announce(format!("Removing node {id}. To resume an interrupted command, repeat it with this ID."));
    let (mut progress, mut refused_since) = (Progress::default(), None);
    loop {
        let line = match persist(async || operator.continue_removal(id).await).await? {
            RemovalStep::Done { regions_short } => {
                announce(format!("Node {id} has been removed."));
                if regions_short > 0 {
                    announce(format!("{regions_short} regions lack a replica until another node joins."));
                }
                return Ok(());
            }
            RemovalStep::MoveMember => {
                "Moving the node's PD member; the other members must be running.".to_owned()
            }
            RemovalStep::MoveReplicas(left, full) if full.is_empty() => {
                format!("Moving replicas: {left} left.")
            }
            RemovalStep::MoveReplicas(left, full) => {
                format!(
                    "Moving replicas: {left} left. The stores {full:?} have too little free space to take any."
                )
            }
            RemovalStep::WriteOff(store) => {
                if let Err(error) =
                    client.ask(Method::DELETE, &format!("store/{store}?force=true"), None).await
                    && refused_since.get_or_insert_with(Instant::now).elapsed() > WRITE_OFF_TIMEOUT
                {
                    return Err(error);
                }
                format!("The node is down; waiting for PD to give up store {store}.")
            }
            RemovalStep::Drain => "Waiting for the node to drain its clients and stop.".to_owned(),
            RemovalStep::Deny => "Denying the node's certificate.".to_owned(),
            RemovalStep::ApplyDenial(nodes) => {
                let nodes: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
                format!("Waiting for {} to refuse the node's certificate.", nodes.join(", "))
            }
        };
        progress.wait(line).await;
    }
}

pub(super) async fn rotate_authority(operator: &Operator) -> anyhow::Result<()> {
    persist(async || operator.begin_rotation().await).await?;
    let mut progress = Progress::default();
    while let Some(step) = persist(async || operator.continue_rotation().await).await? {
        let nodes: Vec<_> = step.waiting_for.iter().map(NodeId::to_string).collect();
        let waiting = if nodes.is_empty() { "the PD leader".to_owned() } else { nodes.join(", ") };
        let mut line = format!("Step {} of 3, {}: waiting for {waiting}.", step.number, step.action);
        if step.is_exposed {
            line += " A node was removed during this rotation, so another will follow.";
        }
        progress.wait(line).await;
    }
    announce("The authority has been replaced.");
    Ok(())
}

/// Repeats a call while the cluster does not answer.
async fn persist<T>(call: impl AsyncFn() -> Result<T, ClusterError>) -> Result<T, ClusterError> {
    let deadline = Instant::now() + OUTAGE_MAX;
    loop {
        match call().await {
            Err(ClusterError::Unavailable(_)) if Instant::now() < deadline => {}
            result => return result,
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[derive(Default)]
struct Progress {
    last: String,
}

impl Progress {
    async fn wait(&mut self, line: String) {
        if line != self.last {
            announce(&line);
            self.last = line;
        }
        sleep(POLL_INTERVAL).await;
    }
}
