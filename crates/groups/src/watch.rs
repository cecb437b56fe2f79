//! The watch list: statements that are treated as runaway queries from their start.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tidewater_statement::Services;

use crate::definition::Action;

pub(crate) const WATCHES_MAX: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum WatchKind {
    Exact,
    Similar,
    Plan,
}

impl WatchKind {
    /// Converts a keyword that the parser has accepted.
    pub(crate) fn named(keyword: &str) -> Self {
        match keyword {
            "EXACT" => Self::Exact,
            "SIMILAR" => Self::Similar,
            _ => Self::Plan,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Exact => "Exact",
            Self::Similar => "Similar",
            Self::Plan => "Plan",
        }
    }
}

/// The digest of an exact watch. The text itself may be too long to store.
pub(crate) fn text_digest(sql: &str) -> String {
    hex::encode(Sha256::digest(sql.trim().trim_end_matches(';').trim_end()))
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watch {
    /// `None` until the watch is stored.
    pub id: Option<u64>,
    pub group: String,
    pub kind: WatchKind,
    pub digest: String,
    /// The beginning of the statement, for an exact watch.
    pub sample: Option<String>,
    pub start_micros: i64,
    pub end_micros: Option<i64>,
    pub action: Action,
    /// The node that identified the query; `None` for a manual watch.
    pub source: Option<String>,
    pub rule: Option<String>,
}

impl Watch {
    /// Creates a manual watch that starts now and does not end.
    pub(crate) fn new(
        services: &Services,
        group: &str,
        kind: WatchKind,
        digest: String,
        action: Action,
    ) -> Self {
        let (group, start_micros) = (group.to_owned(), services.clock.now_micros());
        Self {
            id: None,
            group,
            kind,
            digest,
            sample: None,
            start_micros,
            end_micros: None,
            action,
            source: None,
            rule: None,
        }
    }

    pub(crate) fn is_live(&self, now_micros: i64) -> bool {
        self.end_micros.is_none_or(|end| now_micros < end)
    }

    pub(crate) fn has_subject_of(&self, other: &Self) -> bool {
        (&self.group, self.kind, &self.digest) == (&other.group, other.kind, &other.digest)
    }
}

/// One node's watches of a group, including those that it has yet to store.
#[derive(Default)]
pub(crate) struct WatchList(BTreeMap<(WatchKind, String), Watch>);

impl WatchList {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_kind(&self, kind: WatchKind) -> bool {
        self.0.range((kind, String::new())..).next().is_some_and(|(_, watch)| watch.kind == kind)
    }

    pub(crate) fn get(&self, kind: WatchKind, digest: String) -> Option<&Watch> {
        self.0.get(&(kind, digest))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Watch> {
        self.0.values()
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Watch) -> bool) {
        self.0.retain(|_, watch| keep(watch));
    }

    pub(crate) fn insert(&mut self, watch: Watch) {
        self.0.insert((watch.kind, watch.digest.clone()), watch);
    }

    /// Adds the watch for a runaway query, unless it has one or too many are waiting to be stored. Storing it
    /// displaces the oldest automatic watch if the catalog is full.
    pub(crate) fn offer(&mut self, watch: Watch) {
        self.retain(|known| known.is_live(watch.start_micros));
        if self.iter().filter(|known| known.id.is_none()).count() < WATCHES_MAX {
            self.0.entry((watch.kind, watch.digest.clone())).or_insert(watch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_accepts_a_bounded_number_of_new_watches() {
        let watch = |number: usize, id| Watch {
            id,
            group: "g".to_owned(),
            kind: WatchKind::Exact,
            digest: number.to_string(),
            sample: None,
            start_micros: 0,
            end_micros: None,
            action: Action::Kill,
            source: None,
            rule: None,
        };
        let mut list = WatchList::default();
        (0..WATCHES_MAX).for_each(|number| list.insert(watch(number, Some(number as u64))));
        (WATCHES_MAX..3 * WATCHES_MAX).for_each(|number| list.offer(watch(number, None)));
        assert_eq!(list.iter().count(), 2 * WATCHES_MAX);
    }
}
