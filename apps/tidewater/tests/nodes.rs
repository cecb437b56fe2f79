//! Clusters formed with the commands of the README: `serve --new-cluster`, `serve --join`, and then only `--data`.

mod local_calls;
mod recovery;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::time::Instant;

use crate::cluster_process::{free_port, root_at};
use crate::server_process::ServerProcess;
use crate::status_port::request;

const PATIENCE: Duration = Duration::from_secs(120);

/// `tidewater serve` on one directory.
pub struct Node {
    pub data: PathBuf,
    /// For MySQL clients, status, PD and the store.
    ports: [u16; 4],
    process: Option<(Child, mpsc::Receiver<String>)>,
}

impl Node {
    pub fn new(data: PathBuf) -> Self {
        Self { data, ports: [0; 4], process: None }
    }

    /// Starts the node on ports that it has not had before, since all nodes share one address here.
    pub fn spawn_on_new_ports(&mut self, options: &[&str]) {
        self.ports = [(); 4].map(|()| free_port());
        let names = ["--port", "--status-port", "--pd-port", "--store-port"];
        let ports: Vec<_> =
            names.iter().zip(self.ports).map(|(name, port)| format!("{name}={port}")).collect();
        let ports: Vec<_> = ports.iter().map(String::as_str).collect();
        self.spawn(&[options, &ports, &["--log=warn", "--reserve-space=0"]].concat());
    }

    pub fn spawn(&mut self, options: &[&str]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        command.args(["serve", "--data"]).arg(&self.data).args(options);
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
        let (sender, output) = mpsc::channel();
        let name = self.data.file_name().unwrap().to_string_lossy().into_owned();
        std::thread::spawn(move || {
            for line in lines {
                eprintln!("{name}: {line}");
                let _ = sender.send(line);
            }
        });
        self.process = Some((child, output));
    }

    /// The output up to the point where the node is ready, or, as an error, all that it printed before it exited.
    pub fn started(&mut self) -> Result<String, String> {
        let (child, output) = self.process.as_mut().unwrap();
        let mut text = String::new();
        loop {
            match output.recv_timeout(PATIENCE) {
                Ok(line) if line.starts_with("Node ") && line.ends_with(" is ready.") => {
                    assert!(
                        text.lines().any(|line| line.starts_with("Store ")),
                        "ready without its store:\n{text}"
                    );
                    return Ok(text);
                }
                Ok(line) => text.push_str(&format!("{line}\n")),
                Err(mpsc::RecvTimeoutError::Timeout) => panic!("the node did not start:\n{text}"),
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
            }
        }
        assert_eq!(child.wait().unwrap().code(), Some(1), "{text}");
        Err(text)
    }

    fn stop(&mut self) {
        kill_process(Pid::from_child(&self.process.as_ref().unwrap().0), Signal::TERM).unwrap();
        self.exited();
    }

    /// Waits for a successful exit, and returns the rest of the output.
    pub fn exited(&mut self) -> String {
        let (mut child, output) = self.process.take().unwrap();
        assert!(child.wait().unwrap().success());
        Vec::from_iter(output).join("\n")
    }

    pub fn is_draining(&self) -> bool {
        request(&format!("127.0.0.1:{}", self.ports[1]), "GET /health", "").contains("draining")
    }

    pub fn kill(&mut self) {
        if let Some((mut child, _)) = self.process.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    pub async fn login(&self, user: &str, password: &str) -> mysql_async::Result<Conn> {
        Conn::new(OptsBuilder::from_opts(root_at(self.ports[0])).user(Some(user)).pass(Some(password))).await
    }

    /// Runs `tidewater ctl` with the node's certificate.
    pub fn ctl(&self, arguments: &[&str]) -> Option<Value> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        command.args(["ctl", "--json", "--pd", &format!("127.0.0.1:{}", self.ports[2])]);
        for (option, file) in [("--cacert", "ca.pem"), ("--cert", "node.pem"), ("--cert-key", "node.key")] {
            command.arg(option).arg(self.data.join("tls").join(file));
        }
        serde_json::from_slice(&command.args(arguments).output().unwrap().stdout).ok()
    }

    /// Waits until `tidewater cluster can-stop` permits stopping this node.
    pub async fn await_redundancy(&self) {
        let begun = Instant::now();
        loop {
            let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
            let output = command.args(["cluster", "can-stop", "--data"]).arg(&self.data).output().unwrap();
            if output.status.success() {
                return;
            }
            assert!(begun.elapsed() < PATIENCE, "{output:?}");
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }

    /// Inserts a row, and returns all rows.
    pub async fn insert(&self, password: &str, id: u32) -> Vec<u32> {
        let mut conn = self.login("root", password).await.unwrap();
        let begun = Instant::now();
        // The node's schema lease can run out during an election.
        while let Err(error) = conn.query_drop(format!("INSERT IGNORE INTO test.t VALUES ({id})")).await {
            assert!(begun.elapsed() < PATIENCE, "{error}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        conn.query("SELECT id FROM test.t ORDER BY id").await.unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn word_after<'a>(text: &'a str, marker: &str) -> &'a str {
    text.split_once(marker).and_then(|(_, rest)| rest.split_whitespace().next()).expect(marker)
}

fn error_code<T: std::fmt::Debug>(result: mysql_async::Result<T>) -> u16 {
    match result {
        Err(mysql_async::Error::Server(error)) => error.code,
        other => panic!("expected an error of the server: {other:?}"),
    }
}

fn into_outfile(path: &Path) -> String {
    format!("SELECT 1 INTO OUTFILE '{}'", path.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_commands_form_a_cluster_that_survives_the_loss_and_move_of_nodes() {
    let root = tempfile::tempdir().unwrap();
    let [mut first, mut second, mut third] =
        ["first", "second", "third"].map(|name| Node::new(root.path().join(name)));
    first.spawn_on_new_ports(&["--host", "127.0.0.1", "--new-cluster"]);
    let greeting = first.started().unwrap();
    let (password, token) = (word_after(&greeting, "password: "), word_after(&greeting, "--join "));
    // However full the disk of this machine is.
    first.ctl(&["config", "set", "low-space-ratio", "1.0"]);

    second.spawn_on_new_ports(&["--join", &token[..token.len() - 4]]);
    assert!(second.started().unwrap_err().contains("token"));
    let token_file = root.path().join("token");
    std::fs::write(&token_file, format!("{token}\n")).unwrap();
    second.spawn_on_new_ports(&["--join", token]);
    third.spawn_on_new_ports(&["--host", "127.0.0.1", "--join-file", token_file.to_str().unwrap()]);
    for node in [&mut second, &mut third] {
        node.started().unwrap();
        assert_eq!(error_code(node.login("root", "").await), 1045);
        let mut conn = node.login("root", password).await.unwrap();
        assert_eq!(error_code(conn.query_drop(into_outfile(&node.data.join("out"))).await), 1290);
        conn.query_drop(into_outfile(&node.data.join("files/out"))).await.unwrap();
        conn.query_drop("CREATE TABLE IF NOT EXISTS test.t (id INT PRIMARY KEY)").await.unwrap();
    }
    assert_eq!(first.insert(password, 1).await, [1]);

    first.await_redundancy().await;
    assert_eq!(first.ctl(&["members"]).unwrap()["members"].as_array().unwrap().len(), 3);
    first.kill();
    assert_eq!(second.insert(password, 2).await, [1, 2]);
    // A restart must not depend on the node whose address was in the token.
    third.kill();
    third.spawn(&[]);
    third.started().unwrap();
    assert_eq!(third.insert(password, 3).await, [1, 2, 3]);
    first.spawn(&[]);
    let greeting = first.started().unwrap();
    assert!(!greeting.contains(password) && !greeting.contains("--join"), "{greeting}");

    second.await_redundancy().await;
    second.stop();
    second.spawn_on_new_ports(&[]);
    second.started().unwrap();
    third.await_redundancy().await;
    third.kill();
    assert_eq!(second.insert(password, 4).await, [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_server_becomes_the_first_node_without_open_accounts() {
    let root = tempfile::tempdir().unwrap();
    let (mut node, mut other) = (Node::new(root.path().join("node")), Node::new(root.path().join("other")));
    let mut server = ServerProcess::start(&node.data);
    let setup = "CREATE TABLE test.t (id INT PRIMARY KEY); INSERT INTO test.t VALUES (1); \
                 CREATE USER app, kept IDENTIFIED BY 'secret'; GRANT SELECT ON test.* TO app, kept";
    server.connect().await.query_drop(setup).await.unwrap();
    server.kill();

    let (password, password_file) = ("it's \\ given", root.path().join("password"));
    std::fs::write(&password_file, format!("{password}\n")).unwrap();
    node.spawn_on_new_ports(&["--new-cluster", "--root-password-file", password_file.to_str().unwrap()]);
    let greeting = node.started().unwrap();
    assert!(greeting.contains("locking 'app'@'%'") && !greeting.contains(password), "{greeting}");
    assert_eq!(error_code(node.login("root", "").await), 1045);
    assert_eq!(error_code(node.login("app", "").await), 3118);
    node.login("kept", "secret").await.unwrap();
    assert_eq!(node.insert(password, 2).await, [1, 2]);

    // A directory with another database is refused, and stays usable.
    assert!(ServerProcess::start(&other.data).stop());
    other.spawn_on_new_ports(&["--join", word_after(&greeting, "--join ")]);
    assert!(other.started().unwrap_err().contains("already holds a database"));
    std::fs::create_dir(other.data.join("tls")).unwrap();
    std::fs::write(other.data.join("tls/node.key"), "the operator's own key").unwrap();
    other.spawn_on_new_ports(&["--new-cluster"]);
    assert!(other.started().unwrap_err().contains("would replace"));
    ServerProcess::start(&other.data).connect().await;

    let mut twin = Node::new(node.data.clone());
    twin.spawn_on_new_ports(&[]);
    assert!(twin.started().unwrap_err().contains("in use"));
    node.stop();
    node.spawn(&[]);
    node.started().unwrap();
    assert_eq!(node.insert(password, 3).await, [1, 2, 3]);
}
