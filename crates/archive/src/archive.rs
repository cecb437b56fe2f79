//! The objects of an archive: its header, manifests and data.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use tidewater_backup::internal::uses_encryption;
use tidewater_backup::{BackupError, KeyspaceEntry};
use tidewater_codec::Key;
use tidewater_disk::internal::encryption::key_source;
use tidewater_txn::{TxnClient, TxnError};
use tokio::task::spawn_blocking;

use crate::chain::{Chain, Kind, Segment};
use crate::error::{ArchiveError, Result, invalid};
use crate::keys::{self, ArchiveKey};
use crate::location::Location;
use crate::ranges::Ranges;
use crate::scope::Scope;
use crate::seal::{Seal, random, random_id};
use crate::storage::{self, HEADER, Patience, Storage};
use crate::transfer::Transfer;

const MANIFEST_SUFFIX: &str = "manifest";
/// An empty object that is named after the oldest full backup that a running `PURGE` keeps.
const PURGE_SUFFIX: &str = ".purge";
const FORMAT: u32 = 1;
/// The format of an archive with a random key, which master keys protect.
const WRAPPED_KEY_FORMAT: u32 = 2;

/// Whether a directory holds an archive.
pub fn is_archive(directory: &std::path::Path) -> bool {
    directory.join(HEADER).exists()
}

/// The only object in plain text.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Header {
    format: u32,
    id: String,
    is_encrypted: bool,
    /// The sealed [`Origin`] in hexadecimal, which also tests the key.
    origin: String,
    /// The archive's key in hexadecimal, wrapped by the master key that was current at its creation.
    #[serde(skip_serializing_if = "String::is_empty")]
    wrapped_key: String,
}

/// What all segments of an archive are backups of.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub cluster_id: u64,
    /// The databases in the keyspaces of one cluster are unrelated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace_id: Option<u32>,
    pub scope: Scope,
}

impl Origin {
    pub(crate) async fn of(client: &TxnClient, scope: Scope) -> Result<Self> {
        let keyspace_id = client.config().keyspace.map(|keyspace| keyspace.id());
        Ok(Self { cluster_id: client.cluster_id().await?, keyspace_id, scope })
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub objects: Vec<DataObject>,
    /// The ranges that the segment contains completely. Earlier segments do not count in them.
    pub replaced: Ranges,
    pub keyspaces: Vec<KeyspaceEntry>,
}

/// A sequence of `codec::feed::Change` records.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DataObject {
    pub name: String,
    pub first_key: Key,
    pub last_key: Key,
}

/// The names of all objects of an archive.
pub(crate) struct Listing(BTreeSet<String>);

impl Listing {
    pub(crate) fn chain(&self) -> Chain {
        let objects = self.0.iter().filter_map(|name| Segment::of_object(name));
        let mut segments: Vec<_> =
            objects.filter(|(_, suffix)| *suffix == MANIFEST_SUFFIX).map(|(it, _)| it).collect();
        segments.sort_unstable();
        Chain(segments)
    }

    /// Returns the segments that no announced `PURGE` deletes.
    fn lasting_chain(&self) -> Chain {
        let notices = self.0.iter().filter(|name| name.ends_with(PURGE_SUFFIX));
        let oldest = notices.filter_map(|name| Segment::of_object(name)).map(|(base, _)| base.until).max();
        let mut chain = self.chain();
        chain.0.retain(|segment| segment.until >= oldest.unwrap_or(0));
        chain
    }
}

/// Returns a new name for the object that announces a `PURGE` up to `base`.
///
/// A `PURGE` writes it before its last listing, and a backup lists after its commit, so one of them sees the other.
pub(crate) fn purge_notice(base: Segment) -> String {
    base.object(&format!("{}{PURGE_SUFFIX}", random_id()))
}

pub(crate) struct Archive {
    pub origin: Origin,
    /// The key, if master keys protect it.
    pub key: Option<ArchiveKey>,
    /// The archive is less protected than the database.
    pub omits_credentials: bool,
    location: Location,
    storage: Box<dyn Storage>,
    seal: Arc<Seal>,
}

impl Archive {
    pub(crate) async fn open(location: &Location) -> Result<Self> {
        Self::open_with(location, Patience::Long).await
    }

    pub(crate) async fn open_with(location: &Location, patience: Patience) -> Result<Self> {
        let storage = storage::open(&location.place, patience).await.map_err(failure(location))?;
        Self::open_in(location, storage).await
    }

    async fn open_in(location: &Location, storage: Box<dyn Storage>) -> Result<Self> {
        let header = storage.get(HEADER).await.map_err(failure(location))?;
        let header = header.ok_or_else(|| invalid(format!("{location} holds no backup archive")))?;
        let header: Header =
            serde_json::from_slice(&header).map_err(|_| damaged(HEADER, "is not valid JSON"))?;
        if header.format > WRAPPED_KEY_FORMAT {
            return Err(
                BackupError::NewerFormat { found: header.format, supported: WRAPPED_KEY_FORMAT }.into()
            );
        }
        let needs_key = || invalid(format!("{location} is encrypted; specify its key file"));
        let key = match (header.is_encrypted, &location.key_file) {
            (true, _) if location.is_plaintext => {
                return Err(invalid(format!("{location} is encrypted; omit ENCRYPTION_METHOD")));
            }
            (true, _) if location.archive_key.is_some() => location.archive_key,
            (true, _) if header.format == WRAPPED_KEY_FORMAT => {
                let wrapped =
                    hex::decode(&header.wrapped_key).map_err(|_| damaged(HEADER, "has an invalid key"))?;
                let master = location.master_key().ok_or_else(needs_key)?;
                Some(keys::recover(&*storage, master, wrapped).await.map_err(failure(location))?)
            }
            (true, None) => return Err(needs_key()),
            (false, Some(_)) => {
                return Err(invalid(format!("{location} is not encrypted; omit the key file")));
            }
            _ => None,
        };
        let seal = Arc::new(seal(&header.id, key.as_ref(), location)?);
        let origin = match hex::decode(&header.origin).ok().and_then(|sealed| seal.open(HEADER, sealed)) {
            Some(origin) => serde_json::from_slice(&origin)?,
            None if header.is_encrypted => return Err(invalid(format!("the key does not open {location}"))),
            None => return Err(damaged(HEADER, "has a wrong checksum")),
        };
        Ok(Self { origin, key, omits_credentials: false, location: location.clone(), storage, seal })
    }

    /// Opens an archive of this origin for writing, or creates it in an empty location.
    pub(crate) async fn open_or_create(
        client: &TxnClient,
        location: &Location,
        origin: &Origin,
    ) -> Result<Self> {
        let storage = storage::open(&location.place, Patience::Long).await.map_err(failure(location))?;
        if storage.get(HEADER).await.map_err(failure(location))?.is_none() {
            let names = storage.list().await.map_err(failure(location))?;
            if names.iter().any(|name| !name.starts_with(HEADER) && name != "lost+found") {
                return Err(invalid(format!("{location} is neither empty nor a backup archive")));
            }
            let (mut header, mut key) =
                (Header { format: FORMAT, id: random_id(), ..Header::default() }, None);
            if location.key_file.is_none() && !location.is_plaintext {
                if let Some(master) = key_source() {
                    let wrapped =
                        keys::wrap(master, *key.insert(random())).await.map_err(failure(location))?;
                    (header.format, header.wrapped_key) = (WRAPPED_KEY_FORMAT, hex::encode(wrapped));
                } else {
                    check_plain_text(client, location).await?;
                }
            }
            let seal = seal(&header.id, key.as_ref(), location)?;
            header.is_encrypted = seal.is_encrypted();
            header.origin = hex::encode(seal.close(HEADER, &serde_json::to_vec(origin)?)?);
            storage.create(HEADER, serde_json::to_vec_pretty(&header)?).await.map_err(failure(location))?;
        }
        Self::open_in(location, storage).await?.for_writing(client, origin).await
    }

    /// Checks that backups of this origin may be added, and that the current master key will open them.
    pub(crate) async fn for_writing(mut self, client: &TxnClient, origin: &Origin) -> Result<Self> {
        self.check_origin(origin)?;
        if let Some(key) = self.key {
            keys::share(&*self.storage, key).await.map_err(failure(&self.location))?;
        } else if !self.seal.is_encrypted() {
            self.omits_credentials = check_plain_text(client, &self.location).await?;
        }
        Ok(self)
    }

    fn check_origin(&self, origin: &Origin) -> Result<()> {
        let other =
            if (self.origin.cluster_id, self.origin.keyspace_id) == (origin.cluster_id, origin.keyspace_id) {
                "other databases or tables"
            } else {
                "another cluster or keyspace"
            };
        if self.origin == *origin {
            Ok(())
        } else {
            Err(invalid(format!("{} holds backups of {other}", self.location)))
        }
    }

    pub(crate) async fn list(&self) -> Result<Listing> {
        Ok(Listing(self.storage.list().await.map_err(failure(&self.location))?.into_iter().collect()))
    }

    pub(crate) async fn chain(&self) -> Result<Chain> {
        Ok(self.list().await?.chain())
    }

    pub(crate) async fn manifest(&self, segment: Segment) -> Result<Manifest> {
        Ok(serde_json::from_slice(&self.read(segment.object(MANIFEST_SUFFIX)).await?)?)
    }

    /// Makes a segment a part of the archive.
    pub(crate) async fn commit(&self, segment: Segment, manifest: &Manifest) -> Result<()> {
        self.write(segment.object(MANIFEST_SUFFIX), serde_json::to_vec(manifest)?).await
    }

    /// Commits a full or incremental backup, unless a concurrent `PURGE` has deleted something that it needs.
    pub(crate) async fn commit_checked(&self, segment: Segment, manifest: &Manifest) -> Result<()> {
        // The first check keeps a ruined backup from ever being listed. The second covers a PURGE since the first.
        self.check_restorable(segment, manifest).await?;
        self.commit(segment, manifest).await?;
        let mut checked = self.check_restorable(segment, manifest).await;
        if checked.is_ok() && segment.kind != Kind::Full {
            // A listing is not atomic. It can show the base, yet miss the notice of the PURGE that then deleted it.
            checked = self.check_restorable(segment, manifest).await;
        }
        let Err(error) = checked else { return Ok(()) };
        let name = segment.object(MANIFEST_SUFFIX);
        let withdrawn = async {
            self.delete(&name).await?;
            self.sync_deletes().await
        };
        match withdrawn.await {
            Ok(()) => Err(error),
            Err(cause) => Err(invalid(format!("{error}; failed to delete {name}: {cause}"))),
        }
    }

    async fn check_restorable(&self, segment: Segment, manifest: &Manifest) -> Result<()> {
        let listing = self.list().await?;
        let lost = if manifest.objects.iter().any(|object| !listing.0.contains(&object.name)) {
            "a part of this backup"
        } else if segment.kind != Kind::Full && listing.chain().path_to(segment.after).is_err() {
            "the base of this backup"
        } else if segment.kind != Kind::Full && listing.lasting_chain().path_to(segment.after).is_err() {
            return Err(invalid(
                "a running or interrupted PURGE deletes the base of this backup; take a full backup",
            ));
        } else {
            return Ok(());
        };
        Err(invalid(format!("{lost} was deleted while it ran, for example by PURGE; repeat the backup")))
    }

    pub(crate) async fn read(&self, name: String) -> Result<Vec<u8>> {
        let stored = self.storage.get(&name).await.map_err(failure(&self.location))?;
        let (stored, seal) = (stored.ok_or_else(|| damaged(&name, "is missing"))?, Arc::clone(&self.seal));
        spawn_blocking(move || seal.open(&name, stored).ok_or_else(|| damaged(&name, "has a wrong checksum")))
            .await?
    }

    pub(crate) async fn write(&self, name: String, content: Vec<u8>) -> Result<()> {
        let (seal, label) = (Arc::clone(&self.seal), name.clone());
        let stored = spawn_blocking(move || seal.close(&label, &content)).await??;
        self.storage.create(&name, stored).await.map_err(failure(&self.location))
    }

    /// Writes an object that [`purge_notice`] has named.
    pub(crate) async fn announce_purge(&self, notice: &str) -> Result<()> {
        self.storage.create(notice, Vec::new()).await.map_err(failure(&self.location))
    }

    /// Deletes the listed segments that end before `base`, and the objects of unfinished backups among them.
    pub(crate) async fn delete_before(&self, listing: &Listing, base: Segment) -> Result<()> {
        let (mut manifests, mut data, mut unfinished) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for name in &listing.0 {
            let Some((segment, _)) = Segment::of_object(name).filter(|(it, _)| it.until < base.until) else {
                continue;
            };
            let manifest = segment.object(MANIFEST_SUFFIX);
            if *name == manifest {
                manifests.insert(manifest);
                continue;
            }
            data.insert(name.clone());
            if !listing.0.contains(&manifest) {
                unfinished.insert(manifest);
            }
        }
        // Manifests go first, so that an interruption leaves no segment without its data. An unfinished backup may
        // commit while its objects are deleted, so its manifest goes last. If it commits later, it notices the loss.
        for names in [manifests, data, unfinished] {
            let deletes: Vec<_> = names.iter().map(|name| self.delete(name).boxed()).collect();
            Transfer::of_small_requests().run_all(deletes).await?;
            self.sync_deletes().await?;
        }
        Ok(())
    }

    async fn sync_deletes(&self) -> Result<()> {
        self.storage.sync_deletes().await.map_err(failure(&self.location))
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        self.storage.delete(name).await.map_err(failure(&self.location))
    }
}

fn seal(archive_id: &str, key: Option<&ArchiveKey>, location: &Location) -> Result<Seal> {
    match key {
        Some(key) => Ok(Seal::with_key(archive_id, key)),
        None => Seal::new(archive_id, location.key_file.as_deref()),
    }
}

/// Fails unless the database may be written to an unencrypted archive. Returns whether the database is encrypted.
async fn check_plain_text(client: &TxnClient, location: &Location) -> Result<bool> {
    let is_encrypted = uses_encryption(&**client.pd()).await.map_err(TxnError::Pd)?;
    if is_encrypted && !location.is_plaintext {
        return Err(invalid(format!(
            "the database is encrypted, but {location} would not be; use a new location and a key, or \
             ENCRYPTION_METHOD = 'plaintext'"
        )));
    }
    Ok(is_encrypted)
}

fn failure(location: &Location) -> impl FnOnce(std::io::Error) -> ArchiveError + '_ {
    move |source| ArchiveError::Storage { location: location.to_string(), source }
}

fn damaged(object: &str, problem: &'static str) -> ArchiveError {
    ArchiveError::Damaged { object: object.to_owned(), problem }
}
