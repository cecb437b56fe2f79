//! Leaders follow their clients: a model of nodes with clients and CPUs on top of [`crate::fake`], and real members.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tidewater_pd::internal::{SchedulerControl, SchedulerId, report_load_to_member};
use tidewater_pd::{LabelConstraint, LabelOp, PlacementRule, ReplicaRole, ReplicationConfig};
use tidewater_proto::internal::{CpuLoad, LoadReport, RegionReads, RegionRequests};
use tidewater_proto::{PdService, pdpb};
use tokio::time::sleep;

use crate::fake::{Fake, now, schedule};
use crate::members::Members;
use crate::replica::{insist, put_store, timestamp};

const REGIONS: Range<u64> = 1_000..1_012;
/// The CPU limit of a node, in thousandths of a core.
const LIMIT: u64 = 1_000;

/// What the clients of one node ask of one region.
#[derive(Clone, Copy)]
struct Demand {
    node: u64,
    region: u64,
    /// Requests per second if all leaders are remote. Local ones make all but scans up to three times as fast.
    rate: u64,
    /// The keys that each request scans.
    keys: u64,
}

struct Model {
    fake: Fake,
    demands: Vec<Demand>,
    /// The node of PD's leader. Nodes 1 to 3 have members, whose IDs are those of their stores.
    pd_node: u64,
    pd_moves: u64,
    /// Whether all nodes run on one machine with [`LIMIT`].
    shares_machine: bool,
    stopping: BTreeSet<u64>,
    unsplit: BTreeMap<u64, Vec<u64>>,
    half_seconds: u64,
}

impl Model {
    /// An idle cluster whose leaders are balanced.
    fn new(seed: u64, zones: &[&str]) -> Self {
        let mut fake =
            Fake::new(seed, zones, REGIONS.count() as u64, schedule(), ReplicationConfig::default());
        fake.settle(200);
        let mut model = Self {
            fake,
            demands: Vec::new(),
            pd_node: 1 + seed % 3,
            pd_moves: 0,
            shares_machine: false,
            stopping: BTreeSet::new(),
            unsplit: BTreeMap::new(),
            half_seconds: 0,
        };
        model.run(1);
        model
    }

    fn of_three(seed: u64) -> Self {
        Self::new(seed, &["a", "b", "c"])
    }

    fn load(&mut self, node: u64, regions: Range<u64>, rate: u64, keys: u64) {
        self.demands.extend(regions.map(|region| Demand { node, region, rate, keys }));
    }

    fn leaders(&self, regions: Range<u64>) -> BTreeSet<u64> {
        regions.map(|id| self.fake.regions[&id].leader).collect()
    }

    /// Every transfer raises a term.
    fn moves(&self) -> u64 {
        self.fake.regions.values().map(|region| region.term).sum::<u64>() + self.pd_moves
    }

    fn assert_still(&mut self, seconds: u64, what: impl std::fmt::Display) {
        let (moves, orders) = (self.moves(), self.fake.trace.len());
        self.run(seconds);
        assert_eq!(self.moves(), moves, "{what}: {:#?}", &self.fake.trace[orders..]);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..2 * seconds {
            let reports = self.reports();
            let pause = 500_000 / reports.len() as i64;
            for report in reports {
                self.fake.clock.advance_micros(pause);
                self.deliver(&report);
            }
            self.half_seconds += 1;
            if self.half_seconds.is_multiple_of(20) {
                self.fake.heartbeats();
            }
        }
    }

    /// Half a second of work.
    fn reports(&mut self) -> Vec<LoadReport> {
        let mut reports: BTreeMap<u64, LoadReport> = BTreeMap::new();
        for &store_id in self.fake.stores.keys() {
            // Background jobs, and now and then a burst of them.
            let is_burst = self.demands.is_empty() && self.half_seconds % 50 == 10 + store_id;
            let requests = if is_burst { 500 } else { self.fake.dice.below(8) };
            let report = LoadReport {
                store_id,
                member_id: if store_id <= 3 { store_id } else { 0 },
                is_stopping: self.stopping.contains(&store_id),
                timestamps: requests,
                sent: vec![RegionRequests { region_id: REGIONS.start, requests }],
                ..LoadReport::default()
            };
            reports.insert(store_id, report);
        }
        let mut micros: BTreeMap<u64, u64> = BTreeMap::new();
        let mut speeds = BTreeMap::new();
        for Demand { node, region: region_id, rate, keys } in self.demands.clone() {
            let leader = self.fake.regions[&region_id].leader;
            let speed = *speeds.entry(node).or_insert_with(|| self.speed_percent(node));
            let mean = rate * if keys == 0 { speed } else { 100 } / 200;
            let requests = mean / 2 + self.fake.dice.below(mean + 1);
            let message = if leader == node { 0 } else { 25 };
            *micros.entry(node).or_default() += requests * (20 + message);
            *micros.entry(leader).or_default() += requests * (2 + message + keys / 8);
            // Node 0 is a SQL server without a store.
            if let Some(report) = reports.get_mut(&node) {
                report.sent.push(RegionRequests { region_id, requests });
                report.timestamps += requests;
            }
            let reads = RegionReads { region_id, requests, keys: requests * keys, bytes: requests * 100 };
            reports.get_mut(&leader).unwrap().served.push(reads);
        }
        for (store_id, report) in &mut reports {
            let used = (micros.get(store_id).unwrap_or(&0) / 500).min(LIMIT);
            let taken = if self.shares_machine { micros.values().sum::<u64>() / 500 } else { used };
            let [used, spare, limit] = [used, LIMIT.saturating_sub(taken), LIMIT].map(|value| value as u32);
            report.cpu = Some(CpuLoad { used, spare, limit });
        }
        reports.into_values().filter(|report| self.fake.is_alive(report.store_id)).collect()
    }

    /// Clients keep their mix of requests, so remote leaders slow all of them down.
    fn speed_percent(&self, node: u64) -> u64 {
        let own = || self.demands.iter().filter(|demand| demand.node == node);
        let cost = |demand: &Demand| if self.fake.regions[&demand.region].leader == node { 1 } else { 3 };
        300 * own().map(|demand| demand.rate).sum::<u64>()
            / own().map(|demand| demand.rate * cost(demand)).sum::<u64>()
    }

    fn deliver(&mut self, report: &LoadReport) {
        let (response, successor) = report_load_to_member(&self.fake.pd, report, self.pd_node).unwrap();
        if response.wants_store_heartbeat {
            self.fake.store_heartbeat(report.store_id);
        }
        for id in response.wanted_heartbeats {
            if self.fake.regions[&id].leader == report.store_id {
                self.fake.fetch_order(id);
            }
        }
        self.unsplit.insert(report.store_id, response.unsplit_regions);
        if let Some(successor) = successor {
            assert_ne!(successor, self.pd_node);
            (self.pd_node, self.pd_moves) = (successor, self.pd_moves + 1);
            self.fake.restart_driver();
        }
    }
}

#[test]
fn leaders_reach_their_clients_within_three_seconds_and_stay() {
    for seed in 0..3 {
        let mut model = Model::of_three(seed);
        model.assert_still(60, "background jobs attract nothing");
        // Hot enough for the hot-region scheduler.
        model.fake.regions.values_mut().for_each(|region| region.bytes_read = 100 << 20);
        for node in [2, 3, 1] {
            // When clients move, their former node must first be seen to be idle.
            let seconds = if model.demands.is_empty() { 3 } else { 5 };
            model.demands.clear();
            model.load(node, REGIONS, 20 + seed * 100, 0);
            model.run(seconds);
            assert_eq!((model.leaders(REGIONS), model.pd_node), ([node].into(), node), "seed {seed}");
            model.assert_still(90, format_args!("seed {seed}"));
            assert_eq!(model.unsplit[&node], REGIONS.collect::<Vec<_>>());
        }
        model.demands.clear();
        model.assert_still(200, "a pause of the clients");
        model.run(300);
        assert_eq!(model.leaders(REGIONS).len(), 3, "seed {seed}: unused regions are balanced again");
    }
}

#[test]
fn even_load_gathers_on_one_node_and_never_moves_again() {
    for seed in 0..6 {
        let mut model = Model::of_three(seed);
        for node in 1..=3 {
            model.load(node, REGIONS, [8, 30, 200][seed as usize / 2], 0);
            model.run(seed % 2 * 3);
        }
        model.run(60);
        assert_eq!(model.leaders(REGIONS), [model.pd_node].into(), "seed {seed}");
        model.assert_still(300, format_args!("seed {seed}"));
    }
}

#[test]
fn partitioned_load_gets_leaders_and_replicas_on_each_node() {
    for seed in 0..2 {
        let mut model = Model::new(seed, &["a", "b", "c", "d", "e", "f"]);
        let part = |node: u64| REGIONS.start + 2 * (node - 1)..REGIONS.start + 2 * node;
        for node in 1..=6 {
            model.load(node, part(node), 200, 0);
            model.load(node, REGIONS, 3, 0);
        }
        model.run(200);
        for node in 1..=6 {
            assert_eq!(model.leaders(part(node)), [node].into(), "seed {seed}");
        }
        model.assert_still(200, format_args!("seed {seed}"));
        assert!(model.fake.regions.values().all(|region| region.voters().count() == 3));
    }
}

#[test]
fn regions_of_separate_sql_servers_are_left_to_balance() {
    let mut model = Model::of_three(0);
    model.load(0, REGIONS, 500, 0);
    model.run(5);
    model.load(1, REGIONS, 10, 0);
    model.run(60);
    assert_eq!(model.leaders(REGIONS).len(), 3);
}

#[test]
fn operators_and_unfit_stores_take_precedence() {
    let obstacles: [fn(&mut Model); 8] = [
        |model| now(model.fake.pd.evict_leaders(2)).unwrap(),
        |model| model.fake.stores.get_mut(&2).unwrap().slow_score = 100,
        |model| model.fake.stores.get_mut(&2).unwrap().free = 0,
        |model| now(model.fake.pd.set_store_weights(2, 0.0, 1.0)).unwrap(),
        |model| {
            model.fake.add_store(4, "d");
            model.fake.offline(2);
            model.run(120);
        },
        |model| assert!(now(SchedulerControl(&model.fake.pd).remove(SchedulerId::Gather)).unwrap()),
        |model| {
            let pause = Duration::from_secs(3_600);
            assert!(now(SchedulerControl(&model.fake.pd).pause(SchedulerId::Gather, pause)).unwrap());
            model.fake.restart_driver();
        },
        |model| {
            let zone =
                LabelConstraint { key: "zone".to_owned(), op: LabelOp::In, values: vec!["c".to_owned()] };
            let rule = PlacementRule {
                id: "lead".to_owned(),
                start_key: Bytes::new(),
                end_key: Bytes::new(),
                role: ReplicaRole::Leader,
                count: 1,
                constraints: vec![zone],
                location_labels: Vec::new(),
                isolation_level: None,
            };
            now(model.fake.pd.set_placement_rule(rule)).unwrap();
        },
    ];
    for (index, obstacle) in obstacles.into_iter().enumerate() {
        let mut model = Model::of_three(0);
        model.load(2, REGIONS, 100, 0);
        model.run(60);
        assert_eq!(model.leaders(REGIONS), [2].into(), "obstacle {index}");
        obstacle(&mut model);
        model.run(120);
        // Balance leaves one leader on a store without weight, and a share on one that is merely not preferred.
        let allowed = [0, 0, 0, 1, 0, 6, 6, 0][index];
        assert!(model.fake.led_by(2) <= allowed, "obstacle {index}: {}", model.fake.led_by(2));
        model.assert_still(60, format_args!("obstacle {index}"));
    }
}

#[test]
fn a_stopping_node_attracts_nothing() {
    let mut model = Model::of_three(0);
    model.stopping.insert(2);
    model.load(2, REGIONS, 100, 0);
    model.assert_still(30, "node 2 is stopping");
}

#[test]
fn leaders_do_not_return_to_a_node_that_has_just_died() {
    let mut model = Model::of_three(0);
    model.load(2, REGIONS, 100, 0);
    model.run(30);
    // PD survives, and still knows the node as the main user.
    model.fake.kill(2);
    model.fake.clock.advance_micros(1_000_000);
    model.pd_node = 1;
    let orders = model.fake.trace.len();
    // The new leaders have not noticed yet that their peer is down.
    model.fake.revive(2);
    model.fake.regions.values_mut().for_each(|region| (region.leader, region.term) = (3, region.term + 1));
    REGIONS.for_each(|id| model.fake.fetch_order(id));
    model.fake.kill(2);
    model.run(3);
    assert_eq!((model.fake.trace.len(), model.fake.pd.operators(), model.pd_moves), (orders, Vec::new(), 1));
}

#[test]
fn a_manual_transfer_holds_for_ten_minutes() {
    let mut model = Model::of_three(0);
    model.load(2, REGIONS, 100, 0);
    model.run(30);
    now(model.fake.pd.transfer_leader(REGIONS.start, 3)).unwrap();
    model.run(30);
    assert_eq!(model.fake.regions[&REGIONS.start].leader, 3);
    model.assert_still(560, "the leader is pinned");
    model.run(20);
    assert_eq!(model.leaders(REGIONS), [2].into());
}

#[test]
fn scans_spread_from_a_busy_node_without_oscillation_and_return_when_they_end() {
    for seed in 0..4 {
        let mut model = Model::of_three(seed);
        let (points, scans) = (REGIONS.start..REGIONS.start + 4, REGIONS.start + 4..REGIONS.end);
        model.load(1, REGIONS, 100, 0);
        model.run(10);
        // Each region takes a fifth of a core.
        model.load(1, scans.clone(), 40, 40_000);
        model.run(120);
        assert_eq!(model.leaders(points), [1].into(), "seed {seed}");
        assert_eq!(model.leaders(scans).len(), 3, "seed {seed}");
        assert!((6..=8).contains(&model.fake.led_by(1)), "seed {seed}: {}", model.fake.led_by(1));
        model.assert_still(200, format_args!("seed {seed}"));
        model.demands.retain(|demand| demand.keys == 0);
        model.run(30);
        assert_eq!(model.leaders(REGIONS), [1].into(), "seed {seed}");
    }
}

#[test]
fn a_busy_node_keeps_what_would_not_help_elsewhere() {
    let one = REGIONS.start..REGIONS.start + 1;
    // Point reads; scans on a shared machine; scans of one region that would saturate any node.
    for (regions, rate, keys, shares_machine) in
        [(REGIONS, 2_000, 0, false), (REGIONS, 40, 40_000, true), (one, 400, 40_000, false)]
    {
        let mut model = Model { shares_machine, ..Model::of_three(0) };
        model.load(1, regions.clone(), rate, keys);
        model.run(4);
        assert_eq!(model.leaders(regions.clone()), [1].into(), "rate {rate}");
        model.run(60);
        model.assert_still(120, format_args!("rate {rate}"));
        assert_eq!(model.leaders(regions.clone()), [1].into(), "rate {rate}");
        let may_split = model.unsplit[&1].is_empty();
        assert_eq!(may_split, regions.count() == 1, "rate {rate}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_pd_leader_follows_the_timestamps_without_a_jump_in_time() {
    let members = Members::start(3).await;
    members.settled(&["pd-1", "pd-2", "pd-3"]).await;
    put_store(&members, 1).await;
    let (leader, first) = members.leader().await;
    first.driver().unwrap().set_schedule_config(schedule());
    let (_, member) = members.running().into_iter().find(|(name, _)| *name != leader).unwrap();
    let sent = vec![RegionRequests { region_id: 7, requests: 500 }];
    let report =
        LoadReport { store_id: 1, member_id: member.id(), timestamps: 500, sent, ..Default::default() };
    let stats = Some(pdpb::StoreStats { store_id: 1, ..Default::default() });
    let heartbeat = pdpb::StoreHeartbeatRequest { stats, ..Default::default() };
    let mut last = timestamp(&members).await;
    for _ in 0..16 {
        sleep(Duration::from_millis(500)).await;
        insist(&members, |member| {
            let (heartbeat, report) = (heartbeat.clone(), report.clone());
            async move { member.store_heartbeat(heartbeat).await.and(member.report_load(report).await) }
        })
        .await;
        let next = timestamp(&members).await;
        assert!(next > last && next.0 - last.0 < 1_000, "from {last:?} to {next:?}");
        last = next;
    }
    assert!(member.is_leading());
}
