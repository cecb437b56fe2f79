//! Huge pages for a store with few replicas.
//!
//! `openraft` reserves a megabyte for the messages of each group and uses a few kilobytes at a time. With huge pages,
//! which the allocator asks for, all of it would be resident: five times the memory per region, and a quarter of the
//! CPU time spent on clearing it. But they speed up the SQL node of the same process.

use std::sync::Weak;
use std::time::Duration;

use tidewater_daemon::internal::HugePageSuspension;
use tidewater_kv::Node;

const REPLICAS_MAX: usize = 128;
const INTERVAL: Duration = Duration::from_millis(250);

/// Ends a suspension for as long as the store stays small.
pub(crate) async fn allow_while_small(node: Weak<Node>, suspension: HugePageSuspension) {
    let mut suspension = Some(suspension);
    while node.upgrade().is_some_and(|node| node.replica_count() <= REPLICAS_MAX) {
        drop(suspension.take());
        tokio::time::sleep(INTERVAL).await;
    }
    suspension.unwrap_or_else(HugePageSuspension::begin).make_permanent();
}
