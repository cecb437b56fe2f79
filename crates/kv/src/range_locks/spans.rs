//! A set of keys, kept as disjoint intervals.

use std::ops::Range;
use std::sync::Arc;

use tidewater_meter::RequestTag;

use crate::lock_pages::{LockSpace, PagedMap, tagged, untagged};
use crate::mvcc::DataKey;

/// An interval of keys. It is never empty.
pub(crate) type Span = Range<DataKey>;

/// Intervals that overlap or touch are joined. Each keeps the tag of the statement that added its first part.
///
/// The map leads from the start of an interval to its tag and its end. The span includes all that were ever added, so
/// that most writes need not search the map.
pub(crate) struct Spans(pub(super) PagedMap, Option<Span>);

fn decode(start: &[u8], value: &[u8]) -> (Span, RequestTag) {
    let (tag, end) = untagged(value);
    (DataKey::from_engine(start)..DataKey::from_engine(end), tag)
}

impl Spans {
    pub(crate) fn new(space: &Arc<LockSpace>) -> Self {
        Self(PagedMap::new(space), None)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Span, RequestTag)> {
        self.following(self.0.ceiling(&[], decode))
    }

    /// The tag of the interval that contains a key.
    pub(crate) fn tag_at(&self, key: &DataKey) -> Option<RequestTag> {
        let key = self.1.as_ref()?.contains(key).then(|| key.as_bytes())?;
        self.0
            .floor(key, |_, value| Some(untagged(value)).filter(|(_, end)| key < *end).map(|(tag, _)| tag))?
    }

    pub(crate) fn covers(&self, span: &Span) -> bool {
        self.last_from(&span.start).is_some_and(|(held, _)| span.end <= held.end)
    }

    /// The parts of the set that lie in a span, in order.
    pub(crate) fn within<'s>(&'s self, span: &'s Span) -> impl Iterator<Item = Span> + 's {
        let first =
            self.1.as_ref().filter(|all| all.start < span.end && span.start < all.end).and_then(|_| {
                let around = self.last_from(&span.start).filter(|(held, _)| span.start < held.end);
                around.or_else(|| self.0.ceiling(span.start.as_bytes(), decode))
            });
        self.following(first)
            .take_while(|(held, _)| held.start < span.end)
            .map(|(held, _)| held.start.max(span.start.clone())..held.end.min(span.end.clone()))
    }

    pub(crate) fn insert(&mut self, mut span: Span, mut tag: RequestTag) {
        debug_assert!(span.start < span.end);
        let all = self.1.get_or_insert_with(|| span.clone());
        if span.start < all.start {
            all.start = span.start.clone();
        }
        if all.end < span.end {
            all.end = span.end.clone();
        }
        if let Some((before, first)) = self.last_from(&span.start).filter(|(held, _)| span.start <= held.end)
        {
            (span.start, tag) = (before.start, first);
        }
        if let Some((last, _)) = self.last_from(&span.end).filter(|(held, _)| span.start <= held.start) {
            span.end = span.end.max(last.end);
            self.0.remove_range(span.start.as_bytes(), span.end.as_bytes());
        }
        self.put(&span.start, &span.end, tag);
    }

    /// Returns whether the set had a key of the span.
    pub(crate) fn remove(&mut self, span: &Span) -> bool {
        if self.within(span).next().is_none() {
            return false;
        }
        let [first, last] = [&span.start, &span.end]
            .map(|key| self.last_from(key).filter(|(held, _)| held.start < *key && *key < held.end));
        self.0.remove_range(span.start.as_bytes(), span.end.as_bytes());
        if let Some((held, tag)) = first {
            self.put(&held.start, &span.start, tag);
        }
        if let Some((held, tag)) = last {
            self.put(&span.end, &held.end, tag);
        }
        true
    }

    fn put(&mut self, start: &DataKey, end: &DataKey, tag: RequestTag) {
        self.0.insert(start.as_bytes(), &tagged(tag, end.as_bytes()));
    }

    /// An interval and those after it.
    fn following(&self, first: Option<(Span, RequestTag)>) -> impl Iterator<Item = (Span, RequestTag)> {
        std::iter::successors(first, |(held, _)| self.0.ceiling(held.end.as_bytes(), decode))
    }

    /// The last interval that starts at or before a key.
    fn last_from(&self, key: &DataKey) -> Option<(Span, RequestTag)> {
        self.0.floor(key.as_bytes(), decode)
    }
}
