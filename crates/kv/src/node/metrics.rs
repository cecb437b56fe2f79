//! Counters of commands, looked up once, and the gauges of the store.

use std::sync::Weak;
use std::time::Duration;

use metrics::gauge;
use tidewater_proto::{COMMAND_NAMES, store_commands};

use super::Node;
use crate::gc::Activity;
use crate::key_traffic::STEP_SECONDS;

macro_rules! span_names {
    ($($variant:ident $name:ident $method:ident $request:path => $response:path;)*) => {
        pub(super) const SPAN_NAMES: &[&str] = &[$(concat!("store.", stringify!($name))),*];
    };
}

store_commands!(span_names);

pub(super) const GET: usize = index_of("get");
pub(super) const BATCH_GET: usize = index_of("batch_get");
pub(super) const SCAN: usize = index_of("scan");
pub(super) const PESSIMISTIC_LOCK: usize = index_of("pessimistic_lock");
pub(super) const PESSIMISTIC_ROLLBACK: usize = index_of("pessimistic_rollback");
pub(super) const PREWRITE: usize = index_of("prewrite");
pub(super) const GC: usize = index_of("gc");
pub(super) const SCAN_LOCK: usize = index_of("scan_lock");
pub(super) const TXN_HEART_BEAT: usize = index_of("txn_heart_beat");

const fn index_of(command: &str) -> usize {
    let mut index = 0;
    while !COMMAND_NAMES[index].eq_ignore_ascii_case(command) {
        index += 1;
    }
    index
}

pub(super) struct CommandMetrics {
    handles: [(metrics::Counter, metrics::Histogram); COMMAND_NAMES.len()],
    activity: Activity,
}

impl CommandMetrics {
    pub(super) fn new(activity: Activity) -> Self {
        Self {
            activity,
            handles: COMMAND_NAMES.map(|name| {
                let count = metrics::counter!("tidewater_kv_command_total", "command" => name);
                (count, metrics::histogram!("tidewater_kv_command_duration_seconds", "command" => name))
            }),
        }
    }

    pub(super) fn record(&self, command: usize, duration: Duration) {
        let (count, durations) = &self.handles[command];
        self.activity.note();
        count.increment(1);
        durations.record(duration.as_secs_f64());
    }
}

/// Ends the steps of key traffic and updates the gauges until the node is dropped.
pub(super) async fn publish_regularly(node: Weak<Node>) {
    while let Some(node) = node.upgrade() {
        let (now, step) = (node.config.now_unix_s(), i64::from(STEP_SECONDS));
        node.traffic.flush(now);
        publish(&node);
        drop(node);
        tokio::time::sleep(Duration::from_secs((step - now.rem_euclid(step)).unsigned_abs())).await;
    }
}

fn publish(node: &Node) {
    gauge!("tidewater_kv_leader_regions").set(node.region_count() as f64);
    gauge!("tidewater_kv_lock_waiters").set(node.lock_wait_count() as f64);
    gauge!("tidewater_kv_read_only").set(u8::from(node.scheduler.replication.check_writable().is_err()));
    gauge!("tidewater_kv_disk_full").set(u8::from(node.is_disk_full()));
    if let Some(space) = node.disk_space() {
        gauge!("tidewater_kv_disk_capacity_bytes").set(space.total as f64);
        gauge!("tidewater_kv_disk_available_bytes").set(space.available as f64);
    }
    if node.is_replicated() {
        gauge!("tidewater_kv_replicas").set(node.replica_count() as f64);
        gauge!("tidewater_kv_slow_score").set(node.slow_score() as f64);
    }
    node.scheduler.rows.publish_metrics();
    node.engine().publish_metrics();
}
