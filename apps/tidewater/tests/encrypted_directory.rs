//! Encrypted data directories: kills, rotation, refusals and conversion, with the commands of the manual.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use mysql_async::prelude::Queryable;

use crate::nodes::{Node, word_after};
use crate::server_process::ServerProcess;

const MARKER: &str = "plaintext-marker";

/// Returns whether the program succeeded, and all of its output.
fn tidewater(root: &Path, arguments: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    let output = command.current_dir(root).args(arguments.split(' ')).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn succeeds(root: &Path, arguments: &str, text: &str) {
    let (is_success, output) = tidewater(root, arguments);
    assert!(is_success && output.contains(text), "{arguments}: {output}");
}

#[track_caller]
fn is_refused(root: &Path, arguments: &str, text: &str) {
    let before = files(root);
    let (is_success, output) = tidewater(root, arguments);
    assert!(!is_success && output.contains(text), "{arguments}: {output}");
    assert!(!output.contains("salvage") && !output.contains("damaged"), "{arguments}: {output}");
    assert!(files(root) == before, "{arguments} changed a file");
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => found.extend(fs::read(&path).ok().map(|bytes| (path, bytes))),
        }
    }
    found
}

fn with_marker(directory: &Path) -> Vec<PathBuf> {
    let has_marker = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(MARKER);
    files(directory).into_iter().filter(|(_, bytes)| has_marker(bytes)).map(|(path, _)| path).collect()
}

fn set_keys(root: &Path, bytes: &[&str]) {
    fs::write(root.join("master.key"), bytes.iter().map(|byte| byte.repeat(32) + "\n").collect::<String>())
        .unwrap();
}

fn start(root: &Path, data: &str) -> ServerProcess {
    let key = root.join("master.key");
    ServerProcess::start_with(&root.join(data), &["--encryption-key-file", key.to_str().unwrap()])
}

/// Checks that the table has `rows` rows, and adds ten, each in its own commit.
async fn check_and_insert(server: &ServerProcess, rows: usize) {
    let mut connection = server.connect().await;
    let create = "CREATE TABLE IF NOT EXISTS test.t (id INT PRIMARY KEY, s VARCHAR(40), KEY (s))";
    connection.query_drop(create).await.unwrap();
    let found: Vec<String> = connection.query("SELECT s FROM test.t ORDER BY id").await.unwrap();
    assert_eq!(found, (0..rows).map(|id| format!("{MARKER}-{id}")).collect::<Vec<_>>());
    connection.query_drop("ADMIN CHECK TABLE test.t").await.unwrap();
    for id in rows..rows + 10 {
        connection.query_drop(format!("INSERT INTO test.t VALUES ({id}, '{MARKER}-{id}')")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_survive_kills_and_an_online_rotation_and_need_the_key() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    set_keys(root, &["01"]);
    check_and_insert(&start(root, "data"), 0).await;

    set_keys(root, &["02", "01"]);
    let mut server = start(root, "data");
    succeeds(root, "encryption status --data data --encryption-key-file master.key", "is pending");
    succeeds(root, "encryption rotate --data data --encryption-key-file master.key", "is now");
    succeeds(root, "encryption rotate --data data --encryption-key-file master.key", "is already");
    check_and_insert(&server, 10).await;
    server.kill();
    assert_eq!(with_marker(root), [] as [PathBuf; 0]);

    set_keys(root, &["01"]);
    for command in ["serve --port 0 --status-port 0", "check"] {
        is_refused(root, &format!("{command} --data data"), "no encryption key");
        is_refused(
            root,
            &format!("{command} --data data --encryption-key-file master.key"),
            "wrong encryption key",
        );
    }
    set_keys(root, &["02"]);
    succeeds(root, "encryption status --data data", "Store keys: 2");
    succeeds(root, "check --data data --encryption-key-file master.key", "");
    let mut server = start(root, "data");
    check_and_insert(&server, 20).await;
    assert!(server.stop());
    assert_eq!(with_marker(root), [] as [PathBuf; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_server_is_converted_in_every_direction() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    set_keys(root, &["01"]);
    let convert = |from: &str, to: &str| {
        format!("encryption convert --data {from} --to {to} --encryption-key-file master.key")
    };
    let mut server = ServerProcess::start(&root.join("plain"));
    check_and_insert(&server, 0).await;
    let (is_success, output) = tidewater(root, &convert("plain", "encrypted"));
    assert!(!is_success && output.contains("in use"), "{output}");
    server.kill();
    assert!(!with_marker(root).is_empty());
    is_refused(root, "serve --port 0 --data plain --encryption-key-file master.key", "encryption convert");
    is_refused(root, &convert("plain", "plain/inside"), "new or empty");

    let before = files(&root.join("plain"));
    succeeds(root, &convert("plain", "encrypted"), "complete");
    assert!(files(&root.join("plain")) == before);
    check_and_insert(&start(root, "encrypted"), 10).await;
    succeeds(root, &convert("encrypted", "renewed"), "complete");
    check_and_insert(&start(root, "renewed"), 20).await;
    assert_eq!(
        [with_marker(&root.join("encrypted")), with_marker(&root.join("renewed"))].concat(),
        [] as [PathBuf; 0]
    );
    succeeds(root, &(convert("renewed", "decrypted") + " --decrypt"), "complete");
    succeeds(root, "encryption status --data decrypted", "off");
    check_and_insert(&ServerProcess::start(&root.join("decrypted")), 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_converted_node_keeps_its_identity_options_and_data() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    set_keys(root, &["01"]);
    let mut node = Node::new(root.join("plain"));
    node.spawn_on_new_ports(&["--host", "127.0.0.1", "--new-cluster"]);
    let greeting = node.started().unwrap();
    let password = word_after(&greeting, "password: ");
    let setup =
        format!("CREATE TABLE test.t (id INT PRIMARY KEY) COMMENT '{MARKER}'; INSERT INTO test.t VALUES (1)");
    node.login("root", password).await.unwrap().query_drop(setup).await.unwrap();
    node.kill();

    succeeds(
        root,
        "encryption convert --data plain --to encrypted --encryption-key-file master.key",
        "complete",
    );
    node.data = root.join("encrypted");
    for id in [2, 3] {
        node.spawn(&["--encryption-key-file", root.join("master.key").to_str().unwrap()]);
        node.started().unwrap();
        assert_eq!(node.insert(password, id).await, Vec::from_iter(1..=id));
        node.kill();
    }
    assert_eq!(with_marker(&node.data), [] as [PathBuf; 0]);
    assert!(fs::read(node.data.join("tls/node.key")).unwrap().starts_with(b"TWE1"));
}
