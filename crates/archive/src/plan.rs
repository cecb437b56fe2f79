//! Replays the segments that lead to one point in time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_backup::internal::{BackupSource, source_identity, source_identity_key};
use tidewater_backup::{Blocks, FileEntry, KeyspaceEntry, Progress, RestoreTarget, Space};
use tidewater_codec::feed::Change;
use tidewater_codec::{Key, TimeStamp, meta_key};
use tidewater_ddl::SchemaImage;
use tidewater_txn::internal::check_restored_key;
use tidewater_txn::{Transaction, TxnClient, TxnKind, TxnOptions};

use crate::archive::{Archive, DataObject};
use crate::chain::{Chain, Segment};
use crate::error::{ArchiveError, Result, invalid};
use crate::location::Location;
use crate::ranges::Ranges;
use crate::transfer::Transfer;

/// A key and its new value; `None` deletes it.
pub(crate) type Write = (Key, Option<Bytes>);
/// Receives batches of writes. Those of one key arrive in commit order.
pub(crate) type Sink<'a> = &'a (dyn Fn(Vec<Write>) -> BoxFuture<'a, Result<()>> + Sync);

/// The parts of a backup that make up the database at one time.
pub struct RestorePlan {
    time: u64,
    is_whole_cluster: bool,
    keyspaces: Vec<KeyspaceEntry>,
    layers: Vec<Layer>,
}

/// The contribution of one segment.
struct Layer {
    parts: Vec<Part>,
    commits: RangeInclusive<u64>,
    /// The ranges that later layers replace.
    superseded: Arc<Ranges>,
}

enum Part {
    Object(Arc<Archive>, DataObject),
    /// A file that `tidewater backup` wrote.
    File(Arc<BackupSource>, FileEntry),
}

/// A part whose checksum has been verified.
enum Content {
    Records(Bytes),
    Blocks(Blocks),
}

impl RestorePlan {
    /// Reads the manifests that lead to a time, by default the latest in the backup.
    pub fn open(location: &Location, time: Option<TimeStamp>) -> BoxFuture<'_, Result<Self>> {
        let time = time.map(TimeStamp::into_inner);
        Box::pin(async move {
            match location.directory().filter(|path| tidewater_backup::is_backup(path)) {
                Some(directory) => {
                    let source = BackupSource::open(directory, location.master_key()).await?;
                    if location.key_file.is_some() && !source.is_encrypted() {
                        return Err(invalid(format!("{location} is not encrypted")));
                    }
                    Self::of_snapshot(&Arc::new(source), time)
                }
                None => Self::of_archive(Arc::new(Archive::open(location).await?), time).await,
            }
        })
    }

    async fn of_archive(archive: Arc<Archive>, time: Option<u64>) -> Result<Self> {
        let chain = archive.chain().await?;
        let time = time.or(chain.latest()).ok_or_else(|| invalid("the archive has no finished backup"))?;
        let path = chain.path_to(time)?;
        let reads: Vec<_> = path.iter().map(|segment| archive.manifest(*segment).boxed()).collect();
        let manifests = Transfer::of_small_requests().run_all(reads).await?;
        let keyspaces = manifests.last().map(|manifest| manifest.keyspaces.clone()).unwrap_or_default();
        let (mut layers, mut superseded, mut until) = (Vec::new(), Arc::<Ranges>::default(), time);
        for (index, manifest) in manifests.into_iter().enumerate().rev() {
            // Segments can overlap each other and the full backup. Each commit is taken from one of them.
            let after = if index == 0 { 0 } else { path[index].after.max(path[0].until) };
            let parts = manifest
                .objects
                .into_iter()
                .map(|object| Part::Object(Arc::clone(&archive), object))
                .collect();
            layers.push(Layer { parts, commits: after + 1..=until, superseded: Arc::clone(&superseded) });
            if !manifest.replaced.as_slice().is_empty() {
                superseded = Arc::new(
                    superseded.as_slice().iter().chain(manifest.replaced.as_slice()).cloned().collect(),
                );
            }
            until = after;
        }
        layers.reverse();
        Ok(Self { time, is_whole_cluster: archive.origin.scope.is_everything(), keyspaces, layers })
    }

    fn of_snapshot(source: &Arc<BackupSource>, time: Option<u64>) -> Result<Self> {
        let tidewater_backup::Manifest { backup_ts, keyspaces, mut files, .. } = source.manifest().clone();
        Chain(vec![Segment::full(backup_ts)]).path_to(time.unwrap_or(backup_ts))?;
        let is_whole_cluster = files.iter().all(|file| file.space == Space::Transactions);
        files.retain(|file| file.space == Space::Transactions);
        let parts = files.into_iter().map(|file| Part::File(Arc::clone(source), file)).collect();
        let layers = vec![Layer { parts, commits: 0..=backup_ts, superseded: Arc::default() }];
        Ok(Self { time: backup_ts, is_whole_cluster, keyspaces, layers })
    }

    /// Returns the time that is restored.
    pub fn time(&self) -> TimeStamp {
        self.time.into()
    }

    /// Restores everything, including accounts and settings, into an empty cluster. With `resume`, the cluster may
    /// also hold an interrupted restore of the same backup to the same time.
    pub fn restore_cluster<'a>(
        &'a self,
        client: &'a TxnClient,
        resume: bool,
        report: &'a (dyn Fn(Progress) + Sync),
    ) -> BoxFuture<'a, Result<Progress>> {
        Box::pin(async move {
            if !self.is_whole_cluster {
                return Err(invalid(
                    "this is not an archive of the whole cluster; use the RESTORE statement",
                ));
            }
            let identity = Some(self.identity());
            let target =
                RestoreTarget::check_for(client, self.time(), &self.keyspaces, resume, identity).await?;
            let transfer = Transfer::new(report);
            transfer.update(|progress| progress.total = 2 * self.part_count(None));
            self.verify(None, &transfer).await?;
            // Garbage collection removes dropped tables and indexes without commits, so the log still has their keys.
            let destroyed = Ranges::from_iter(self.schema().await?.destroyed_ranges()?);
            let (version_key, version) = (meta_key::bootstrap(), Mutex::new(None));
            let reserved = [meta_key::bootstrap(), source_identity_key()];
            let sink = |mut writes: Vec<Write>| {
                if let Some((_, value)) = writes.iter().rfind(|(key, _)| *key == version_key) {
                    *version.lock() = value.clone();
                }
                writes.retain(|(key, _)| !reserved.contains(key) && !destroyed.contains(key.as_bytes()));
                commit(client, &transfer, writes).boxed()
            };
            target.begin().await?;
            self.replay(None, &transfer, &sink).await?;
            let version = version.lock().take();
            target.finish(version).await?;
            Ok(transfer.progress())
        })
    }

    /// Covers the parts rather than the archive: a newer full backup in the same archive does not delete the keys that
    /// an interrupted restore took from an older one.
    fn identity(&self) -> Bytes {
        source_identity(self.layers.iter().flat_map(|layer| &layer.parts).map(|part| match part {
            // The name has a random component.
            Part::Object(_, object) => object.name.as_str(),
            Part::File(_, entry) => entry.sha256.as_str(),
        }))
    }

    pub(crate) async fn schema(&self) -> Result<SchemaImage> {
        let image = Mutex::new(SchemaImage::default());
        let sink = |writes: Vec<Write>| {
            let applied = writes.into_iter().try_for_each(|(key, value)| image.lock().apply(key, value));
            std::future::ready(applied.map_err(ArchiveError::from)).boxed()
        };
        self.replay(Some(&Ranges::from_iter(SchemaImage::ranges())), &Transfer::silent(), &sink).await?;
        Ok(image.into_inner())
    }

    pub(crate) fn part_count(&self, wanted: Option<&Ranges>) -> usize {
        self.parts(wanted).len()
    }

    pub(crate) async fn verify(&self, wanted: Option<&Ranges>, transfer: &Transfer<'_>) -> Result<()> {
        self.replay(wanted, transfer, &|_| std::future::ready(Ok(())).boxed()).await
    }

    /// Passes on the writes to the `wanted` keys, or to all keys.
    pub(crate) async fn replay(
        &self,
        wanted: Option<&Ranges>,
        transfer: &Transfer<'_>,
        sink: Sink<'_>,
    ) -> Result<()> {
        // A log has many small layers. They are fetched together, but applied one after another.
        for window in self.parts(wanted).chunks(transfer.concurrency) {
            let fetches: Vec<_> = window.iter().map(|(_, part)| part.fetch().boxed()).collect();
            let fetched = transfer.run_all(fetches).await?;
            let mut by_layer: BTreeMap<usize, Vec<_>> = BTreeMap::new();
            for (&(layer, _), content) in window.iter().zip(fetched) {
                by_layer
                    .entry(layer)
                    .or_default()
                    .push(self.layers[layer].replay(content, wanted, sink).boxed());
            }
            while let Some((_, tasks)) = by_layer.pop_first() {
                transfer.run_all(tasks).await?;
            }
            transfer.update(|progress| progress.done += window.len());
        }
        Ok(())
    }

    /// Returns the parts that may have wanted keys, each with the index of its layer.
    fn parts(&self, wanted: Option<&Ranges>) -> Vec<(usize, &Part)> {
        let all = self
            .layers
            .iter()
            .enumerate()
            .flat_map(|(index, layer)| layer.parts.iter().map(move |part| (index, part)));
        all.filter(|(_, part)| part.overlaps(wanted)).collect()
    }
}

impl Layer {
    async fn replay(&self, content: Content, wanted: Option<&Ranges>, sink: Sink<'_>) -> Result<()> {
        match content {
            Content::Records(records) => sink(self.decode(&records, wanted)?).await,
            Content::Blocks(mut blocks) => {
                while let Some(mut pairs) = blocks.next().await? {
                    pairs.retain(|(key, _)| self.includes(key, wanted));
                    let writes =
                        pairs.into_iter().map(|(key, value)| (Key::new(&key[..]), Some(value))).collect();
                    sink(writes).await?;
                }
                Ok(())
            }
        }
    }

    fn decode(&self, records: &Bytes, wanted: Option<&Ranges>) -> Result<Vec<Write>> {
        let (mut rest, mut changes) = (&records[..], Vec::new());
        while !rest.is_empty() {
            let change = Change::read(&mut rest)?;
            if self.commits.contains(&change.commit_ts.into_inner()) && self.includes(change.key, wanted) {
                changes.push(change);
            }
        }
        changes.sort_by_key(|change| change.commit_ts.into_inner());
        Ok(changes
            .iter()
            .map(|it| (Key::new(it.key), it.value.map(|value| records.slice_ref(value))))
            .collect())
    }

    fn includes(&self, key: &[u8], wanted: Option<&Ranges>) -> bool {
        wanted.is_none_or(|wanted| wanted.contains(key)) && !self.superseded.contains(key)
    }
}

impl Part {
    async fn fetch(&self) -> Result<Content> {
        Ok(match self {
            Self::Object(archive, object) => {
                Content::Records(archive.read(object.name.clone()).await?.into())
            }
            Self::File(source, entry) => Content::Blocks(source.blocks(entry).await?),
        })
    }

    fn overlaps(&self, wanted: Option<&Ranges>) -> bool {
        wanted.is_none_or(|wanted| match self {
            Self::Object(_, object) => {
                wanted.overlaps(object.first_key.as_bytes(), object.last_key.as_bytes())
            }
            // No checksum covers the key bounds in that format's manifest.
            Self::File(..) => true,
        })
    }
}

pub(crate) async fn begin(client: &TxnClient) -> Result<Transaction> {
    Ok(client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?)
}

/// Commits the last write to each key.
pub(crate) async fn commit(client: &TxnClient, transfer: &Transfer<'_>, writes: Vec<Write>) -> Result<()> {
    if writes.is_empty() {
        return Ok(());
    }
    let (mut txn, mut last, mut bytes) = (begin(client).await?, BTreeMap::new(), 0);
    last.extend(writes);
    let pairs = last.len();
    for (key, value) in last {
        check_restored_key(client, key.as_bytes())?;
        bytes += key.as_bytes().len() + value.as_ref().map_or(0, Bytes::len);
        match value {
            // A copy, so that a cache in the store does not keep the whole object in memory.
            Some(value) => txn.put(key, Bytes::copy_from_slice(&value))?,
            None => txn.delete(key)?,
        }
    }
    txn.commit().await?;
    transfer.copied(pairs, bytes).await;
    Ok(())
}
