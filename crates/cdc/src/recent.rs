//! The difference between two recent snapshots of some tables, for a reader that cannot wait for a scan.
//!
//! A store has to look up the old value of each change. The commits of an interval never change, so a node keeps those
//! that it has read, and the next reader asks only for the later ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_codec::{PhysicalTableId, RowPlace, TableId, TimeStamp, physical_key};
use tidewater_resource::internal::memory::{Class, Consumer, budget};
use tidewater_txn::TxnClient;

use crate::{FeedError, KeyFeed, Page};

/// Stored rows, in key order. An update is in both lists.
#[derive(Debug, Default)]
pub struct RecentRows {
    /// Those that only the earlier snapshot has.
    pub removed: Vec<(RowPlace, Bytes)>,
    /// Those that only the later snapshot has.
    pub added: Vec<(RowPlace, Bytes)>,
}

/// The commits that a node has last read for each materialized view. Clones share them.
#[derive(Clone)]
pub struct RecentCommits(Arc<Logs>);

struct Logs {
    by_view: Mutex<BTreeMap<TableId, Arc<Log>>>,
    /// The limit of one log, and of all together.
    bytes_max: u64,
}

/// All commits to some tables in `(after, until]`.
struct Log {
    tables: Vec<PhysicalTableId>,
    after: TimeStamp,
    until: TimeStamp,
    /// By row, and then by timestamp.
    commits: Vec<Arc<Commit>>,
    bytes: u64,
}

struct Commit {
    place: RowPlace,
    ts: TimeStamp,
    old_value: Option<Bytes>,
    value: Option<Bytes>,
    bytes: u64,
}

impl Default for RecentCommits {
    fn default() -> Self {
        let logs = Logs { by_view: Mutex::default(), bytes_max: budget().share(256, 1 << 20, 8 << 20) };
        Self(budget().track("view changes", Class::Cache, logs))
    }
}

impl RecentCommits {
    /// Reads the net effect of the commits in `(after, until]`. Fails unless they are in memory, here or in the stores,
    /// and no larger than 8 MiB, or less under a small memory budget.
    pub fn read(
        &self,
        client: TxnClient,
        view: TableId,
        mut tables: Vec<PhysicalTableId>,
        after: TimeStamp,
        until: TimeStamp,
    ) -> BoxFuture<'static, Result<RecentRows, FeedError>> {
        let logs = Arc::clone(&self.0);
        Box::pin(async move {
            tables.sort_unstable();
            tables.dedup();
            let known = logs.by_view.lock().get(&view).cloned();
            let known = known.filter(|log| log.tables == tables && log.after <= after && after <= log.until);
            let mut log = match known {
                Some(log) => log.part(after, until),
                None => Log { tables, after, until: after, commits: Vec::new(), bytes: 0 },
            };
            if log.until >= until {
                return Ok(log.net_effect());
            }
            let feed =
                KeyFeed::recent(client, log.tables.iter().copied().map(physical_key::row_range).collect());
            let mut interval = feed.read(log.until, until).await?;
            while let Some(page) = interval.next_page().await? {
                log.add(&page)?;
                if log.bytes > logs.bytes_max {
                    return Err(FeedError::Invalid("too many rows have changed"));
                }
            }
            log.end_at(until);
            let rows = log.net_effect();
            logs.keep(view, log);
            Ok(rows)
        })
    }
}

impl Logs {
    /// Replaces the log of a view unless that is newer, and evicts the oldest logs that no longer fit.
    fn keep(&self, view: TableId, log: Log) {
        let mut logs = self.by_view.lock();
        if logs.get(&view).is_none_or(|known| known.until < log.until) {
            logs.insert(view, Arc::new(log));
        }
        while total_bytes(&logs) > self.bytes_max
            && let Some(oldest) = logs.iter().min_by_key(|(_, log)| log.until).map(|(view, _)| *view)
        {
            logs.remove(&oldest);
        }
    }
}

impl Consumer for Logs {
    fn bytes(&self) -> u64 {
        total_bytes(&self.by_view.lock())
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.bytes_max)
    }

    fn shrink(&self, _: u64) {
        self.by_view.lock().clear();
    }
}

fn total_bytes(logs: &BTreeMap<TableId, Arc<Log>>) -> u64 {
    logs.values().map(|log| log.bytes + size_of::<Log>() as u64).sum()
}

impl Log {
    /// Returns what this log has of an interval that starts within it.
    fn part(&self, after: TimeStamp, until: TimeStamp) -> Self {
        let commits: Vec<_> =
            self.commits.iter().filter(|own| after < own.ts && own.ts <= until).cloned().collect();
        let bytes = commits.iter().map(|own| own.bytes).sum();
        Self { tables: self.tables.clone(), after, until: until.min(self.until), commits, bytes }
    }

    /// The values are copied, so that one commit does not keep a whole page in memory.
    fn add(&mut self, page: &Page) -> Result<(), FeedError> {
        for change in page.changes()? {
            let (table, handle) = physical_key::decode_row_key(change.key)?;
            let values = [change.old_value, change.value];
            let value_bytes: usize = values.iter().flatten().map(|value| value.len()).sum();
            let bytes = (size_of::<Commit>() + change.key.len() + value_bytes) as u64;
            let [old_value, value] = values.map(|value| value.map(Bytes::copy_from_slice));
            let (place, ts) = (RowPlace { table, handle }, change.commit_ts.0);
            self.commits.push(Arc::new(Commit { place, ts, old_value, value, bytes }));
            self.bytes += bytes;
        }
        Ok(())
    }

    fn end_at(&mut self, until: TimeStamp) {
        self.until = until;
        self.commits.sort_by(|a, b| (&a.place, a.ts).cmp(&(&b.place, b.ts)));
    }

    /// For each row, its value before its first commit and after its last one.
    fn net_effect(&self) -> RecentRows {
        let mut rows = RecentRows::default();
        for commits in self.commits.chunk_by(|a, b| a.place == b.place) {
            let (first, last) = (&commits[0], &commits[commits.len() - 1]);
            if first.old_value != last.value {
                rows.removed.extend(first.old_value.clone().map(|value| (first.place.clone(), value)));
                rows.added.extend(last.value.clone().map(|value| (last.place.clone(), value)));
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::feed::Change;
    use tidewater_codec::{CommitTs, Handle, StartTs};

    use super::*;

    #[test]
    fn only_the_first_and_last_value_of_a_row_remain() {
        let mut page = Vec::new();
        // Row 1 is updated three times, row 2 comes and goes, and row 3 gets its value back.
        for (row, ts, old_value, value) in [
            (1, 6, Some("b"), Some("c")),
            (2, 6, Some("x"), None),
            (1, 7, Some("c"), Some("d")),
            (1, 5, Some("a"), Some("b")),
            (2, 5, None, Some("x")),
            (3, 5, Some("y"), None),
            (3, 6, None, Some("y")),
        ] {
            let key = physical_key::row_key(PhysicalTableId(9), &Handle::Int(row));
            let (commit_ts, start_ts) = (CommitTs::new(ts), StartTs::new(ts - 1));
            let (old_value, value) = (old_value.map(str::as_bytes), value.map(str::as_bytes));
            Change { commit_ts, start_ts, key: key.as_bytes(), value, old_value }.write(&mut page);
        }
        let mut log =
            Log { tables: Vec::new(), after: 4.into(), until: 4.into(), commits: Vec::new(), bytes: 0 };
        log.add(&Page(page.into())).unwrap();
        log.end_at(7.into());
        for (after, until, expected) in
            [(4_u64, 7_u64, ["a", "d"]), (4, 5, ["ay", "bx"]), (5, 9, ["bx", "dy"]), (7, 7, ["", ""])]
        {
            let RecentRows { removed, added } = log.part(after.into(), until.into()).net_effect();
            let values =
                |rows: Vec<(RowPlace, Bytes)>| Vec::from_iter(rows.into_iter().flat_map(|row| row.1));
            assert_eq!([removed, added].map(values), expected.map(|text| text.as_bytes().to_vec()));
        }
    }
}
