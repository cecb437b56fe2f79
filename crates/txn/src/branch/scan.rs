//! Scans of one branch table: merged with its base, or of its changes alone.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{Key, PhysicalTableId};
use tidewater_proto::internal::branch::TABLE_PREFIX_LEN;

use super::{Layer, base_values, is_marker, is_record, moved_range, set_table, visible};
use crate::{Scan, Snapshot, TxnError};

/// The changes whose values in the base are read together.
const CHANGES_PER_BATCH: usize = 256;

/// The stored keys of a range of a branch table, merged with those of its base.
pub(crate) struct Merge {
    table: PhysicalTableId,
    /// It always has values, by which markers are recognized.
    stored: Scan,
    base: Option<Scan>,
    is_key_only: bool,
}

impl Merge {
    /// `outer` supplies the snapshot, the direction and the options.
    pub(crate) async fn open(
        outer: &Scan,
        table: PhysicalTableId,
        range: Range<Key>,
    ) -> Result<Self, TxnError> {
        let base = Layer::below(&outer.snapshot, table).await?.map(|base| {
            let scan = outer.like(base.snapshot, moved_range(&range, table, base.table));
            if outer.key_only { scan.key_only() } else { scan }
        });
        Ok(Self {
            table,
            stored: outer.like(outer.snapshot.unmerged(), range),
            base,
            is_key_only: outer.key_only,
        })
    }

    /// Appends the pairs that are at hand to an empty page, at least one. Returns whether more may follow.
    pub(crate) async fn fill(&mut self, page: &mut VecDeque<(Key, Bytes)>) -> Result<bool, TxnError> {
        let direction = self.stored.direction;
        while page.is_empty() || (self.stored.is_at_hand() && self.base.as_ref().is_none_or(Scan::is_at_hand))
        {
            let in_base = match &mut self.base {
                Some(base) => base.peek().await?,
                None => None,
            };
            let order = match (self.stored.peek().await?, in_base) {
                (None, None) => return Ok(false),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((stored, _)), Some((in_base, _))) => direction
                    .order(&stored.as_bytes()[TABLE_PREFIX_LEN..], &in_base.as_bytes()[TABLE_PREFIX_LEN..]),
            };
            let in_base = self.base.as_mut().filter(|_| order.is_ge()).and_then(Scan::take_peeked);
            if order.is_le() {
                let (key, value) = self.stored.take_peeked().expect("the scan has a pair at hand");
                if let Some(value) = visible(key.as_bytes(), value) {
                    page.push_back((key, if self.is_key_only { Bytes::new() } else { value }));
                }
            } else if let Some((key, value)) = in_base {
                let mut key = key.into_bytes();
                set_table(&mut key, self.table);
                debug_assert!(
                    page.back().is_none_or(|(last, _)| direction.order(last.as_bytes(), &key).is_lt()),
                    "a merged scan returns each key once, in order"
                );
                page.push_back((Key::new(key), value));
            }
        }
        Ok(true)
    }
}

/// A key in which a branch table differs from its base.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The key of the branch table.
    pub key: Key,
    /// Its value; `None` if it was deleted.
    pub value: Option<Bytes>,
    /// The value in the base; `None` if the key was inserted.
    pub base: Option<Bytes>,
}

/// See [`changes`].
pub struct Changes {
    snapshot: Snapshot,
    stored: Scan,
    ready: VecDeque<Change>,
}

/// Returns the differences between a range of a branch table and its base, in ascending order. It reads only the keys
/// that the branch has written.
pub fn changes(snapshot: &Snapshot, range: Range<Key>) -> Changes {
    Changes { snapshot: snapshot.clone(), stored: snapshot.unmerged().scan(range), ready: VecDeque::new() }
}

impl Changes {
    /// The next difference. The scan must not be continued after an error or a dropped call.
    #[allow(clippy::should_implement_trait, reason = "it is asynchronous, like `Scan::next`")]
    pub fn next(&mut self) -> BoxFuture<'_, Result<Option<Change>, TxnError>> {
        Box::pin(async move {
            while self.ready.is_empty() && self.stored.peek().await?.is_some() {
                let batch: Vec<_> =
                    std::iter::from_fn(|| self.stored.take_peeked()).take(CHANGES_PER_BATCH).collect();
                let keys = batch.iter().map(|(key, _)| Bytes::copy_from_slice(key.as_bytes())).collect();
                let mut in_base = BTreeMap::from_iter(base_values(&self.snapshot, keys).await?);
                for (key, value) in batch {
                    let base = in_base.remove(key.as_bytes());
                    let value = Some(value).filter(|value| !is_marker(key.as_bytes(), value));
                    if value != base && !is_record(key.as_bytes()) {
                        self.ready.push_back(Change { key, value, base });
                    }
                }
            }
            Ok(self.ready.pop_front())
        })
    }
}
