//! Logs that hold many bytes are cut, however few entries that are; and those of groups that sleep sooner, for nobody
//! is about to need them.
//!
//! Large entries would take a disk up long before there are enough of them to be removed for their number, and a region
//! that was loaded and is quiet since would be kept twice. What is removed has to be durable in the state machine, so
//! that a log is cut in two looks: the first one asks for that.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver;

use crate::{group::Group, node::RaftNode};

/// Between looks at the logs.
const LOOK: Duration = Duration::from_secs(5);
/// A group that sleeps keeps no more than this.
const SLEEPER_BYTES_MAX: u64 = 4 << 20;
/// Of what a log may hold, the share that stays for members that are a little behind.
const KEPT_SHARE: u64 = 4;

impl RaftNode {
    /// Cuts logs that are long in bytes and frees the memory of idle ones, until the node is dropped. To be spawned
    /// once.
    pub async fn watch_logs(node: Weak<Self>) {
        loop {
            tokio::time::sleep(LOOK).await;
            let Some(node) = node.upgrade() else { return };
            node.groups.read().values().for_each(|group| group.log.release_if_idle());
            let bytes_max = |group: &Group| match group.is_asleep() {
                true => SLEEPER_BYTES_MAX.min(node.config.log_bytes_max),
                false => node.config.log_bytes_max,
            };
            for group in node.groups_where(|group| group.log.bytes() > bytes_max(group)) {
                truncate_log(&group, bytes_max(&group) / KEPT_SHARE).await;
            }
        }
    }
}

async fn truncate_log(group: &Arc<Group>, bytes_kept: u64) {
    let Some(upto) = group.log.index_before(bytes_kept) else { return };
    let durable = group.raft.data_metrics().borrow_watched().snapshot.as_ref().map(|id| id.index);
    // A member that has stopped has no use for its log.
    let _ = match durable.is_some_and(|durable| durable >= upto) {
        true => group.raft.trigger().purge_log(upto).await,
        false => group.raft.trigger().snapshot().await,
    };
}
