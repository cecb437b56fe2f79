//! Reads many long values without adding their blocks to the block cache.

use bytes::Bytes;
use tidewater_codec::StartTs;

use super::large_values::{self, Omitted};
use super::{DataKey, data_range};
use crate::{Cf, EngineError, EngineIterator, IteratorOptions, Snapshot};

/// A cursor that keeps its current block, so values are cheapest in key order.
pub(crate) struct UncachedValues(Box<dyn EngineIterator>);

impl UncachedValues {
    pub(crate) fn new(snapshot: &dyn Snapshot) -> Self {
        let (lower, upper) = data_range(b"", b"");
        let options = IteratorOptions { fill_cache: false, ..IteratorOptions::range(lower, Some(upper)) };
        Self(snapshot.iterator(Cf::Default, options))
    }

    /// `snapshot` must be the cursor's. Rows with separate large values are read through the cache.
    pub(crate) fn load(
        &mut self,
        snapshot: &dyn Snapshot,
        key: &DataKey,
        start_ts: StartTs,
        omitted: &Omitted,
    ) -> Result<Bytes, EngineError> {
        let (cursor, wanted) = (&mut self.0, key.with_ts(start_ts.0));
        let is_next =
            cursor.valid() && *cursor.key() < wanted[..] && cursor.next()? && cursor.key() == wanted;
        if is_next || (cursor.seek(&wanted)? && cursor.key() == wanted) {
            return Ok(Bytes::copy_from_slice(cursor.value()));
        }
        Ok(large_values::load(snapshot, key, start_ts, omitted)?.0)
    }
}
