//! The key of an archive that the server's master key protects.
//!
//! The archive has one random key. It is stored once for each master key that was current during a write, in the object
//! `archive.json.key-FINGERPRINT`. Any of those master keys opens the whole archive.

use std::io;

use tidewater_disk::internal::encryption::{self, MasterKey};
use tokio::task::spawn_blocking;

use crate::storage::{HEADER, Storage};

pub(crate) type ArchiveKey = [u8; 32];

fn object(fingerprint: impl std::fmt::Display) -> String {
    format!("{HEADER}.key-{fingerprint}")
}

/// Returns the key wrapped by the first key of the source.
pub(crate) async fn wrap(master: MasterKey, key: ArchiveKey) -> io::Result<Vec<u8>> {
    spawn_blocking(move || master.seal(&key)).await?
}

/// Recovers the key with any key of the source. `first` is the copy in the header, which the error refers to.
pub(crate) async fn recover(
    storage: &dyn Storage,
    master: MasterKey,
    first: Vec<u8>,
) -> io::Result<ArchiveKey> {
    let (source, mut wrapped) = (master.clone(), first);
    for fingerprint in spawn_blocking(move || source.fingerprints()).await?? {
        if let Some(copy) = storage.get(&object(fingerprint)).await? {
            wrapped = copy;
            break;
        }
    }
    let key = spawn_blocking(move || master.unseal(&wrapped)).await??;
    key.try_into().map_err(|_| io::ErrorKind::InvalidData.into())
}

/// Makes sure that the current master key of this process opens the archive.
pub(crate) async fn share(storage: &dyn Storage, key: ArchiveKey) -> io::Result<()> {
    let Some(master) = encryption::key_source() else { return Ok(()) };
    // Log backup comes here every few seconds, and the source can be a command that calls a remote service.
    if let Some(keyring) = encryption::process_keyring()
        && let Some(status) = encryption::status(keyring.directory())?
        && storage.get(&object(status.master_key)).await?.is_some()
    {
        return Ok(());
    }
    let wrapped = wrap(master, key).await?;
    // A wrapped key begins with the fingerprint.
    let name = object(hex::encode(&wrapped[..8]));
    if storage.get(&name).await?.is_none()
        && let Err(error) = storage.create(&name, wrapped).await
        // Another writer may have been faster.
        && storage.get(&name).await?.is_none()
    {
        return Err(error);
    }
    Ok(())
}
