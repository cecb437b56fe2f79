//! Starts that must fail: with a word that says why, an exit code, and the data as it was.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use mysql_async::prelude::Queryable;

use crate::cluster_process::{Part, free_port};
use crate::server_process::ServerProcess;

/// Runs a server that cannot start; what it said on its way out.
pub fn refused(data: &Path, port: u16) -> String {
    let data = data.to_str().expect("a plain path");
    refused_with(&[
        "serve",
        "--status-port",
        "0",
        "--log",
        "error",
        "--port",
        &port.to_string(),
        "--data",
        data,
    ])
}

/// Runs the program, which cannot start; what it said on its way out.
pub fn refused_with(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_tidewater"))
        .args(arguments)
        .output()
        .expect("the built program runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "it should have ended with an error:\n{said}");
    assert!(!said.contains("panicked"), "{said}");
    said
}

fn files_with(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("the folder is readable");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| path.to_string_lossy().ends_with(ending)).collect()
}

/// The content of every file below a directory.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| match path.is_dir() {
        true => contents(&path),
        false => BTreeMap::from([(path.clone(), std::fs::read(&path).expect("the file is readable"))]),
    };
    files_with(folder, "").into_iter().flat_map(read).collect()
}

/// A data directory with a table in a table file, not only in the log.
async fn make_data(folder: &Path) {
    for _ in 0..2 {
        let mut server = ServerProcess::start(folder);
        let mut conn = server.connect().await;
        conn.query_drop("CREATE DATABASE IF NOT EXISTS kept").await.expect("a database");
        drop(conn);
        assert!(server.stop(), "SIGTERM ends the server well");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_data_is_refused_with_the_reason_and_left_alone() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    make_data(folder.path()).await;
    let kv = folder.path().join("kv");
    let mut cases = vec![kv.join("CURRENT"), folder.path().join("pd/pd.log")];
    cases.extend(files_with(&kv, ".sst").into_iter().max());
    assert_eq!(cases.len(), 3, "there is a table file to damage");
    cases.extend([kv.join("JOURNAL"), kv, folder.path().join("pd")]);
    let (aside, data) = (folder.path().join("aside"), folder.path().to_str().expect("a plain path"));
    let assert_refused = |damaged: &Path| {
        let before = contents(folder.path());
        let said = refused(folder.path(), 0);
        assert!(said.contains("was not modified") && said.contains("tidewater salvage"), "{said}");
        assert!(refused_with(&["check", data]).contains("is damaged"), "{}", damaged.display());
        assert!(before == contents(folder.path()), "files changed after damage to {}", damaged.display());
    };
    for damaged in cases {
        std::fs::rename(&damaged, &aside).expect("it can be moved");
        assert_refused(&damaged);
        if aside.is_file() {
            std::fs::write(&damaged, b"not what was here\n").expect("the file is writable");
            assert_refused(&damaged);
        }
        std::fs::rename(&aside, &damaged).expect("it can be moved");
    }
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    conn.query_drop("USE kept").await.expect("the repaired data is all there");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_taken_port_and_taken_data_are_named() {
    let (folder, other) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let server = ServerProcess::start(folder.path());
    let said = refused(other.path(), server.port);
    let address = format!("cannot listen on 127.0.0.1:{}: Address already in use", server.port);
    assert_eq!(said.matches(&address).count(), 1, "{said}");
    assert_eq!(said.matches("Address already in use").count(), 1, "{said}");
    let said = refused(folder.path(), 0);
    assert!(said.contains("in use by another process"), "{said}");
    let [data, empty] = [&folder, &other].map(|folder| folder.path().to_str().expect("a plain path"));
    assert!(refused_with(&["check", "--data", data]).contains("in use by another process"));
    assert!(refused_with(&["backup", "--data", empty, "--to", empty]).contains("holds no database"));
    assert!(files_with(other.path(), "").is_empty(), "a refused command created files");
}

#[test]
fn parts_that_would_not_find_each_other_are_refused_with_the_option_that_helps() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = |name: &str| folder.path().join(name).to_str().expect("a plain path").to_owned();
    let url = format!("http://127.0.0.1:{}", free_port());
    let single = ["pd", "--client-urls", &url, "--max-replicas", "1", "--data-dir", &data("pd")];
    let _pd = Part::start("pd", &single);
    let store = |arguments: &[&str]| {
        let place = ["store", "--pd", &url, "--data-dir", &data("store"), "--status-addr", "127.0.0.1:0"];
        refused_with(&[&place[..], arguments].concat())
    };
    let everywhere = "0.0.0.0:0";
    for (said, words) in [
        (store(&["--addr", everywhere]), "--advertise-addr"),
        (store(&["--addr", "127.0.0.1:0"]), "one replica per region"),
        (refused_with(&["join", "--pd", &url, "--data", &data("store")]), "one replica per region"),
        (
            refused_with(&["pd", "--client-urls", everywhere, "--data-dir", &data("other")]),
            "--advertise-client-urls",
        ),
        (refused_with(&["serve", "--cluster", "--replicas", "1", "--data", &data("other")]), "--replicas"),
        (refused_with(&["serve", "--cluster", "--host", "0.0.0.0", "--data", &data("other")]), "--host"),
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert!(!folder.path().join("store").exists(), "nothing was begun");
}

#[test]
fn bad_certificates_and_a_damaged_raft_log_change_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let serve = ["serve", "--port=0", "--status-port=0", "--data", folder.path().to_str().unwrap()];
    let assert_refused = |mode: &[&str], options: &[&str], reason: &str| {
        let before = contents(folder.path());
        let said = refused_with(&[&serve, mode, options].concat());
        assert!(said.contains(reason), "{said}");
        assert!(before == contents(folder.path()), "files changed: {said}");
    };
    let cluster = ["--cluster", "--store-port=0", "--pd-port", &free_port().to_string()];
    for mode in [&[][..], &cluster] {
        assert!(ServerProcess::start_with(folder.path(), mode).stop());
        assert_refused(mode, &["--tls-cert=absent.pem", "--tls-key=absent.key"], "absent.pem");
    }
    assert_refused(
        &cluster,
        &["--cacert=absent.pem", "--cert=absent.pem", "--cert-key=absent.pem"],
        "absent.pem",
    );
    std::fs::write(folder.path().join("raft/CURRENT"), "damaged\n").unwrap();
    assert_refused(&cluster, &[], "Raft log");
}
