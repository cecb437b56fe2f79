//! `tidewater playground`: a cluster of processes on this machine.
//!
//! Every process is this program again, in another role. Each says on standard error where it listens; the rest of what
//! it says is followed here under its name. They end with this process, however it ends: they watch their standard
//! input.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use rustix::process::{Pid, Signal, kill_process};
use tidewater_daemon::Size;
use tidewater_daemon::internal::{PD_MEMORY_MIN, SERVER_MEMORY_MIN, limit_in_file};

/// How long a process may take to say that it is ready, and to stop.
const START_PATIENCE: Duration = Duration::from_secs(180);
const STOP_PATIENCE: Duration = Duration::from_secs(15);
/// How often the processes are looked after.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Default ports: those of PD and TiKV.
const PD_PORT: u16 = 2379;
const STORE_PORT: u16 = 20160;
const STORE_STATUS_PORT: u16 = 20180;
const SQL_STATUS_PORT: u16 = 10080;

/// Options of the playground.
#[derive(Debug, Args)]
pub struct Options {
    /// Stores.
    #[arg(long, default_value_t = 1)]
    stores: u16,
    /// Additional stores that hold only columnar replicas.
    #[arg(long, visible_alias = "tiflash", default_value_t = 0)]
    columnar_stores: u16,
    /// Copies of each region.
    #[arg(long, default_value_t = 3)]
    replicas: u16,
    /// SQL nodes.
    #[arg(long, default_value_t = 1)]
    sqls: u16,
    /// Members of the placement driver; three go on when one dies.
    #[arg(long, default_value_t = 1)]
    pds: u16,
    /// Folder of all data and logs; made when missing, kept afterwards.
    #[arg(long, default_value = "./tidewater-playground")]
    dir: PathBuf,
    /// Port of the first SQL node; 0 takes free ports for everybody.
    #[arg(long, default_value_t = 4000)]
    port: u16,
    /// Status port of the first SQL node; 0 takes free ports. The default is 10080.
    #[arg(long)]
    status_port: Option<u16>,
    /// Memory limit of all processes together, such as `8GiB`. The default is the limit of the control group, or the
    /// machine's memory. A `memory` key in a settings file overrides the share of its processes.
    #[arg(long, value_name = "SIZE")]
    memory: Option<Size>,
    /// Settings of the placement driver, in TOML.
    #[arg(long, value_name = "FILE")]
    pd_config: Option<PathBuf>,
    /// Settings of all stores, in TOML.
    #[arg(long, value_name = "FILE")]
    store_config: Option<PathBuf>,
    /// Settings of all SQL nodes, in TOML.
    #[arg(long, value_name = "FILE")]
    sql_config: Option<PathBuf>,
    /// What the processes log.
    #[arg(long, default_value = "info", value_name = "FILTER")]
    log_level: String,
    /// Stop when standard input ends: with the process that started this one.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// A store or SQL node gets this many times the memory of a PD member.
const SERVER_MEMORY_PARTS: u64 = SERVER_MEMORY_MIN.0 / PD_MEMORY_MIN.0;

impl Options {
    fn memory_parts(&self) -> u64 {
        let servers: u64 = [self.stores, self.columnar_stores, self.sqls].into_iter().map(u64::from).sum();
        u64::from(self.pds) + SERVER_MEMORY_PARTS * servers
    }

    /// The memory limit of one process, in MiB.
    fn memory_mib(&self, role: &str) -> Option<u64> {
        let total = self.memory.map(|size| size.as_u64()).or_else(tidewater_types::machine::memory_bytes)?;
        let part = (total / self.memory_parts()).max(PD_MEMORY_MIN.as_u64()) >> 20;
        Some(if role == "pd" { part } else { SERVER_MEMORY_PARTS * part })
    }
}

/// One process of the cluster.
struct Member {
    name: String,
    child: Child,
    /// Where it is ready, in its own words.
    ready: String,
}

/// Starts the cluster, follows it, stops it at Ctrl-C or when one of its processes ends.
pub fn run(options: &Options) -> anyhow::Result<()> {
    ensure!(options.stores >= 1, "a cluster needs at least one store");
    ensure!(options.replicas >= 1, "a region needs at least one replica");
    ensure!(options.pds >= 1, "a cluster needs at least one PD member");
    let needed = Size::b(options.memory_parts() * PD_MEMORY_MIN.as_u64());
    ensure!(
        options.memory.is_none_or(|memory| memory >= needed),
        "--memory must be at least {needed} for this number of processes"
    );
    let stop = watch_for_the_end(options)?;
    follow(&mut Cluster::start(options)?.0, &stop)
}

/// The running processes. Dropping this stops them.
pub struct Cluster(Vec<Member>);

impl Cluster {
    /// Starts all processes and prints their addresses.
    pub fn start(options: &Options) -> anyhow::Result<Self> {
        let mut cluster = Self(Vec::new());
        start_all(options, &mut cluster.0)?;
        tell(options, &cluster);
        Ok(cluster)
    }

    /// The MySQL and HTTP addresses of the first SQL node.
    pub fn sql_node(&self) -> Option<(SocketAddr, SocketAddr)> {
        let ready = &self.0.iter().find(|member| member.name == "sql-0")?.ready;
        let after = |marker| ready.split_once(marker)?.1.split([' ', '/']).next();
        Some((
            SocketAddr::new(after("-h ")?.parse().ok()?, after("-P ")?.parse().ok()?),
            after("http://")?.parse().ok()?,
        ))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        stop_all(std::mem::take(&mut self.0));
    }
}

fn start_all(options: &Options, members: &mut Vec<Member>) -> anyhow::Result<()> {
    let endpoint = start_pds(options, members)?;
    for index in 0..options.stores.saturating_add(options.columnar_stores) {
        let address = format!("127.0.0.1:{}", port(options, STORE_PORT, index));
        let status = format!("127.0.0.1:{}", port(options, STORE_STATUS_PORT, index));
        let replicated = (options.replicas > 1).to_string();
        let arguments = [
            ["--pd-endpoints", &endpoint],
            ["--addr", &address],
            ["--status-addr", &status],
            ["--replicated", &replicated],
        ];
        let mut arguments = arguments.concat();
        let name = match index.checked_sub(options.stores) {
            None => format!("store-{index}"),
            Some(index) => {
                arguments.extend(["--labels", "engine=tiflash"]);
                format!("columnar-{index}")
            }
        };
        let config = options.store_config.as_deref();
        members.push(Member::start(options, "store", name, config, &arguments)?);
    }
    for index in 0..options.sqls {
        let sql = port(options, options.port, index).to_string();
        let status = match options.status_port {
            None => port(options, SQL_STATUS_PORT, index),
            Some(0) => 0,
            Some(first) => first.saturating_add(index),
        };
        let status = status.to_string();
        let arguments = ["--path", &endpoint, "--port", &sql, "--status", &status];
        let config = options.sql_config.as_deref();
        members.push(Member::start(options, "sql", format!("sql-{index}"), config, &arguments)?);
    }
    Ok(())
}

/// Starts the members of the placement driver; returns where they are.
fn start_pds(options: &Options, members: &mut Vec<Member>) -> anyhow::Result<String> {
    let config = options.pd_config.as_deref();
    let replicas = options.replicas.to_string();
    let name = |index: u16| format!("pd-{index}");
    if options.pds == 1 {
        let url = format!("http://127.0.0.1:{}", port(options, PD_PORT, 0));
        let arguments = ["--name", &name(0), "--client-urls", &url, "--max-replicas", &replicas];
        let pd = Member::start(options, "pd", name(0), config, &arguments)?;
        let endpoint = pd.ready.clone();
        members.push(pd);
        return Ok(endpoint);
    }
    // They must know each other's ports before any of them runs. Held until all are chosen, or one might be chosen
    // twice.
    let mut held = Vec::new();
    let mut urls = Vec::new();
    for index in 0..options.pds {
        let listener = TcpListener::bind(("127.0.0.1", port(options, PD_PORT, index)))?;
        urls.push(format!("http://{}", listener.local_addr()?));
        held.push(listener);
    }
    drop(held);
    let cluster: Vec<_> = (0..).zip(&urls).map(|(index, url)| format!("{}={url}", name(index))).collect();
    let cluster = cluster.join(",");
    for (index, url) in (0..).zip(&urls) {
        let name = name(index);
        let arguments = [
            ["--name", &name],
            ["--client-urls", url],
            ["--initial-cluster", &cluster],
            ["--max-replicas", &replicas],
        ];
        let arguments = arguments.concat();
        members.push(Member::start(options, "pd", name.clone(), config, &arguments)?);
    }
    Ok(urls.join(","))
}

fn port(options: &Options, first: u16, index: u16) -> u16 {
    if options.port == 0 { 0 } else { free_or_any(first.saturating_add(index)) }
}

/// The port if it is free, else 0.
pub fn free_or_any(port: u16) -> u16 {
    if TcpListener::bind(("127.0.0.1", port)).is_ok() { port } else { 0 }
}

fn tell(options: &Options, cluster @ Cluster(members): &Cluster) {
    eprintln!("\nThe cluster is ready.");
    for member in members {
        eprintln!("  {:<10} {}", member.name, member.ready);
    }
    if let Some((_, http)) = cluster.sql_node() {
        eprintln!("  dashboard: http://{http}/dashboard/");
    }
    eprintln!("  data:    {}", options.dir.display());
    let replicas = options.replicas.min(options.stores);
    if let Some(pd) = members.first().filter(|_| replicas > 1) {
        eprintln!(
            "  note:    A new cluster starts with one replica of each region and adds the others in the background."
        );
        eprintln!("           Before you stop a store, check that every region has {replicas}:");
        eprintln!("           tidewater ctl --pd {} regions", pd.ready);
    }
    eprintln!("  stop:    Ctrl-C\n");
}

/// Waits for Ctrl-C; an end that nobody asked for is an error.
fn follow(members: &mut [Member], stop: &mpsc::Receiver<()>) -> anyhow::Result<()> {
    loop {
        match stop.recv_timeout(LOOK_INTERVAL) {
            Ok(()) | Err(mpsc::RecvTimeoutError::Disconnected) => return Ok(()),
            Err(mpsc::RecvTimeoutError::Timeout) => {}
        }
        for member in &mut *members {
            if let Some(status) = member.child.try_wait()? {
                // Ctrl-C reaches all processes of the terminal at once: ours may be a moment late.
                if stop.recv_timeout(LOOK_INTERVAL).is_ok() {
                    return Ok(());
                }
                bail!("{} exited ({status}); stopping the other processes", member.name);
            }
        }
    }
}

/// A message for the first Ctrl-C or SIGTERM, or when whoever started us is gone.
fn watch_for_the_end(options: &Options) -> anyhow::Result<mpsc::Receiver<()>> {
    let (told, stop) = mpsc::channel();
    if options.stop_with_stdin {
        let told = told.clone();
        thread::spawn(move || {
            tidewater_daemon::wait_for_end_of_input();
            let _ = told.send(());
        });
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start a thread")?;
    thread::spawn(move || {
        runtime.block_on(tidewater_daemon::stop_signal());
        let _ = told.send(());
    });
    Ok(stop)
}

/// Stops everybody, the SQL nodes first.
fn stop_all(members: Vec<Member>) {
    for mut member in members.into_iter().rev() {
        if let Err(error) = member.stop() {
            eprintln!("{} did not shut down cleanly: {error:#}", member.name);
            let _ = member.child.kill();
            let _ = member.child.wait();
        }
    }
}

impl Member {
    /// Starts a process and waits until it says where it is ready.
    fn start(
        options: &Options,
        role: &str,
        name: String,
        config: Option<&Path>,
        arguments: &[&str],
    ) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find the path of this executable")?;
        let mut command = Command::new(program);
        command.arg(role).args(arguments).args(["--stop-with-stdin", "--log-level", &options.log_level]);
        // The addresses are read from the text of the output.
        command.args(["--log-format", "text"]);
        command.arg(if role == "sql" { "--log-dir" } else { "--data-dir" }).arg(options.dir.join(&name));
        if let Some(config) = config {
            command.arg("--config").arg(config);
        }
        if config.map(limit_in_file).transpose()?.flatten().is_none()
            && let Some(mib) = options.memory_mib(role)
        {
            command.arg(format!("--memory={mib}MiB"));
        }
        // Not of the terminal's group: Ctrl-C reaches this process alone, which stops the others in their order.
        let mut child = command
            .process_group(0)
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        let output = child.stderr.take().context("standard error is not piped")?;
        let ready = pass_on(name.clone(), output);
        match ready.recv_timeout(START_PATIENCE) {
            Ok(ready) => Ok(Self { name, child, ready }),
            Err(_) => {
                let _ = child.kill();
                let status = child.wait()?;
                bail!("{name} failed to start ({status}); see its output above")
            }
        }
    }

    fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        if self.child.try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        }
        let looks = STOP_PATIENCE.as_millis() / LOOK_INTERVAL.as_millis();
        for _ in 0..looks {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            thread::park_timeout(LOOK_INTERVAL);
        }
        bail!("still running after {} seconds", STOP_PATIENCE.as_secs())
    }
}

/// Prints what a process says under its name; returns what follows its first `is ready:`.
fn pass_on(name: String, output: ChildStderr) -> mpsc::Receiver<String> {
    let (told, ready) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            eprintln!("[{name}] {line}");
            if let Some((_, address)) = line.split_once(" is ready: ") {
                let _ = told.send(address.to_owned());
            }
        }
    });
    ready
}
