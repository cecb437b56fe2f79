//! Past windows of statement summaries, and checkpoints of the current one.
//!
//! A window is inserted as it is, then compressed, then moved to a file if there is a directory. The file
//! `<begin in microseconds>.summary` holds [`HEADER`] and one checksummed LZ4 frame of JSON, and is replaced by rename.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use parking_lot::Mutex;
use tidewater_disk::internal::encryption::{self, log_keyring};
use tidewater_sysvars::GlobalRecording;

use crate::Window;
use crate::aggregates::window_micros;

const HEADER: &[u8] = b"Tidewater statement summary, format 1\n";
const EXTENSION: &str = "summary";
const MEMORY_BYTES_MAX: u64 = 2 << 20;
const DISK_BYTES_MAX: u64 = 128 << 20;
const FILES_MAX: usize = 1024;
/// Reached only while the writer thread is blocked.
const UNCOMPRESSED_MAX: usize = 3;

#[derive(Default)]
pub(crate) struct History {
    directory: OnceLock<PathBuf>,
    /// By their start. The lock is never held during I/O.
    windows: Mutex<BTreeMap<i64, Stored>>,
}

#[derive(Clone)]
enum Stored {
    Plain(Arc<Window>),
    Compressed(Arc<[u8]>),
    File { bytes: u64 },
}

impl History {
    /// Lists the files of earlier runs without reading them.
    pub fn open(&self, directory: &Path) -> io::Result<()> {
        tidewater_disk::create_private_directory(directory)?;
        self.directory
            .set(directory.to_owned())
            .map_err(|_| io::Error::other("the log directory is already set"))?;
        for path in tidewater_disk::files_with_extension(directory, EXTENSION)? {
            if let Some(begin) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) {
                let bytes = path.metadata()?.len();
                self.windows.lock().insert(begin, Stored::File { bytes });
            }
        }
        Ok(())
    }

    pub fn directory(&self) -> Option<&Path> {
        self.directory.get().map(PathBuf::as_path)
    }

    pub fn insert(&self, window: Window) {
        let mut windows = self.windows.lock();
        if windows.values().filter(|stored| matches!(stored, Stored::Plain(_))).count() < UNCOMPRESSED_MAX {
            windows.insert(window.begin_micros, Stored::Plain(Arc::new(window)));
        }
    }

    /// Returns the starts of the windows that `tidb_stmt_summary_history_size` retains, newest first. The current
    /// window counts but is not listed. A restart splits a window, and its parts count as one.
    pub fn retained(&self, settings: &GlobalRecording, current_begin: i64) -> Vec<i64> {
        let length = window_micros(settings);
        let mut intervals = BTreeSet::from([current_begin / length]);
        let fits = |begin: &i64| {
            intervals.insert(begin / length);
            intervals.len() <= settings.windows_max as usize
        };
        let windows = self.windows.lock();
        windows
            .keys()
            .rev()
            .copied()
            .filter(|begin| *begin != current_begin)
            .take_while(fits)
            .take(FILES_MAX)
            .collect()
    }

    pub fn load(&self, begin: i64) -> io::Result<Option<Window>> {
        let stored = self.windows.lock().get(&begin).cloned();
        match (stored, self.path(begin)) {
            (Some(Stored::Plain(window)), _) => Ok(Some(Window::clone(&window))),
            (Some(Stored::Compressed(bytes)), _) => decode(&bytes).map(Some),
            (Some(Stored::File { .. }), Some(path)) => match read(&path).and_then(|bytes| decode(&bytes)) {
                Ok(window) => Ok(Some(window)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
            },
            _ => Ok(None),
        }
    }

    /// Compresses and saves new windows and deletes old ones. A window that cannot be saved stays in memory.
    pub fn maintain(&self, settings: &GlobalRecording, current_begin: i64) -> io::Result<()> {
        let windows = self.windows.lock().clone();
        let retained = BTreeSet::from_iter(self.retained(settings, current_begin));
        let (mut memory_bytes, mut disk_bytes, mut result) = (0, 0, Ok(()));
        for (begin, old) in windows.into_iter().rev() {
            let mut new = match &old {
                Stored::Plain(window) => Stored::Compressed(encode(window)?.into()),
                other => other.clone(),
            };
            if let (Stored::Compressed(bytes), Some(path)) = (&new, self.path(begin)) {
                match save(&path, bytes) {
                    Ok(()) => new = Stored::File { bytes: bytes.len() as u64 },
                    Err(error) => result = Err(error),
                }
            }
            let (used, bytes, limit) = match &new {
                Stored::Compressed(bytes) => (&mut memory_bytes, bytes.len() as u64, MEMORY_BYTES_MAX),
                Stored::File { bytes } => (&mut disk_bytes, *bytes, DISK_BYTES_MAX),
                Stored::Plain(_) => unreachable!("it was compressed above"),
            };
            *used += bytes;
            if *used > limit || (begin != current_begin && !retained.contains(&begin)) {
                self.windows.lock().remove(&begin);
                // There may be no file.
                let _ = self.path(begin).map(fs::remove_file);
            } else if let Some(stored) =
                self.windows.lock().get_mut(&begin).filter(|stored| !stored.supersedes(&old))
            {
                *stored = new;
            }
        }
        result
    }

    fn path(&self, begin: i64) -> Option<PathBuf> {
        Some(self.directory()?.join(format!("{begin}.{EXTENSION}")))
    }
}

impl Stored {
    /// Whether this is a checkpoint that was inserted while `old` was being saved.
    fn supersedes(&self, old: &Self) -> bool {
        matches!(self, Self::Plain(window) if !matches!(old, Self::Plain(old) if Arc::ptr_eq(window, old)))
    }
}

fn save(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_file_name("summary.tmp");
    // No fsync, which would compete with commits. The checksum detects what a power failure leaves.
    let written = encryption::File::create_with(&temporary, log_keyring(path)?.as_deref())?.write_all(bytes);
    written.and_then(|()| fs::rename(&temporary, path)).inspect_err(|_| {
        let _ = fs::remove_file(&temporary);
    })
}

/// A log directory can have files from before and after encryption was enabled.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = fs::read(path)?;
    if encryption::is_encrypted(&bytes) {
        let keyring = log_keyring(path)?.ok_or_else(|| encryption::missing_keyring(path))?;
        bytes.clear();
        encryption::File::open_with(path, Some(&keyring))?.read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

fn encode(window: &Window) -> io::Result<Vec<u8>> {
    let frame = FrameInfo::new().block_size(BlockSize::Max64KB).block_checksums(true);
    let mut writer = BufWriter::new(FrameEncoder::with_frame_info(frame, HEADER.to_vec()));
    serde_json::to_writer(&mut writer, window)?;
    Ok(writer.into_inner()?.finish()?)
}

fn decode(bytes: &[u8]) -> io::Result<Window> {
    let frame = bytes.strip_prefix(HEADER).ok_or_else(|| io::Error::other("unknown format version"))?;
    Ok(serde_json::from_reader(BufReader::new(FrameDecoder::new(frame)))?)
}
