//! Reads of single keys, and short reads from a store in this process.

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_proto::Keys;
use tidewater_proto::internal::branch::{MARKER, TABLE_PREFIX_LEN, is_branch_key, is_record};
use tidewater_proto::internal::command::{Entry, EntryVisitor};
use tidewater_proto::internal::handles::{IntRowKey, keys_between};
use tidewater_types::internal::Shortcut;

use super::{Layer, ends_within, moved, overlaps, set_table, table_of, visible};
use crate::scan::Direction;
use crate::{Snapshot, TxnError};

/// The changes in a range are read in pages, because the visitor may stop early. Each page is four times as long as the
/// previous one.
const PAGE_CHANGES_FIRST: usize = 16;
/// The first page of a range whose visitor is expected to take all rows.
const PAGE_CHANGES_WHOLE: usize = 256;
const PAGE_BYTES_MAX: usize = 256 << 10;

type Pairs = Vec<(Bytes, Bytes)>;
type PartVisitor<'v> = dyn FnMut(&[u8], Entry<'_>) -> bool + 'v;

/// Reads a key of a branch table.
pub(crate) fn get(
    snapshot: &Snapshot,
    table: PhysicalTableId,
    key: Bytes,
) -> BoxFuture<'_, Result<Option<Bytes>, TxnError>> {
    Box::pin(async move {
        let unmerged = snapshot.unmerged();
        if let Some(value) = unmerged.get_bytes(key.clone()).await? {
            return Ok(visible(&key, value));
        }
        let Some(base) = Layer::below(snapshot, table).await? else { return Ok(None) };
        base.snapshot.get(&moved(&key, table, base.table)).await
    })
}

/// Reads keys of which some belong to branch tables.
pub(crate) fn get_many(snapshot: &Snapshot, mut keys: Vec<Bytes>) -> BoxFuture<'_, Result<Pairs, TxnError>> {
    Box::pin(async move {
        let unmerged = snapshot.unmerged();
        let mut stored = unmerged.batch_get_bytes(keys.clone()).await?;
        stored.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        keys.retain(|key| stored.binary_search_by(|(found, _)| found.cmp(key)).is_err());
        let mut found = base_values(snapshot, keys).await?;
        for (key, value) in stored {
            let value = if is_branch_key(&key) { visible(&key, value) } else { Some(value) };
            found.extend(value.map(|value| (key, value)));
        }
        Ok(found)
    })
}

/// Returns those of the keys that belong to branch tables and exist in their bases, with their values there.
pub(crate) async fn base_values(snapshot: &Snapshot, mut keys: Vec<Bytes>) -> Result<Pairs, TxnError> {
    keys.sort_unstable();
    let (mut found, mut rest) = (Vec::new(), &keys[..]);
    while let Some(first) = rest.first() {
        let table = table_of(first);
        let (of_table, others) = rest.split_at(rest.iter().take_while(|key| table_of(key) == table).count());
        rest = others;
        let Some(table) = table else { continue };
        let Some(base) = Layer::below(snapshot, table).await? else { continue };
        let in_base: Vec<_> = of_table.iter().map(|key| moved(key, table, base.table)).collect();
        let in_base: Vec<_> = in_base.iter().collect();
        let values = base.snapshot.get_each(&in_base).await?;
        found.extend(of_table.iter().zip(values).filter_map(|(key, value)| Some((key.clone(), value?))));
    }
    Ok(found)
}

/// Whether a part of a direct read needs [`read_locally`].
#[inline]
pub(crate) fn is_needed_for(part: &Keys<'_>) -> bool {
    match *part {
        Keys::Ascending(start, end) | Keys::Descending(start, end) | Keys::Handles(start, end) => {
            overlaps(start, end)
        }
        _ => is_branch_key(part.start()),
    }
}

/// Like [`Snapshot::try_read`], for parts of which some belong to branch tables.
pub(crate) fn read_locally(
    snapshot: &Snapshot,
    parts: &[Keys<'_>],
    visit: &mut EntryVisitor<'_>,
) -> Option<()> {
    let mut last: Option<(PhysicalTableId, Option<Layer>)> = None;
    for (position, part) in parts.iter().enumerate() {
        let mut continues = true;
        let visit: &mut PartVisitor<'_> = &mut |key, entry| {
            continues = visit(position, key, entry);
            continues
        };
        if is_needed_for(part) {
            let table = table_of(part.start())?;
            if last.as_ref().is_none_or(|(known, _)| *known != table) {
                last = Some((table, Layer::try_below(snapshot, table)?));
            }
            let reader = LocalReader { snapshot, table, base: last.as_ref()?.1.as_ref() };
            match *part {
                Keys::One(key) => reader.key(key, visit)?,
                Keys::Ascending(start, end) => reader.range(start, end, Direction::Forward, false, visit)?,
                Keys::Handles(start, end) => reader.range(start, end, Direction::Forward, true, visit)?,
                Keys::Descending(start, end) => {
                    reader.range(start, end, Direction::Backward, false, visit)?
                }
                _ => return None,
            }
        } else {
            snapshot.read_stored_locally(&[*part], |_, key, entry| visit(key, entry))?;
        }
        if !continues {
            break;
        }
    }
    Some(())
}

struct LocalReader<'r> {
    snapshot: &'r Snapshot,
    table: PhysicalTableId,
    base: Option<&'r Layer>,
}

impl LocalReader<'_> {
    fn key(&self, key: &[u8], visit: &mut PartVisitor<'_>) -> Option<()> {
        let mut stored = None;
        self.snapshot.read_stored_locally(&[Keys::One(key)], |_, _, entry| {
            stored = entry.into_value().ok();
            true
        })?;
        if let Some(value) = stored {
            visit_stored(key, Entry::Shared(value), visit);
        } else if let Some(base) = self.base {
            let in_base = moved(key, self.table, base.table);
            base.snapshot.read_locally(&[Keys::One(in_base.as_bytes())], |_, _, entry| visit(key, entry))?;
        }
        Some(())
    }

    fn range(
        &self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
        by_handle: bool,
        visit: &mut PartVisitor<'_>,
    ) -> Option<()> {
        if !ends_within(end, self.table) {
            return None;
        }
        let (mut start, mut end) = (start.to_vec(), end.to_vec());
        let mut page_len = if by_handle { PAGE_CHANGES_WHOLE } else { PAGE_CHANGES_FIRST };
        while start < end {
            let (mut page, mut last) = (Page::default(), None);
            let by_handle = by_handle && page_len == PAGE_CHANGES_WHOLE;
            self.snapshot.read_stored_locally(
                &[keys(&start, &end, direction, by_handle)],
                |_, key, entry| {
                    let Some(value) = entry.value() else { return false };
                    page.changes.push(key, value);
                    page.len += 1;
                    last =
                        (page.len >= page_len || page.changes.size() >= PAGE_BYTES_MAX).then(|| key.to_vec());
                    last.is_none()
                },
            )?;
            // The base is read as far as the changes are known.
            let (lower, upper) = match (last, direction) {
                (None, _) => (std::mem::take(&mut start), std::mem::take(&mut end)),
                (Some(last), Direction::Forward) => {
                    let next = [&last[..], &[0]].concat();
                    (std::mem::replace(&mut start, next.clone()), next)
                }
                (Some(last), Direction::Backward) => (last.clone(), std::mem::replace(&mut end, last)),
            };
            if !self.merge(&lower, &upper, (direction, by_handle), &page, visit)? {
                break;
            }
            page_len = page_len.saturating_mul(4);
        }
        Some(())
    }

    /// Visits a range of which all changes are given. Returns whether the visitor wants more.
    fn merge(
        &self,
        start: &[u8],
        end: &[u8],
        (direction, by_handle): (Direction, bool),
        page: &Page,
        visit: &mut PartVisitor<'_>,
    ) -> Option<bool> {
        let (mut changes, mut continues) = (page.changes.iter().peekable(), true);
        if let Some(base) = self.base {
            let (start, end) = (moved(start, self.table, base.table), moved(end, self.table, base.table));
            let (start, end, mut key) = (start.as_bytes(), end.as_bytes(), Vec::new());
            let may_enumerate = by_handle && self.snapshot.cluster().shortcuts.has(Shortcut::HotRanges);
            let unchanged = may_enumerate.then(|| page.unchanged_keys(start, end)).flatten();
            let parts: Vec<_> = match &unchanged {
                Some(unchanged) => unchanged.iter().map(|key| Keys::One(key)).collect(),
                None => vec![keys(start, end, direction, by_handle)],
            };
            let merge = |_, in_base: &[u8], entry: Entry<'_>| {
                debug_assert_eq!(physical_key::table_of(in_base), Some(base.table));
                in_base.clone_into(&mut key);
                set_table(&mut key, self.table);
                let mut is_hidden = false;
                while continues
                    && let Some((changed, value)) =
                        changes.next_if(|(changed, _)| direction.order(changed, &key).is_le())
                {
                    is_hidden = changed == key;
                    continues = visit_stored(changed, Entry::Borrowed(value), visit);
                }
                continues = continues && (is_hidden || visit(&key, entry));
                continues
            };
            if !parts.is_empty() {
                base.snapshot.read_locally(&parts, merge)?;
            }
        }
        Some(continues && changes.all(|(key, value)| visit_stored(key, Entry::Borrowed(value), visit)))
    }
}

/// All changes in a range, in the order of the read.
#[derive(Default)]
struct Page {
    changes: tidewater_codec::Pairs,
    len: usize,
}

impl Page {
    /// Returns the keys of the base that no change hides, if the changes cover at least half of the handles in an
    /// ascending range. Rows that are hot in a branch are usually hot in its parent too, so a scan of the base would
    /// pass many newer versions only to find rows that are hidden.
    fn unchanged_keys(&self, start: &[u8], end: &[u8]) -> Option<Vec<IntRowKey>> {
        let mut changed = self.changes.iter().map(|(key, _)| &key[TABLE_PREFIX_LEN..]).peekable();
        let keys = keys_between(start, end, 2 * self.len)?;
        Some(keys.filter(|key| changed.next_if_eq(&&key[TABLE_PREFIX_LEN..]).is_none()).collect())
    }
}

fn keys<'k>(start: &'k [u8], end: &'k [u8], direction: Direction, by_handle: bool) -> Keys<'k> {
    match direction {
        Direction::Forward if by_handle => Keys::Handles(start, end),
        Direction::Forward => Keys::Ascending(start, end),
        Direction::Backward => Keys::Descending(start, end),
    }
}

fn visit_stored(key: &[u8], entry: Entry<'_>, visit: &mut PartVisitor<'_>) -> bool {
    match entry.value() {
        Some(value) if value == MARKER || is_record(key) => {
            visible(key, Bytes::copy_from_slice(value)).is_none_or(|value| visit(key, Entry::Shared(value)))
        }
        _ => visit(key, entry),
    }
}
