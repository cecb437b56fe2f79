//! A sorted run becomes a file of the database, without passing its log and its memtables.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter};
use tidewater_codec::Pairs;

use super::{OpenDb, failed};
use crate::{Cf, EngineError};

/// A shorter run is not worth a file, nor the pause of all writers in which it is added.
pub(super) const FILE_BYTES_MIN: usize = 1 << 20;

pub(super) struct Ingester {
    /// Where files are written, on the device of the database.
    folder: PathBuf,
    /// By family.
    options: [Options; 3],
    files: AtomicU64,
}

impl Ingester {
    /// Removes what an earlier process has left unfinished.
    pub(super) fn new(database: &Path, options: [Options; 3]) -> Self {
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
        let ingested = self.write(cf, run, &file).and_then(|()| {
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            db.db.ingest_external_file_cf_opts(db.family(cf), &options, vec![&file])
        });
        // After success the database has its own link.
        let _ = std::fs::remove_file(&file);
        ingested.map_err(failed("ingest a sorted run"))
    }

    fn write(&self, cf: Cf, run: &Pairs, file: &Path) -> Result<(), rocksdb::Error> {
        let mut writer = SstFileWriter::create(&self.options[cf as usize]);
        writer.open(file)?;
        run.iter().try_for_each(|(key, value)| writer.put(key, value))?;
        writer.finish()
    }
}
