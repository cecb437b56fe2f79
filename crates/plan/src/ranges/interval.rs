//! Sets of values of one column, as sorted disjoint intervals.
//!
//! Bounds are compared by their key bytes, so the order is the index's own (collation, NULL first).

use smallvec::SmallVec;
use tidewater_codec::datum::encode_key_datum;
use tidewater_types::{Datum, FieldType};

/// A value and its place in the order.
#[derive(Clone, Debug)]
pub(crate) struct Bound {
    pub(crate) value: Datum,
    /// Those of numbers and times need no allocation.
    pub(crate) key: SmallVec<[u8; 16]>,
    pub(crate) inclusive: bool,
}

/// The values between two bounds. `None` is no bound; without a lower bound NULL is inside.
#[derive(Clone, Debug)]
pub(crate) struct Interval {
    pub(crate) low: Option<Bound>,
    pub(crate) high: Option<Bound>,
}

/// A set of values.
pub(crate) type Set = Vec<Interval>;

impl Bound {
    pub(crate) fn new(value: Datum, field_type: &FieldType, inclusive: bool) -> Option<Self> {
        Self::encoded_in(&mut Vec::with_capacity(16), value, field_type, inclusive)
    }

    /// The same with a buffer that serves many values.
    pub(crate) fn encoded_in(
        key: &mut Vec<u8>,
        value: Datum,
        field_type: &FieldType,
        inclusive: bool,
    ) -> Option<Self> {
        key.clear();
        if value.is_null() {
            // NULL's flag byte, below all others.
            key.push(0);
        } else {
            encode_key_datum(&value, field_type, key).ok()?;
        }
        Some(Bound { value, key: SmallVec::from_slice(key), inclusive })
    }
}

impl Interval {
    pub(crate) fn point(bound: Bound) -> Self {
        let bound = Bound { inclusive: true, ..bound };
        Interval { low: Some(bound.clone()), high: Some(bound) }
    }

    /// Everything but NULL.
    pub(crate) fn not_null() -> Self {
        Interval {
            low: Some(Bound { value: Datum::Null, key: SmallVec::from_slice(&[0]), inclusive: false }),
            high: None,
        }
    }

    pub(crate) fn is_point(&self) -> bool {
        match (&self.low, &self.high) {
            (Some(low), Some(high)) => low.inclusive && high.inclusive && low.key == high.key,
            _ => false,
        }
    }

    fn is_empty(&self) -> bool {
        match (&self.low, &self.high) {
            (Some(low), Some(high)) => {
                low.key > high.key || (low.key == high.key && !(low.inclusive && high.inclusive))
            }
            _ => false,
        }
    }
}

/// Values in both sets, in one pass over them.
fn intersect(left: &Set, right: &Set) -> Set {
    let mut both = Vec::new();
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    while let (Some(a), Some(b)) = (left.peek(), right.peek()) {
        let low = stricter(a.low.as_ref(), b.low.as_ref(), |x, y| x.key > y.key);
        let high = stricter(a.high.as_ref(), b.high.as_ref(), |x, y| x.key < y.key);
        let interval = Interval { low, high };
        if !interval.is_empty() {
            both.push(interval);
        }
        // What ends first meets nothing of what follows on the other side.
        if ends_later(a, b) {
            right.next();
        } else {
            left.next();
        }
    }
    both
}

/// Values in all of the sets. Pairs of them are brought together, then pairs of those: an interval takes part in a
/// logarithmic number of steps. `None` of no sets.
pub(crate) fn intersect_all(mut sets: Vec<Set>) -> Option<Set> {
    while sets.len() > 1 {
        sets = sets
            .chunks(2)
            .map(|pair| match pair {
                [left, right] => intersect(left, right),
                single => single.concat(),
            })
            .collect();
    }
    sets.pop()
}

fn stricter(a: Option<&Bound>, b: Option<&Bound>, wins: impl Fn(&Bound, &Bound) -> bool) -> Option<Bound> {
    match (a, b) {
        (None, other) | (other, None) => other.cloned(),
        (Some(a), Some(b)) if a.key == b.key => {
            Some(Bound { inclusive: a.inclusive && b.inclusive, ..a.clone() })
        }
        (Some(a), Some(b)) => Some(if wins(a, b) { a.clone() } else { b.clone() }),
    }
}

/// The values in any of these intervals.
pub(crate) fn union(mut all: Vec<Interval>) -> Set {
    fn start(interval: &Interval) -> Option<(&[u8], bool)> {
        interval.low.as_ref().map(|low| (low.key.as_slice(), !low.inclusive))
    }
    all.sort_by(|a, b| start(a).cmp(&start(b)));
    all.dedup_by(|next, last| {
        let merges = touches(last, next);
        if merges && ends_later(next, last) {
            last.high = next.high.take();
        }
        merges
    });
    all
}

/// Whether the later interval starts inside or right behind the earlier one.
fn touches(earlier: &Interval, later: &Interval) -> bool {
    match (&earlier.high, &later.low) {
        (None, _) | (_, None) => true,
        (Some(high), Some(low)) => {
            low.key < high.key || (low.key == high.key && (low.inclusive || high.inclusive))
        }
    }
}

fn ends_later(a: &Interval, b: &Interval) -> bool {
    match (&a.high, &b.high) {
        (_, None) => false,
        (None, _) => true,
        (Some(a), Some(b)) => (&a.key, a.inclusive) > (&b.key, b.inclusive),
    }
}
