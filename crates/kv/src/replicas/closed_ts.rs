//! The timestamp up to which a follower can serve reads without asking its leader.
//!
//! A read index for a whole region at some timestamp *closes* that timestamp: every transaction that can commit there
//! at or below it has a lock or a commit record in the log up to the index. A follower that has applied the index can
//! serve every read at or below the timestamp. No read waits for this; until then, it goes to the leader.

/// A timestamp is closed after this many of its reads have gone to the leader. Most snapshots that have read twice,
/// such as an index entry and its row, read nothing more.
const MISSES_PER_REQUEST: u8 = 3;
/// The snapshots whose misses are counted. It is prime, because the low bits of timestamps are mostly zero.
const SLOTS: usize = 61;

/// What a follower does with a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Serve,
    Refuse,
    /// The caller has to close the timestamps that [`ClosedTs::next`] returns.
    RefuseAndClose,
}

#[derive(Default)]
pub(super) struct ClosedTs {
    /// The leader checks only the keys within the region, so a timestamp is closed for one version of it.
    region_version: u64,
    closed: u64,
    /// The highest timestamp that remains to be closed.
    wanted: Option<u64>,
    is_closing: bool,
    /// Timestamps and their misses. Most replicas never allocate it.
    misses: Vec<(u64, u8)>,
}

impl ClosedTs {
    pub(super) fn admit(&mut self, region_version: u64, read_ts: u64) -> Admission {
        if region_version == self.region_version && read_ts <= self.closed {
            return Admission::Serve;
        }
        // The greatest timestamp means the newest data, which is not a snapshot.
        if read_ts == u64::MAX {
            return Admission::Refuse;
        }
        self.misses.resize(SLOTS, (0, 0));
        let slot = &mut self.misses[(read_ts % SLOTS as u64) as usize];
        *slot = (read_ts, if slot.0 == read_ts { slot.1 % MISSES_PER_REQUEST + 1 } else { 1 });
        if slot.1 < MISSES_PER_REQUEST {
            return Admission::Refuse;
        }
        self.wanted = self.wanted.max(Some(read_ts));
        if std::mem::replace(&mut self.is_closing, true) {
            Admission::Refuse
        } else {
            Admission::RefuseAndClose
        }
    }

    /// The timestamp to close next. One request at a time serves all readers, and `None` ends the caller's turn.
    pub(super) fn next(&mut self) -> Option<u64> {
        let next = self.wanted.take();
        self.is_closing = next.is_some();
        next
    }

    /// The replica has applied the read index of the whole region at `ts`.
    pub(super) fn close(&mut self, region_version: u64, ts: u64) {
        self.closed = if region_version == self.region_version { self.closed.max(ts) } else { ts };
        self.region_version = region_version;
        self.wanted = self.wanted.filter(|wanted| *wanted > self.closed);
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Refuse, RefuseAndClose, Serve};
    use super::*;

    fn read_three_times(closed: &mut ClosedTs, read_ts: u64) -> [Admission; 3] {
        [(); 3].map(|()| closed.admit(1, read_ts))
    }

    #[test]
    fn a_closed_timestamp_serves_older_reads_of_the_same_region() {
        let mut closed = ClosedTs::default();
        assert_eq!(read_three_times(&mut closed, 10), [Refuse, Refuse, RefuseAndClose]);
        assert_eq!((closed.next(), closed.admit(1, 10)), (Some(10), Refuse));
        closed.close(1, 10);
        assert_eq!([9, 10, 11].map(|read_ts| closed.admit(1, read_ts)), [Serve, Serve, Refuse]);
        assert_eq!(closed.admit(2, 9), Refuse);
        closed.close(2, 5);
        assert_eq!([5, 6].map(|read_ts| closed.admit(2, read_ts)), [Serve, Refuse]);
    }

    #[test]
    fn readers_share_one_request_at_a_time() {
        let mut closed = ClosedTs::default();
        read_three_times(&mut closed, 10);
        assert_eq!(closed.next(), Some(10));
        assert_eq!([30, 20].map(|read_ts| read_three_times(&mut closed, read_ts)), [[Refuse; 3]; 2]);
        closed.close(1, 10);
        assert_eq!(closed.next(), Some(30));
        read_three_times(&mut closed, 30);
        closed.close(1, 30);
        assert_eq!(closed.next(), None);
    }

    #[test]
    fn a_failed_request_is_repeated_and_the_newest_data_is_never_closed() {
        let mut closed = ClosedTs::default();
        for _ in 0..2 {
            assert_eq!(read_three_times(&mut closed, 10), [Refuse, Refuse, RefuseAndClose]);
            assert_eq!([closed.next(), closed.next()], [Some(10), None]);
        }
        assert_eq!(read_three_times(&mut closed, u64::MAX), [Refuse; 3]);
    }
}
