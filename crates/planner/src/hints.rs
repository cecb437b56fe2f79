//! What hints leave in a logical plan. Most stay at its tables, which outlive all rewriting.

use tidewater_parser::ast::Hint;
use tidewater_types::deeper;

use crate::logical::Logical;

/// TiDB's number for what the optimizer has to say.
pub(crate) const OPTIMIZER_WARNING: u16 = 1815;
/// TiDB's number for the reasons why MPP is not used.
pub(crate) const MPP_WARNING: u16 = 1105;

/// The hints for one table. Paths are named by index name in lower case; `primary` is the handle too.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessHints {
    /// USE INDEX: only these (or the table).
    pub only: Option<Vec<String>>,
    /// FORCE INDEX: the table only if none of them can be used.
    pub force: bool,
    /// IGNORE INDEX.
    pub ignore: Vec<String>,
    /// `use_invisible_indexes` of `optimizer_switch`.
    pub uses_invisible: bool,
    /// Whether the alternatives of an OR have to be read each by its own path, or must not.
    pub merge: Option<bool>,
    /// The paths that such a read may take; any if there are none.
    pub merged: Vec<String>,
    /// Whether a wanted order has to come from the path, or must not.
    pub ordered: Option<bool>,
    pub joins: Vec<JoinHint>,
    /// The hint that asks for an index join, for the warning if there can be none.
    pub index_join: Option<Box<Hint>>,
    /// How the views or derived tables of several tables that it is part of are to be joined.
    pub view_joins: Vec<ViewJoin>,
    /// Its place in LEADING, by the depth of the block that says so.
    pub leads: std::collections::BTreeMap<usize, usize>,
    /// Whether the nearest grouping above has to stream, or must not.
    pub streams: Option<bool>,
    /// How the nearest grouping above has to run on the stores.
    pub phases: Option<Phases>,
}

impl AccessHints {
    pub(crate) fn sees(&self, index: &tidewater_catalog::IndexInfo) -> bool {
        !index.invisible || self.uses_invisible
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phases {
    One = 1,
    Two = 2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinMethod {
    Hash,
    Merge,
    Index,
}

/// How a table is to be joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinHint {
    /// In an index join it is the inner side.
    By(JoinMethod),
    NotBy(JoinMethod),
    /// By hash, with its rows in the table.
    Build,
    /// By hash, with the other side's rows in the table.
    Probe,
    /// On the stores, with both sides partitioned by the keys.
    Shuffle,
    /// On the stores, with one side sent to all of them; this one if possible.
    Broadcast,
}

/// A join hint that all tables of a view carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ViewJoin {
    /// Tells the view from others: the depth of the block that reads it, and the id of its first column.
    pub view: (usize, Option<u64>),
    pub hint: JoinHint,
}

/// What the join with a subquery is to become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubqueryHint {
    Apply,
    /// Not by a hint: it has to run for every row, whatever it reads of that.
    Uncacheable,
    SemiJoin,
    InnerJoin,
}

impl JoinHint {
    pub(crate) fn allows(self, method: JoinMethod) -> bool {
        match self {
            Self::By(own) => own == method,
            Self::NotBy(own) => own != method,
            Self::Build | Self::Probe => method == JoinMethod::Hash,
            // Where MPP is impossible, these leave the choice open.
            Self::Shuffle | Self::Broadcast => true,
        }
    }
}

impl Logical {
    /// The hints for joining it with `other`: those for its one table, and for a view that `other` is no part of.
    pub(crate) fn join_hints(&self, other: &Logical) -> Vec<JoinHint> {
        let mut of_views = self.view_joins().unwrap_or_default();
        if !of_views.is_empty() {
            other.for_each(&mut |node| {
                if let Logical::DataSource(source) = node {
                    of_views.retain(|own| !source.hints.view_joins.contains(own));
                }
            });
        }
        self.table_joins().iter().copied().chain(of_views.iter().map(|own| own.hint)).collect()
    }

    /// Whether a join hint names it, or a view that it is part of.
    pub(crate) fn has_join_hints(&self) -> bool {
        !self.table_joins().is_empty() || self.view_joins().is_some_and(|hints| !hints.is_empty())
    }

    /// Those that all its tables carry; `None` if it reads no table.
    fn view_joins(&self) -> Option<Vec<ViewJoin>> {
        if let Logical::DataSource(source) = self {
            return Some(source.hints.view_joins.clone());
        }
        // Joins are deep on their left.
        let mut children =
            self.children().into_iter().rev().filter_map(|child| deeper(|| child.view_joins()));
        let mut common = children.next()?;
        while !common.is_empty()
            && let Some(hints) = children.next()
        {
            common.retain(|own| hints.contains(own));
        }
        Some(common)
    }

    fn table_joins(&self) -> &[JoinHint] {
        match (self, &self.children()[..]) {
            (Logical::DataSource(source), _) => &source.hints.joins,
            (_, &[child]) => deeper(|| child.table_joins()),
            _ => &[],
        }
    }

    /// The hint for grouping its rows.
    pub(crate) fn streams(&self) -> Option<bool> {
        self.grouping_hints()?.streams
    }

    /// The hint for grouping its rows on the stores.
    pub(crate) fn phases(&self) -> Option<Phases> {
        self.grouping_hints()?.phases
    }

    fn grouping_hints(&self) -> Option<&AccessHints> {
        match self {
            Logical::DataSource(source) => Some(&source.hints),
            Logical::Aggregation(_) => None,
            _ => deeper(|| self.children().first().copied()?.grouping_hints()),
        }
    }
}
