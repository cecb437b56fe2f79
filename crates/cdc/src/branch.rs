//! The changes of branch tables, as their readers see them. A store reports a marker for a deletion, and does not know
//! the old value of a key that only the base had.

use bytes::Bytes;
use tidewater_codec::feed::Change;
use tidewater_txn::Snapshot;
use tidewater_txn::internal::branch::{is_marker, is_record, table_of, values_in_bases};

use crate::FeedError;

/// The old values that are added to one page. They can be far larger than the deletions that they belong to.
const OLD_VALUES_MAX: usize = 256;

/// Whether a page has a change of a branch table.
pub(crate) fn has_any(mut page: &[u8]) -> bool {
    std::iter::from_fn(|| Change::read(&mut page).ok()).any(|change| table_of(change.key).is_some())
}

/// Converts the first changes of a page, with all versions of their keys. Also returns the rest.
///
/// Without row images, the record of a new table stays in the page: it tells that the table has keys that were never
/// committed to it.
pub(crate) async fn convert(
    snapshot: &Snapshot,
    page: Bytes,
    row_images: bool,
) -> Result<(Bytes, Bytes), FeedError> {
    let (mut changes, mut first_writes, mut rest) = (Vec::<Change<'_>>::new(), Vec::new(), &page[..]);
    while !rest.is_empty() {
        let mut after = rest;
        let change = Change::read(&mut after)?;
        if first_writes.len() >= OLD_VALUES_MAX && changes.last().is_some_and(|last| last.key != change.key) {
            break;
        }
        rest = after;
        if row_images && is_record(change.key) {
            continue;
        }
        if row_images && change.old_value.is_none() && table_of(change.key).is_some() {
            first_writes.push(page.slice_ref(change.key));
        }
        changes.push(change);
    }
    let in_bases = values_in_bases(snapshot, first_writes).await?;
    let mut converted = Vec::with_capacity(page.len() - rest.len());
    for change in changes {
        let old_value = change.old_value.or_else(|| in_bases.get(change.key).map(|value| &value[..]));
        let [value, old_value] =
            [change.value, old_value].map(|value| value.filter(|value| !is_marker(change.key, value)));
        Change { value, old_value, ..change }.write(&mut converted);
    }
    Ok((converted.into(), page.slice_ref(rest)))
}
