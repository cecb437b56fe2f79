//! Ordered maps in pages that move to a temporary file, for the locks of large transactions.
//!
//! The file is local and anonymous, so these locks are as volatile as those in memory. Each operation reads and writes
//! a few pages at most, which keeps the pauses under the mutexes of the lock tables short.
//!
//! A page that cannot be written stays in memory, and [`PagedMap::make_room`] reports the error. A page that cannot be
//! read is lost, like the locks of a store that restarts: the commit of its transaction checks the data instead.

mod page;
mod space;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::iter::Peekable;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_meter::RequestTag;

use self::page::Page;
use self::space::Extent;
pub(crate) use self::space::{LockSpace, Overflow};

/// The pages that a map keeps in memory although the store's share is used up.
const RESIDENT_PAGES_MIN: usize = 4;

/// An ordered map of byte strings.
pub(crate) struct PagedMap(Mutex<Pages>);

struct Pages {
    space: Arc<LockSpace>,
    /// By a lower bound of their keys, which is above all keys of the previous page. No page is empty.
    slots: BTreeMap<Box<[u8]>, Slot>,
    /// The bounds of the pages in memory.
    resident: BTreeSet<Box<[u8]>>,
    has_lost: bool,
}

#[derive(Default)]
struct Slot {
    page: Option<Page>,
    /// Where the file has the current content, if it does.
    stored: Option<Extent>,
    /// The memory that is counted in the space.
    charged: usize,
}

impl PagedMap {
    pub(crate) fn new(space: &Arc<LockSpace>) -> Self {
        let space = Arc::clone(space);
        Self(Mutex::new(Pages { space, slots: BTreeMap::new(), resident: BTreeSet::new(), has_lost: false }))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().slots.is_empty()
    }

    /// Whether a read error has removed entries.
    pub(crate) fn has_lost(&self) -> bool {
        self.0.lock().has_lost
    }

    /// Fails if the map has more pages in memory than it may, and cannot write them.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        self.0.lock().evict(&[])
    }

    pub(crate) fn get<T>(&self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        self.0.lock().with_page(Included(key), |page| Some(read(page.entry(page.find(key).ok()?).1)))?
    }

    /// Reads the last entry at or before a key.
    pub(crate) fn floor<T>(&self, key: &[u8], mut read: impl FnMut(&[u8], &[u8]) -> T) -> Option<T> {
        let pages = &mut *self.0.lock();
        let mut last = |page: &mut Page| {
            let (key, value) = page.entry(page.find(key).map_or_else(|next| next.checked_sub(1), Some)?);
            Some(read(key, value))
        };
        if let Some(found) = pages.with_page(Included(key), &mut last)? {
            return Some(found);
        }
        let bound: Box<[u8]> = pages.bound(Included(key))?.into();
        pages.with_page(Excluded(&bound), last)?
    }

    /// Visits the entries from a key on, as long as `visit` returns true.
    pub(crate) fn scan(&self, start: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        let pages = &mut *self.0.lock();
        let mut next: Option<Box<[u8]>> = Some(start.into());
        while let Some(from) = next {
            let visit_page = |page: &mut Page| {
                let first = page.find(&from).unwrap_or_else(|next| next);
                (first..page.len()).map(|at| page.entry(at)).all(|(key, value)| visit(key, value))
            };
            if pages.with_page(Included(&from), visit_page) == Some(false) {
                return;
            }
            next = pages.bound_after(&from);
        }
    }

    /// Reads the first entry at or after a key.
    pub(crate) fn ceiling<T>(&self, key: &[u8], mut read: impl FnMut(&[u8], &[u8]) -> T) -> Option<T> {
        let mut found = None;
        self.scan(key, &mut |key, value| {
            found = Some(read(key, value));
            false
        });
        found
    }

    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8]) {
        self.insert_all(&mut std::iter::once(key), value, |_| false);
    }

    /// Gives keys one value. An existing value stays if `keeps` says so. Ascending keys need one search for each page.
    pub(crate) fn insert_all(
        &mut self,
        keys: &mut dyn Iterator<Item = &[u8]>,
        value: &[u8],
        keeps: fn(&[u8]) -> bool,
    ) {
        let (pages, mut keys) = (self.0.get_mut(), keys.peekable());
        let page_bytes = pages.space.page_bytes;
        while let Some(&first) = keys.peek() {
            if pages.bound(Included(first)).is_none() {
                pages.add(Box::default(), Page::of(keys.next().map(|key| (key, value)).into_iter()));
                continue;
            }
            let mut group = ascending_below(&mut keys, pages.bound_after(first));
            let insert = |page: &mut Page| page.insert(&mut group, value, keeps, page_bytes);
            if let Some(upper) = pages.with_page(Included(first), insert).expect("a page has the key's range")
            {
                pages.add(upper.entry(0).0.into(), upper);
            }
        }
    }

    /// Removes those keys whose values are chosen. Ascending keys need one search for each page.
    pub(crate) fn remove_all(
        &mut self,
        keys: &mut dyn Iterator<Item = &[u8]>,
        is_chosen: &dyn Fn(&[u8]) -> bool,
    ) {
        let (pages, mut keys) = (self.0.get_mut(), keys.peekable());
        while let Some(&first) = keys.peek() {
            let mut group = ascending_below(&mut keys, pages.bound_after(first));
            pages.with_page(Included(first), |page| page.remove_keys(&mut group, is_chosen));
            // Keys below the first page are left.
            group.for_each(drop);
        }
    }

    /// Returns whether the map had the key.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        let remove = |page: &mut Page| page.find(key).map(|at| page.remove(at..at + 1)).is_ok();
        self.0.get_mut().with_page(Included(key), remove) == Some(true)
    }

    /// Removes the keys `start..end`.
    pub(crate) fn remove_range(&mut self, start: &[u8], end: &[u8]) {
        let pages = self.0.get_mut();
        let mut next: Option<Box<[u8]>> = Some(start.into());
        while let Some(from) = next.filter(|from| **from < *end) {
            next = pages.bound_after(&from);
            if pages.slots.contains_key(&from) && next.as_deref().is_some_and(|next| next <= end) {
                pages.discard(&from);
                continue;
            }
            pages.with_page(Included(&from), |page| {
                let [first, last] = [start, end].map(|key| page.find(key).unwrap_or_else(|next| next));
                page.remove(first..last);
            });
        }
    }
}

impl Pages {
    fn bound(&self, up_to: Bound<&[u8]>) -> Option<&[u8]> {
        self.slots.range::<[u8], _>((Unbounded, up_to)).next_back().map(|(bound, _)| &**bound)
    }

    fn bound_after(&self, key: &[u8]) -> Option<Box<[u8]>> {
        self.slots.range::<[u8], _>((Excluded(key), Unbounded)).next().map(|(bound, _)| bound.clone())
    }

    /// Runs `act` on the last page whose bound is within `up_to`, and then updates the accounts.
    fn with_page<T>(&mut self, up_to: Bound<&[u8]>, act: impl FnOnce(&mut Page) -> T) -> Option<T> {
        let (bound, slot) = self.slots.range_mut::<[u8], _>((Unbounded, up_to)).next_back()?;
        let was_resident = slot.page.is_some();
        let page = slot.page.get_or_insert_with(|| {
            let read = slot.stored.as_ref().map(|extent| self.space.read(extent));
            read.expect("a page is in memory or in the file").map(Page::decode).unwrap_or_else(|error| {
                tracing::error!(%error, "failed to read spilled locks; their transaction may fail to commit");
                self.has_lost = true;
                Page::default()
            })
        });
        let result = act(page);
        let (is_empty, bytes) = (page.len() == 0, page.memory_bytes());
        if std::mem::take(&mut page.is_changed) {
            self.space.free(slot.stored.take());
        }
        let has_grown = bytes > slot.charged;
        self.space.charge(&mut slot.charged, bytes);
        if is_empty || has_grown {
            if !was_resident {
                self.resident.insert(bound.clone());
            }
            if is_empty {
                let bound = bound.clone();
                self.discard(&bound);
            } else if self.space.is_full() {
                let bound = bound.clone();
                // The next request of the transaction reports the error.
                let _ = self.evict(&bound);
            }
        }
        Some(result)
    }

    fn add(&mut self, bound: Box<[u8]>, page: Page) {
        let mut slot = Slot::default();
        self.space.charge(&mut slot.charged, page.memory_bytes());
        slot.page = Some(page);
        self.resident.insert(bound.clone());
        self.slots.insert(bound.clone(), slot);
        // The next request of the transaction reports the error.
        let _ = self.evict(&bound);
    }

    fn discard(&mut self, bound: &[u8]) {
        self.resident.remove(bound);
        if let Some(mut slot) = self.slots.remove(bound) {
            self.space.charge(&mut slot.charged, 0);
            self.space.free(slot.stored);
        }
    }

    /// Writes pages other than the one in use until memory has room.
    fn evict(&mut self, in_use: &[u8]) -> io::Result<()> {
        while self.resident.len() > RESIDENT_PAGES_MIN && self.space.is_full() {
            let is_first_used = self.resident.first().is_some_and(|first| **first == *in_use);
            let victim = if is_first_used { self.resident.last() } else { self.resident.first() };
            let bound = victim.expect("some pages are resident").clone();
            let slot = self.slots.get_mut(&bound).expect("a resident page has a slot");
            if let Some(page) = slot.page.as_ref().filter(|_| slot.stored.is_none()) {
                slot.stored = Some(self.space.write(&page.encode())?);
            }
            slot.page = None;
            self.space.charge(&mut slot.charged, 0);
            self.resident.remove(&bound);
        }
        Ok(())
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        for slot in self.slots.values_mut() {
            self.space.charge(&mut slot.charged, 0);
            self.space.free(slot.stored.take());
        }
    }
}

/// Takes keys as long as they ascend and stay below `end`.
fn ascending_below<'k>(
    keys: &mut Peekable<impl Iterator<Item = &'k [u8]>>,
    end: Option<Box<[u8]>>,
) -> impl Iterator<Item = &'k [u8]> {
    let mut previous = None;
    std::iter::from_fn(move || {
        let key = keys.next_if(|key| previous < Some(*key) && end.as_deref().is_none_or(|end| *key < end))?;
        previous = Some(key);
        previous
    })
}

/// A value that starts with the tag of a statement.
pub(crate) fn tagged(tag: RequestTag, rest: &[u8]) -> Vec<u8> {
    [&tag.fingerprint.to_le_bytes()[..], &tag.connection_id.to_le_bytes(), rest].concat()
}

/// The inverse of [`tagged`].
pub(crate) fn untagged(value: &[u8]) -> (RequestTag, &[u8]) {
    (RequestTag::new(number(value), number(&value[8..])), &value[16..])
}

/// The number at the start of a value; zero if the value is shorter.
pub(crate) fn number(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
