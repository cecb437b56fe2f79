//! Which snapshots are let in.
//!
//! A snapshot brings a region's keys. If another replica here holds some of them, it has to go first: it is behind, for
//! a split or a merge that it has not heard of. That is looked at before the first piece is taken, so that nothing is
//! sent in vain, and before the last one, with which the snapshot becomes a replica: both may be minutes apart. Two
//! snapshots with keys in common are never installed at the same time.
//!
//! A part that a split has created holds its keys before it has a replica, because it will apply its log to them.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidewater_proto::{metapb, raftpb, raftpb::refusal::Reason};

use super::Replicas;
use crate::replica::first_piece_region;

/// The regions of which snapshots are here, in whole or in part.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// By the first piece that came last.
    coming: BTreeMap<u64, metapb::Region>,
    installing: BTreeMap<u64, metapb::Region>,
    /// The parts of splits, from before their parents shrink until they are in the table of replicas or deleted.
    parts: BTreeMap<u64, metapb::Region>,
    /// The region whose data is being deleted from this store.
    pub(super) deleting: Option<metapb::Region>,
}

/// The region that a snapshot is installed of, for as long as this lives.
pub(super) struct Landing {
    arrivals: Arc<Mutex<Arrivals>>,
    region_id: u64,
}

impl Drop for Landing {
    fn drop(&mut self) {
        let mut arrivals = self.arrivals.lock();
        arrivals.installing.remove(&self.region_id);
        arrivals.coming.remove(&self.region_id);
    }
}

/// Whether two regions have keys in common.
pub(super) fn have_common_keys(one: &metapb::Region, other: &metapb::Region) -> bool {
    let ends_before = |end: &[u8], start: &[u8]| !end.is_empty() && end <= start;
    !ends_before(&one.end_key, &other.start_key) && !ends_before(&other.end_key, &one.start_key)
}

impl Arrivals {
    pub(super) fn is_installing(&self, region_id: u64) -> bool {
        self.installing.contains_key(&region_id)
    }

    /// Whether the first piece of a snapshot has been admitted, and the snapshot is not installed yet.
    pub(super) fn has_begun(&self, region_id: u64) -> bool {
        self.coming.contains_key(&region_id)
    }

    /// Forgets the partial snapshot of a replica that has stopped.
    pub(super) fn abandon(&mut self, region_id: u64) {
        self.coming.remove(&region_id);
    }

    pub(super) fn reserve_part(&mut self, part: &metapb::Region) {
        self.parts.insert(part.id, part.clone());
    }

    pub(super) fn release_part(&mut self, region_id: u64) {
        self.parts.remove(&region_id);
    }

    /// Notes that a snapshot is about to be installed, unless another one, a deletion, a part or a replica is in its
    /// way. `find_replica` runs under the lock, so that no keys pass between a replica and a part unseen.
    fn land(
        this: &Arc<Mutex<Self>>,
        region: &metapb::Region,
        find_replica: impl FnOnce() -> Option<u64>,
    ) -> Result<Option<Landing>, u64> {
        let mut arrivals = this.lock();
        // A part's own snapshot waits too: it would go to an empty member that is about to be replaced.
        let part = arrivals.parts.values().find(|part| have_common_keys(part, region));
        if let Some(other_id) = part.map(|part| part.id).or_else(find_replica) {
            return Err(other_id);
        }
        let in_the_way = |other: &&metapb::Region| other.id != region.id && have_common_keys(other, region);
        if let Some(other) = arrivals.installing.values().chain(&arrivals.deleting).find(in_the_way) {
            return Err(other.id);
        }
        // The last piece came twice: whoever came first watches over it.
        let is_first = arrivals.installing.insert(region.id, region.clone()).is_none();
        Ok(is_first.then(|| Landing { arrivals: this.clone(), region_id: region.id }))
    }
}

impl Replicas {
    /// Whether a piece of a snapshot may be taken. With the last one the answer has to be kept until it is installed.
    pub(super) async fn admit_snapshot(
        &self,
        region_id: u64,
        piece: &raftpb::SnapshotPiece,
    ) -> Result<Option<Landing>, (Reason, String)> {
        if piece.number > 0 && !piece.is_last {
            return Ok(None);
        }
        // Damaged on the way it is wanted again, and is examined then.
        if crc32fast::hash(&piece.data) != piece.checksum {
            return Ok(None);
        }
        let region = match piece.number {
            0 => {
                let region = first_piece_region(&piece.data).filter(|region| region.id == region_id);
                let region = region.ok_or((
                    Reason::Malformed,
                    "the snapshot's region is missing or does not match".to_owned(),
                ))?;
                self.arrivals.lock().coming.insert(region_id, region.clone());
                region
            }
            _ => match self.arrivals.lock().coming.get(&region_id) {
                Some(region) => region.clone(),
                // It is not on its way: the first piece is wanted.
                None => return Ok(None),
            },
        };
        let mut idle = self.damages.lock().idle_regions();
        idle.extend(self.undecided.lock().values().cloned());
        idle.extend(self.arrivals.lock().parts.values().cloned());
        let in_the_way = |other: &&metapb::Region| other.id != region_id && have_common_keys(other, &region);
        if let Some(other) = idle.iter().find(in_the_way) {
            let reason =
                format!("the snapshot overlaps region {}, which is not running on this store", other.id);
            return Err((Reason::NotReady, reason));
        }
        let mut sources = Vec::new();
        for other in self.overlapping(&region) {
            sources.push(other.meta());
            if !self.is_taken_in(&other, &region).await {
                let reason = format!(
                    "the snapshot overlaps region {}, which has not yet applied a split or merge",
                    other.group.id()
                );
                return Err((Reason::NotReady, reason));
            }
        }
        if !piece.is_last {
            return Ok(None);
        }
        let changing = |other: u64| {
            (
                Reason::NotReady,
                format!("the snapshot overlaps region {other}, which is being created, installed or deleted"),
            )
        };
        // Another snapshot may have been installed since the first look, which can have waited for PD.
        let find_replica = || {
            let found = self.overlapping(&region).into_iter().find(|other| !sources.contains(&other.meta()));
            found.map(|other| other.group.id())
        };
        Arrivals::land(&self.arrivals, &region, find_replica).map_err(changing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(id: u64, start: &'static str, end: &'static str) -> metapb::Region {
        let (start_key, end_key) = (start.as_bytes().into(), end.as_bytes().into());
        metapb::Region { id, start_key, end_key, ..Default::default() }
    }

    fn land(arrivals: &Arc<Mutex<Arrivals>>, region: &metapb::Region) -> Result<Option<Landing>, u64> {
        Arrivals::land(arrivals, region, || None)
    }

    #[test]
    fn no_snapshot_lands_in_a_reserved_part() {
        let arrivals = Arc::<Mutex<Arrivals>>::default();
        arrivals.lock().reserve_part(&region(2, "m", ""));
        assert_eq!(land(&arrivals, &region(2, "m", "t")).err(), Some(2));
        assert_eq!(land(&arrivals, &region(3, "t", "")).err(), Some(2));
        assert!(land(&arrivals, &region(1, "", "m")).is_ok());
        arrivals.lock().release_part(2);
        assert_eq!(Arrivals::land(&arrivals, &region(3, "t", ""), || Some(2)).err(), Some(2));
        assert!(land(&arrivals, &region(3, "t", "")).is_ok_and(|landing| landing.is_some()));
    }

    #[test]
    fn snapshots_with_common_keys_land_one_after_the_other() {
        let arrivals = Arc::default();
        let first = land(&arrivals, &region(1, "b", "d")).ok().flatten().expect("nobody is there");
        assert!(land(&arrivals, &region(1, "b", "d")).is_ok_and(|again| again.is_none()));
        assert_eq!(land(&arrivals, &region(2, "c", "")).err(), Some(1));
        assert_eq!(land(&arrivals, &region(3, "", "")).err(), Some(1));
        assert!(land(&arrivals, &region(4, "", "b")).is_ok());
        assert!(land(&arrivals, &region(5, "d", "")).is_ok_and(|landing| landing.is_some()));
        drop(first);
        assert!(land(&arrivals, &region(2, "c", "d")).is_ok());
        arrivals.lock().deleting = Some(region(6, "a", "z"));
        assert_eq!(land(&arrivals, &region(2, "c", "d")).err(), Some(6));
    }
}
