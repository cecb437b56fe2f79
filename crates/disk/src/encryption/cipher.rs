//! The primitives: AES-256-CTR for data, AES-256-GCM for keys, and random bytes.

use std::{fmt, io};

use aes::Aes256Enc;
use aes::cipher::{InnerIvInit, KeyInit, StreamCipher};
use ctr::{Ctr128BE, CtrCore};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroizing;

pub(super) const KEY_BYTES: usize = 32;
/// The nonce and the tag that [`wrap`] adds.
pub(super) const WRAP_OVERHEAD: usize = NONCE_LEN + 16;
const BLOCK_BYTES: u64 = 16;

pub(super) type Key = Zeroizing<[u8; KEY_BYTES]>;

/// AES-256 in counter mode. Encryption and decryption are the same operation.
pub struct Cipher(Box<Aes256Enc>);

impl Cipher {
    /// A cipher whose key exists only in memory.
    pub fn random() -> io::Result<Self> {
        Ok(Self::new(&Key::new(random()?)))
    }

    pub(super) fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self(Box::new(Aes256Enc::new(key.into())))
    }

    /// Encrypts or decrypts the bytes at `offset` of one of 2^64 independent streams. The caller must never encrypt
    /// different data at the same position of the same stream.
    pub fn apply(&self, stream: u64, offset: u64, bytes: &mut [u8]) {
        let counter = (u128::from(stream) << 64) | u128::from(offset / BLOCK_BYTES);
        self.apply_from(counter.to_be_bytes(), (offset % BLOCK_BYTES) as usize, bytes);
    }

    /// Not inlined, so that the loop is compiled with this crate's optimization level.
    #[inline(never)]
    pub(super) fn apply_from(&self, counter: [u8; 16], skipped: usize, bytes: &mut [u8]) {
        let mut stream = Ctr128BE::<&Aes256Enc>::from_core(CtrCore::inner_iv_init(&*self.0, &counter.into()));
        stream.apply_keystream(&mut [0; BLOCK_BYTES as usize][..skipped]);
        stream.apply_keystream(bytes);
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cipher").finish_non_exhaustive()
    }
}

/// Appends a nonce, the encrypted secret and a tag. The tag also covers what `output` held before.
pub(super) fn wrap(key: &Key, secret: &[u8], output: &mut Vec<u8>) -> io::Result<()> {
    let (nonce, mut sealed) = (random()?, Zeroizing::new(secret.to_vec()));
    let tag = aead(key)
        .seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&output[..]), &mut sealed)
        .map_err(|_| io::Error::other("cannot encrypt a key"))?;
    output.extend_from_slice(&nonce);
    output.extend_from_slice(&sealed);
    output.extend_from_slice(tag.as_ref());
    Ok(())
}

/// The inverse of [`wrap`], whose output began at `start`. `None` if the key is wrong or any byte has changed.
pub(super) fn unwrap(key: &Key, bytes: &[u8], start: usize) -> Option<Zeroizing<Vec<u8>>> {
    let (context, rest) = bytes.split_at_checked(start)?;
    let (nonce, sealed) = rest.split_first_chunk()?;
    let mut secret = Zeroizing::new(sealed.to_vec());
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let length = aead(key).open_in_place(nonce, Aad::from(context), &mut secret).ok()?.len();
    secret.truncate(length);
    Some(secret)
}

pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("cannot get random bytes"))?;
    Ok(bytes)
}

/// Appends a checksum, which distinguishes damage from a wrong key.
pub(super) fn add_checksum(bytes: &mut Vec<u8>) {
    let checksum = crc32fast::hash(bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
}

pub(super) fn strip_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (content, checksum) = bytes.split_last_chunk()?;
    (crc32fast::hash(content) == u32::from_le_bytes(*checksum)).then_some(content)
}

fn aead(key: &Key) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key[..]).expect("the key has 256 bits"))
}
