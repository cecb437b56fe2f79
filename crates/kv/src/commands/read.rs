//! The options of a read. Reads take no latches.

use std::sync::Arc;

use tidewater_codec::{ColumnId, TimeStamp};

use crate::{
    Snapshot,
    mvcc::{IsolationLevel, PassableLocks, PointGetter, large_values::Omitted},
};

/// How a read reads.
#[derive(Debug, Clone)]
pub(crate) struct ReadOptions {
    pub read_ts: TimeStamp,
    pub isolation: IsolationLevel,
    pub passable: PassableLocks,
    pub fill_cache: bool,
    /// The replica does not lead: what the node keeps outside of the engine about keys it leads does not count.
    pub is_follower: bool,
    /// Columns whose large values the read need not return.
    pub omitted: Vec<ColumnId>,
}

impl ReadOptions {
    pub(crate) fn point_getter<'a>(&'a self, snapshot: &'a Arc<dyn Snapshot>) -> PointGetter<'a> {
        PointGetter::new(snapshot, self.read_ts, self.isolation, &self.passable, self.fill_cache)
            .omitting(Omitted { listed: self.omitted.clone(), decoder: None })
    }
}
