//! Out of a cluster into a directory.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use tidewater_codec::{Key, StartTs};
use tidewater_disk::internal::encryption::key_source;
use tidewater_proto::{PdError, PdService};
use tidewater_txn::TxnClient;
use tidewater_txn::internal::is_tikv;
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    BackupError, FileEntry, KeyspaceEntry, Manifest, Progress,
    credentials::without_credentials,
    file::FileWriter,
    key::{BackupEncryption, BackupKey, uses_encryption},
    protection::holding_gc,
    restore::unfinished,
    space::{Reader, Space},
};

/// How often the placement driver is asked for the keyspaces before a complete copy is given up.
const KEYSPACE_ATTEMPTS_MAX: usize = 60;
const KEYSPACE_PAUSE: Duration = Duration::from_secs(1);

/// What to back up, and where to.
#[derive(Debug, Clone)]
pub struct BackupOptions {
    /// A new or empty directory.
    pub folder: PathBuf,
    /// As of when; `None` is now.
    pub at: Option<StartTs>,
    /// Files get this large, about, in bytes of keys and values.
    pub file_bytes: u64,
    /// How many pieces of the key space are read at the same time.
    pub parallelism: usize,
}

impl BackupOptions {
    /// Everything as of now.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into(), at: None, file_bytes: 64 << 20, parallelism: 4 }
    }
}

/// Writes everything that a cluster holds into a directory: transactional keys as of one timestamp, raw keys, which
/// have no versions, as they are when they are read, and the names of the keyspaces.
///
/// The backup is encrypted if this process has a master key. Without one, that of an encrypted cluster is refused.
///
/// # Errors
/// See [`BackupError`]. What was written stays behind, and is no backup: it has no manifest.
pub async fn backup(
    client: &TxnClient,
    pd: &dyn PdService,
    options: &BackupOptions,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<Manifest, BackupError> {
    backup_with(client, pd, options, BackupEncryption::Automatic, progress).await
}

/// How the pairs of a backup are stored.
#[derive(Default)]
struct Encoding {
    key: Option<BackupKey>,
    omits_credentials: bool,
}

impl Encoding {
    async fn choose(
        pd: &dyn PdService,
        folder: &Path,
        wanted: BackupEncryption,
    ) -> Result<Self, BackupError> {
        let key = match (wanted, key_source()) {
            (BackupEncryption::Key(key), _) => key,
            (BackupEncryption::Plaintext, _) => {
                return Ok(Self { key: None, omits_credentials: uses_encryption(pd).await? });
            }
            (BackupEncryption::Automatic, Some(master)) => {
                let generated = spawn_blocking(move || BackupKey::generate(&master)).await;
                generated.map_err(|_| BackupError::Stopped)?.map_err(BackupError::io(folder))?
            }
            (BackupEncryption::Automatic, None) => {
                let reason = "the database is encrypted; give the backup a key with --encryption-key-file or \
                              --encryption-key-command, or use --plaintext";
                let is_refused = uses_encryption(pd).await?;
                return if is_refused {
                    Err(BackupError::refused(folder, reason))
                } else {
                    Ok(Self::default())
                };
            }
        };
        Ok(Self { key: Some(key), omits_credentials: false })
    }
}

/// Like [`backup`], with a choice of encryption.
pub async fn backup_with(
    client: &TxnClient,
    pd: &dyn PdService,
    options: &BackupOptions,
    encryption: BackupEncryption,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<Manifest, BackupError> {
    let now = client.current_timestamp().await?;
    let encoding = &Encoding::choose(pd, &options.folder, encryption).await?;
    make_folder(&options.folder)?;
    let at = options.at.unwrap_or(StartTs(now));
    // What is read in the future is not complete, and everybody would commit above it.
    if at.0 > now || at.0.is_zero() {
        return Err(BackupError::NoSuchTime { at: at.0, now });
    }
    let checked_copy = async {
        match unfinished(client, at).await? {
            Some(begun) => Err(BackupError::Unfinished { at: begun }),
            None => copy(client, at, options, encoding, progress).await,
        }
    };
    let files = holding_gc(pd, at, "", checked_copy).await??;
    // After the keys: whoever wrote one had its keyspace before.
    let keyspaces = if is_tikv(client) { Vec::new() } else { keyspaces(pd).await? };
    let mut manifest = Manifest::new(at.into_inner(), keyspaces, files);
    manifest.store(&options.folder, encoding.key.as_ref())?;
    Ok(manifest)
}

pub(crate) fn make_folder(folder: &Path) -> Result<(), BackupError> {
    tidewater_disk::create_private_directory(folder).map_err(BackupError::io(folder))?;
    let mut content = std::fs::read_dir(folder).map_err(BackupError::io(folder))?;
    match content.next() {
        None => {
            tidewater_disk::restrict_directory(folder);
            Ok(())
        }
        Some(_) => Err(BackupError::NotEmptyFolder(folder.to_owned())),
    }
}

async fn keyspaces(pd: &dyn PdService) -> Result<Vec<KeyspaceEntry>, PdError> {
    for _ in 1..KEYSPACE_ATTEMPTS_MAX {
        match pd.keyspaces().await {
            Ok(known) => return Ok(known.into_iter().map(KeyspaceEntry::from).collect()),
            Err(error) => tracing::warn!(%error, "failed to list keyspaces; retrying"),
        }
        sleep(KEYSPACE_PAUSE).await;
    }
    Ok(pd.keyspaces().await?.into_iter().map(KeyspaceEntry::from).collect())
}

async fn copy(
    client: &TxnClient,
    at: StartTs,
    options: &BackupOptions,
    encoding: &Encoding,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<Vec<FileEntry>, BackupError> {
    let mut pieces = Vec::new();
    for &space in Space::of(client) {
        let reader = Arc::new(Reader::new(client, space, at));
        let ranges = reader.ranges().await?;
        // Neighbors go into one file, however small they are.
        let together = ranges.len().div_ceil(options.parallelism.max(1) * 8).max(1);
        pieces.extend(ranges.chunks(together).map(|ranges| (space, reader.clone(), ranges.to_vec())));
    }
    let total = pieces.len();
    let names = Arc::new(AtomicUsize::new(1));
    let state = std::sync::Mutex::new(Progress { total, ..Progress::default() });
    let note = |pairs: u64, bytes: u64, done: usize| {
        // Nobody panics while holding it.
        let mut state = state.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        (state.pairs, state.bytes, state.done) =
            (state.pairs + pairs, state.bytes + bytes, state.done + done);
        progress(*state);
    };
    let copied = stream::iter(pieces).map(|(space, reader, ranges)| {
        let (note, names) = (&note, names.clone());
        async move {
            let mut piece = Piece { options, encoding, space, names, writer: None, files: Vec::new() };
            for range in ranges {
                piece.copy_range(&reader, range, note).await?;
            }
            piece.end_file().await?;
            note(0, 0, 1);
            Ok::<_, BackupError>(piece.files)
        }
    });
    let files: Vec<Vec<FileEntry>> =
        copied.buffer_unordered(options.parallelism.max(1)).try_collect().await?;
    Ok(files.into_iter().flatten().collect())
}

/// A part of a space on its way into files.
struct Piece<'o> {
    options: &'o BackupOptions,
    encoding: &'o Encoding,
    space: Space,
    names: Arc<AtomicUsize>,
    writer: Option<FileWriter>,
    files: Vec<FileEntry>,
}

impl Piece<'_> {
    async fn copy_range(
        &mut self,
        reader: &Reader,
        range: Range<Key>,
        note: &(impl Fn(u64, u64, usize) + Sync),
    ) -> Result<(), BackupError> {
        let mut pages = reader.pages(range);
        while let Some(mut pairs) = pages.next().await? {
            if self.encoding.omits_credentials && self.space == Space::Transactions {
                for (key, value) in &mut pairs {
                    if let Some(harmless) = without_credentials(key, value) {
                        *value = harmless.into();
                    }
                }
            }
            let bytes = pairs.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
            let count = pairs.len() as u64;
            let (folder, space, writer) = (self.options.folder.clone(), self.space, self.writer.take());
            let (names, key) = (self.names.clone(), self.encoding.key.clone());
            let write = move || {
                let mut writer = match writer {
                    Some(writer) => writer,
                    None => {
                        let number = names.fetch_add(1, Ordering::Relaxed);
                        FileWriter::create(&folder, format!("{number:06}.pairs"), space, key)?
                    }
                };
                writer.add(&pairs)?;
                Ok::<_, BackupError>(writer)
            };
            let writer = spawn_blocking(write).await.map_err(|_| BackupError::Stopped)??;
            let is_full = writer.bytes() >= self.options.file_bytes;
            self.writer = Some(writer);
            if is_full {
                self.end_file().await?;
            }
            note(count, bytes, 0);
        }
        Ok(())
    }

    async fn end_file(&mut self) -> Result<(), BackupError> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        let finished = spawn_blocking(move || writer.finish()).await.map_err(|_| BackupError::Stopped)??;
        self.files.extend(finished);
        Ok(())
    }
}
