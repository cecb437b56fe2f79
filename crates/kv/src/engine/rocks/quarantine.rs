//! Keeps compaction away from damaged table files.
//!
//! When a compaction reads a damaged block, RocksDB rejects all writes until it is reopened, and then schedules the
//! same compaction again. So compaction is suspended for the column family of a file that is known to be damaged. Only
//! reads of the damaged blocks fail then, but reads slow down as files accumulate: this is a state to salvage from.
//!
//! `000012.damaged` holds the family and the checksum of `000012.sst`. It is void once that file is gone or replaced.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tidewater_disk::RocksState;

use super::table_file::TableFile;
use super::{Db, FAMILIES, data_family};

const EXTENSION: &str = "damaged";
/// How much is verified after a start, before compaction begins.
const SCRUB_BYTES_MAX: usize = 256 << 20;

pub(super) struct Quarantine {
    /// The damaged table files, each with the name of its column family.
    files: Mutex<BTreeMap<PathBuf, String>>,
    needs_scrub: bool,
}

impl Quarantine {
    pub(super) fn load(directory: &Path, state: RocksState) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for marker in tidewater_disk::files_with_extension(directory, EXTENSION)? {
            let table = marker.with_extension("sst");
            match fs::read_to_string(&marker).unwrap_or_default().split_once(' ') {
                Some((family, recorded)) if checksum(&table).is_ok_and(|found| found == recorded) => {
                    report(&table);
                    files.insert(table, family.to_owned());
                }
                _ => fs::remove_file(&marker)?,
            }
        }
        Ok(Self { files: Mutex::new(files), needs_scrub: state != RocksState::Empty })
    }

    /// Verifies the files of the upper levels, which are compacted first, and then enables compaction.
    pub(super) fn scrub(&self, db: &Db) {
        if !self.needs_scrub {
            return;
        }
        let mut live = db.live_files().unwrap_or_default();
        live.retain(|file| data_family(&file.column_family_name).is_some());
        live.sort_by_key(|file| file.level);
        let mut budget = SCRUB_BYTES_MAX;
        for file in live {
            let Some(left) = budget.checked_sub(file.size) else { break };
            budget = left;
            let verified = TableFile::of(db, &file).verify_checksums();
            if verified.is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
                self.add(db, &file.name);
            }
        }
        let files = self.files.lock();
        FAMILIES.into_iter().for_each(|family| configure(db, &files, family));
    }

    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.files.lock().keys().cloned().collect()
    }

    pub(super) fn affects(&self, family: &str) -> bool {
        self.files.lock().values().any(|affected| affected == family)
    }

    /// Quarantines the file that a corruption error names. RocksDB reports it in the message only.
    pub(super) fn add(&self, db: &Db, message: &str) {
        let mut live = db.live_files().unwrap_or_default().into_iter();
        let Some(file) = live.find(|file| message.contains(&file.name)) else { return };
        let (table, family) = (TableFile::of(db, &file).path, file.column_family_name);
        let mut files = self.files.lock();
        if files.insert(table.clone(), family.clone()).is_some() {
            return;
        }
        report(&table);
        configure(db, &files, &family);
        let marker = table.with_extension(EXTENSION);
        if let Err(error) = checksum(&table).and_then(|sum| fs::write(marker, format!("{family} {sum}"))) {
            tracing::warn!(%error, "failed to record a damaged file");
        }
    }

    /// Forgets files that were deleted as a whole, with a dropped table or a removed replica.
    pub(super) fn release_deleted(&self, db: &Db) {
        let mut files = self.files.lock();
        for (table, family) in files.clone().into_iter().filter(|(table, _)| !table.exists()) {
            files.remove(&table);
            let _ = fs::remove_file(table.with_extension(EXTENSION));
            configure(db, &files, &family);
        }
    }
}

fn configure(db: &Db, files: &BTreeMap<PathBuf, String>, family: &str) {
    let is_affected = files.values().any(|affected| affected == family).to_string();
    if let Some(handle) = db.cf_handle(family)
        && let Err(error) = db.set_options_cf(&handle, &[("disable_auto_compactions", &is_affected)])
    {
        tracing::warn!(%error, family, "failed to suspend or resume compaction");
    }
}

fn report(table: &Path) {
    tracing::error!(
        file = %table.display(),
        "damaged table file: compaction is suspended; run `tidewater salvage`, or replace this store if it has replicas"
    );
}

fn checksum(path: &Path) -> io::Result<String> {
    let (mut file, mut hasher, mut buffer) = (File::open(path)?, crc32fast::Hasher::new(), vec![0; 1 << 16]);
    while let count @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..count]);
    }
    Ok(format!("{:08x}", hasher.finalize()))
}
