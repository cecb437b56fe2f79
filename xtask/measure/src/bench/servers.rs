//! The servers that are compared: started on temporary directories, stopped when dropped.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};

use crate::command;
use crate::usage::Usage;

/// How long a server may take until it answers.
const START_TIME_MAX: Duration = Duration::from_secs(60);
/// A server is idle after so many seconds in which it hardly computes. A store begins to settle within 10.
const IDLE_SECONDS: usize = 12;

/// A running server.
pub struct Server {
    /// What the tables call it.
    pub name: &'static str,
    /// Its MySQL port on 127.0.0.1.
    pub port: u16,
    /// From start to the first answer.
    pub start_time: Duration,
    child: Child,
    command: Command,
    folder: PathBuf,
}

impl Server {
    /// Starts our program.
    pub fn tidewater(program: &Path) -> anyhow::Result<Self> {
        Self::tidewater_with(program, &[])
    }

    /// The same with further options of `tidewater serve`.
    pub fn tidewater_with(program: &Path, options: &[&str]) -> anyhow::Result<Self> {
        let (port, status_port) = (free_port()?, free_port()?);
        let folder = fresh_folder(&format!("tidewater-{port}"))?;
        let mut start = Command::new(program);
        start.arg("serve").arg("--data").arg(folder.join("data")).args(["--host", "127.0.0.1"]);
        start.args(["--port", &port.to_string(), "--status-port", &status_port.to_string()]).args(options);
        Self::start("tidewater", port, folder, start)
    }

    /// Starts MariaDB with a flush at every commit and room for all data in its buffer pool.
    pub fn mariadb() -> anyhow::Result<Self> {
        let folder = fresh_folder("mariadb")?;
        let data = folder.join("data");
        let mut install = Command::new("mariadb-install-db");
        install.arg("--no-defaults").arg(format!("--datadir={}", data.display()));
        install.args(["--auth-root-authentication-method=normal", "--skip-test-db", "--user=root"]);
        command::output(&mut install)?;
        let port = free_port()?;
        let program =
            if command::exists("mariadbd") { "mariadbd".into() } else { PathBuf::from("/usr/sbin/mariadbd") };
        let mut start = Command::new(program);
        start.args([
            "--no-defaults",
            "--user=root",
            "--bind-address=127.0.0.1",
            "--local-infile=1",
            "--skip-log-bin",
        ]);
        start.args([
            "--innodb-flush-log-at-trx-commit=1",
            "--innodb-buffer-pool-size=2G",
            "--innodb-log-file-size=512M",
        ]);
        start.args(["--max-connections=1000", "--query-cache-type=0"]);
        start
            .arg(format!("--datadir={}", data.display()))
            .arg(format!("--socket={}", folder.join("socket").display()));
        start.arg(format!("--port={port}"));
        Self::start("mariadb", port, folder, start)
    }

    /// Starts MySQL 8.4 as the reference for results. It is not durable, and so not suitable for benchmarks.
    pub fn mysql() -> anyhow::Result<Self> {
        Self::mysql_with(&[])
    }

    /// Starts MySQL 8.4 with the durability and memory of [`Self::mariadb`].
    pub fn durable_mysql() -> anyhow::Result<Self> {
        Self::mysql_with(&[
            "--innodb-flush-log-at-trx-commit=1",
            "--innodb-buffer-pool-size=2G",
            "--innodb-redo-log-capacity=512M",
        ])
    }

    fn mysql_with(options: &[&str]) -> anyhow::Result<Self> {
        let (program, folder, port) = (crate::system::ensure_mysql()?, fresh_folder("mysql")?, free_port()?);
        let mysqld = || {
            let mut mysqld = Command::new(&program);
            mysqld.args([
                "--no-defaults",
                "--user=root",
                "--skip-log-bin",
                "--innodb-flush-log-at-trx-commit=0",
                // The default of conda-forge's build is utf8mb3.
                "--character-set-server=utf8mb4",
            ]);
            mysqld.arg(format!("--datadir={}", folder.join("data").display()));
            mysqld
        };
        command::output(mysqld().arg("--initialize-insecure"))?;
        let mut start = mysqld();
        start.args([
            "--bind-address=127.0.0.1",
            "--mysqlx=OFF",
            "--innodb-lock-wait-timeout=5",
            &format!("--port={port}"),
        ]);
        start.arg(format!("--socket={}", folder.join("socket").display()));
        start.args(options);
        Self::start("mysql", port, folder, start)
    }

    fn start(name: &'static str, port: u16, folder: PathBuf, mut command: Command) -> anyhow::Result<Self> {
        let log = std::fs::File::create(folder.join("log"))?;
        let begun = now();
        let child = command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        let mut server = Self { name, port, start_time: Duration::ZERO, child, command, folder };
        server.wait_for_greeting(begun)?;
        Ok(server)
    }

    /// Kills it, and starts it on the same data.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        self.child = self.command.spawn()?;
        self.wait_for_greeting(now())
    }

    /// Asks it to stop, as an operator does, and waits for that.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        command::output(Command::new("sh").args(["-c", &format!("kill {}", self.child.id())]))?;
        Ok(self.child.wait().map(drop)?)
    }

    /// Stops it, and starts it on the same data.
    pub fn stop_and_start(&mut self) -> anyhow::Result<()> {
        self.stop()?;
        self.child = self.command.spawn()?;
        self.wait_for_greeting(now())
    }

    /// As [`Self::restart`], with further options.
    pub fn restart_with(&mut self, options: &[&str]) -> anyhow::Result<()> {
        self.command.args(options);
        self.restart()
    }

    fn wait_for_greeting(&mut self, begun: Instant) -> anyhow::Result<()> {
        while !greets(self.port) {
            if let Some(status) = self.child.try_wait()? {
                bail!("{} stopped while starting ({status}):\n{}", self.name, self.log());
            }
            if begun.elapsed() > START_TIME_MAX {
                bail!("{} does not answer:\n{}", self.name, self.log());
            }
            std::thread::yield_now();
        }
        self.start_time = begun.elapsed();
        Ok(())
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    /// Waits for the work that follows a load, which would slow the next measurement, and says how much it was.
    pub fn wait_until_idle(&self) -> anyhow::Result<()> {
        let cpu = || Usage::of(self.child.id()).map(|usage| usage.cpu);
        let (first, mut idle_seconds) = (cpu()?, 0);
        for _ in 0..600 {
            let before = cpu()?;
            std::thread::park_timeout(Duration::from_secs(1));
            idle_seconds = if cpu()? - before < Duration::from_millis(200) { idle_seconds + 1 } else { 0 };
            if idle_seconds == IDLE_SECONDS {
                eprintln!(
                    "{}: idle after {:.1} s more of one core",
                    self.name,
                    (before - first).as_secs_f64()
                );
                return Ok(());
            }
        }
        bail!("{} is still busy 10 minutes after the load", self.name)
    }

    /// How many open files have no name, as those that statements spill to.
    pub fn unnamed_files(&self) -> anyhow::Result<usize> {
        let open = std::fs::read_dir(format!("/proc/{}/fd", self.child.id()))?.flatten();
        let paths = open.filter_map(|entry| std::fs::read_link(entry.path()).ok());
        Ok(paths.filter(|path| path.to_string_lossy().ends_with(" (deleted)")).count())
    }

    /// The id of its process.
    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// Resident memory in bytes.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        Ok(Usage::of(self.child.id())?.resident_bytes)
    }

    /// The disk space of its files.
    pub fn disk_bytes(&self) -> u64 {
        use std::os::unix::fs::MetadataExt;
        let (mut paths, mut bytes) = (vec![self.folder.join("data")], 0);
        // Compaction removes files meanwhile.
        while let Some(path) = paths.pop() {
            bytes += path.metadata().map_or(0, |file| file.blocks() * 512);
            paths.extend(path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()));
        }
        bytes
    }

    /// Runs SQL through the `mariadb` client and returns what it prints (tab separated, no header).
    pub fn sql(&self, database: &str, text: &str) -> anyhow::Result<String> {
        let mut client = Command::new("mariadb");
        client.args([
            "--no-defaults",
            "-h",
            "127.0.0.1",
            "-u",
            "root",
            "--batch",
            "--skip-column-names",
            "--local-infile=1",
        ]);
        client.args(["-P", &self.port.to_string()]);
        if !database.is_empty() {
            client.args(["-D", database]);
        }
        client.args(["-e", text]);
        command::output(&mut client).with_context(|| format!("on {}", self.name))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Whether a MySQL greeting comes from the port.
fn greets(port: u16) -> bool {
    let Ok(mut socket) = TcpStream::connect(("127.0.0.1", port)) else { return false };
    let mut head = [0; 5];
    socket.set_read_timeout(Some(Duration::from_secs(5))).is_ok()
        && socket.read_exact(&mut head).is_ok()
        && head[4] == 10
}

fn free_port() -> anyhow::Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

fn fresh_folder(name: &str) -> anyhow::Result<PathBuf> {
    let folder = std::env::temp_dir().join(format!("tidewater-bench-{}-{name}", std::process::id()));
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
fn now() -> Instant {
    Instant::now()
}

/// Runs something and says how long it took.
pub fn timed<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<(T, Duration)> {
    let begun = now();
    let result = work()?;
    Ok((result, begun.elapsed()))
}
