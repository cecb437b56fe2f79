//! What leaders dread: to be cut off from their followers while clients still reach them, and to hand over in the
//! middle of everything.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tidewater_pd::{PlacementDriver, RegionInfo};

use super::{Incident, millis};
use crate::journal::Journal;
use crate::network::{Place, Way};
use crate::world::World;

/// Longer than it takes to elect another leader and to tell the placement driver.
const ISOLATION_MILLIS: std::ops::Range<u64> = 2_000..6_000;
/// How long writers are held up for a new leader that does not come.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(1);

impl World {
    /// Like [`World::befall`], where readers are to be fooled: mostly leaders are isolated, or hand over. With single
    /// copies they restart.
    pub(crate) fn befall_leaders(&mut self, rng: &mut SmallRng, spared: &[Incident]) {
        let dice = rng.random_range(0..10);
        let mut fate: SmallRng = rand::SeedableRng::seed_from_u64(rng.random());
        match dice {
            0..=7 if !self.stores.replicated => {
                if !spared.contains(&Incident::StoreCrash) {
                    self.incidents += 1;
                    self.restart_under_writers(&mut fate);
                }
            }
            0..=2 if !spared.contains(&Incident::Partition) => {
                self.incidents += 1;
                self.isolate_leader(&mut fate);
            }
            3..=4 if !spared.contains(&Incident::Operator) => {
                self.incidents += 1;
                self.hand_over(&mut fate);
            }
            5..=7 if !spared.contains(&Incident::Operator) => {
                self.incidents += 1;
                self.overtake_writers(&mut fate);
            }
            0..=7 => {}
            _ => self.befall(&mut fate, spared),
        }
    }

    /// Cuts a store that leads something off from all servers, but not from clients. Of a node, only its own
    /// clients still reach it, and it may lead PD instead of a region.
    fn isolate_leader(&self, rng: &mut SmallRng) {
        // Overlapping isolations of nodes would deny PD its majority, and the clients any progress, for ever.
        if self.network.nodes.are_colocated && self.network.is_partitioned() {
            return;
        }
        let leads_pd = |index: usize| {
            self.network.nodes.are_colocated
                && self.pds.member(index).is_some_and(|member| member.is_leading())
        };
        let leads = |index: &usize| {
            leads_pd(*index) || self.stores.node(*index).is_some_and(|node| node.region_count() > 0)
        };
        let leaders: Vec<usize> = (0..self.stores.hosts.len()).filter(leads).collect();
        if leaders.is_empty() {
            return;
        }
        let isolated = Place::Store(leaders[rng.random_range(0..leaders.len())]);
        let mut ways: BTreeSet<Way> = BTreeSet::new();
        for other in self.servers().into_iter().filter(|other| *other != isolated) {
            ways.insert((isolated, other));
            ways.insert((other, isolated));
        }
        let pause = Duration::from_millis(rng.random_range(ISOLATION_MILLIS));
        self.network.journal.note(format_args!("only clients reach {isolated} for {pause:?}"));
        self.network.cut(ways, pause);
    }

    /// All regions get other leaders, preferably on stores that lead nothing: these have served no reads.
    pub(crate) fn hand_over(&self, rng: &mut SmallRng) {
        let Some(driver) = self.pds.driver() else { return };
        for region in driver.regions(&[], &[], usize::MAX) {
            let Some(to) = self.successor(&region, rng) else { continue };
            let (driver, journal, pause) = (driver.clone(), self.network.journal.clone(), millis(rng, 100));
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                order_leader(&driver, &journal, region.id, to).await;
            });
        }
    }

    /// One region gets another leader, and what was written to it meanwhile arrives there before anything else does:
    /// its writers have their timestamps from before the last reads that the old leader has served.
    fn overtake_writers(&self, rng: &mut SmallRng) {
        let Some(driver) = self.pds.driver() else { return };
        let regions = driver.regions(&[], &[], usize::MAX);
        if regions.is_empty() {
            return;
        }
        let region = &regions[rng.random_range(0..regions.len())];
        let Some(to) = self.successor(region, rng) else { return };
        let (stores, region_id, pause) = (self.stores.clone(), region.id, millis(rng, 100));
        tokio::spawn(async move {
            stores.gate.close(region_id);
            tokio::time::sleep(pause).await;
            order_leader(&driver, &stores.network.journal, region_id, to).await;
            stores.until_serves(to, region_id, HAND_OVER_PATIENCE).await;
            stores.gate.open(region_id);
        });
    }

    /// A store restarts, and what was written to it meanwhile arrives before anything else does: its writers have their
    /// timestamps from before the last reads that it has served, of which it knows nothing any more.
    fn restart_under_writers(&self, rng: &mut SmallRng) {
        let index = rng.random_range(0..self.stores.hosts.len());
        let Some(node) = self.stores.node(index) else { return };
        let regions: Vec<u64> = node.served_regions().iter().map(|region| region.id).collect();
        let (stores, store_id) = (self.stores.clone(), node.store_id());
        let (reading, pause) = (millis(rng, 100), millis(rng, 50));
        tokio::spawn(async move {
            regions.iter().for_each(|region_id| stores.gate.close(*region_id));
            tokio::time::sleep(reading).await;
            stores.crash_for(index, pause);
            for region_id in regions {
                stores.until_serves(store_id, region_id, HAND_OVER_PATIENCE).await;
                stores.gate.open(region_id);
            }
        });
    }

    /// Another store with a peer of the region, preferably one that leads nothing.
    fn successor(&self, region: &RegionInfo, rng: &mut SmallRng) -> Option<u64> {
        let nodes = self.stores.nodes();
        let is_idle =
            |store: u64| nodes.iter().any(|node| node.store_id() == store && node.region_count() == 0);
        let stores = region.peers.iter().map(|peer| peer.store_id);
        let others: Vec<u64> = stores.filter(|id| Some(*id) != region.leader_store).collect();
        let idle = others.iter().copied().find(|id| is_idle(*id));
        idle.or_else(|| others.get(rng.random_range(0..others.len().max(1))).copied())
    }
}

async fn order_leader(driver: &PlacementDriver, journal: &Journal, region_id: u64, to: u64) {
    let answer = driver.transfer_leader(region_id, to).await;
    let answer = answer.map_or_else(|error| format!("refused: {error}"), |()| "ordered".to_owned());
    journal.note(format_args!("store {to} leads region {region_id}: {answer}"));
}
