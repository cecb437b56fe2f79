//! A sorted run becomes a file of the database, without passing its log and its memtables.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter};
use tidewater_codec::Pairs;

use super::{OpenDb, failed};
use crate::{Cf, EngineError};

/// A shorter run is not worth a file, nor the pause of all writers in which it is added.
pub(super) const FILE_BYTES_MIN: usize = 1 << 20;
/// How long a rewrite waits at most while runs keep arriving.
const REWRITE_DELAY_SECONDS: u32 = 600;

pub(super) struct Ingester {
    /// Where files are written, on the device of the database.
    folder: PathBuf,
    /// Without and with partitions, by family.
    options: [[Options; 3]; 2],
    files: AtomicU64,
}

impl Ingester {
    /// Removes what an earlier process has left unfinished.
    pub(super) fn new(database: &Path, options: [[Options; 3]; 2]) -> Self {
        let folder = database.join("ingest");
        let _ = std::fs::remove_dir_all(&folder);
        Self { folder, options, files: AtomicU64::new(0) }
    }

    pub(super) fn ingest(&self, db: &OpenDb, cf: Cf, run: &Pairs) -> Result<(), EngineError> {
        std::fs::create_dir_all(&self.folder).map_err(|error| EngineError::Failed {
            operation: "create a directory",
            reason: error.to_string(),
        })?;
        let file = self.folder.join(format!("{}.sst", self.files.fetch_add(1, Ordering::Relaxed)));
        let options = &self.options[usize::from(db.partitions.are_allowed(cf))][cf as usize];
        let ingested = Self::write(options, run, &file).and_then(|()| {
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            db.db.ingest_external_file_cf_opts(db.family(cf), &options, vec![&file])
        });
        // After success the database has its own link.
        let _ = std::fs::remove_file(&file);
        ingested.map_err(failed("ingest a sorted run"))
    }

    fn write(options: &Options, run: &Pairs, file: &Path) -> Result<(), rocksdb::Error> {
        let mut writer = SstFileWriter::create(options);
        writer.open(file)?;
        run.iter().try_for_each(|(key, value)| writer.put(key, value))?;
        writer.finish()
    }
}

/// Keeps RocksDB from rewriting files in the last level while runs arrive.
///
/// It rewrites each ingested file there as soon as no older snapshot is left, only to clear its sequence number. That
/// takes as long as writing the run, and a file of locks is deleted seconds later. The same compactions drop what
/// snapshots have kept alive, so they cannot stay off.
#[derive(Default)]
pub(super) struct Rewrites(Mutex<Activity>);

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Activity {
    /// Rewrites are not deferred.
    #[default]
    Resting,
    /// A run has arrived since the last call of [`Rewrites::resume_at_rest`].
    Ingesting,
    Pausing,
}

impl Rewrites {
    /// Precedes each ingestion.
    pub(super) fn defer(&self, db: &OpenDb) {
        let mut activity = self.0.lock();
        if std::mem::replace(&mut *activity, Activity::Ingesting) == Activity::Resting {
            set_rewrite_delay(db, REWRITE_DELAY_SECONDS);
        }
    }

    /// Resumes the rewrites if no run has arrived since the last call.
    pub(super) fn resume_at_rest(&self, db: &OpenDb) {
        let mut activity = self.0.lock();
        if *activity == Activity::Pausing {
            set_rewrite_delay(db, 0);
        }
        *activity = if *activity == Activity::Ingesting { Activity::Pausing } else { Activity::Resting };
    }
}

fn set_rewrite_delay(db: &OpenDb, seconds: u32) {
    let options = [("bottommost_file_compaction_delay", &*seconds.to_string())];
    for cf in [Cf::Lock, Cf::Write] {
        if let Err(error) = db.db.set_options_cf(db.family(cf), &options) {
            tracing::warn!(%error, seconds, "failed to change the delay of compactions in the last level");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Engine, RocksEngine};

    #[test]
    fn an_ingested_file_is_rewritten_only_at_rest() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path()).unwrap();
        let mut run = Pairs::default();
        (0..2000_u64).for_each(|key| run.push(&key.to_be_bytes(), &[7; 1000]));
        // With an open snapshot, the file gets a sequence number.
        let older = engine.db.db.snapshot();
        engine.ingest(Cf::Lock, &run).unwrap();
        let files = || {
            let files = engine.db.db.live_files().unwrap().into_iter();
            files
                .filter(|file| file.column_family_name == Cf::Lock.name())
                .map(|file| file.name)
                .collect::<Vec<_>>()
        };
        let ingested = files();
        engine.db.db.put(b"later", b"").unwrap();
        drop(older);
        let pending =
            engine.db.db.property_int_value_cf(engine.db.family(Cf::Lock), "rocksdb.compaction-pending");
        assert_eq!((pending.unwrap(), ingested.len()), (Some(0), 1));
        let is_rewritten = |_| {
            engine.db.rewrites.resume_at_rest(&engine.db);
            std::thread::park_timeout(Duration::from_millis(10));
            files() != ingested
        };
        assert!((0..6000).any(is_rewritten));
        assert_eq!(engine.get(Cf::Lock, &7_u64.to_be_bytes()).unwrap().unwrap(), [7; 1000][..]);
    }
}
