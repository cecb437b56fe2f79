//! Changes of a group's members.
//!
//! A change of voters takes two entries: a joint membership of the old and the new voters, then the new ones alone
//! (Raft paper, section 6). `openraft` leaves the second entry to the caller of the first. If that caller is dropped or
//! its member loses the leadership or the lease, the current leader appends it.

use std::{collections::BTreeSet, sync::Weak};

use openraft::{ChangeMembers, Precondition, async_runtime::watch::WatchReceiver};

use crate::{
    group::{Group, GroupError, Status},
    types::Membership,
};

impl Group {
    /// Adds a member that does not vote. It is caught up in the background.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn add_learner(&self, peer_id: u64, store_id: u64) -> Result<(), GroupError> {
        self.rouse().await;
        Ok(self.raft.add_learner(peer_id, store_id, false).await.map(drop)?)
    }

    /// Gives votes to learners and takes members away, in one change of the voters.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn change_voters(
        &self,
        promoted: impl IntoIterator<Item = u64>,
        removed: impl IntoIterator<Item = u64>,
    ) -> Result<(), GroupError> {
        self.rouse().await;
        let membership = self.status().membership;
        let (voters, learners): (BTreeSet<_>, BTreeSet<_>) =
            removed.into_iter().partition(|peer| membership.is_voter(*peer));
        let promoted: BTreeSet<_> = promoted.into_iter().collect();
        let steps = [
            (!promoted.is_empty()).then_some(ChangeMembers::AddVoterIds(promoted)),
            // Who loses the vote is no member any more, since nothing is retained.
            (!voters.is_empty()).then_some(ChangeMembers::RemoveVoters(voters)),
            (!learners.is_empty()).then_some(ChangeMembers::RemoveNodes(learners)),
        ];
        let change = ChangeMembers::Batch(steps.into_iter().flatten().collect());
        Ok(self.raft.change_membership(change, false).await.map(drop)?)
    }

    /// Appends the second entry of a change of voters, or hands over to a voter that stays.
    async fn leave_joint(&self) -> Result<(), GroupError> {
        self.rouse().await;
        let committed = self.raft.server_metrics().borrow_watched().committed_membership_config.clone();
        let [_, new_voters] = &Membership::of(committed.membership()).voters[..] else { return Ok(()) };
        if !new_voters.contains(&self.peer_id) {
            let silent = self.silent_members(self.timing.missed);
            for voter in new_voters.iter().filter(|voter| silent.iter().all(|(peer, _)| peer != *voter)) {
                if self.transfer_leader(*voter).await.is_ok() {
                    return Ok(());
                }
            }
            return Err(GroupError::Membership("no new voter is ready to become leader".to_owned()));
        }
        // A second copy of the entry would count as one more change.
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *committed.log_id() };
        let change = ChangeMembers::ReplaceAllVoters(new_voters.clone());
        Ok(self.raft.change_membership_if(change, false, [unchanged]).await.map(drop)?)
    }
}

/// Completes a change of voters for as long as the leader has the status `joint`. The caller that began the change gets
/// an election timeout to do so itself.
pub(crate) async fn complete_change(group: Weak<Group>, joint: Status) {
    while let Some(pause) = group.upgrade().map(|group| group.timing.missed) {
        tokio::time::sleep(pause).await;
        let group = group.upgrade().filter(|group| group.is_leading() && group.status() == joint);
        let Some(group) = group else { return };
        if let Err(error) = group.leave_joint().await {
            tracing::info!(group = group.id, %error, "failed to leave joint consensus");
        }
    }
}
