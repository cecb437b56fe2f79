//! The watermark of a RocksDB directory.
//!
//! RocksDB treats a short or damaged tail of its manifest or write-ahead log as the result of a crash. It recovers an
//! older state and then deletes the files that this state does not reference. The file `WATERMARK` records the number,
//! length and checksum of the manifest, and the owner's [`Progress`], so that the owner can refuse to open first.
//!
//! RocksDB appends to the manifest from its own threads without notification, so a thread polls it.

use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use crate::Watermark;
use crate::directory::{at, damaged, files_with_extension, if_exists, sync_parent};
use crate::encryption::file::File;
use crate::encryption::keyring::{Keyring, is_encrypted};
use crate::encryption::{keyring, missing_keyring};

pub(crate) const FILE_NAME: &str = "WATERMARK";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How far the writes to a database are durable. Its owner defines the three numbers.
pub type Progress = [u64; 3];

/// What a directory holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RocksState {
    /// No database, and no remains of one: it is safe to create one.
    Empty,
    /// A database without a watermark, as earlier releases wrote it.
    Unmarked,
    /// A database with an intact manifest. Recovery must reach this progress.
    Marked(Progress),
}

/// Keeps the watermark of an open database current. Drop it after the database is closed.
#[derive(Debug)]
pub struct RocksWatermark {
    shared: Arc<Shared>,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl RocksWatermark {
    /// Verifies `CURRENT` and the manifest of a closed database, without writing.
    pub fn verify(directory: &Path) -> io::Result<RocksState> {
        let keyring = keyring(directory)?;
        let mark = Mark::read(directory)?;
        let has = |extension| files_with_extension(directory, extension).map(|files| !files.is_empty());
        let Some(number) = if_exists(current_manifest(directory, keyring.as_deref()))? else {
            return match mark.is_some() || has("sst")? || has("log")? {
                true => Err(damaged(&directory.join("CURRENT"), "is missing")),
                false => Ok(RocksState::Empty),
            };
        };
        let path = manifest_path(directory, number);
        let file = if_exists(open(&path, keyring.as_deref()))?;
        let file = file.ok_or_else(|| damaged(&path, "is missing"))?;
        let Some(Mark { manifest, progress }) = mark else {
            return match has("sst")? && !has("log")? {
                true => Err(damaged(directory, "has no write-ahead log (*.log)")),
                false => Ok(RocksState::Unmarked),
            };
        };
        if number < manifest.number {
            return Err(damaged(&path, "is older than the manifest that was last in use"));
        }
        let start = Manifest { number, ..Manifest::default() };
        if number == manifest.number && start.extend(file.take(manifest.length))? != manifest {
            return Err(damaged(&path, "is truncated or damaged"));
        }
        Ok(RocksState::Marked(progress))
    }

    /// The recorded progress, whatever the state of the other files.
    pub fn read_progress(directory: &Path) -> io::Result<Option<Progress>> {
        Ok(Mark::read(directory)?.map(|mark| mark.progress))
    }

    /// Writes the watermark of a database that was just opened, and starts following its manifest.
    pub fn start(directory: &Path, progress: Progress) -> io::Result<Self> {
        let keyring = keyring(directory)?;
        let mark = Mark { manifest: Manifest::default().follow(directory, keyring.as_deref())?, progress };
        let shared = Arc::new(Shared {
            directory: directory.to_owned(),
            keyring,
            file: Watermark::create(&directory.join(FILE_NAME), mark.values())?,
            state: Mutex::new(State { current: mark, written: mark }),
        });
        let (stop, stopped) = mpsc::channel();
        let polled = shared.clone();
        let thread = std::thread::Builder::new().name("watermark".into()).spawn(move || {
            while stopped.recv_timeout(POLL_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                polled.refresh();
            }
        })?;
        Ok(Self { shared, stop, thread: Some(thread) })
    }

    /// Records durable progress in memory. [`Self::publish`] or the next poll writes it.
    pub fn record(&self, progress: Progress) {
        self.shared.state.lock().current.progress = progress;
    }

    /// Writes the recorded progress, without waiting for the device.
    pub fn publish(&self) {
        self.shared.publish();
    }

    /// Covers the manifest as it is now, without waiting for the next poll.
    pub fn refresh(&self) {
        self.shared.refresh();
    }
}

impl Drop for RocksWatermark {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
        self.shared.refresh();
        let _ = self.shared.file.sync();
    }
}

#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    keyring: Option<Arc<Keyring>>,
    file: Watermark<6>,
    /// Never held across a sync, because commits take it.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    current: Mark,
    written: Mark,
}

impl Shared {
    fn publish(&self) {
        let mut state = self.state.lock();
        if state.written != state.current {
            self.file.advance(state.current.values());
            state.written = state.current;
        }
    }

    fn refresh(&self) {
        let known = self.state.lock().current.manifest;
        match known.follow(&self.directory, self.keyring.as_deref()) {
            Ok(found) => {
                let mut state = self.state.lock();
                state.current.manifest = state.current.manifest.max(found);
            }
            // RocksDB may be switching manifests. The old bound still holds.
            Err(error) => tracing::debug!(%error, "failed to read the manifest"),
        }
        self.publish();
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mark {
    manifest: Manifest,
    progress: Progress,
}

impl Mark {
    fn read(directory: &Path) -> io::Result<Option<Self>> {
        let values = Watermark::<6>::read(&directory.join(FILE_NAME))?;
        Ok(values.map(|[number, length, checksum, progress @ ..]| Self {
            manifest: Manifest { number, length, checksum: checksum as u32 },
            progress,
        }))
    }

    fn values(self) -> [u64; 6] {
        let Self { manifest, progress: [first, second, third] } = self;
        [manifest.number, manifest.length, manifest.checksum.into(), first, second, third]
    }
}

/// A durable prefix of a manifest. Later prefixes compare greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Manifest {
    number: u64,
    length: u64,
    checksum: u32,
}

impl Manifest {
    fn follow(self, directory: &Path, keyring: Option<&Keyring>) -> io::Result<Self> {
        let number = current_manifest(directory, keyring)?;
        let known = if number == self.number { self } else { Self { number, ..Self::default() } };
        let path = manifest_path(directory, number);
        let mut file = open(&path, keyring)?;
        file.seek(SeekFrom::Start(known.length))?;
        let found = known.extend(&mut file)?;
        // RocksDB may not have synced what was just read.
        if found != self {
            file.sync_data()?;
        }
        if number != self.number {
            sync_parent(&path)?;
        }
        Ok(found)
    }

    fn extend(mut self, input: impl Read) -> io::Result<Self> {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.checksum);
        let mut input = BufReader::new(input);
        while let bytes @ [_, ..] = input.fill_buf()? {
            let count = bytes.len();
            hasher.update(bytes);
            self.length += count as u64;
            input.consume(count);
        }
        Ok(Self { checksum: hasher.finalize(), ..self })
    }
}

fn current_manifest(directory: &Path, keyring: Option<&Keyring>) -> io::Result<u64> {
    let (path, mut bytes) = (directory.join("CURRENT"), Vec::new());
    open(&path, keyring)?.read_to_end(&mut bytes).map_err(at(&path))?;
    if is_encrypted(&bytes) {
        return Err(missing_keyring(&path));
    }
    let number = || str::from_utf8(&bytes).ok()?.strip_prefix("MANIFEST-")?.strip_suffix('\n')?.parse().ok();
    number().ok_or_else(|| damaged(&path, "does not name a manifest"))
}

fn open(path: &Path, keyring: Option<&Keyring>) -> io::Result<File> {
    File::decrypt(std::fs::File::open(path).map_err(at(path))?, keyring).map_err(at(path))
}

fn manifest_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("MANIFEST-{number:06}"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_manifest_may_grow_or_be_replaced_but_not_change() {
        let root = tempfile::tempdir().unwrap();
        let with_manifest = |number: u64, content: &str| {
            fs::write(manifest_path(root.path(), number), content).unwrap();
            fs::write(root.path().join("CURRENT"), format!("MANIFEST-{number:06}\n")).unwrap();
            RocksWatermark::verify(root.path()).ok()
        };
        assert_eq!(RocksWatermark::verify(root.path()).unwrap(), RocksState::Empty);
        assert_eq!(with_manifest(5, "one"), Some(RocksState::Unmarked));
        let watermark = RocksWatermark::start(root.path(), [0; 3]).unwrap();
        with_manifest(5, "one two");
        watermark.record([1, 2, 3]);
        drop(watermark);
        for (number, content) in [(5, "one two"), (5, "one two torn"), (6, "new")] {
            assert_eq!(with_manifest(number, content), Some(RocksState::Marked([1, 2, 3])));
        }
        for (number, content) in [(5, "one"), (5, "one twO"), (4, "one two")] {
            assert_eq!(with_manifest(number, content), None, "{number} {content}");
        }
    }
}
