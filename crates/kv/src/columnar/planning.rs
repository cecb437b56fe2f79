//! Decides which file to build next.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tidewater_codec::EncodedKey;
use tidewater_proto::metapb;
use tokio::time::{Duration, Instant};

use super::change_log::Pressure;
use super::control::Table;
use super::schema::{Schema, row_span};
use super::{ColumnStore, Part, Span};

/// The share of changed rows at which a file is rebuilt, if its table is scanned or writes have paused, and otherwise.
const CHANGED_SHARE_SCANNED: f64 = 1.0 / 32.0;
const CHANGED_SHARE_UNSCANNED: f64 = 1.0 / 4.0;
/// A table counts as being scanned for this long after a scan.
const SCANNED_FOR: Duration = Duration::from_secs(600);
/// Neighbors that together fill no more than this share of a file are merged.
const MERGED_FILL_MAX: f64 = 0.5;
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Files to be built for one range.
pub(super) struct Job {
    pub(super) schema: Arc<Schema>,
    pub(super) span: Span,
    /// The parts that cover `span` now. Empty for a gap.
    pub(super) replaces: Vec<Arc<Part>>,
    pub(super) urgency: Urgency,
    /// Orders jobs of equal urgency.
    benefit: f64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// No query would be faster at present.
    Low,
    /// Scans are slowed by the delta.
    Normal,
    /// Scans read rows or soon would, or a statement is waiting.
    High,
}

/// How much work maintenance can afford now.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub(super) urgency_min: Urgency,
    /// Tables with files have not been written for a while.
    pub(super) is_quiet: bool,
}

/// The key ranges that have a replica on this store, ascending and coalesced.
pub(super) struct Held(Vec<Span>);

/// The most valuable job that is affordable. Also ends the compactions that have nothing left to do.
pub(super) fn next_job(store: &ColumnStore, held: &Held, pace: Pace) -> Option<Job> {
    let (parts, mut jobs) = (store.parts(), Vec::new());
    for (id, table) in &mut store.catalog.lock().tables {
        let span = row_span(*id);
        let parts = parts.overlapping(&span.start, &span.end);
        if parts.iter().filter(|part| part.was_read.swap(false, Ordering::Relaxed)).count() > 0 {
            table.read_at = Some(Instant::now());
        }
        let required = required_job(table, parts, held);
        if required.is_none() {
            table.compact_below = None;
        }
        let own = [required, delta_job(store, table, parts, pace), merge_job(store, table, parts)];
        if own.iter().all(Option::is_none) {
            table.failure = None;
        }
        if table.failure.as_ref().is_none_or(|(_, at)| at.elapsed() >= RETRY_DELAY) {
            jobs.extend(own.into_iter().flatten().filter(|job| job.urgency >= pace.urgency_min));
        }
    }
    jobs.into_iter().max_by(|a, b| a.urgency.cmp(&b.urgency).then(a.benefit.total_cmp(&b.benefit)))
}

/// Fills a gap, follows a schema change, or continues a requested compaction.
fn required_job(table: &Table, parts: &[Arc<Part>], held: &Held) -> Option<Job> {
    // Tables take turns, so that a small one does not wait for a large one.
    let benefit = -(parts.iter().map(|part| part.log.id).max().unwrap_or(0) as f64);
    let covered = coalesce(parts.iter().map(|part| part.log.span.clone()));
    if let Some(span) = held.gaps(table.schema.table_id(), &covered).into_iter().next() {
        let schema = Arc::clone(&table.schema);
        return Some(Job { schema, span, replaces: Vec::new(), urgency: Urgency::High, benefit });
    }
    let part = parts.iter().find(|part| {
        part.record.fingerprint != table.schema.fingerprint
            || (table.compact_below.is_some_and(|id| part.log.id < id) && part.log.count() > 0)
    })?;
    Some(Job::replacing(table, std::slice::from_ref(part), Urgency::High, benefit))
}

/// Rebuilds the part with the largest delta, if that is worthwhile.
fn delta_job(store: &ColumnStore, table: &Table, parts: &[Arc<Part>], pace: Pace) -> Option<Job> {
    let pressure = store.budget.pressure();
    // A build has a fixed cost of about one block.
    let benefit = |part: &Part| {
        let size = if pressure == Pressure::Low { part.log.count() } else { part.log.bytes() };
        size as f64 / (part.file.rows() + store.block_rows) as f64
    };
    let (part, benefit) =
        parts.iter().map(|part| (part, benefit(part))).max_by(|a, b| a.1.total_cmp(&b.1))?;
    let (threshold, urgency) = match pressure {
        Pressure::Low if table.is_scanned() || pace.is_quiet => (CHANGED_SHARE_SCANNED, Urgency::Normal),
        Pressure::Low => (CHANGED_SHARE_UNSCANNED, Urgency::Low),
        Pressure::Elevated => (0.0, Urgency::Normal),
        Pressure::High | Pressure::Critical | Pressure::Exhausted => (0.0, Urgency::High),
    };
    (benefit > threshold).then(|| Job::replacing(table, std::slice::from_ref(part), urgency, benefit))
}

fn merge_job(store: &ColumnStore, table: &Table, parts: &[Arc<Part>]) -> Option<Job> {
    let fill = |part: &Part| store.fill(part.file.rows() + part.log.count(), part.record.row_bytes as usize);
    let pair = parts.windows(2).find(|pair| {
        pair[0].file.end() == pair[1].file.start() && fill(&pair[0]) + fill(&pair[1]) <= MERGED_FILL_MAX
    })?;
    Some(Job::replacing(table, pair, Urgency::Low, 0.0))
}

impl Job {
    fn replacing(table: &Table, parts: &[Arc<Part>], urgency: Urgency, benefit: f64) -> Self {
        let span = parts[0].file.start().to_vec()..parts[parts.len() - 1].file.end().to_vec();
        Self { schema: Arc::clone(&table.schema), span, replaces: parts.to_vec(), urgency, benefit }
    }
}

impl Table {
    pub(super) fn is_scanned(&self) -> bool {
        self.read_at.is_some_and(|at| at.elapsed() < SCANNED_FOR)
    }
}

impl Held {
    pub(super) fn new(regions: &[metapb::Region]) -> Self {
        let raw = |key: &[u8], unbounded: &[u8]| match key {
            [] => Some(unbounded.to_vec()),
            key => Some(EncodedKey::from_encoded(key.to_vec()).decode().ok()?.into_bytes()),
        };
        // All table keys are below 0xff.
        let span =
            |region: &metapb::Region| Some(raw(&region.start_key, &[])?..raw(&region.end_key, &[0xff])?);
        let mut spans: Vec<_> = regions.iter().filter_map(span).filter(|span| !span.is_empty()).collect();
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        Self(coalesce(spans.into_iter()))
    }

    pub(super) fn overlaps(&self, span: &Span) -> bool {
        !overlapping(&self.0, span).is_empty()
    }

    /// The held ranges of a table's rows outside `covered`, which is ascending.
    pub(super) fn gaps(&self, table_id: i64, covered: &[Span]) -> Vec<Span> {
        let (rows, mut gaps) = (row_span(table_id), Vec::new());
        for held in overlapping(&self.0, &rows) {
            let mut rest = (&held.start).max(&rows.start).clone()..(&held.end).min(&rows.end).clone();
            for span in overlapping(covered, &rest) {
                gaps.push(std::mem::replace(&mut rest.start, span.end.clone())..span.start.clone());
            }
            gaps.push(rest);
        }
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }
}

fn overlapping<'s>(spans: &'s [Span], other: &Span) -> &'s [Span] {
    let rest = &spans[spans.partition_point(|span| span.end <= other.start)..];
    &rest[..rest.partition_point(|span| span.start < other.end)]
}

/// Joins ranges that touch or overlap. They are ordered by their starts.
pub(super) fn coalesce(spans: impl Iterator<Item = Span>) -> Vec<Span> {
    let mut joined = Vec::<Span>::new();
    for span in spans {
        match joined.last_mut() {
            Some(last) if span.end <= last.end => {}
            Some(last) if span.start <= last.end => last.end = span.end,
            _ => joined.push(span),
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_held_and_not_covered() {
        let key = |last: u8| [row_span(7).start, vec![last]].concat();
        let held = Held(coalesce([Vec::new()..key(2), key(2)..key(5), key(7)..vec![0xff]].into_iter()));
        assert_eq!(
            held.gaps(7, &[key(1)..key(3), key(4)..key(8)]),
            [row_span(7).start..key(1), key(3)..key(4), key(8)..row_span(7).end]
        );
        assert!(held.gaps(7, &[row_span(7)]).is_empty());
        assert!(!held.overlaps(&(key(5)..key(7))));
    }
}
