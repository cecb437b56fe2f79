//! The thread that performs all writes to disk.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use tidewater_sysvars::GlobalRecording;
use tokio::sync::oneshot;

use crate::history::History;
use crate::log_file::{Log, LogFile};

const QUEUE_BYTES_MAX: usize = 2 << 20;

pub(crate) enum Request {
    /// An empty entry only creates the file.
    Append(Log, PathBuf, Arc<str>),
    /// The arguments of [`History::maintain`].
    MaintainHistory(GlobalRecording, i64),
    /// Opens the slow log's files for reading. Doing it here orders it after pending entries and excludes a rotation.
    ReadSlowLog(PathBuf, oneshot::Sender<Vec<(File, u64)>>),
    /// Closes the files. The next entry opens them again.
    CloseFiles,
    /// Replies when the earlier requests are done.
    Barrier(oneshot::Sender<()>),
}

impl Request {
    fn bytes(&self) -> usize {
        size_of::<Self>()
            + if let Self::Append(_, path, entry) = self { path.capacity() + entry.len() } else { 0 }
    }
}

/// The numbers of entries that did not reach their file.
#[derive(Default)]
pub(crate) struct Dropped([AtomicU64; 2]);

impl Dropped {
    pub fn get(&self, log: Log) -> u64 {
        self.0[log as usize].load(Relaxed)
    }

    pub fn count(&self, log: Log, entry: &str) {
        let count = u64::from(!entry.is_empty());
        self.0[log as usize].fetch_add(count, Relaxed);
        metrics::counter!("tidewater_statement_log_dropped_total", "log" => log.name()).increment(count);
    }
}

pub(crate) struct Writer {
    requests: mpsc::Sender<Request>,
    queued_bytes: Arc<AtomicUsize>,
    thread: JoinHandle<()>,
}

impl Writer {
    pub fn start(history: Arc<History>, dropped: Arc<Dropped>) -> io::Result<Self> {
        let (requests, queue) = mpsc::channel::<Request>();
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        let remaining = Arc::clone(&queued_bytes);
        let mut files =
            Files { history, dropped, logs: Default::default(), history_health: Health::default() };
        let thread = std::thread::Builder::new().name("log-writer".to_owned()).spawn(move || {
            for request in queue {
                remaining.fetch_sub(request.bytes(), Relaxed);
                files.serve(request);
            }
        })?;
        Ok(Self { requests, queued_bytes, thread })
    }

    /// Returns whether the request was queued. Entries leave room for the other requests.
    pub fn send(&self, request: Request) -> bool {
        let limit =
            if matches!(request, Request::Append(..)) { QUEUE_BYTES_MAX } else { 2 * QUEUE_BYTES_MAX };
        let reserve = |queued| Some(queued + request.bytes()).filter(|queued| *queued <= limit);
        self.queued_bytes.fetch_update(Relaxed, Relaxed, reserve).is_ok()
            && self.requests.send(request).is_ok()
    }

    /// Waits for the queued requests.
    pub fn stop(self) {
        drop(self.requests);
        if self.thread.join().is_err() {
            tracing::error!("the log writer panicked");
        }
    }
}

struct Files {
    history: Arc<History>,
    dropped: Arc<Dropped>,
    logs: [OpenLog; 2],
    history_health: Health,
}

#[derive(Default)]
struct OpenLog {
    /// The configured path. It differs from the file's if it is unusable on this node.
    configured: PathBuf,
    file: Option<LogFile>,
    health: Health,
}

impl Files {
    fn serve(&mut self, request: Request) {
        match request {
            Request::Append(log, path, entry) => {
                let result = self.file(log, &path).and_then(|file| file.append(&entry));
                if result.is_err() {
                    self.dropped.count(log, &entry);
                }
                if result.is_err() || !entry.is_empty() {
                    self.logs[log as usize].health.report(&path, result);
                }
            }
            Request::MaintainHistory(settings, current_begin) => {
                let result = self.history.maintain(&settings, current_begin);
                self.history_health.report(self.history.directory().unwrap_or(Path::new("")), result);
            }
            Request::ReadSlowLog(path, reply) => {
                let file = self.file(Log::Slow, &path);
                let _ = reply.send(file.map(|file| Log::Slow.open_all(file.path())).unwrap_or_default());
            }
            Request::CloseFiles => self.logs.iter_mut().for_each(|log| log.file = None),
            Request::Barrier(reply) => drop(reply.send(())),
        }
    }

    fn file(&mut self, log: Log, path: &Path) -> io::Result<&mut LogFile> {
        let open = &mut self.logs[log as usize];
        if let Some(file) = open.file.take().filter(|_| open.configured == path) {
            return Ok(open.file.insert(file));
        }
        let file = LogFile::open(log, path).or_else(|error| {
            let Some(directory) = self.history.directory() else { return Err(error) };
            let file = LogFile::open(log, &log.default_path(directory))?;
            tracing::warn!(path = %path.display(), %error, "cannot open the log file; using the default file");
            Ok(file)
        })?;
        open.configured = path.to_owned();
        Ok(open.file.insert(file))
    }
}

/// Logs the start and the end of a series of failures.
#[derive(Default)]
struct Health {
    is_failing: bool,
}

impl Health {
    fn report(&mut self, path: &Path, result: io::Result<()>) {
        match (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            (false, Err(error)) => {
                tracing::warn!(path = %path.display(), %error, "failed to record statements on disk")
            }
            (true, Ok(())) => tracing::info!(path = %path.display(), "resumed recording statements on disk"),
            _ => {}
        }
    }
}
