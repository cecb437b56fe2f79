//! Encrypts the payloads of a log. The log's framing and checksums cover the encrypted bytes, so they detect torn and
//! damaged records without a key.

use std::borrow::Cow;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::keyring::{Keyring, RECORD_OVERHEAD};
use super::{keyring, missing_keyring, refused};

/// Added to the format number of an encrypted log, so that earlier releases refuse it as newer.
const ENCRYPTED_FORMAT: u32 = 256;

/// The keys of a log, if its directory is encrypted. Otherwise it leaves payloads unchanged, as it does empty ones.
#[derive(Debug, Clone, Default)]
pub struct LogCipher(Option<Arc<Keyring>>);

impl LogCipher {
    /// Fails if the directory is encrypted but not unlocked.
    pub fn of(directory: &Path) -> io::Result<Self> {
        keyring(directory).map(Self)
    }

    /// The number of bytes by which a payload grows.
    pub fn overhead(&self) -> usize {
        if self.0.is_some() { RECORD_OVERHEAD } else { 0 }
    }

    /// The bytes to store for a payload.
    pub fn seal<'p>(&self, payload: &'p [u8]) -> io::Result<Cow<'p, [u8]>> {
        match &self.0 {
            Some(keyring) if !payload.is_empty() => keyring.seal(payload).map(Cow::Owned),
            _ => Ok(Cow::Borrowed(payload)),
        }
    }

    /// The payload of a record whose checksum the caller has verified.
    pub fn unseal<'p>(&self, stored: &'p [u8]) -> io::Result<Cow<'p, [u8]>> {
        match &self.0 {
            Some(keyring) if !stored.is_empty() => keyring.unseal(stored).map(Cow::Owned),
            _ => Ok(Cow::Borrowed(stored)),
        }
    }

    /// The number to store in the header of a log of this format.
    pub fn encode_format(&self, format: u32) -> u32 {
        if self.0.is_some() { format + ENCRYPTED_FORMAT } else { format }
    }

    /// The inverse of [`Self::encode_format`]. Fails unless the log and its directory are both encrypted, or neither.
    pub fn decode_format(&self, log: &Path, stored: u32) -> io::Result<u32> {
        match (stored / ENCRYPTED_FORMAT, &self.0) {
            (0, Some(_)) => Err(refused(format!("{} is not encrypted, but its directory is", log.display()))),
            (1, None) => Err(missing_keyring(log)),
            (1, Some(_)) => Ok(stored - ENCRYPTED_FORMAT),
            _ => Ok(stored),
        }
    }
}
