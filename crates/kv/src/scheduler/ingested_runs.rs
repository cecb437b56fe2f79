//! Remembers where the locks of large transactions were ingested, which saves a pass over them in the second phase.
//!
//! These are only hints. The locks of a span are checked when it is resolved, and a search finds what is left.

use std::collections::BTreeMap;
use std::ops::Range;

use parking_lot::Mutex;
use tidewater_codec::StartTs;

use crate::commands::resolve_lock::sorted::KeySpan;

/// Beyond this, the oldest transaction loses its runs. Its locks may have been resolved key by key.
const RUNS_MAX: usize = 4_096;

/// The end and the size of each run, by its transaction and its start.
type Runs = BTreeMap<(StartTs, Vec<u8>), (Vec<u8>, usize)>;

#[derive(Default)]
pub(super) struct IngestedRuns(Mutex<Runs>);

impl IngestedRuns {
    pub(super) fn note(&self, start_ts: StartTs, span: KeySpan, size: usize) {
        let mut runs = self.0.lock();
        runs.insert((start_ts, span.start), (span.end, size));
        if runs.len() > RUNS_MAX {
            runs.pop_first();
        }
    }

    /// Removes the first runs that start in a span, as many as fit into the end of `bytes`. Returns their extent within
    /// the span, and their size.
    pub(super) fn take(
        &self,
        start_ts: StartTs,
        span: &KeySpan,
        bytes: &Range<usize>,
    ) -> Option<(KeySpan, usize)> {
        let (mut runs, mut taken, mut total) = (self.0.lock(), None::<KeySpan>, 0);
        let starts = (start_ts, span.start.clone())..(start_ts, span.end.clone());
        while let Some((key, (end, size))) = runs.range(starts.clone()).next()
            && (taken.is_none() || total + size <= bytes.end)
        {
            let (key, end) = (key.clone(), end.min(&span.end).clone());
            total += size;
            runs.remove(&key);
            taken = Some(match taken {
                Some(taken) => taken.start..taken.end.max(end),
                None => key.1..end,
            });
        }
        taken.map(|span| (span, total))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: u8, end: u8) -> KeySpan {
        vec![start]..vec![end]
    }

    #[test]
    fn runs_are_joined_up_to_a_size_and_cut_at_the_end_of_the_region() {
        let (runs, own) = (IngestedRuns::default(), StartTs::new(5));
        for (start, end) in [(1, 2), (10, 30), (15, 20), (30, 40), (50, 70), (70, 80)] {
            runs.note(own, span(start, end), 100);
        }
        runs.note(StartTs::new(6), span(20, 25), 100);
        let take = || runs.take(own, &span(5, 60), &(10..250));
        assert_eq!([take(), take(), take()], [Some((span(10, 30), 200)), Some((span(30, 60), 200)), None]);
        assert_eq!(runs.take(own, &span(60, 90), &(10..50)), Some((span(70, 80), 100)));
        assert_eq!(runs.0.lock().len(), 2);
    }

    #[test]
    fn the_oldest_transaction_loses_its_runs() {
        let runs = IngestedRuns::default();
        (0..=RUNS_MAX as u64).for_each(|start| runs.note(StartTs::new(start), span(1, 2), 1));
        let has = |start| runs.take(StartTs::new(start), &span(0, 9), &(1..2)).is_some();
        assert_eq!([has(0), has(1)], [false, true]);
    }
}
