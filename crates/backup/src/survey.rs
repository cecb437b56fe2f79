//! Verifies a backup without restoring it, and copies its intact blocks into a new one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use tidewater_codec::Key;
use tidewater_disk::files_with_extension;
use tidewater_disk::internal::encryption::key_source;

use crate::backup::make_folder;
use crate::file::{FileReader, FileWriter};
use crate::key::BackupKey;
use crate::{BackupError, FileEntry, Manifest, Space, manifest};

/// The result of reading a backup.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BackupSurvey {
    /// Everything that is damaged or missing.
    pub problems: Vec<BackupProblem>,
    /// The number of pairs that were read.
    pub pairs: u64,
    /// The value of each transactional key with the requested prefix.
    pub values: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// A damaged or missing file of a backup.
#[derive(Debug)]
#[non_exhaustive]
pub struct BackupProblem {
    /// The file and what is wrong with it.
    pub error: BackupError,
    /// The keys that cannot be read; `None` if they are unknown.
    pub lost: Option<(Space, Vec<Range<Key>>)>,
}

/// Whether a directory holds a backup, or the remains of one.
pub fn is_backup(folder: &Path) -> bool {
    folder.join(manifest::NAME).exists()
        || files_with_extension(folder, "pairs").is_ok_and(|files| !files.is_empty())
}

/// Reads a whole backup, and writes what is intact as a new backup into `target` if there is one. Blocks the thread.
///
/// The values of transactional keys that start with `prefix` are returned in memory. The copy of an encrypted
/// backup has the same key.
///
/// # Errors
/// The manifest cannot be parsed, or the target cannot be written.
pub fn survey(folder: &Path, prefix: &[u8], target: Option<&Path>) -> Result<BackupSurvey, BackupError> {
    let (manifest, key) = Manifest::parse(folder, key_source().as_ref())?;
    let mut survey = BackupSurvey::default();
    survey.problems.extend(manifest.check(folder).err().map(|error| BackupProblem { error, lost: None }));
    target.map(make_folder).transpose()?;
    let mut copies = Vec::new();
    let entries: BTreeMap<_, _> = manifest.files.iter().map(|entry| (&entry.name, entry)).collect();
    for (name, entry) in entries {
        let mut copy = target
            .map(|target| FileWriter::create(target, name.clone(), entry.space, key.clone()))
            .transpose()?;
        survey.read_file(folder, entry, key.as_ref(), prefix, copy.as_mut())?;
        copies.extend(copy.map(FileWriter::finish).transpose()?.flatten());
    }
    if let Some(target) = target {
        Manifest::new(manifest.backup_ts, manifest.keyspaces, copies).store(target, key.as_ref())?;
    }
    Ok(survey)
}

impl BackupSurvey {
    fn read_file(
        &mut self,
        folder: &Path,
        entry: &FileEntry,
        key: Option<&BackupKey>,
        prefix: &[u8],
        mut copy: Option<&mut FileWriter>,
    ) -> Result<(), BackupError> {
        let path = folder.join(&entry.name);
        let mut error = FileReader::open(folder, entry, key.cloned()).err();
        let mut reader = FileReader::open_unchecked(path.clone(), key.cloned()).ok();
        let after = |key: &[u8]| Key::new([key, &[0]].concat());
        let mut start = Key::new(hex::decode(&entry.first_key).unwrap_or_default());
        let (mut lost, mut has_gap, mut count, mut bytes) = (Vec::new(), false, 0, 0);
        while let Some(block) = reader.as_mut().and_then(|reader| reader.next_block().transpose()) {
            let pairs = match block {
                Ok(pairs) => pairs,
                Err(BackupError::Damaged { .. }) => {
                    has_gap = true;
                    continue;
                }
                Err(_) => break,
            };
            let Some(((first, _), (last, _))) = pairs.first().zip(pairs.last()) else { continue };
            lost.extend(std::mem::take(&mut has_gap).then(|| start.clone()..Key::new(first.to_vec())));
            start = after(last);
            for (key, value) in &pairs {
                (count, bytes) = (count + 1, bytes + (key.len() + value.len()) as u64);
                if entry.space == Space::Transactions && key.starts_with(prefix) {
                    self.values.insert(key.to_vec(), value.to_vec());
                }
            }
            copy.as_mut().map(|copy| copy.add(&pairs)).transpose()?;
        }
        self.pairs += count;
        if (count, bytes) != (entry.pairs, entry.bytes) {
            error.get_or_insert_with(|| {
                BackupError::damaged(path, format!("{count} of {} pairs are readable", entry.pairs))
            });
            let end = after(&hex::decode(&entry.last_key).unwrap_or_default());
            lost.extend((start < end).then_some(start..end));
        }
        self.problems.extend(error.map(|error| BackupProblem { error, lost: Some((entry.space, lost)) }));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn intact_blocks_become_a_valid_backup_and_a_shortened_list_is_refused() {
        let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut writer =
            FileWriter::create(source.path(), "1.pairs".to_owned(), Space::Transactions, None).unwrap();
        writer.add(&["a", "b", "c"].map(|key| (Bytes::from(key), Bytes::from(vec![7; 1 << 20])))).unwrap();
        let mut manifest = Manifest::new(1, Vec::new(), Vec::from_iter(writer.finish().unwrap()));
        manifest.store(source.path(), None).unwrap();
        let mut bytes = std::fs::read(source.path().join("1.pairs")).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(source.path().join("1.pairs"), bytes).unwrap();

        let found = survey(source.path(), b"", Some(target.path())).unwrap();
        assert_eq!(found.problems[0].lost.as_ref().unwrap().1[0], Key::new("a\0")..Key::new("c"));
        let copy = survey(target.path(), b"", None).unwrap();
        assert!(copy.problems.is_empty() && copy.values.keys().eq([b"a", b"c"]));

        manifest.files.clear();
        manifest.store(source.path(), None).unwrap();
        assert!(matches!(Manifest::load(source.path()), Err(BackupError::Manifest { .. })));
    }
}
