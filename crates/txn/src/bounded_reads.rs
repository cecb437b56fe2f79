//! Reads whose memory does not depend on the size of the values.
//!
//! A request names a number of bytes, and the store ends its response with the value that reaches it. The response has
//! no mark for that: the client adds up the values as the store did. It therefore also takes a complete response of
//! that size for a partial one, which costs a request but loses nothing. TiKV and older stores ignore the limit, so the
//! client asks for fewer keys after a large response.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::Key;
use tidewater_resource::internal::memory::budget;
use tidewater_types::internal::Shortcut;

use crate::{Snapshot, TxnError};

/// Without the shortcut, a few short rows fill a page.
const SMALL_PAGE_BYTES: usize = 1 << 10;
/// A page that is too large is repeated with this fraction of its keys.
const SHRINK_FACTOR: usize = 4;

/// The size of the values at which a page ends.
pub fn page_bytes(snapshot: &Snapshot) -> usize {
    match snapshot.cluster().shortcuts.has(Shortcut::WritesInMemory) {
        true => budget().share(256, 1 << 20, 8 << 20) as usize,
        false => SMALL_PAGE_BYTES,
    }
}

/// Counts the values of one lookup over all its regions, and over the bases of a branch table.
pub(crate) struct ByteLimit {
    pub(crate) max: usize,
    read: AtomicUsize,
}

impl ByteLimit {
    /// Fails once the limit is reached, since a store may then have left out keys.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), TxnError> {
        match self.read.fetch_add(bytes, Ordering::Relaxed) + bytes {
            bytes if bytes >= self.max => Err(TxnError::TooLarge { bytes, limit: self.max }),
            _ => Ok(()),
        }
    }
}

/// Like [`Snapshot::get_each`], but returns `None` if the values of several keys fill a page.
pub fn get_page<'a>(
    snapshot: &'a Snapshot,
    keys: &'a [&'a Key],
) -> BoxFuture<'a, Result<Option<Vec<Option<Bytes>>>, TxnError>> {
    Box::pin(async move {
        let limit = Arc::new(ByteLimit { max: page_bytes(snapshot), read: AtomicUsize::new(0) });
        match snapshot.limited_to(limit).get_each(keys).await {
            Err(TxnError::TooLarge { .. }) => Ok(None),
            values => values.map(Some),
        }
    })
}

/// Looks up a list of keys a page at a time, and learns how many of them fit in a page.
#[derive(Debug, Clone, Copy)]
pub struct KeyPages {
    keys_max: usize,
}

impl Default for KeyPages {
    fn default() -> Self {
        Self { keys_max: usize::MAX }
    }
}

impl KeyPages {
    /// The most keys that the next page will have.
    pub fn keys_max(&self) -> usize {
        self.keys_max
    }

    /// Returns the values of the first keys, at least one unless there are no keys.
    pub async fn next(&mut self, snapshot: &Snapshot, keys: &[&Key]) -> Result<Vec<Option<Bytes>>, TxnError> {
        loop {
            let keys = &keys[..keys.len().min(self.keys_max)];
            let Some(values) = get_page(snapshot, keys).await? else {
                assert!(keys.len() > 1, "a single value has no limit");
                self.keys_max = keys.len().div_ceil(SHRINK_FACTOR);
                continue;
            };
            let bytes: usize = values.iter().flatten().map(Bytes::len).sum();
            if keys.len() == self.keys_max && bytes * SHRINK_FACTOR < page_bytes(snapshot) {
                self.keys_max *= 2;
            }
            return Ok(values);
        }
    }
}

/// Returns whether each key exists.
pub fn keys_exist<'a>(snapshot: &'a Snapshot, keys: &'a [Key]) -> BoxFuture<'a, Result<Vec<bool>, TxnError>> {
    Box::pin(async move {
        let (keys, mut pages) = (Vec::from_iter(keys), KeyPages::default());
        let mut exist = Vec::with_capacity(keys.len());
        while exist.len() < keys.len() {
            let values = pages.next(snapshot, &keys[exist.len()..]).await?;
            exist.extend(values.iter().map(Option::is_some));
        }
        Ok(exist)
    })
}
