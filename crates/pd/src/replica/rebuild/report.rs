//! What a forced recovery will do and what it loses, for the operator.

use std::fmt;

use tidewater_proto::internal::ClusterVersion;
use tidewater_proto::metapb;

use super::GC_PAUSE;
use crate::cluster::Cluster;

#[derive(Debug, Default)]
pub(super) struct Report {
    pub is_from_stores: bool,
    pub cluster_id: u64,
    pub version: ClusterVersion,
    pub member_name: String,
    pub removed_members: Vec<String>,
    pub added_stores: Vec<u64>,
    pub lost_stores: Vec<u64>,
    pub id_bound: u64,
    pub seconds_ahead: u64,
    pub gc_safe_point: u64,
    pub regions: usize,
    pub regions_without_majority: usize,
    /// Key ranges that belong to no region.
    pub gaps: usize,
}

impl Report {
    pub(super) fn survey_regions(&mut self, cluster: &Cluster, lost: &[u64]) {
        let mut end: &[u8] = &[];
        for record in cluster.regions.scan(&[], &[]) {
            let region = &record.region;
            let voters = region.peers.iter().filter(|peer| peer.role() != metapb::PeerRole::Learner);
            let surviving = voters.clone().filter(|peer| !lost.contains(&peer.store_id)).count();
            self.regions += 1;
            self.regions_without_majority += usize::from(surviving * 2 <= voters.count());
            self.gaps += usize::from(region.start_key[..] != *end);
            end = &region.end_key[..];
        }
        self.gaps += usize::from(!end.is_empty());
    }
}

fn list<T: ToString>(items: &[T]) -> String {
    items.iter().map(T::to_string).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster_id, version, member_name, .. } = self;
        writeln!(
            f,
            "PD of cluster {cluster_id} (version {version}) continues with {member_name:?} as its only member."
        )?;
        if !self.removed_members.is_empty() {
            writeln!(f, "  Members removed for good: {}", list(&self.removed_members))?;
        }
        if !self.added_stores.is_empty() {
            writeln!(f, "  Stores added: {}", list(&self.added_stores))?;
        }
        if !self.lost_stores.is_empty() {
            writeln!(f, "  Stores refused for good: {}", list(&self.lost_stores))?;
        }
        writeln!(f, "  Regions: {}", self.regions)?;
        writeln!(f, "  IDs continue above {}.", self.id_bound)?;
        writeln!(f, "  Timestamps continue {} seconds ahead of this machine's clock.", self.seconds_ahead)?;
        let (safe_point, minutes) = (self.gc_safe_point, GC_PAUSE.as_secs() / 60);
        writeln!(f, "  Garbage collection pauses at safe point {safe_point} for {minutes} minutes.")?;
        if !self.is_from_stores {
            return writeln!(
                f,
                "May be lost: changes that this member had not received, to settings, placement rules, store states, \
                 safe points, keyspaces, the key store and the cluster version."
            );
        }
        if self.regions_without_majority > 0 || self.gaps > 0 {
            writeln!(
                f,
                "Unavailable until `tidewater recover stores` is run: {} regions without a majority, and {} key \
                 ranges without a replica.",
                self.regions_without_majority, self.gaps
            )?;
        }
        writeln!(f, "Lost:")?;
        for item in [
            "settings and schedulers that were changed at run time",
            "placement rules that were not created through SQL",
            "store weights, evictions, labels that were set by hand, and removals of stores",
            "service safe points and GC barriers",
            "keyspace names; create them again in their original order",
            "the keys of the etcd-compatible store",
        ] {
            writeln!(f, "  {item}")?;
        }
        Ok(())
    }
}
