//! The difference between two recent snapshots of some tables, for a reader that cannot wait for a scan.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::feed::Change;
use tidewater_codec::{CommitTs, PhysicalTableId, RowPlace, TimeStamp, physical_key};
use tidewater_resource::internal::memory::budget;
use tidewater_txn::TxnClient;

use crate::{FeedError, KeyFeed};

/// Stored rows, in key order. An update is in both lists.
#[derive(Debug, Default)]
pub struct RecentRows {
    /// Those that only the earlier snapshot has.
    pub removed: Vec<(RowPlace, Bytes)>,
    /// Those that only the later snapshot has.
    pub added: Vec<(RowPlace, Bytes)>,
}

impl RecentRows {
    /// Reads the net effect of the commits in `(after, until]`. Fails unless the stores have them in memory and they
    /// are no larger than 8 MiB, or less under a small memory budget.
    pub fn read(
        client: TxnClient,
        mut tables: Vec<PhysicalTableId>,
        after: TimeStamp,
        until: TimeStamp,
    ) -> BoxFuture<'static, Result<Self, FeedError>> {
        Box::pin(async move {
            tables.sort_unstable();
            tables.dedup();
            let feed = KeyFeed::recent(client, tables.into_iter().map(physical_key::row_range).collect());
            let mut interval = feed.read(after, until).await?;
            let (mut net, mut room) = (NetChanges::default(), budget().share(256, 1 << 20, 8 << 20));
            while let Some(page) = interval.next_page().await? {
                room = room
                    .checked_sub(page.0.len() as u64)
                    .ok_or(FeedError::Invalid("too many rows have changed"))?;
                page.changes()?.iter().for_each(|change| net.add(&page.0, change));
            }
            net.into_rows()
        })
    }
}

/// For each key, its value before its first commit and after its last one.
#[derive(Default)]
struct NetChanges(BTreeMap<Bytes, [(CommitTs, Option<Bytes>); 2]>);

impl NetChanges {
    fn add(&mut self, page: &Bytes, change: &Change<'_>) {
        let [before, after] = [change.old_value, change.value]
            .map(|value| (change.commit_ts, value.map(|own| page.slice_ref(own))));
        let [first, last] =
            self.0.entry(page.slice_ref(change.key)).or_insert_with(|| [before.clone(), after.clone()]);
        if before.0 < first.0 {
            *first = before;
        }
        if after.0 > last.0 {
            *last = after;
        }
    }

    fn into_rows(self) -> Result<RecentRows, FeedError> {
        let mut rows = RecentRows::default();
        for (key, [(_, before), (_, after)]) in self.0 {
            if before != after {
                let (table, handle) = physical_key::decode_row_key(&key)?;
                let place = RowPlace { table, handle };
                rows.removed.extend(before.map(|value| (place.clone(), value)));
                rows.added.extend(after.map(|value| (place, value)));
            }
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::{Handle, StartTs};

    use super::*;
    use crate::Page;

    #[test]
    fn only_the_first_and_last_value_of_a_row_remain() {
        let mut page = Vec::new();
        // Row 1 is updated three times, row 2 comes and goes, and row 3 gets its value back.
        for (row, ts, old_value, value) in [
            (1, 6, Some("b"), Some("c")),
            (1, 7, Some("c"), Some("d")),
            (1, 5, Some("a"), Some("b")),
            (2, 6, Some("x"), None),
            (2, 5, None, Some("x")),
            (3, 5, Some("y"), None),
            (3, 6, None, Some("y")),
        ] {
            let key = physical_key::row_key(PhysicalTableId(9), &Handle::Int(row));
            let (commit_ts, start_ts) = (CommitTs::new(ts), StartTs::new(ts - 1));
            let (old_value, value) = (old_value.map(str::as_bytes), value.map(str::as_bytes));
            Change { commit_ts, start_ts, key: key.as_bytes(), value, old_value }.write(&mut page);
        }
        let (page, mut net) = (Page(page.into()), NetChanges::default());
        page.changes().unwrap().iter().for_each(|change| net.add(&page.0, change));
        let (rows, place) =
            (net.into_rows().unwrap(), RowPlace { table: PhysicalTableId(9), handle: Handle::Int(1) });
        assert_eq!(rows.removed, [(place.clone(), Bytes::from("a"))]);
        assert_eq!(rows.added, [(place, Bytes::from("d"))]);
    }
}
