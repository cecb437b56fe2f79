//! A set of keys, kept as disjoint intervals.

use std::collections::BTreeMap;
use std::ops::{Range, RangeBounds};

use tidewater_meter::RequestTag;

use crate::mvcc::DataKey;

/// An interval of keys. It is never empty.
pub(crate) type Span = Range<DataKey>;

/// Intervals that overlap or touch are joined. Each keeps the tag of the statement that added its first part.
#[derive(Debug, Default)]
pub(crate) struct Spans(BTreeMap<DataKey, (DataKey, RequestTag)>);

impl Spans {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Span, RequestTag)> {
        self.0.iter().map(|(start, (end, tag))| (start.clone()..end.clone(), *tag))
    }

    /// The tag of the interval that contains a key.
    pub(crate) fn tag_at(&self, key: &DataKey) -> Option<RequestTag> {
        self.last_from(key).filter(|(_, (end, _))| key < end).map(|(_, (_, tag))| *tag)
    }

    pub(crate) fn covers(&self, span: &Span) -> bool {
        self.last_from(&span.start).is_some_and(|(_, (end, _))| span.end <= *end)
    }

    /// The parts of the set that lie in a span, in order.
    pub(crate) fn within<'s>(&'s self, span: &'s Span) -> impl Iterator<Item = Span> + 's {
        let first = self.last_from(&span.start).filter(|(_, (end, _))| span.start < *end);
        let from = first.map_or(&span.start, |(start, _)| start);
        let clamp = |(start, (end, _)): (&DataKey, &(DataKey, RequestTag))| {
            start.max(&span.start).clone()..end.min(&span.end).clone()
        };
        self.0.range::<DataKey, _>(from..&span.end).map(clamp)
    }

    pub(crate) fn insert(&mut self, mut span: Span, mut tag: RequestTag) {
        debug_assert!(span.start < span.end);
        if let Some((start, (_, first))) =
            self.last_from(&span.start).filter(|(_, (end, _))| span.start <= *end)
        {
            (span.start, tag) = (start.clone(), *first);
        }
        while let Some((_, (end, _))) = self.take_first(&span.start..=&span.end) {
            span.end = span.end.max(end);
        }
        self.0.insert(span.start, (span.end, tag));
    }

    /// Returns whether the set had a key of the span.
    pub(crate) fn remove(&mut self, span: &Span) -> bool {
        let first = self.last_from(&span.start).filter(|(_, (end, _))| span.start < *end);
        let from = first.map_or(&span.start, |(start, _)| start).clone();
        let removed: Vec<_> = std::iter::from_fn(|| self.take_first(&from..&span.end)).collect();
        let had_keys = !removed.is_empty();
        for (start, (end, tag)) in removed {
            if start < span.start {
                self.0.insert(start, (span.start.clone(), tag));
            }
            if span.end < end {
                self.0.insert(span.end.clone(), (end, tag));
            }
        }
        had_keys
    }

    /// Removes the first interval that starts within `starts`.
    fn take_first(&mut self, starts: impl RangeBounds<DataKey>) -> Option<(DataKey, (DataKey, RequestTag))> {
        let start = self.0.range(starts).next()?.0.clone();
        self.0.remove_entry(&start)
    }

    /// The last interval that starts at or before a key.
    fn last_from(&self, key: &DataKey) -> Option<(&DataKey, &(DataKey, RequestTag))> {
        self.0.range::<DataKey, _>(..=key).next_back()
    }
}
