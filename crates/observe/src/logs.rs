//! Routes log entries to memory and to the writer thread.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_disk::internal::encryption::log_keyring;
use tidewater_sysvars::{GlobalVariables, is_log_file_name};
use tokio::sync::oneshot;

use crate::history::History;
use crate::log_file::Log;
use crate::writer::{Dropped, Request, Writer};
use crate::{GeneralLogEntry, SlowLogReader, SlowQuery};

pub(crate) struct Logs {
    variables: Arc<GlobalVariables>,
    history: Arc<History>,
    writer: Mutex<WriterState>,
    pub dropped: Arc<Dropped>,
    pub slow: Mutex<Ring<Arc<str>, { 1 << 20 }>>,
    pub general: Mutex<Ring<GeneralLogEntry, { 1 << 20 }>>,
}

enum WriterState {
    NotStarted,
    Running(Writer),
    Stopped,
}

impl Logs {
    pub fn new(variables: Arc<GlobalVariables>, history: Arc<History>) -> Self {
        let (dropped, slow, general) = Default::default();
        Self { variables, history, writer: Mutex::new(WriterState::NotStarted), dropped, slow, general }
    }

    pub fn add_slow(&self, query: &SlowQuery) {
        let entry: Arc<str> = query.to_string().into();
        self.slow.lock().push(Arc::clone(&entry), entry.len());
        self.append(Log::Slow, &entry);
    }

    pub fn add_general(&self, entry: GeneralLogEntry) {
        self.append(Log::General, &entry.to_string().into());
        let bytes = entry.argument.capacity() + entry.user.len() + entry.host.len();
        self.general.lock().push(entry, bytes);
    }

    /// Creates the files of the enabled logs, so that tools find them before the first entry.
    pub fn create_files(&self) {
        let settings = self.variables.recording();
        for (log, is_on) in [(Log::Slow, settings.slow_log), (Log::General, settings.general_log)] {
            if is_on {
                self.append(log, &Arc::default());
            }
        }
    }

    pub async fn flush(&self) {
        if !matches!(*self.writer.lock(), WriterState::Running(_)) {
            return;
        }
        let (reply, done) = oneshot::channel();
        self.send(Request::CloseFiles);
        self.create_files();
        self.send(Request::Barrier(reply));
        // An error means that the writer has stopped.
        let _ = done.await;
    }

    pub async fn read_slow(&self, ends: RangeInclusive<i64>) -> SlowLogReader {
        let (mut files, mut keyring) = (Vec::new(), None);
        if let Some(path) = self.path(Log::Slow) {
            keyring = log_keyring(&path).ok().flatten();
            let (reply, opened) = oneshot::channel();
            self.send(Request::ReadSlowLog(path, reply));
            files = opened.await.unwrap_or_default();
        }
        let in_memory = if files.is_empty() { self.slow.lock().to_vec() } else { Vec::new() };
        SlowLogReader::new(ends, in_memory, files, keyring)
    }

    /// Returns the path for a file name, or `None` if that requires a directory and there is none.
    pub fn resolve(&self, log: Log, name: &str) -> Option<PathBuf> {
        if !is_log_file_name(name) {
            // Earlier releases stored any text.
            Some(log.default_path(self.history.directory()?))
        } else if Path::new(name).is_absolute() {
            Some(name.into())
        } else {
            Some(self.history.directory()?.join(name))
        }
    }

    /// Starts the writer if necessary, and returns whether the request was queued.
    pub fn send(&self, request: Request) -> bool {
        let mut state = self.writer.lock();
        if matches!(*state, WriterState::NotStarted) {
            *state = Writer::start(Arc::clone(&self.history), Arc::clone(&self.dropped))
                .inspect_err(|error| tracing::error!(%error, "failed to start the log writer"))
                .map_or(WriterState::Stopped, WriterState::Running);
        }
        matches!(&*state, WriterState::Running(writer) if writer.send(request))
    }

    pub fn stop(&self) {
        let state = std::mem::replace(&mut *self.writer.lock(), WriterState::Stopped);
        if let WriterState::Running(writer) = state {
            writer.stop();
        }
    }

    fn path(&self, log: Log) -> Option<PathBuf> {
        let path = self.resolve(log, self.variables.values().by_name(log.variable()));
        path.filter(|_| self.variables.recording().logs_to_file)
    }

    fn append(&self, log: Log, entry: &Arc<str>) {
        if let Some(path) = self.path(log)
            && !self.send(Request::Append(log, path, Arc::clone(entry)))
        {
            self.dropped.count(log, entry);
        }
    }
}

/// The newest entries that fit into `BYTES_MAX`.
pub(crate) struct Ring<T, const BYTES_MAX: usize> {
    entries: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T, const BYTES_MAX: usize> Default for Ring<T, BYTES_MAX> {
    fn default() -> Self {
        Self { entries: VecDeque::new(), bytes: 0 }
    }
}

impl<T: Clone, const BYTES_MAX: usize> Ring<T, BYTES_MAX> {
    /// Oldest first.
    pub fn to_vec(&self) -> Vec<T> {
        self.entries.iter().map(|(entry, _)| entry.clone()).collect()
    }

    fn push(&mut self, entry: T, heap_bytes: usize) {
        let bytes = heap_bytes + size_of::<(T, usize)>();
        self.entries.push_back((entry, bytes));
        self.bytes += bytes;
        while self.bytes > BYTES_MAX
            && let Some((_, bytes)) = self.entries.pop_front()
        {
            self.bytes -= bytes;
        }
    }
}
