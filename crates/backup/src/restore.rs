//! Out of a directory into an empty cluster.
//!
//! ```text
//! mark ── keyspaces ── regions ── files, several at a time ── the version of the system tables in place of the mark
//! ```
//! The mark is a negative number where SQL nodes look for that version: the timestamp of the backup. They refuse to
//! serve as long as it is there, and a resumed restore recognizes its own work by it. Different backups can have
//! the same timestamp, so the identity of the source is stored beside the mark, for as long as the mark is there.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use sha2::{Digest, Sha256};
use tidewater_codec::{Key, StartTs, TimeStamp, meta_key};
use tidewater_disk::internal::encryption::key_source;
use tidewater_proto::PdService;
use tidewater_txn::internal::{Feature, check_restored_key, is_tikv, owned_ranges};
use tidewater_txn::{RawClient, Transaction, Ttl, TxnClient, TxnError, TxnKind, TxnOptions};

use crate::{
    BackupError, FileEntry, KeyspaceEntry, Manifest, Progress,
    file::Pair,
    source::BackupSource,
    space::{Reader, Space, to_entry},
};

/// A PD that has just restarted issues timestamps a few seconds ahead, so a backup can be newer than the clock.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(10);
/// PD's timestamps follow its clock in smaller steps.
const CLOCK_STEP: Duration = Duration::from_millis(200);

/// What to restore.
#[derive(Debug, Clone)]
pub struct RestoreOptions {
    /// The backup.
    pub folder: PathBuf,
    /// Go on after a restore of this backup that did not end.
    pub resume: bool,
    /// How many files are read at the same time.
    pub parallelism: usize,
}

impl RestoreOptions {
    /// All of a backup.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into(), resume: false, parallelism: 4 }
    }
}

/// Writes all that a backup holds into an empty cluster. The pairs get new timestamps; the past is not restored.
///
/// # Errors
/// See [`BackupError`]. Nothing of a damaged file is written. What was written before an error stays, and
/// [`RestoreOptions::resume`] goes on.
pub async fn restore(
    client: &TxnClient,
    options: &RestoreOptions,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<Manifest, BackupError> {
    let source = BackupSource::open(&options.folder, key_source()).await?;
    restore_from(client, &source, options, progress).await?;
    Ok(source.manifest)
}

/// Like [`restore`], from a backup that is already open.
pub async fn restore_from(
    client: &TxnClient,
    source: &BackupSource,
    options: &RestoreOptions,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<(), BackupError> {
    let manifest = &source.manifest;
    for file in &manifest.files {
        let bounds = [&file.first_key, &file.last_key].map(|key| hex::decode(key).unwrap_or_default());
        check_keys(client, source, file, bounds.iter().map(Vec::as_slice))?;
    }
    let at = TimeStamp::new(manifest.backup_ts);
    let identity = source_identity(manifest.files.iter().map(|file| file.sha256.as_str()));
    let target =
        RestoreTarget::check_for(client, at, &manifest.keyspaces, options.resume, Some(identity)).await?;
    target.begin().await?;
    let first_keys = manifest.files.iter().filter_map(|file| {
        let key = hex::decode(&file.first_key).ok()?;
        file.space.boundary(&key)
    });
    client.split_regions(first_keys.skip(1)).await?;
    let total = manifest.files.len();
    let state = std::sync::Mutex::new(Progress { total, ..Progress::default() });
    let note = |pairs: u64, bytes: u64, done: usize| {
        // Nobody panics while holding it.
        let mut state = state.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        (state.pairs, state.bytes, state.done) =
            (state.pairs + pairs, state.bytes + bytes, state.done + done);
        progress(*state);
    };
    let written = stream::iter(&manifest.files).map(|file| {
        let note = &note;
        async move {
            let version = write_file(client, source, file, note).await?;
            note(0, 0, 1);
            Ok::<_, BackupError>(version)
        }
    });
    let versions: Vec<_> = written.buffer_unordered(options.parallelism.max(1)).try_collect().await?;
    target.finish(versions.into_iter().flatten().next()).await
}

/// Verifies the checksums of all files, so that damage is found before [`restore`] has written any of them.
pub async fn verify(folder: &Path) -> Result<Manifest, BackupError> {
    let source = BackupSource::open(folder, key_source()).await?;
    source.verify().await?;
    Ok(source.manifest)
}

/// A cluster that may receive a backup.
pub struct RestoreTarget<'a> {
    client: &'a TxnClient,
    at: TimeStamp,
    keyspaces: &'a [KeyspaceEntry],
    identity: Option<Bytes>,
    /// Whether the cluster had the mark of this restore at the check, or has got it from [`Self::begin`].
    is_marked: AtomicBool,
}

impl<'a> RestoreTarget<'a> {
    /// Fails unless the cluster is empty or, with `resume`, holds an unfinished restore to the same time.
    pub async fn check(
        client: &'a TxnClient,
        at: TimeStamp,
        keyspaces: &'a [KeyspaceEntry],
        resume: bool,
    ) -> Result<Self, BackupError> {
        Self::check_for(client, at, keyspaces, resume, None).await
    }

    /// Like [`Self::check`]. An unfinished restore must also be that of the source with this identity.
    #[doc(hidden)]
    pub async fn check_for(
        client: &'a TxnClient,
        at: TimeStamp,
        keyspaces: &'a [KeyspaceEntry],
        resume: bool,
        identity: Option<Bytes>,
    ) -> Result<Self, BackupError> {
        // Only SQL data is restored to TiKV, and that belongs to none of the backup's keyspaces.
        let keyspaces: &[KeyspaceEntry] = if is_tikv(client) { &[] } else { keyspaces };
        let now = timestamp_after(client, at).await?;
        check_keyspaces(&**client.pd(), keyspaces).await?;
        let mut target = Self { client, at, keyspaces, identity, is_marked: AtomicBool::new(false) };
        let is_marked = target.check_contents(now, resume).await?;
        target.is_marked = AtomicBool::new(is_marked);
        Ok(target)
    }

    /// Keeps SQL nodes from starting, and creates the keyspaces. Fails if the cluster has come into use since the
    /// check.
    pub async fn begin(&self) -> Result<(), BackupError> {
        let mut txn = optimistic(self.client).await?;
        // A version or mark that is written after this snapshot makes the commit fail.
        self.check_contents(txn.start_ts(), self.is_marked.load(Ordering::Relaxed)).await?;
        txn.put(meta_key::bootstrap(), format!("-{}", self.at.into_inner()))?;
        if let Some(identity) = &self.identity {
            txn.put(source_identity_key(), identity.clone())?;
        }
        txn.commit().await?;
        self.is_marked.store(true, Ordering::Relaxed);
        make_keyspaces(&**self.client.pd(), self.keyspaces).await
    }

    /// Ends the restore with the backup's value of `meta_key::bootstrap`, which the caller must not write itself.
    pub async fn finish(self, version: Option<Bytes>) -> Result<(), BackupError> {
        let mut txn = optimistic(self.client).await?;
        // A SQL node that looked for the mark just before it was written replaces it with its own version.
        if self.is_marked.load(Ordering::Relaxed)
            && unfinished(self.client, txn.start_ts()).await? != Some(self.at)
        {
            return Err(BackupError::NotEmptyCluster);
        }
        match version {
            Some(version) => txn.put(meta_key::bootstrap(), Bytes::copy_from_slice(&version))?,
            None => txn.delete(meta_key::bootstrap())?,
        }
        txn.delete(source_identity_key())?;
        txn.commit().await?;
        Ok(())
    }

    /// Fails unless the cluster is empty or, with `resume`, has the mark of this restore. Returns whether it has.
    async fn check_contents(&self, now: StartTs, resume: bool) -> Result<bool, BackupError> {
        let client = self.client;
        if let Some(begun) = unfinished(client, now).await? {
            let stored = client.snapshot(now).get(&source_identity_key()).await?;
            // Release 0.1.1 stored no identity.
            let is_same = begun == self.at && (stored.is_none() || stored == self.identity);
            return if resume && is_same { Ok(true) } else { Err(BackupError::Unfinished { at: begun }) };
        }
        for &space in Space::of(client) {
            for range in owned_ranges(client) {
                if Reader::new(client, space, now).pages(range).next().await?.is_some() {
                    return Err(BackupError::NotEmptyCluster);
                }
            }
        }
        Ok(false)
    }
}

/// Identifies a source by the checksums or unique names of its parts, which a move or a copy keeps. This is a stored
/// format.
pub fn source_identity<'p>(parts: impl Iterator<Item = &'p str>) -> Bytes {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update(part.as_bytes());
        hash.update(b"\n");
    }
    hex::encode(hash.finalize()).into()
}

/// Holds the [`source_identity`] of an unfinished restore. It must not be restored from a backup, which can have it if
/// release 0.1.1 finished a restore that a later one began.
pub fn source_identity_key() -> Key {
    // It sorts right after the mark, so that the two share a region.
    meta_key::string_key(b"BootstrapSource")
}

/// The timestamp of the backup whose restore has begun and not ended.
pub(crate) async fn unfinished(client: &TxnClient, now: StartTs) -> Result<Option<TimeStamp>, TxnError> {
    let version = client.snapshot(now).get(&meta_key::bootstrap()).await?;
    let begun = version.as_deref().and_then(|version| version.strip_prefix(b"-"));
    let digits = begun.map(|digits| std::str::from_utf8(digits).unwrap_or_default());
    Ok(digits.map(|digits| TimeStamp::new(digits.parse().unwrap_or_default())))
}

/// Returns a current timestamp that is later than `at`.
async fn timestamp_after(client: &TxnClient, at: TimeStamp) -> Result<StartTs, BackupError> {
    let mut now = client.current_timestamp().await?;
    let lead = Duration::from_millis(at.physical_ms().saturating_sub(now.physical_ms()) + 1);
    if now <= at && lead <= CLOCK_WAIT_MAX {
        tokio::time::sleep(lead + CLOCK_STEP).await;
        now = client.current_timestamp().await?;
    }
    if now <= at {
        return Err(BackupError::ClockBehind { now, at });
    }
    Ok(StartTs(now))
}

/// Whether those that are there have the ids of the backup.
async fn check_keyspaces(pd: &dyn PdService, wanted: &[KeyspaceEntry]) -> Result<(), BackupError> {
    // A backup of format 1 names none.
    for known in pd.keyspaces().await?.into_iter().filter(|_| !wanted.is_empty()) {
        match wanted.iter().find(|wanted| wanted.name == known.name || wanted.id == known.id) {
            Some(wanted) if wanted.id == known.id && wanted.name == known.name => {}
            Some(wanted) => {
                let (name, id) = (wanted.name.clone(), wanted.id);
                return Err(BackupError::Keyspace { name, id, found: known.id });
            }
            None => return Err(BackupError::NotEmptyCluster),
        }
    }
    Ok(())
}

/// Makes them in the order of their ids, which is that in which ids are given out.
async fn make_keyspaces(pd: &dyn PdService, wanted: &[KeyspaceEntry]) -> Result<(), BackupError> {
    for KeyspaceEntry { id, name } in wanted {
        let made = pd.create_keyspace(name).await?;
        if made.id != *id {
            return Err(BackupError::Keyspace { name: name.clone(), id: *id, found: made.id });
        }
    }
    Ok(())
}

/// Fails if keys of a file could overwrite those of another application on TiKV.
fn check_keys<'k>(
    client: &TxnClient,
    source: &BackupSource,
    file: &FileEntry,
    mut keys: impl Iterator<Item = &'k [u8]>,
) -> Result<(), BackupError> {
    let checked = match file.space {
        Space::Transactions => keys.try_for_each(|key| check_restored_key(client, key)),
        _ => Feature::KeyValueRestore.require(client),
    };
    checked.map_err(|error| BackupError::Io {
        path: source.folder.join(&file.name),
        source: std::io::Error::new(std::io::ErrorKind::Unsupported, error),
    })
}

/// Writes all pairs of a file but the version of the system tables, which it returns if it finds it.
async fn write_file(
    client: &TxnClient,
    source: &BackupSource,
    entry: &FileEntry,
    note: &(impl Fn(u64, u64, usize) + Sync),
) -> Result<Option<Bytes>, BackupError> {
    let raw = entry.space.raw_client(client);
    let path = source.folder.join(&entry.name);
    let (mut blocks, mut version) = (source.blocks(entry).await?, None);
    loop {
        let Some(mut pairs) = blocks.next().await? else { return Ok(version) };
        let bytes = pairs.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        let count = pairs.len() as u64;
        check_keys(client, source, entry, pairs.iter().map(|(key, _)| &key[..]))?;
        match &raw {
            Some(raw) => write_raw(client, raw, &path, &pairs).await?,
            None => {
                let version_key = meta_key::bootstrap();
                if let Some(index) = pairs.iter().position(|(key, _)| key[..] == *version_key.as_bytes()) {
                    version = Some(pairs.remove(index).1);
                }
                let identity_key = source_identity_key();
                pairs.retain(|(key, _)| key[..] != *identity_key.as_bytes());
                write(client, pairs).await?;
            }
        }
        note(count, bytes, 0);
    }
}

/// A block of pairs is one transaction. To write it twice changes nothing.
async fn write(client: &TxnClient, pairs: Vec<Pair>) -> Result<(), BackupError> {
    if pairs.is_empty() {
        return Ok(());
    }
    let mut txn = optimistic(client).await?;
    for (key, value) in pairs {
        txn.put(Key::new(Vec::from(key)), Bytes::copy_from_slice(&value))?;
    }
    txn.commit().await?;
    Ok(())
}

/// Raw keys get what is left of their time to live.
async fn write_raw(
    client: &TxnClient,
    raw: &RawClient,
    path: &Path,
    pairs: &[Pair],
) -> Result<(), BackupError> {
    let now = client.current_timestamp().await?.physical_ms() / 1000;
    let mut entries = Vec::with_capacity(pairs.len());
    for pair in pairs {
        let damaged = || BackupError::damaged(path, "a raw key has no expiry");
        let entry = to_entry(pair).ok_or_else(damaged)?;
        let ttl = match entry.expires_at {
            None => Ttl::Forever,
            Some(expires_at) if expires_at > now => {
                Ttl::Left(std::time::Duration::from_secs(expires_at - now))
            }
            Some(_) => continue,
        };
        entries.push((entry.key, entry.value, ttl));
    }
    Ok(raw.batch_put_with_ttls(entries).await?)
}

async fn optimistic(client: &TxnClient) -> Result<Transaction, BackupError> {
    Ok(client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?)
}
