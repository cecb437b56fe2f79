//! MySQL's order of JSON values: by kind first, then by value.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::{JSON_DEPTH_MAX, JsonRef, JsonType};

/// If either of two arrays is shorter, their elements are compared in pairs instead of through a set.
const SET_ELEMENTS_MIN: usize = 8;

/// Kinds from the lowest to the highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Null,
    Number,
    String,
    Object,
    Array,
    Boolean,
    Date,
    Time,
    DateTime,
    Opaque,
}

impl JsonRef<'_> {
    /// MySQL's order of JSON values. Numbers compare by value; objects are ordered in some fixed way.
    pub fn compare(self, other: JsonRef<'_>) -> Ordering {
        self.compare_below(other, 0)
    }

    fn compare_below(self, other: JsonRef<'_>, above: usize) -> Ordering {
        if above > JSON_DEPTH_MAX {
            return Ordering::Equal;
        }
        let kind = self.kind();
        let order = kind.cmp(&other.kind());
        if order.is_ne() {
            return order;
        }
        match kind {
            Kind::Null => Ordering::Equal,
            Kind::Number => self.compare_number(other),
            Kind::String => self.as_str().cmp(&other.as_str()),
            Kind::Boolean => self.as_bool().cmp(&other.as_bool()),
            Kind::Date | Kind::DateTime => self.as_time().cmp(&other.as_time()),
            Kind::Time => self.as_duration().cmp(&other.as_duration()),
            Kind::Opaque => {
                let parts = |json: JsonRef<'_>| {
                    json.as_opaque().map(|(code, bytes)| (u8::from(code), bytes.to_vec()))
                };
                parts(self).cmp(&parts(other))
            }
            Kind::Array => {
                let pairs = self.elements().zip(other.elements());
                pairs
                    .map(|(a, b)| a.compare_below(b, above + 1))
                    .find(|order| order.is_ne())
                    .unwrap_or_else(|| self.length().cmp(&other.length()))
            }
            Kind::Object => self.length().cmp(&other.length()).then_with(|| {
                let count = self.length();
                let keys = (0..count).map(|position| self.key(position).cmp(&other.key(position)));
                let values = (0..count).map(|position| match (self.entry(position), other.entry(position)) {
                    (Some(a), Some(b)) => a.compare_below(b, above + 1),
                    (a, b) => a.is_some().cmp(&b.is_some()),
                });
                keys.chain(values).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
            }),
        }
    }

    pub(super) fn kind(self) -> Kind {
        match self.json_type() {
            JsonType::Null => Kind::Null,
            JsonType::Integer | JsonType::UnsignedInteger | JsonType::Double | JsonType::Decimal => {
                Kind::Number
            }
            JsonType::String => Kind::String,
            JsonType::Object => Kind::Object,
            JsonType::Array => Kind::Array,
            JsonType::Boolean => Kind::Boolean,
            JsonType::Date => Kind::Date,
            JsonType::Time => Kind::Time,
            JsonType::DateTime | JsonType::Timestamp => Kind::DateTime,
            JsonType::Opaque => Kind::Opaque,
        }
    }

    fn compare_number(self, other: JsonRef<'_>) -> Ordering {
        if let (Some(a), Some(b)) = (self.integer(), other.integer()) {
            return a.cmp(&b);
        }
        if let (Some(a), Some(b)) = (self.exact(), other.exact()) {
            return a.cmp(&b);
        }
        let (a, b) = (self.as_f64().unwrap_or(0.0), other.as_f64().unwrap_or(0.0));
        let order = a.partial_cmp(&b).unwrap_or(Ordering::Equal);
        if order.is_ne() || self.json_type() == other.json_type() {
            return order;
        }
        // Many exact numbers round to one double, which equals only one of them.
        let (mut a, mut b) = (Vec::new(), Vec::new());
        self.write_sort_key(&mut a);
        other.write_sort_key(&mut b);
        a.cmp(&b)
    }

    pub(super) fn integer(self) -> Option<i128> {
        match self.json_type() {
            JsonType::Integer => self.as_i64().map(i128::from),
            JsonType::UnsignedInteger => self.as_u64().map(i128::from),
            _ => None,
        }
    }

    /// An integer or DECIMAL.
    fn exact(self) -> Option<crate::Decimal> {
        self.integer().map(|value| crate::Decimal::from_i128(value, 0)).or_else(|| self.as_decimal())
    }

    /// JSON_CONTAINS(): arrays contain their elements' parts, objects members with the same keys, scalars what is
    /// equal.
    pub fn contains(self, candidate: JsonRef<'_>) -> bool {
        self.contains_below(candidate, 0)
    }

    fn contains_below(self, candidate: JsonRef<'_>, above: usize) -> bool {
        if above > JSON_DEPTH_MAX {
            return false;
        }
        let is_in_an_element =
            |wanted| self.elements().any(|element| element.contains_below(wanted, above + 1));
        match (self.json_type(), candidate.json_type()) {
            (JsonType::Object, JsonType::Object) => candidate.members().all(|(key, wanted)| {
                self.get(key).is_some_and(|found| found.contains_below(wanted, above + 1))
            }),
            (JsonType::Array, JsonType::Array)
                if self.length().min(candidate.length()) >= SET_ELEMENTS_MIN =>
            {
                let mut missing = set_of(candidate.elements().filter(|wanted| !wanted.is_container()));
                self.remove_scalars_from(&mut missing, above);
                missing.is_empty()
                    && candidate.elements().filter(|wanted| wanted.is_container()).all(is_in_an_element)
            }
            // A nested array must lie within one element, not be spread over the outer array.
            (JsonType::Array, JsonType::Array) => candidate.elements().all(is_in_an_element),
            (JsonType::Array, _) => is_in_an_element(candidate),
            (JsonType::Object, _) => false,
            _ => self.compare(candidate).is_eq(),
        }
    }

    /// MEMBER OF().
    pub fn has_element(self, candidate: JsonRef<'_>) -> bool {
        if self.json_type() != JsonType::Array {
            return self.compare(candidate).is_eq();
        }
        self.elements().any(|element| element.compare(candidate).is_eq())
    }

    /// JSON_OVERLAPS(): a common element, or a common member, or equality.
    pub fn overlaps(self, other: JsonRef<'_>) -> bool {
        match (self.json_type(), other.json_type()) {
            (JsonType::Object, JsonType::Object) => self
                .members()
                .any(|(key, value)| other.get(key).is_some_and(|found| found.compare(value).is_eq())),
            (JsonType::Array, JsonType::Array) => {
                let (short, long) =
                    if self.length() < other.length() { (self, other) } else { (other, self) };
                if short.length() < SET_ELEMENTS_MIN {
                    return short.elements().any(|element| long.has_element(element));
                }
                let set = set_of(short.elements());
                long.elements().any(|element| set.contains(&Ordered(element)))
            }
            (JsonType::Array, _) => self.has_element(other),
            (_, JsonType::Array) => other.has_element(self),
            _ => self.compare(other).is_eq(),
        }
    }
}

impl<'a> JsonRef<'a> {
    /// Removes the scalars that this array contains, directly or in nested arrays.
    fn remove_scalars_from(self, set: &mut BTreeSet<Ordered<'a>>, above: usize) {
        for element in self.elements() {
            if set.is_empty() || above >= JSON_DEPTH_MAX {
                return;
            }
            match element.json_type() {
                JsonType::Array => element.remove_scalars_from(set, above + 1),
                _ => _ = set.remove(&Ordered(element)),
            }
        }
    }
}

/// A value as the key of a set.
struct Ordered<'a>(JsonRef<'a>);

/// Inserts one by one: collecting would sort, which can panic on the NaN of an unchecked document.
fn set_of<'a>(values: impl Iterator<Item = JsonRef<'a>>) -> BTreeSet<Ordered<'a>> {
    let mut set = BTreeSet::new();
    set.extend(values.map(Ordered));
    set
}

impl Ord for Ordered<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.compare(other.0)
    }
}

impl PartialOrd for Ordered<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ordered<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ordered<'_> {}
