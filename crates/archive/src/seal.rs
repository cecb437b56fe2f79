//! The stored form of an object: an LZ4 block followed by its SHA-256, or encrypted with AES-256-GCM and followed by
//! the tag and a random nonce. Both forms also cover the archive's ID and the object's name.

use std::io::Read;
use std::path::Path;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{Context, Digest, SHA256, SHA256_OUTPUT_LEN};
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::{Result, invalid};
use crate::keys::ArchiveKey;

pub(crate) const OBJECT_BYTES_MAX: usize = 2 << 30;

pub(crate) struct Seal {
    archive_id: String,
    key: Option<LessSafeKey>,
}

impl Seal {
    pub(crate) fn new(archive_id: &str, key_file: Option<&Path>) -> Result<Self> {
        Ok(Self { archive_id: archive_id.to_owned(), key: key_file.map(read_key).transpose()? })
    }

    pub(crate) fn with_key(archive_id: &str, key: &ArchiveKey) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, key).expect("the key has 256 bits");
        Self { archive_id: archive_id.to_owned(), key: Some(LessSafeKey::new(key)) }
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    pub(crate) fn close(&self, name: &str, content: &[u8]) -> Result<Vec<u8>> {
        let too_large = || invalid("the versions of one key exceed 1 GiB; take a full backup");
        if content.len() > OBJECT_BYTES_MAX / 2 {
            return Err(too_large());
        }
        let mut stored = lz4_flex::compress_prepend_size(content);
        if let Some(key) = &self.key {
            let nonce = random::<NONCE_LEN>();
            key.seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(self.label(name)),
                &mut stored,
            )
            .map_err(|_| too_large())?;
            stored.extend(nonce);
        } else {
            let checksum = self.checksum(name, &stored);
            stored.extend(checksum.as_ref());
        }
        Ok(stored)
    }

    /// Returns `None` if the object was changed, or was sealed with another name or key.
    pub(crate) fn open(&self, name: &str, mut stored: Vec<u8>) -> Option<Vec<u8>> {
        let block: &[u8] = if let Some(key) = &self.key {
            let (sealed, nonce) = stored.split_last_chunk_mut::<NONCE_LEN>()?;
            key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(self.label(name)), sealed)
                .ok()?
        } else {
            let (block, checksum) = stored.split_last_chunk::<SHA256_OUTPUT_LEN>()?;
            (self.checksum(name, block).as_ref() == checksum).then_some(block)?
        };
        let size = u32::from_le_bytes(*block.first_chunk()?) as usize;
        (size <= OBJECT_BYTES_MAX).then(|| lz4_flex::decompress_size_prepended(block).ok())?
    }

    fn label(&self, name: &str) -> String {
        format!("{}/{name}\n", self.archive_id)
    }

    fn checksum(&self, name: &str, block: &[u8]) -> Digest {
        let mut hash = Context::new(&SHA256);
        hash.update(self.label(name).as_bytes());
        hash.update(block);
        hash.finish()
    }
}

fn read_key(path: &Path) -> Result<LessSafeKey> {
    let mut text = Vec::new();
    let read = path.is_file().then(|| std::fs::File::open(path)?.take(1024).read_to_end(&mut text));
    if !matches!(read, Some(Ok(_))) {
        return Err(invalid(format!("cannot read the key file {}", path.display())));
    }
    let key = hex::decode(text.trim_ascii()).ok().and_then(|key| UnboundKey::new(&AES_256_GCM, &key).ok());
    key.map(LessSafeKey::new).ok_or_else(|| invalid("the key file must contain 64 hexadecimal digits"))
}

pub(crate) fn random_id() -> String {
    hex::encode(random::<8>())
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random numbers");
    bytes
}
