//! The released paths of [`tidewater_accounts::password`].
//!
//! These are forwarding functions because `cargo xtask api` cannot verify items re-exported from another crate.

use tidewater_accounts::password;

/// See [`password::NONCE_LEN`].
pub const NONCE_LEN: usize = password::NONCE_LEN;

/// See [`password::native_hash`].
pub fn native_hash(password: &[u8]) -> Vec<u8> {
    password::native_hash(password)
}

/// See [`password::is_native_hash`].
pub fn is_native_hash(text: &[u8]) -> bool {
    password::is_native_hash(text)
}

/// See [`password::native_verify`].
pub fn native_verify(stored: &[u8], nonce: &[u8], proof: &[u8]) -> bool {
    password::native_verify(stored, nonce, proof)
}

/// See [`password::sha2_hash`].
pub fn sha2_hash(password: &[u8], salt: &[u8; NONCE_LEN]) -> Vec<u8> {
    password::sha2_hash(password, salt)
}

/// See [`password::is_sha2_hash`].
pub fn is_sha2_hash(text: &[u8]) -> bool {
    password::is_sha2_hash(text)
}

/// See [`password::sha2_verify`].
pub fn sha2_verify(stored: &[u8], password: &[u8]) -> bool {
    password::sha2_verify(stored, password)
}

/// See [`password::verify`].
pub fn verify(stored: &[u8], password: &[u8]) -> bool {
    password::verify(stored, password)
}

/// See [`password::sha2_cache_entry`].
pub fn sha2_cache_entry(password: &[u8]) -> [u8; 32] {
    password::sha2_cache_entry(password)
}

/// See [`password::sha2_fast_verify`].
pub fn sha2_fast_verify(entry: &[u8; 32], nonce: &[u8], proof: &[u8]) -> bool {
    password::sha2_fast_verify(entry, nonce, proof)
}

/// See [`password::salt_byte`].
pub fn salt_byte(random: u8) -> u8 {
    password::salt_byte(random)
}
