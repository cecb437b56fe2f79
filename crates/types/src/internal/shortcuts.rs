//! Switches for the caches and fast paths, so that tests can compare results with and without them.
//!
//! A shortcut changes the cost of a statement, but neither its plan nor its result. Each node receives its set when it
//! opens and never changes it, so a check is one bit test.

use std::fmt;

macro_rules! shortcuts {
    ($($(#[$doc:meta])* $variant:ident $name:literal,)*) => {
        /// A cache or fast path that tests can disable.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Shortcut {
            $($(#[$doc])* $variant,)*
        }

        impl Shortcut {
            /// Every shortcut.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name that `--disable-shortcuts` accepts.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

shortcuts! {
    /// Statements that differ only in their values share a syntax tree.
    Templates "templates",
    /// Executions of a statement share a plan.
    PlanCache "plan-cache",
    /// A query, UPDATE or DELETE by a unique key runs without operators.
    KeyLookups "key-lookups",
    /// An autocommit query of one key takes no timestamp.
    LatestReads "latest-reads",
    /// A short scan of a store in the same process needs no plan fragment. It requires [`Self::DirectReads`].
    DirectScans "direct-scans",
    /// A small index lookup or index join fetches its rows by key instead of sending a plan fragment.
    RowsByKey "rows-by-key",
    /// A store in the same process is read without a message.
    DirectReads "direct-reads",
    /// A store in the same process is asked for one lock without the machinery for waits and retries.
    DirectLocks "direct-locks",
    /// Responses to plan fragments are reused while their region is unchanged.
    ResultCache "result-cache",
    /// Reads of cached tables are reused during a lease.
    TableCache "table-cache",
    /// A correlated subquery keeps its results for all recent outer values, not only for the latest.
    SubqueryCache "subquery-cache",
    /// Joins and top-Ns send their keys and bounds to the stores.
    RuntimeFilters "runtime-filters",
    /// Reads of keys omit the large values of columns that the statement does not use.
    LargeValueHints "large-value-hints",
    /// A store in the same process returns the rows of a plan fragment without encoding them.
    Handover "handover",
    /// A standalone server commits the writes of several regions in one request.
    CommitAcrossRegions "commit-across-regions",
    /// A store keeps the newest versions of keys that are read singly.
    RowCache "row-cache",
    /// A short range of integer handles is read by key: from the row cache, which requires [`Self::RowCache`], or from
    /// the base of a branch that has changed most of its rows.
    HotRanges "hot-ranges",
    /// A store keeps decoded columns of unchanged keys.
    ColumnCache "column-cache",
    /// An index scan below an aggregation seeks past runs of equal keys.
    LooseScans "loose-scans",
    /// A scan applies the conditions and bounds of its fragment before it decodes rows, and skips blocks by them.
    ScanFilters "scan-filters",
    /// Scans seek past ranges of deleted rows.
    DeadSpans "dead-spans",
    /// Reads skip the lock column family while it is known to be empty.
    EmptyLocks "empty-locks",
    /// RocksDB reads between two writes share a snapshot and its iterators.
    SharedSnapshots "shared-snapshots",
    /// Small commits are synced in the journal instead of RocksDB's log.
    Journal "journal",
    /// A statement that locks a row by primary key gets the row from the lock request, unless it reads without a
    /// message. It then requests no timestamp, and later statements of the transaction reuse the row.
    ValuesWithLocks "values-with-locks",
    /// A transaction keeps its writes and locks in memory until they are large, instead of spilling after a few keys.
    WritesInMemory "writes-in-memory",
    /// A cluster node calls its own store, and its own PD member while that leads, instead of sending gRPC requests.
    LocalCalls "local-calls",
    /// A Raft leader sends entries without waiting for the acknowledgment of earlier ones.
    PipelinedAppends "pipelined-appends",
    /// A follower that is not needed for a majority receives its entries in batches.
    DelayedAppends "delayed-appends",
    /// A replicated store confirms the shared and range locks of all regions that it leads during a prewrite.
    ConfirmingPrewrites "confirming-prewrites",
    /// A range lock or a large prewrite does not search for newer versions in a region that is known to have none.
    UnchangedRegions "unchanged-regions",
    /// A cluster node serves repeated reads of a snapshot from its own follower. It requires [`Self::DirectReads`].
    OwnFollower "own-follower",
    /// A write of many rows reads their duplicates, parents and children together, and locks what its triggers insert
    /// with generated keys at its end. A correlated subquery runs for several rows at once while it waits for a store.
    ReadAhead "read-ahead",
    /// An index scan under a limit reads uncommitted and temporary rows in index order, and only as many as it needs.
    OwnRowsByIndex "own-rows-by-index",
    /// The ready connections of a thread take turns after each phase of a command.
    Phases "phases",
}

/// The shortcuts that a node uses. The default is all of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Shortcuts(u64);

/// A name that is not that of a [`Shortcut`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown shortcut '{0}'; expected 'all' or a comma-separated list of: {names}", names = names(Shortcut::ALL))]
pub struct UnknownShortcut(String);

impl Shortcuts {
    /// Every shortcut is enabled, as in production.
    pub const ALL: Self = Self(u64::MAX >> (u64::BITS as usize - Shortcut::ALL.len()));
    /// Every shortcut is disabled.
    pub const NONE: Self = Self(0);

    /// Parses a comma-separated list of the shortcuts to disable, in which `all` stands for every one.
    pub fn all_except(disabled: &str) -> Result<Self, UnknownShortcut> {
        let mut names = disabled.split(',').map(str::trim).filter(|name| !name.is_empty());
        names.try_fold(Self::ALL, |set, name| match Shortcut::ALL.iter().find(|own| own.name() == name) {
            Some(shortcut) => Ok(set.without(*shortcut)),
            None if name == "all" => Ok(Self::NONE),
            None => Err(UnknownShortcut(name.to_owned())),
        })
    }

    /// Whether a shortcut is enabled.
    #[inline]
    pub const fn has(self, shortcut: Shortcut) -> bool {
        self.0 & (1 << shortcut as u32) != 0
    }

    /// Enables a shortcut.
    #[must_use]
    pub const fn with(self, shortcut: Shortcut) -> Self {
        Self(self.0 | (1 << shortcut as u32))
    }

    /// Disables a shortcut.
    #[must_use]
    pub const fn without(self, shortcut: Shortcut) -> Self {
        Self(self.0 & !(1 << shortcut as u32))
    }

    /// The shortcuts that are disabled.
    pub fn disabled(self) -> impl Iterator<Item = Shortcut> {
        Shortcut::ALL.iter().copied().filter(move |shortcut| !self.has(*shortcut))
    }
}

impl Default for Shortcuts {
    fn default() -> Self {
        Self::ALL
    }
}

impl FromIterator<Shortcut> for Shortcuts {
    fn from_iter<I: IntoIterator<Item = Shortcut>>(enabled: I) -> Self {
        enabled.into_iter().fold(Self::NONE, Self::with)
    }
}

impl fmt::Debug for Shortcuts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::ALL => f.write_str("all"),
            Self::NONE => f.write_str("none"),
            _ => write!(f, "all except {}", names(&self.disabled().collect::<Vec<_>>())),
        }
    }
}

fn names(shortcuts: &[Shortcut]) -> String {
    shortcuts.iter().map(|shortcut| shortcut.name()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_disables_exactly_its_shortcut() {
        for &shortcut in Shortcut::ALL {
            let set = Shortcuts::all_except(shortcut.name()).unwrap();
            assert_eq!(set.disabled().collect::<Vec<_>>(), [shortcut]);
            assert_eq!(set.with(shortcut), Shortcuts::ALL);
        }
        assert_eq!(Shortcut::ALL.iter().copied().collect::<Shortcuts>(), Shortcuts::default());
    }

    #[test]
    fn lists_are_parsed_and_unknown_names_are_refused() {
        let parse = |text| Shortcuts::all_except(text).map(|set| format!("{set:?}"));
        assert_eq!(parse("").unwrap(), "all");
        assert_eq!(parse("journal,all").unwrap(), "none");
        assert_eq!(parse("row-cache, plan-cache").unwrap(), "all except plan-cache,row-cache");
        let message = parse("all,row_cache").unwrap_err().to_string();
        assert!(message.contains("'row_cache'") && message.contains("row-cache"), "{message}");
    }
}
