//! Which times an archive can restore, and from which segments.

use crate::error::{ArchiveError, Result};
use crate::time::describe;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A snapshot.
    Full,
    /// Leads from the state at `after` to that at `until`.
    Incremental,
    /// Leads from any state in its interval to any later one.
    Log,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Incremental => "incremental",
            Self::Log => "log",
        }
    }
}

/// The commits in `(after, until]`. Its manifest is named after it, so a listing describes the whole archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub after: u64,
    pub until: u64,
    pub kind: Kind,
}

impl Segment {
    pub(crate) fn full(until: u64) -> Self {
        Self { after: 0, until, kind: Kind::Full }
    }

    /// Returns the name of one of its objects.
    pub(crate) fn object(self, suffix: &str) -> String {
        format!("{:020}-{:020}-{}.{suffix}", self.until, self.after, self.kind.name())
    }

    /// The inverse of [`Self::object`].
    pub(crate) fn of_object(name: &str) -> Option<(Self, &str)> {
        let (stem, suffix) = name.split_once('.')?;
        let [until, after, kind] = stem.split('-').collect::<Vec<_>>()[..] else { return None };
        let kind =
            [Kind::Full, Kind::Incremental, Kind::Log].into_iter().find(|known| known.name() == kind)?;
        Some((Self { after: after.parse().ok()?, until: until.parse().ok()?, kind }, suffix))
    }
}

/// The segments of an archive, sorted by their start.
pub(crate) struct Chain(pub Vec<Segment>);

/// The first and last of consecutive restorable timestamps.
pub(crate) type Span = (u64, u64);

impl Chain {
    pub(crate) fn latest(&self) -> Option<u64> {
        self.0.iter().map(|segment| segment.until).max()
    }

    /// Returns the full backups up to a time, newest first.
    pub(crate) fn bases(&self, time: u64) -> impl Iterator<Item = Segment> + '_ {
        self.0
            .iter()
            .rev()
            .copied()
            .filter(move |segment| segment.kind == Kind::Full && segment.until <= time)
    }

    /// Returns the full backups that suffice for all restorable times from `time` on, newest first.
    pub(crate) fn sufficient_bases(&self, time: u64) -> impl Iterator<Item = Segment> + '_ {
        let from_then = move |chain: &Self| -> Vec<Span> {
            let spans = chain.restorable().into_iter().filter(|(_, last)| *last >= time);
            spans.map(|(first, last)| (first.max(time), last)).collect()
        };
        let needed = from_then(self);
        self.bases(time).filter(move |base| {
            let kept = self.0.iter().copied().filter(|it| it.until >= base.until).collect();
            from_then(&Self(kept)) == needed
        })
    }

    /// Returns the segments to apply, in order, to reach a time.
    pub(crate) fn path_to(&self, time: u64) -> Result<Vec<Segment>> {
        self.bases(time).find_map(|base| self.path_from(base, time)).ok_or_else(|| {
            let text = |&(first, last): &Span| {
                if first == last {
                    describe(last)
                } else {
                    format!("{} to {}", describe(first), describe(last))
                }
            };
            let latest: Vec<String> = self.restorable().iter().rev().take(3).map(text).collect();
            let restorable = if latest.is_empty() { "nothing".to_owned() } else { latest.join(", ") };
            ArchiveError::NotCovered { time: describe(time), restorable }
        })
    }

    fn path_from(&self, base: Segment, time: u64) -> Option<Vec<Segment>> {
        // Each entry is a segment that is reachable from the base, and the index of its predecessor.
        let mut reached = vec![(base, None)];
        for &next in self.0.iter().filter(|next| next.until > base.until && next.after < time) {
            let start = if next.kind == Kind::Log { next.after.max(base.until) } else { next.after };
            let predecessor =
                reached.iter().rposition(|(earlier, _)| start >= base.until && reaches(*earlier, start));
            reached.extend(predecessor.map(|index| (next, Some(index))));
        }
        let last = reached.iter().find(|(segment, _)| reaches(*segment, time));
        let entries = std::iter::successors(Some(last?), |(_, index)| reached.get((*index)?));
        let mut path: Vec<Segment> = entries.map(|(segment, _)| *segment).collect();
        path.reverse();
        Some(path)
    }

    /// Returns the restorable times in ascending order.
    pub(crate) fn restorable(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let fulls: Vec<u64> = self.full_times().collect();
        for &Segment { after, until, kind } in &self.0 {
            let is_reached = spans.iter().any(|&(first, last)| (first..=last).contains(&after));
            spans.extend(match kind {
                Kind::Full => Some((until, until)),
                Kind::Incremental => is_reached.then_some((until, until)),
                Kind::Log if is_reached => Some((after, until)),
                // A restore can enter a log segment midway from a full backup, but not from an incremental one.
                Kind::Log => {
                    let next_full = fulls.get(fulls.partition_point(|full| *full < after));
                    next_full.filter(|full| **full <= until).map(|full| (*full, until))
                }
            });
            spans.sort_unstable();
            spans.dedup_by(|next, kept| {
                let touches = next.0 <= kept.1;
                kept.1 = if touches { kept.1.max(next.1) } else { kept.1 };
                touches
            });
        }
        spans
    }

    /// Returns the time from which a log that continues at `checkpoint` is restorable without interruption.
    pub(crate) fn start_of_log(&self, checkpoint: u64) -> Option<u64> {
        let span = self.restorable().into_iter().find(|&(first, last)| (first..=last).contains(&checkpoint));
        // PURGE deletes the whole log if a full backup is newer than the checkpoint. The next segment joins that one.
        span.map(|(first, _)| first).or_else(|| self.full_times().find(|full| *full > checkpoint))
    }

    /// Returns the times of the full backups in ascending order.
    fn full_times(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.iter().filter(|segment| segment.kind == Kind::Full).map(|segment| segment.until)
    }
}

fn reaches(segment: Segment, time: u64) -> bool {
    time == segment.until || (segment.kind == Kind::Log && (segment.after..segment.until).contains(&time))
}
