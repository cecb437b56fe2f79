//! The output of `tidewater cluster nodes`.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use tidewater_cluster::internal::NodeInfo;
use tidewater_types::clock::{SystemClock, WallClock};

use crate::ctl::table::Table;

const DAY_SECONDS: u64 = 24 * 60 * 60;

pub(super) fn to_table(nodes: &[NodeInfo]) -> String {
    let now = SystemClock.now_micros().unsigned_abs() / 1_000_000;
    let validity = |expiry: u64| match expiry.saturating_sub(now) {
        0 => "expired".to_owned(),
        seconds @ ..DAY_SECONDS => format!("{seconds}s"),
        seconds => format!("{}d", seconds / DAY_SECONDS),
    };
    let mut table = Table::new(&["node", "state", "sql", "zone", "pd", "#store", "#certificate"]);
    for node in nodes {
        table.push([
            node.id.to_string(),
            state(node).to_owned(),
            node.profile.sql.clone(),
            node.profile.zone.clone(),
            node.pd_role.unwrap_or_default().to_owned(),
            node.store.map(|store| store.to_string()).unwrap_or_default(),
            expiry_seconds(node).map(validity).unwrap_or_default(),
        ]);
    }
    table.to_text()
}

pub(super) fn to_json(nodes: &[NodeInfo]) -> String {
    let describe = |node: &NodeInfo| {
        let profile = &node.profile;
        json!({
            "id": node.id.to_string(),
            "state": state(node),
            "zone": profile.zone,
            "addresses": { "sql": profile.sql, "status": profile.status, "pd": profile.pd, "store": profile.store },
            "pd_role": node.pd_role,
            "store_id": node.store,
            "certificate_expires_at": expiry_seconds(node),
        })
    };
    format!("{:#}", nodes.iter().map(describe).collect::<Value>())
}

fn state(node: &NodeInfo) -> &'static str {
    match (node.is_leaving, node.is_live) {
        (true, _) => "leaving",
        (false, true) => "up",
        (false, false) => "down",
    }
}

fn expiry_seconds(node: &NodeInfo) -> Option<u64> {
    Some(node.certificate_expires_at?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
