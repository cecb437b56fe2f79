//! Which node uses which region, and how busy the nodes are, from their load reports.
//!
//! Counts decay by multiplication and division only, so they are the same on every machine.

use std::collections::BTreeMap;

use tidewater_proto::internal::{CpuLoad, LoadReport};

use super::{REQUESTS_MIN, SECOND};

/// A node that sends fewer requests per second is idle. Its background jobs stay well below this.
const NODE_RATE_MIN: i64 = 40;
/// Reports in a row above that rate which make a node active, so that one burst does not.
const ACTIVE_REPORTS: u32 = 2;
/// A node without load for this long loses its counts, and one without a report is not considered at all.
const IDLE_MICROS: i64 = 2 * SECOND;
/// A node whose last report is older may be dead. This is less than an election takes.
const RESPONSIVE_MICROS: i64 = 3 * SECOND / 4;
/// The memory of the counts that choose a node. It is long, so that chance cannot outweigh even load.
const COUNT_SECONDS: f64 = 30.0;
/// The memory of the rates that estimate CPU time.
const RATE_SECONDS: f64 = 3.0;
/// A node that sends a smaller fraction of a region's requests does not attract it.
const SHARE_MIN: f64 = 0.1;
/// A node becomes busy when at most this percentage of its CPU limit is spare, and stays busy up to the second.
const BUSY_SPARE_PERCENT: u64 = 15;
const RELIEVED_SPARE_PERCENT: u64 = 25;
/// Bounds the memory and the duration of a round.
const REGIONS_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct Usage {
    /// By store ID.
    nodes: BTreeMap<u64, NodeUsage>,
    regions: BTreeMap<u64, RegionUsage>,
}

#[derive(Debug, Default)]
pub(super) struct NodeUsage {
    pub(super) member_id: u64,
    /// A decaying count.
    pub(super) timestamps: f64,
    /// A mean of the last few reports.
    pub(super) cpu: Option<CpuLoad>,
    pub(super) busy_since_micros: Option<i64>,
    is_stopping: bool,
    reported_micros: i64,
    loaded_micros: i64,
    /// Zero while the node is idle.
    loaded_reports: u32,
}

#[derive(Debug, Default)]
pub(super) struct RegionUsage {
    /// By store ID.
    users: BTreeMap<u64, User>,
    /// What the leader serves per second, also to SQL servers that have no store.
    read_rate: f64,
    pub(super) key_rate: f64,
    pub(super) byte_rate: f64,
}

#[derive(Debug, Default)]
struct User {
    /// A decaying count.
    requests: f64,
    /// Per second.
    rate: f64,
}

impl Usage {
    pub(super) fn note(&mut self, report: &LoadReport, exists: impl Fn(u64) -> bool, now_micros: i64) {
        let node = self.nodes.entry(report.store_id).or_default();
        node.note(report, now_micros);
        let has_load = node.loaded_reports > 0;
        for sent in report.sent.iter().take(if has_load { LoadReport::REGIONS_MAX } else { 0 }) {
            if exists(sent.region_id) && self.regions.len() < REGIONS_MAX {
                self.regions.entry(sent.region_id).or_default();
            }
            let Some(region) = self.regions.get_mut(&sent.region_id) else { continue };
            let user = region.users.entry(report.store_id).or_default();
            user.requests += sent.requests as f64;
            user.rate += sent.requests as f64 / RATE_SECONDS;
        }
        for served in report.served.iter().take(LoadReport::REGIONS_MAX) {
            let Some(region) = self.regions.get_mut(&served.region_id) else { continue };
            region.read_rate += served.requests as f64 / RATE_SECONDS;
            region.key_rate += served.keys as f64 / RATE_SECONDS;
            region.byte_rate += served.bytes as f64 / RATE_SECONDS;
        }
    }

    /// Lets the counts decay, and forgets idle nodes and unused regions.
    pub(super) fn age(&mut self, elapsed_micros: i64, now_micros: i64) {
        // The first round has nothing old to forget, and nodes that were silent for longer are removed anyway.
        let seconds = elapsed_micros.min(SECOND) as f64 / SECOND as f64;
        let [count_factor, rate_factor] =
            [COUNT_SECONDS, RATE_SECONDS].map(|memory| memory / (memory + seconds));
        self.nodes.retain(|_, node| now_micros - node.reported_micros <= IDLE_MICROS && !node.is_stopping);
        for node in self.nodes.values_mut() {
            node.timestamps *= count_factor;
            if now_micros - node.loaded_micros > IDLE_MICROS {
                (node.loaded_reports, node.timestamps) = (0, 0.0);
            }
        }
        self.regions.retain(|_, region| {
            region.users.retain(|store_id, user| {
                user.requests *= count_factor;
                user.rate *= rate_factor;
                user.requests >= 0.5 && self.nodes.get(store_id).is_some_and(|node| node.loaded_reports > 0)
            });
            region.read_rate *= rate_factor;
            region.key_rate *= rate_factor;
            region.byte_rate *= rate_factor;
            !region.users.is_empty()
        });
    }

    pub(super) fn node(&self, store_id: u64) -> Option<&NodeUsage> {
        self.nodes.get(&store_id)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = (u64, &NodeUsage)> {
        self.nodes.iter().map(|(store_id, node)| (*store_id, node))
    }

    /// The nodes that have a PD member.
    pub(super) fn members(&self) -> impl Iterator<Item = (u64, &NodeUsage)> {
        self.nodes().filter(|(_, node)| node.member_id != 0)
    }

    pub(super) fn regions(&self) -> impl Iterator<Item = (&u64, &RegionUsage)> {
        self.regions.iter()
    }

    pub(super) fn is_responsive(&self, store_id: u64, now_micros: i64) -> bool {
        self.node(store_id).is_some_and(|node| now_micros - node.reported_micros <= RESPONSIVE_MICROS)
    }

    /// Whether a node has had any load lately, which protects its leaders.
    pub(super) fn has_load(&self, store_id: u64) -> bool {
        self.node(store_id).is_some_and(|node| node.loaded_reports > 0)
    }

    /// Whether a node has sustained load, which attracts leaders.
    pub(super) fn is_active(&self, store_id: u64) -> bool {
        self.node(store_id).is_some_and(|node| node.loaded_reports >= ACTIVE_REPORTS)
    }
}

impl NodeUsage {
    fn note(&mut self, report: &LoadReport, now_micros: i64) {
        let elapsed = (now_micros - self.reported_micros).clamp(SECOND / 2, IDLE_MICROS);
        // The interval of a first report is not known. It is usually the regular one.
        let elapsed = if self.reported_micros == 0 { SECOND / 2 } else { elapsed };
        let requests = report.sent.iter().fold(0, |sum: u64, sent| sum.saturating_add(sent.requests));
        if requests >= (NODE_RATE_MIN * elapsed / SECOND).unsigned_abs() {
            self.loaded_reports = self.loaded_reports.saturating_add(1);
            self.loaded_micros = now_micros;
        } else if self.loaded_reports < ACTIVE_REPORTS {
            (self.loaded_reports, self.timestamps) = (0, 0.0);
        }
        if self.loaded_reports > 0 {
            self.timestamps += report.timestamps as f64;
        }
        (self.member_id, self.is_stopping) = (report.member_id, report.is_stopping);
        self.reported_micros = now_micros;
        self.cpu = report.cpu.map(|cpu| {
            let old = self.cpu.unwrap_or(cpu);
            CpuLoad { used: old.used.midpoint(cpu.used), spare: old.spare.midpoint(cpu.spare), ..cpu }
        });
        let percent =
            if self.busy_since_micros.is_some() { RELIEVED_SPARE_PERCENT } else { BUSY_SPARE_PERCENT };
        let is_busy = |cpu: CpuLoad| u64::from(cpu.spare) * 100 <= u64::from(cpu.limit) * percent;
        self.busy_since_micros =
            self.cpu.is_some_and(is_busy).then(|| self.busy_since_micros.unwrap_or(now_micros));
    }
}

impl RegionUsage {
    /// False if most reads come from SQL servers without a store, for which no leader is nearer than another.
    pub(super) fn is_used_by_nodes(&self) -> bool {
        self.users.values().map(|user| user.rate).sum::<f64>() * 4.0 >= self.read_rate
    }

    /// The nodes that send a notable part of the requests, with their counts.
    pub(super) fn main_users(&self) -> impl Iterator<Item = (u64, f64)> {
        let least = (self.requests() * SHARE_MIN).max(REQUESTS_MIN);
        let users = self.users.iter().map(|(store_id, user)| (*store_id, user.requests));
        // Among many equal users, none has such a share.
        let most = users.clone().map(|(_, requests)| requests).fold(0.0, f64::max);
        users.filter(move |(_, requests)| *requests >= least.min((most / 2.0).max(REQUESTS_MIN)))
    }

    pub(super) fn requests(&self) -> f64 {
        self.users.values().map(|user| user.requests).sum()
    }

    pub(super) fn requests_of(&self, store_id: u64) -> f64 {
        self.users.get(&store_id).map_or(0.0, |user| user.requests)
    }

    /// The requests per second from one node, and from everywhere else.
    pub(super) fn rates(&self, store_id: u64) -> (f64, f64) {
        let own = self.users.get(&store_id).map_or(0.0, |user| user.rate);
        let all = self.users.values().map(|user| user.rate).sum::<f64>().max(self.read_rate);
        (own, (all - own).max(0.0))
    }
}
