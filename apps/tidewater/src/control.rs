//! The socket in the data directory of a running server, for what needs the server because the server has the directory
//! to itself.
//!
//! HTTP, and no passwords: the socket can be opened by the user that the server runs as, who may read the data anyway.
//! The routes:
//!
//! ```text
//! POST /backup  {"to": "/backups/monday", "at": 459123}      `at` may be null
//! POST /backup/encryption      the same with "encryption", which an earlier release must not ignore
//!   {"progress": {"pairs": 1024, "bytes": 70000, "done": 0, "total": 9}}      a line of JSON now and then, and at the end one of these:
//!   {"manifest": {...}}
//!   {"error": "..."}
//! ```
//! Whoever hangs up before the end stops the backup.

use std::convert::Infallible;
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use axum::Router;
use axum::body::Body;
use axum::extract::{Json, State};
use axum::routing::post;
use futures::stream;
use http_body_util::{BodyExt, Full};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tidewater::Database;
use tidewater_backup::internal::{BackupEncryption, backup_with};
use tidewater_backup::{BackupOptions, JobReporter, Manifest, Progress};
use tidewater_codec::StartTs;
use tidewater_pd::PlacementDriver;
use tidewater_txn::TxnClient;
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

const NAME: &str = "control.sock";
/// Callers that may wait to be let in.
const BACKLOG: u32 = 16;
/// Lines that wait for a reader; more about the progress is not told.
const LINES_MAX: usize = 16;

/// Where a server listens for who may open its data directory.
pub struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
}

/// A backup that is wanted.
#[derive(Serialize, Deserialize)]
struct Wanted {
    to: PathBuf,
    at: Option<u64>,
    #[serde(default)]
    encryption: BackupEncryption,
}

/// A line of the answer.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Progress { pairs: u64, bytes: u64, done: usize, total: usize },
    Manifest(Manifest),
    Error(String),
}

#[derive(Clone)]
struct Served {
    client: TxnClient,
    pd: Arc<PlacementDriver>,
    stop: CancellationToken,
}

impl ControlSocket {
    /// Makes the socket. Only for a server that holds the lock of the directory: what lies in its place is nobody's.
    pub fn bind(folder: &Path) -> io::Result<Self> {
        let path = folder.join(NAME);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let socket = UnixSocket::new_stream()?;
        let open = File::open(folder)?;
        socket.bind(short_path(folder, &open))?;
        // Before it listens, so that nobody comes in meanwhile.
        std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        Ok(Self { listener: socket.listen(BACKLOG)?, path })
    }

    /// Serves until `stop` is cancelled.
    pub async fn run(self, database: &Database, stop: CancellationToken) {
        let (client, pd) = (database.client().clone(), database.placement_driver().clone());
        let router = Router::new().route("/backup", post(back_up)).route("/backup/encryption", post(back_up));
        let router = router.with_state(Served { client, pd, stop: stop.clone() });
        let served = axum::serve(self.listener, router).with_graceful_shutdown(stop.cancelled_owned()).await;
        if let Err(error) = served {
            tracing::warn!(%error, "the control socket stopped accepting connections");
        }
        let _ = std::fs::remove_file(&self.path);
    }
}

/// The socket's address within an open directory: one that is spelled out may have 107 bytes only.
/// Only Linux has such an address; elsewhere a longer path is an error.
fn short_path(folder: &Path, open: &File) -> PathBuf {
    if cfg!(target_os = "linux") {
        format!("/proc/self/fd/{}/{NAME}", open.as_raw_fd()).into()
    } else {
        folder.join(NAME)
    }
}

async fn back_up(State(served): State<Served>, Json(wanted): Json<Wanted>) -> Body {
    let (lines, answer) = mpsc::channel(LINES_MAX);
    tokio::spawn(carry_out(served, wanted, lines));
    Body::from_stream(stream::unfold(answer, |mut answer| async move {
        let line: String = answer.recv().await?;
        Some((Ok::<_, Infallible>(line), answer))
    }))
}

async fn carry_out(served: Served, wanted: Wanted, lines: mpsc::Sender<String>) {
    tracing::info!(to = %wanted.to.display(), "backup started");
    let options = BackupOptions { at: wanted.at.map(StartTs::new), ..BackupOptions::new(&wanted.to) };
    let job = JobReporter::backup(&wanted.to);
    let show = |progress @ Progress { pairs, bytes, done, total }| {
        job.update(progress);
        let progress = json!({ "pairs": pairs, "bytes": bytes, "done": done, "total": total });
        // Who reads slowly does not hold the backup up.
        let _ = lines.try_send(format!("{}\n", json!({ "progress": progress })));
    };
    let made = async {
        tokio::select! {
            made = backup_with(&served.client, &*served.pd, &options, wanted.encryption.clone(), &show) => made.map_err(|error| error.to_string()),
            () = served.stop.cancelled() => Err("the server is shutting down".to_owned()),
            () = lines.closed() => Err("canceled by the client".to_owned()),
        }
    };
    let last = match job.run(&*served.pd, made).await {
        Ok(manifest) => json!({ "manifest": manifest }),
        Err(error) => {
            tracing::warn!(to = %wanted.to.display(), %error, "backup failed");
            json!({ "error": error })
        }
    };
    let _ = lines.send(format!("{last}\n")).await;
}

/// Has the server that runs on a directory back itself up; `None` if there is none.
pub async fn ask_for_backup(
    folder: &Path,
    to: &Path,
    at: Option<u64>,
    encryption: BackupEncryption,
    show: &(dyn Fn(Progress) + Sync),
) -> anyhow::Result<Option<Manifest>> {
    let open = File::open(folder).with_context(|| format!("cannot open {}", folder.display()))?;
    let stream = match UnixStream::connect(short_path(folder, &open)).await {
        Ok(stream) => stream,
        // Left behind by a server that was killed, or not there at all.
        Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound) => {
            return Ok(None);
        }
        Err(error) => {
            let socket = folder.join(NAME);
            return Err(error)
                .with_context(|| format!("cannot connect to the server at {}", socket.display()));
        }
    };
    let route = if matches!(encryption, BackupEncryption::Key(_)) { "/backup/encryption" } else { "/backup" };
    let wanted = Wanted { to: std::path::absolute(to)?, at, encryption };
    let request = Request::builder()
        .method(Method::POST)
        .uri(route)
        .header(HOST, "localhost")
        .header(CONTENT_TYPE, "application/json")
        .body(Full::<bytes::Bytes>::from(serde_json::to_vec(&wanted)?))?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    drop(tokio::spawn(connection));
    let response = sender.send_request(request).await?;
    let status = response.status();
    let (mut body, mut unread) = (response.into_body(), Vec::new());
    while let Some(frame) = body.frame().await {
        let frame = frame.context("lost the connection to the server; the backup failed")?;
        if let Some(data) = frame.data_ref() {
            unread.extend_from_slice(data);
        }
        while status.is_success()
            && let Some(end) = unread.iter().position(|byte| *byte == b'\n')
        {
            let line: Vec<u8> = unread.drain(..=end).collect();
            match serde_json::from_slice(&line).context("invalid response from the server")? {
                Line::Progress { pairs, bytes, done, total } => show(Progress { pairs, bytes, done, total }),
                Line::Manifest(manifest) => return Ok(Some(manifest)),
                Line::Error(error) => bail!("{error}"),
            }
        }
    }
    bail!("the backup failed on the server ({status}): {}", String::from_utf8_lossy(&unread).trim())
}
