//! The scheduling state and the settings in force.

use std::collections::BTreeMap;

use tidewater_proto::metapb;

use crate::ScheduleConfig;
use crate::cluster::Cluster;
use crate::merge::{Merges, Verdict};
use crate::regions::RegionRecord;
use crate::schedule::Coordinator;
use crate::settings::Settings;

/// Orders that were given, and what they follow from.
pub(super) struct Plans {
    /// What the driver was opened with.
    pub(super) given: Settings,
    /// In force: with what was set by hand.
    pub(super) config: ScheduleConfig,
    pub(super) merges: Merges,
    pub(super) coordinator: Coordinator,
}

impl Plans {
    /// Puts in force what was given with what was set by hand.
    pub(super) fn take_settings(&mut self, set: &BTreeMap<String, String>) {
        let Settings { schedule, replication } = self.given.with(set);
        self.config = schedule;
        self.coordinator.replication = replication;
    }

    /// Whether regions are Raft groups, as they are everywhere except in a standalone server.
    pub(super) fn uses_raft(&self) -> bool {
        self.config.replicated || self.coordinator.has_raft_groups
    }

    /// The neighbor into which a region without a Raft group should be merged. Such a region cannot move.
    pub(super) fn local_merge(
        &mut self,
        cluster: &Cluster,
        report: &RegionRecord,
        now_micros: i64,
    ) -> Option<metapb::Region> {
        let Verdict::Into(target) = self.merges.decide(&self.config, cluster, report, now_micros) else {
            return None;
        };
        self.merges.note_ordered(&self.config, cluster, report.region.id, target, now_micros);
        Some(cluster.regions.by_id(target)?.region.clone())
    }

    pub(super) fn note_gone(&mut self, region_ids: &[u64], now_micros: i64) {
        self.merges.note_gone(region_ids);
        self.coordinator.note_gone(region_ids, now_micros);
    }
}
