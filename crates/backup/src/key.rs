//! The key of an encrypted backup, and the rule that decides whether a backup needs one.

use std::io;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use tidewater_disk::internal::encryption::{self, MasterKey};
use tidewater_proto::internal::is_store_encrypted;
use tidewater_proto::pdpb::GetAllStoresRequest;
use tidewater_proto::{PdError, PdService};

/// Whether and how a new backup is encrypted.
#[derive(Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackupEncryption {
    /// With the master key of this process. Without one, the backup of an encrypted database is refused.
    #[default]
    Automatic,
    /// Not at all. The backup of an encrypted database then omits stored credentials.
    Plaintext,
    /// With this key.
    Key(BackupKey),
}

/// A random key for AES-256-GCM, and its stored form, which a master key protects.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupKey {
    secret: [u8; 32],
    pub(crate) wrapped: Vec<u8>,
}

impl BackupKey {
    /// Reads the source of the master key, which can take long.
    pub fn generate(master: &MasterKey) -> io::Result<Self> {
        let secret = random();
        Ok(Self { secret, wrapped: master.seal(&secret)? })
    }

    pub(crate) fn recover(master: &MasterKey, wrapped: Vec<u8>) -> io::Result<Self> {
        let secret = master.unseal(&wrapped)?.try_into().map_err(|_| io::ErrorKind::InvalidData)?;
        Ok(Self { secret, wrapped })
    }

    /// Encrypts a part of the named file, and appends the tag and the nonce.
    pub(crate) fn seal(&self, file: &str, bytes: &mut Vec<u8>) {
        let nonce = random::<NONCE_LEN>();
        self.cipher()
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(file), bytes)
            .expect("a block is far below the limit of 64 GiB");
        bytes.extend(nonce);
    }

    /// Returns `None` if the bytes were changed, or belong to another file or backup.
    pub(crate) fn open<'a>(&self, file: &str, bytes: &'a mut [u8]) -> Option<&'a [u8]> {
        let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
        Some(
            self.cipher()
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(file), sealed)
                .ok()?,
        )
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.secret).expect("the key has 256 bits"))
    }
}

/// Whether this process or any store encrypts its files, so that a backup in plain text must be requested explicitly.
pub async fn uses_encryption(pd: &dyn PdService) -> Result<bool, PdError> {
    if encryption::is_active() {
        return Ok(true);
    }
    let request = GetAllStoresRequest { exclude_tombstone_stores: true, ..Default::default() };
    Ok(pd.get_all_stores(request).await?.stores.iter().any(is_store_encrypted))
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random numbers");
    bytes
}
