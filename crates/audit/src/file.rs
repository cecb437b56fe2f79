//! The log file and its rotated predecessors, `NAME.1` (the newest) to `NAME.n`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidewater_disk::internal::encryption::{Keyring, SEALED_LINE_START, log_keyring, seal_line};
use tidewater_disk::internal::sync_output_name;
use tidewater_types::clock::WallClock;

use crate::record::{self, LINE_START};

pub(crate) const FILES_MAX: u32 = 1000;

#[derive(Clone, Copy)]
pub(crate) struct Rotation {
    pub(crate) bytes_max: u64,
    /// The number of rotated files that are kept.
    pub(crate) files_max: u32,
}

pub(crate) struct LogFile {
    path: PathBuf,
    file: File,
    keyring: Option<Arc<Keyring>>,
    /// The number of records that were written since the last sync.
    unsynced: u64,
    /// The number of records whose sync failed. The kernel may have dropped their pages, yet a later sync succeeds.
    lost: u64,
}

impl LogFile {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        if let Some(parent) = path.parent().filter(|parent| *parent != Path::new("") && !parent.exists()) {
            tidewater_disk::create_private_directory(parent)?;
        }
        if path.exists() && !path.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let keyring = log_keyring(path)?;
        let mut file = File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
        if matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other("another server is writing to it"));
        }
        let mut start = Vec::new();
        (&file).take(LINE_START.len() as u64).read_to_end(&mut start)?;
        // After a crash, the first line can be torn or filled with zeros.
        let first = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let is_sealed = first.iter().zip(SEALED_LINE_START.as_bytes()).all(|(found, wanted)| found == wanted);
        if !LINE_START.starts_with(first) && !is_sealed && start.iter().any(|byte| *byte != 0) {
            return Err(io::Error::other("it exists and is not an audit log"));
        }
        let mut last = *b"\n";
        file.read_at(&mut last, file.metadata()?.len().saturating_sub(1))?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
        // This also covers the renames of a rotation.
        sync_output_name(path)?;
        Ok(Self { path: path.to_owned(), file, keyring, unsynced: 0, lost: 0 })
    }

    /// Writes whole lines and removes them from `lines`. After an error, the rest can be retried.
    pub(crate) fn append(&mut self, lines: &mut Vec<u8>, rotation: Rotation) -> io::Result<()> {
        // An operator may have moved or deleted the file.
        if fs::metadata(&self.path).ok().map(|named| named.ino()) != Some(self.file.metadata()?.ino()) {
            if self.unsynced > 0 {
                self.sync()?;
            }
            *self = Self::open(&self.path)?;
        }
        if let Some(keyring) = &self.keyring {
            *lines = seal(keyring, lines)?;
        }
        while !lines.is_empty() {
            let length = self.file.metadata()?.len();
            let room = rotation.bytes_max.saturating_sub(length).min(lines.len() as u64) as usize;
            let is_end = |byte: &u8| *byte == b'\n';
            let end = match lines[..room].iter().rposition(is_end) {
                Some(end) => end,
                // A line that exceeds the limit gets a file of its own.
                None if length == 0 => lines.iter().position(is_end).unwrap_or(lines.len() - 1),
                None => {
                    self.rotate(rotation.files_max)?;
                    continue;
                }
            };
            if let Err(error) = self.file.write_all(&lines[..=end]) {
                self.file.set_len(length)?;
                return Err(error);
            }
            self.unsynced += lines.drain(..=end).filter(is_end).count() as u64;
        }
        Ok(())
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        let (result, records) = (self.file.sync_data(), std::mem::take(&mut self.unsynced));
        if result.is_err() {
            self.lost += records;
        }
        result
    }

    /// Writes and syncs a `lost` record if a sync has failed. This must succeed before other lines are appended.
    pub(crate) fn report_lost(&mut self, clock: &dyn WallClock, rotation: Rotation) -> io::Result<()> {
        let lost = self.lost;
        if lost == 0 {
            return Ok(());
        }
        let result =
            self.append(&mut record::lost(clock.now_micros(), lost), rotation).and_then(|()| self.sync());
        // A failed report is repeated with the same number; it does not count as a lost record itself.
        self.lost = if result.is_ok() { 0 } else { lost };
        result.inspect(|()| metrics::counter!("tidewater_server_audit_records_lost_total").increment(lost))
    }

    fn rotate(&mut self, files_max: u32) -> io::Result<()> {
        self.sync()?;
        // Only the files before the first gap move, so that retrying a failed rotation deletes nothing more.
        let count = (1..=FILES_MAX).take_while(|age| self.rotated(*age).exists()).count() as u32;
        for age in (0..=count).rev() {
            if age >= files_max {
                fs::remove_file(self.rotated(age))?;
            } else {
                fs::rename(self.rotated(age), self.rotated(age + 1))?;
            }
        }
        *self = Self::open(&self.path)?;
        Ok(())
    }

    fn rotated(&self, age: u32) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        if age > 0 {
            name.push(format!(".{age}"));
        }
        name.into()
    }
}

/// Encrypts each line, except those that an earlier attempt has left encrypted.
fn seal(keyring: &Keyring, lines: &[u8]) -> io::Result<Vec<u8>> {
    let mut sealed = Vec::with_capacity(2 * lines.len());
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        match line.starts_with(SEALED_LINE_START.as_bytes()) {
            true => sealed.extend_from_slice(line),
            false => sealed.extend_from_slice(seal_line(keyring, line)?.as_bytes()),
        }
    }
    Ok(sealed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_file_is_synced_before_it_is_closed() {
        let directory = tempfile::tempdir().unwrap();
        let rotation = Rotation { bytes_max: 1 << 20, files_max: 1 };
        let mut log = LogFile::open(&directory.path().join("audit.log")).unwrap();
        log.append(&mut b"{}\n{}\n".to_vec(), rotation).unwrap();
        // To the log, this looks like a move. A pipe cannot be synced, so the attempt shows as a failure.
        let (_reader, writer) = io::pipe().unwrap();
        log.file = File::from(std::os::fd::OwnedFd::from(writer));
        let mut lines = b"{}\n".to_vec();
        assert!(log.append(&mut lines, rotation).is_err());
        assert_eq!((log.lost, &lines[..]), (2, &b"{}\n"[..]));
    }
}
