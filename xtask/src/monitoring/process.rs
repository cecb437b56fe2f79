//! Servers and tools that run in a scratch directory and listen on free loopback ports.

// A dependency on `testkit` would make every task wait for the build of Tokio and Raft.
#[path = "../../testkit/src/ports/lock.rs"]
mod port_lock;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::command;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const ATTEMPTS_MAX: usize = 360;

/// A temporary directory, removed when dropped.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn new() -> anyhow::Result<Self> {
        let path = std::env::temp_dir().join(format!("tidewater-monitoring-{}", std::process::id()));
        fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self(path))
    }

    /// A command that neither reads nor writes the user's own configuration.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.0).env("HOME", &self.0).env("TMPDIR", &self.0).stdin(Stdio::null());
        command
    }

    pub fn spawn(&self, name: &str, command: &mut Command) -> anyhow::Result<Process> {
        let log = self.0.join(format!("{name}.log"));
        let child =
            command.stderr(File::create(&log)?).spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Process { child, log })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A background process, killed when dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn wait_for(&mut self, text: &str) -> anyhow::Result<()> {
        retry(|| {
            ensure!(
                self.log().contains(text) || self.child.try_wait()?.is_some(),
                "not ready:\n{}",
                self.log()
            );
            Ok(())
        })?;
        ensure!(self.child.try_wait()?.is_none(), "exited:\n{}", self.log());
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // SIGTERM, so that a cluster stops its members before their directory is removed.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = Command::new("sh").arg("-c").arg(format!("kill {}", self.child.id())).status();
        }
        let _ = retry(|| self.child.try_wait()?.context("still running"));
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A Tidewater server or cluster.
pub struct Server {
    pub port: String,
    pub http: String,
    program: PathBuf,
    _process: Process,
}

impl Server {
    pub fn start(scratch: &Scratch, program: &Path, arguments: &[&str], ready: &str) -> anyhow::Result<Self> {
        let program = std::path::absolute(program)?;
        let mut process = scratch.spawn(
            "tidewater",
            scratch.command(&program).args(arguments).args(["--port=0", "--status-port=0"]),
        )?;
        process.wait_for(ready)?;
        let log = process.log();
        let after = |marker| log.split_once(marker)?.1.split([' ', '/']).next().map(str::to_owned);
        let (port, http) =
            after(" -P ").zip(after("dashboard: http://")).context("the server printed no address")?;
        Ok(Self { port, http, program, _process: process })
    }

    pub fn sql(&self, sql: &str) -> anyhow::Result<String> {
        let output =
            command::output(Command::new(&self.program).args(["shell", "-N", "-P", &self.port, "-e", sql]))?;
        Ok(output.trim_end().to_owned())
    }
}

/// Returns the first success, or the last error after about 90 seconds.
pub fn retry<T>(mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    for _ in 1..ATTEMPTS_MAX {
        if let Ok(value) = attempt() {
            return Ok(value);
        }
        std::thread::park_timeout(RETRY_PAUSE);
    }
    attempt()
}

/// Reserves an address that no concurrent test takes.
pub fn free_address() -> anyhow::Result<String> {
    let address = port_lock::lock_address(|address| TcpListener::bind(address).is_ok());
    Ok(address.context("no free port")?.to_string())
}

/// Returns the body of a successful response. HTTP/1.0 has no chunked encoding.
pub fn get(address: &str, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
    let response = std::io::read_to_string(stream)?;
    ensure!(response.split(' ').nth(1) == Some("200"), "{response}");
    Ok(response.split_once("\r\n\r\n").unwrap_or_default().1.to_owned())
}
