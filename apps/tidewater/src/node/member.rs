//! Starts and stops a node's PD member as its agent says.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tidewater_cluster::internal::{Agent, NodeDirectory, Role};
use tidewater_pd::MemberError;
use tidewater_pd_server::Settings;
use tidewater_pd_server::internal::serve_member;
use tidewater_rpc::internal::{Colocated, Door, ReservedPort};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Between two attempts to become a member.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The place of a PD member on a node. The node has a member if its directory `pd` exists.
pub struct MemberHost {
    settings: Settings,
    directory: Arc<NodeDirectory>,
    door: Arc<dyn Door>,
    role: watch::Receiver<Role>,
    colocated: Colocated,
}

impl MemberHost {
    pub fn new(
        settings: Settings,
        directory: Arc<NodeDirectory>,
        agent: &Agent,
        colocated: Colocated,
    ) -> Self {
        Self { settings, directory, door: agent.enrollment(), role: agent.role(), colocated }
    }

    /// Runs until `stop` is cancelled, or a member fails in a way that needs the operator.
    pub async fn run(mut self, port: ReservedPort, stop: CancellationToken) -> anyhow::Result<()> {
        let mut port = Some(port);
        let data = self.settings.data_dir.clone();
        while !stop.is_cancelled() {
            // An existing member cannot wait for the agent, which needs a majority of members to learn anything.
            if !data.try_exists()? && !self.directory.is_founding() {
                let wanted = wait_for(&mut self.role, |role| matches!(role, Role::Member { .. }));
                if stop.run_until_cancelled(wanted).await.is_none() {
                    break;
                }
            }
            let (settings, own_stop) = (self.member_settings(), stop.child_token());
            let (door, colocated) = (Some(self.door.clone()), self.colocated.clone());
            let mut member = serve_member(settings, port.take(), door, colocated, own_stop.clone());
            let ended = tokio::select! {
                ended = &mut member => ended,
                () = wait_for(&mut self.role, |role| matches!(role, Role::NotMember)) => {
                    own_stop.cancel();
                    if let Err(error) = member.await {
                        tracing::debug!(%error, "the removed PD member did not stop cleanly");
                    }
                    tracing::info!("this node is no longer a PD member");
                    delete(&data)?;
                    continue;
                }
            };
            let Err(error) = ended else { break };
            let cause =
                error.downcast_ref().or_else(|| error.downcast_ref::<Arc<MemberError>>().map(Arc::as_ref));
            // In these cases PD does not count on anything in the directory.
            match cause.filter(|_| !self.directory.is_founding()) {
                Some(MemberError::Removed { .. }) => {
                    tracing::info!("this node is no longer a PD member");
                    delete(&data)?;
                    // The agent may not have heard of the removal yet.
                    let _ = stop.run_until_cancelled(self.role.changed()).await;
                }
                Some(cause @ (MemberError::Refused { .. } | MemberError::Unreachable { .. })) => {
                    tracing::warn!(error = %cause, "failed to become a PD member");
                    delete(&data)?;
                    stop.run_until_cancelled(tokio::time::sleep(RETRY_PAUSE)).await;
                }
                _ => return Err(error),
            }
        }
        Ok(())
    }

    /// Only the first start of the first node may found PD. Any other empty directory must join.
    fn member_settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        if !self.directory.is_founding() {
            settings.join = self.directory.pd_endpoints().join(",");
        }
        settings
    }
}

/// Never returns if the agent has ended.
async fn wait_for(role: &mut watch::Receiver<Role>, is_awaited: fn(&Role) -> bool) {
    let has_ended = role.wait_for(is_awaited).await.is_err();
    if has_ended {
        std::future::pending::<()>().await;
    }
}

/// Renames the directory first, so that a crash cannot leave a member with part of its files.
fn delete(data: &Path) -> anyhow::Result<()> {
    let retired = data.with_extension("removed");
    let unless_missing = |result: std::io::Result<()>| match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| format!("cannot delete {}", data.display())),
    };
    unless_missing(std::fs::remove_dir_all(&retired))?;
    unless_missing(std::fs::rename(data, &retired))?;
    unless_missing(std::fs::remove_dir_all(&retired))
}
