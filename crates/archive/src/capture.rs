//! Writes one segment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::FutureExt;
use tidewater_backup::internal::without_credentials;
use tidewater_backup::{KeyspaceEntry, holding_gc};
use tidewater_catalog::internal::Branch;
use tidewater_cdc::KeyFeed;
use tidewater_codec::feed::{Change, binlog_range};
use tidewater_codec::physical_key::{index_range, table_prefix, table_range};
use tidewater_codec::{CommitTs, Key, PhysicalTableId, StartTs, TimeStamp};
use tidewater_ddl::SchemaImage;
use tidewater_txn::internal::{branch, is_tikv, owned_ranges};
use tidewater_txn::{TxnClient, TxnError};

use crate::archive::{Archive, DataObject, Manifest};
use crate::chain::{Kind, Segment};
use crate::error::Result;
use crate::ranges::Ranges;
use crate::scope::Selection;
use crate::seal::random_id;
use crate::transfer::Transfer;

const OBJECT_BYTES: usize = 4 << 20;
/// A snapshot is divided into at most this many tasks.
const TASKS_MAX: usize = 256;

/// All keys but those that belong to one cluster's history.
pub(crate) fn whole_cluster() -> Vec<Range<Key>> {
    let task = TxnClient::log_backup_key();
    let local = [binlog_range(), tidewater_txn::internal::refresh_state_range(), task.clone()..task.next()];
    Ranges::from_iter(local.into_iter().chain(Branch::local_ranges())).complement()
}

/// The keys of all branch tables. Their IDs have one bit set above those of other tables.
fn branch_range() -> Range<Key> {
    let first = branch::physical_id(0);
    table_prefix(first)..table_prefix(PhysicalTableId(2 * first.0))
}

/// The ranges of new branch tables, by the timestamps at which they were cloned.
type Clones = BTreeMap<u64, Vec<Range<Key>>>;

pub(crate) struct Capture<'a> {
    pub client: &'a TxnClient,
    pub archive: &'a Archive,
    pub transfer: &'a Transfer<'a>,
    pub segment: Segment,
}

impl Capture<'_> {
    /// Writes a full or incremental segment.
    pub(crate) async fn backup(&self) -> Result<()> {
        let Segment { after, until, kind } = self.segment;
        let oldest = StartTs::new(if kind == Kind::Full { until } else { after });
        let manifest =
            holding_gc(&**self.client.pd(), oldest, &random_id(), self.copy_scope().boxed()).await??;
        self.commit(manifest).await
    }

    /// Writes a log segment. The caller holds back garbage collection.
    pub(crate) async fn log(&self, feed: &KeyFeed) -> Result<()> {
        let mut writer = Writer::new(self);
        let clones = self.copy_changes(feed, &Ranges::default(), &mut writer).await?;
        if !clones.is_empty() {
            return self.log_with_clones(feed, clones).boxed().await;
        }
        self.commit(Manifest { objects: writer.finish().await?, ..Manifest::default() }).await
    }

    /// The rows of a clone were never committed to it, so they are copied. The objects of one segment are restored in
    /// any order, so a segment ends at each clone, before the changes of those rows.
    async fn log_with_clones(&self, feed: &KeyFeed, mut clones: Clones) -> Result<()> {
        clones.entry(self.segment.until).or_default();
        let (mut after, known) = (self.segment.after, self.archive.chain().await?);
        for (until, tables) in clones {
            let segment = Segment { after: std::mem::replace(&mut after, until), until, kind: Kind::Log };
            // An earlier attempt has written it.
            if known.0.contains(&segment) {
                continue;
            }
            let (part, tables) = (Capture { segment, ..*self }, Ranges::from_iter(tables));
            let mut objects = part.copy_snapshot(tables.as_slice()).await?;
            let mut writer = Writer::new(&part);
            part.copy_changes(feed, &tables, &mut writer).await?;
            objects.extend(writer.finish().await?);
            part.commit(Manifest { objects, ..Manifest::default() }).await?;
        }
        Ok(())
    }

    async fn commit(&self, mut manifest: Manifest) -> Result<()> {
        if !is_tikv(self.client) {
            let keyspaces = self.client.pd().keyspaces().await.map_err(TxnError::Pd)?;
            manifest.keyspaces = keyspaces.into_iter().map(KeyspaceEntry::from).collect();
        }
        manifest.keyspaces.sort_by_key(|keyspace| keyspace.id);
        match self.segment.kind {
            // A listing is too expensive for each flush. The log has a periodic check instead.
            Kind::Log => self.archive.commit(self.segment, &manifest).await,
            Kind::Full | Kind::Incremental => {
                self.archive.commit_checked(self.segment, &manifest).boxed().await
            }
        }
    }

    async fn copy_scope(&self) -> Result<Manifest> {
        let (scope, mut manifest) = (&self.archive.origin.scope, Manifest::default());
        let schema = self.schema_at(self.segment.until).await?;
        let selection = scope.require(&schema)?;
        let ranges = if scope.is_everything() && is_tikv(self.client) {
            owned_ranges(self.client)
        } else if scope.is_everything() {
            whole_cluster()
        } else {
            new_storage(&Vec::new(), &selection).as_slice().to_vec()
        };
        if self.segment.kind == Kind::Full {
            manifest.objects = self.copy_snapshot(&ranges).await?;
        } else {
            let new = new_storage(&scope.select(&self.schema_at(self.segment.after).await?)?, &selection);
            let clones = if scope.is_everything() { self.cloned_tables().boxed().await? } else { Vec::new() };
            manifest.replaced = new.as_slice().iter().cloned().chain(clones).collect();
            manifest.objects = self.copy_snapshot(manifest.replaced.as_slice()).await?;
            let mut feed = KeyFeed::new(self.client.clone(), "incremental-backup", ranges);
            feed.acknowledge(TimeStamp::new(self.segment.after));
            let mut writer = Writer::new(self);
            // The clones that this finds have been copied.
            self.copy_changes(&feed, &manifest.replaced, &mut writer).await?;
            manifest.objects.extend(writer.finish().await?);
        }
        if !scope.is_everything() {
            let mut writer = Writer::new(self);
            for (database, tables) in &selection {
                for (key, value) in schema.records(database.id, tables, scope.has_whole_databases()) {
                    writer.put(key, value);
                }
            }
            manifest.objects.extend(writer.finish().await?);
            manifest.replaced =
                manifest.replaced.as_slice().iter().cloned().chain(SchemaImage::ranges()).collect();
        }
        Ok(manifest)
    }

    /// Returns the ranges of the branch tables that were created in the segment. Those that have left the schema are
    /// needed too: FLASHBACK can bring them back, and a later log segment then sees no clone.
    async fn cloned_tables(&self) -> Result<Vec<Range<Key>>> {
        let mut feed = KeyFeed::new(self.client.clone(), "incremental-backup", vec![branch_range()]);
        feed.acknowledge(TimeStamp::new(self.segment.after));
        let mut interval = feed.read(self.segment.after.into(), self.segment.until.into()).await?;
        let mut tables = Vec::new();
        while let Some(page) = interval.next_page().await? {
            let records = page.changes()?.into_iter().filter(|change| branch::is_record(change.key));
            tables.extend(records.filter_map(|change| branch::table_of(change.key)).map(table_range));
        }
        Ok(tables)
    }

    async fn schema_at(&self, ts: u64) -> Result<SchemaImage> {
        Ok(SchemaImage::read(&self.client.snapshot(StartTs::new(ts))).await?)
    }

    async fn copy_snapshot(&self, ranges: &[Range<Key>]) -> Result<Vec<DataObject>> {
        let regions = self.client.split_ranges(ranges).await?;
        let pieces: Vec<Range<Key>> = regions.into_iter().flat_map(|region| region.ranges).collect();
        let groups = pieces.chunks(pieces.len().div_ceil(TASKS_MAX).max(1));
        let tasks: Vec<_> = groups.map(|group| self.scan(group).boxed()).collect();
        self.transfer.update(|progress| progress.total += tasks.len());
        Ok(self.transfer.run_all(tasks).await?.concat())
    }

    async fn scan(&self, ranges: &[Range<Key>]) -> Result<Vec<DataObject>> {
        let (snapshot, mut writer) =
            (self.client.snapshot(StartTs::new(self.segment.until)), Writer::new(self));
        for range in ranges {
            let mut scan = snapshot.scan(range.clone());
            while let Some((key, value)) = scan.next().await? {
                writer.put(&key, &value);
                writer.flush(OBJECT_BYTES).await?;
            }
        }
        self.transfer.update(|progress| progress.done += 1);
        writer.finish().await
    }

    /// Returns the branch tables that were created in the segment, whose changes are not all of their contents.
    async fn copy_changes(
        &self,
        feed: &KeyFeed,
        skipped: &Ranges,
        writer: &mut Writer<'_>,
    ) -> Result<Clones> {
        let mut interval = feed.read(self.segment.after.into(), self.segment.until.into()).await?;
        let mut clones = Clones::new();
        while let Some(page) = interval.next_page().await? {
            for change in page.changes()?.iter().filter(|change| !skipped.contains(change.key)) {
                match branch::table_of(change.key).filter(|_| branch::is_record(change.key)) {
                    Some(table) => {
                        clones.entry(change.commit_ts.into_inner()).or_default().push(table_range(table))
                    }
                    None => writer.add(change),
                }
            }
            // A page has all versions of its keys.
            writer.flush(OBJECT_BYTES).await?;
        }
        Ok(clones)
    }
}

/// Returns the tables and indexes that were absent or unfinished `before`. They may have received backdated writes.
fn new_storage(before: &Selection, now: &Selection) -> Ranges {
    let mut known = BTreeSet::new();
    for table in before.iter().flat_map(|(_, tables)| tables) {
        for place in table.all_physical_tables() {
            known.insert((place, None));
            known.extend(table.public_indices().map(|index| (place, Some(index.id))));
        }
    }
    let mut new = Vec::new();
    for table in now.iter().flat_map(|(_, tables)| tables) {
        for place in table.all_physical_tables() {
            new.extend((!known.contains(&(place, None))).then(|| table_range(place)));
            let indexes = table.indices.iter().filter(|index| !known.contains(&(place, Some(index.id))));
            new.extend(indexes.map(|index| index_range(place, index.id)));
        }
    }
    new.into_iter().collect()
}

struct Writer<'a> {
    capture: &'a Capture<'a>,
    /// Metadata has its own objects, so that a restore can read the schema without the rows.
    buffers: [Buffer; 2],
    written: Vec<DataObject>,
}

#[derive(Default)]
struct Buffer {
    records: Vec<u8>,
    count: usize,
    payload_bytes: usize,
    first_key: Vec<u8>,
    last_key: Vec<u8>,
}

impl<'a> Writer<'a> {
    fn new(capture: &'a Capture<'a>) -> Self {
        Self { capture, buffers: Default::default(), written: Vec::new() }
    }

    /// Adds a pair of the segment's snapshot.
    fn put(&mut self, key: &Key, value: &[u8]) {
        let (commit_ts, start_ts) = (CommitTs::new(self.capture.segment.until), StartTs::new(0));
        self.add(&Change { commit_ts, start_ts, key: key.as_bytes(), value: Some(value), old_value: None });
    }

    fn add(&mut self, change: &Change<'_>) {
        let buffer = &mut self.buffers[usize::from(change.key.starts_with(b"m"))];
        if buffer.count == 0 || change.key < buffer.first_key.as_slice() {
            change.key.clone_into(&mut buffer.first_key);
        }
        if change.key > buffer.last_key.as_slice() {
            change.key.clone_into(&mut buffer.last_key);
        }
        let value = change.value.filter(|_| self.capture.archive.omits_credentials);
        match value.and_then(|value| without_credentials(change.key, value)) {
            Some(harmless) => {
                Change { value: Some(&harmless), old_value: None, ..*change }.write(&mut buffer.records)
            }
            None => change.write(&mut buffer.records),
        }
        buffer.count += 1;
        buffer.payload_bytes += change.key.len() + change.value.map_or(0, <[u8]>::len);
    }

    async fn flush(&mut self, bytes_min: usize) -> Result<()> {
        for buffer in &mut self.buffers {
            if buffer.records.len() >= bytes_min {
                let Buffer { records, count, payload_bytes, first_key, last_key } = std::mem::take(buffer);
                let name = self.capture.segment.object(&format!("{}.data", random_id()));
                self.capture.archive.write(name.clone(), records).await?;
                self.written.push(DataObject {
                    name,
                    first_key: first_key.into(),
                    last_key: last_key.into(),
                });
                self.capture.transfer.copied(count, payload_bytes).await;
            }
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<Vec<DataObject>> {
        self.flush(1).await?;
        Ok(self.written)
    }
}
