//! Encrypted entries of text logs, one per line.
//!
//! ```text
//! # Encrypted 1: base64(record of the keyring, crc32)
//! ```
//!
//! Each entry has its own nonce. A log can therefore be truncated, rotated and continued after a crash like a plain
//! one, and a torn line loses only its own entry.

use std::io;
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::cipher::{add_checksum, strip_checksum};
use super::keyring::Keyring;
use super::{is_active, keyring, process_keyring, refused};

/// The beginning of a line that holds an encrypted entry, with the number of the format.
pub const SEALED_LINE_START: &str = "# Encrypted 1: ";

/// The keys for a log, which may be outside of any data directory. `None` if the process has no master key.
///
/// # Errors
/// The process has a master key, but no directory in which to keep the keys of logs.
pub fn log_keyring(path: &Path) -> io::Result<Option<Arc<Keyring>>> {
    if !is_active() {
        return Ok(None);
    }
    let keyring = keyring(path)?.or_else(process_keyring);
    keyring.map(Some).ok_or_else(|| {
        refused(
            "a node without a data directory needs --log-dir for the keys of its encrypted logs".to_owned(),
        )
    })
}

/// Returns the line for an entry, with its line end.
pub fn seal_line(keyring: &Keyring, entry: &[u8]) -> io::Result<String> {
    let (mut record, mut line) = (keyring.seal(entry)?, SEALED_LINE_START.to_owned());
    add_checksum(&mut record);
    STANDARD.encode_string(record, &mut line);
    Ok(line + "\n")
}

/// The inverse of [`seal_line`]. A torn or damaged line is [`io::ErrorKind::InvalidData`].
pub fn unseal_line(keyring: &Keyring, line: &[u8]) -> io::Result<Vec<u8>> {
    let text = line.strip_prefix(SEALED_LINE_START.as_bytes());
    let stored = text.and_then(|text| STANDARD.decode(text.trim_ascii_end()).ok()).unwrap_or_default();
    match strip_checksum(&stored).filter(|record| !record.is_empty()) {
        Some(record) => keyring.unseal(record),
        None => Err(io::Error::new(io::ErrorKind::InvalidData, "the entry is incomplete or damaged")),
    }
}
