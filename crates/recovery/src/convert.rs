//! Copies the data directory of a stopped process, to encrypt it, decrypt it, or replace all of its file keys.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tidewater_disk::internal::encryption::{self, INCOMPLETE, KEYRING, MasterKey};
use tidewater_disk::{create_private_directory, create_private_file};
use tidewater_kv::VerifiedEngine;
use tidewater_raft::RocksDevice;

use crate::salvage::check_target;
use crate::{RecoveryError, check};

/// Entries that the target has, or that a server recreates.
const REDUNDANT: [&str; 7] =
    [KEYRING, "KEYRING.new", "BALLAST", "control.sock", "pd-members.tmp", "pd.lock", "pd.log.tmp"];

/// Copies `source` to `target`, a new or empty directory, and verifies the copy. The source is not modified.
///
/// `key` unlocks the source if that is encrypted, and encrypts the target unless `decrypt` is set. Returns the entries
/// of the source that are not a part of the database and were not copied.
pub fn convert(
    source: &Path,
    target: &Path,
    key: &MasterKey,
    decrypt: bool,
) -> Result<Vec<PathBuf>, RecoveryError> {
    let is_encrypted = encryption::status(source)?.is_some();
    let _source = encryption::unlock_existing(source, (is_encrypted || decrypt).then_some(key))?;
    if !["kv", "pd.log"].iter().any(|name| source.join(name).exists()) {
        return Err(RecoveryError::NoData(source.to_owned()));
    }
    check_target(source, target)?;
    key.fingerprints()?;
    // Its lock keeps a server from starting while the other parts are copied.
    let engine = source.join("kv").exists().then(|| VerifiedEngine::new(source.join("kv"))).transpose()?;
    if engine.is_none() {
        tidewater_pd::FileStorage::verify(source)?;
    }

    create_private_directory(target)?;
    if is_encrypted && !decrypt {
        // Log files elsewhere remain readable with the same store keys.
        encryption::copy_plain_file(&source.join(KEYRING), &target.join(KEYRING))?;
    }
    let _target = encryption::unlock(target, (!decrypt).then_some(key))?;
    create_private_file(&target.join(INCOMPLETE))?;
    fs::File::open(target)?.sync_all()?;

    let mut omitted = Vec::new();
    copy_directory(source, target, engine.as_ref(), &mut omitted)?;
    let report = check(target)?;
    if !report.is_intact() {
        let message = format!("the copy is damaged; run `tidewater check` on {}\n{report}", source.display());
        return Err(io::Error::other(message).into());
    }
    fs::remove_file(target.join(INCOMPLETE))?;
    fs::File::open(target)?.sync_all()?;
    omitted.sort();
    Ok(omitted)
}

/// Copies a data directory, or the `pd` directory in one.
fn copy_directory(
    source: &Path,
    target: &Path,
    engine: Option<&VerifiedEngine>,
    omitted: &mut Vec<PathBuf>,
) -> Result<(), RecoveryError> {
    create_private_directory(target)?;
    for entry in fs::read_dir(source)? {
        let name = entry?.file_name();
        let (from, to) = (source.join(&name), target.join(&name));
        match (name.to_str().unwrap_or_default(), engine) {
            ("kv", Some(engine)) => copy_store(engine, &from, &to)?,
            ("pd", _) => copy_directory(&from, &to, None, omitted)?,
            ("pd.log", _) => tidewater_pd::internal::copy_log(source, target)?,
            // Fails if the log was lost.
            ("pd.mark", _) => drop(tidewater_pd::FileStorage::verify(source)?),
            ("raft", _) => copy_raft_log(&from, &to)?,
            ("snap", _) => copy_files(&from, &to, |_| true)?,
            ("tls", _) => copy_files(&from, &to, |file| file.extension().is_some_and(|end| end == "key"))?,
            ("node.json", _) => encryption::copy_file(&from, &to)?,
            ("options.toml" | "pd-members", _) => encryption::copy_plain_file(&from, &to)?,
            (name, _) if REDUNDANT.contains(&name) => {}
            _ => omitted.push(from),
        }
    }
    Ok(())
}

fn copy_store(engine: &VerifiedEngine, source: &Path, target: &Path) -> Result<(), RecoveryError> {
    if !engine.is_empty() {
        tidewater_kv::internal::copy_engine(engine, target)?;
    }
    for name in ["columnar", "snap"].into_iter().filter(|name| source.join(name).exists()) {
        copy_files(&source.join(name), &target.join(name), |_| true)?;
    }
    // A store that was opened as a library keeps its Raft log here.
    match source.join("raft").exists() {
        true => copy_raft_log(&source.join("raft"), &target.join("raft")),
        false => Ok(()),
    }
}

/// Copies the log of a placement driver or of a store.
fn copy_raft_log(source: &Path, target: &Path) -> Result<(), RecoveryError> {
    tidewater_raft::internal::copy_file_log(source, target).map_err(io::Error::other)?;
    if !target.exists() && RocksDevice::exists(source) {
        tidewater_raft::internal::copy_rocks_log(source, target).map_err(io::Error::other)?;
    }
    Ok(())
}

fn copy_files(source: &Path, target: &Path, is_secret: fn(&Path) -> bool) -> io::Result<()> {
    create_private_directory(target)?;
    for entry in fs::read_dir(source)? {
        let name = entry?.file_name();
        let (from, to, mut start) = (source.join(&name), target.join(&name), Vec::new());
        fs::File::open(&from)?.take(4).read_to_end(&mut start)?;
        match is_secret(&from) || encryption::is_encrypted(&start) {
            true => encryption::copy_file(&from, &to)?,
            false => encryption::copy_plain_file(&from, &to)?,
        }
    }
    Ok(())
}
