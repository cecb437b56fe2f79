//! The slow log and the general log.

use std::fs;

use tidewater_observe::{Client, Measure, Origin, StatementDetails};
use tidewater_types::{Datum, FieldType};

use crate::{MILLISECOND, Node, SECOND};

const SLOW_LOG: &str = "tidewater-slow.log";

struct Argument(Datum, FieldType);

impl StatementDetails for Argument {
    fn parameter(&self, _index: usize) -> Option<(&Datum, &FieldType)> {
        Some((&self.0, &self.1))
    }
}

fn run_prepared(node: &Node, sql: &str, value: &[u8]) {
    let argument = Argument(Datum::Bytes(value.to_vec()), FieldType::string());
    let mut record = node.record(sql, SECOND);
    record.statement.origin = Origin::Prepared;
    record.statement.details = Some(&argument);
    node.report(&record);
}

#[test]
fn text_and_names_cannot_forge_an_entry() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::new().in_directory(directory.path());
    node.set("general_log", "ON");
    let forged = "é];\n# Time: 2025-01-01T00:00:00.000000Z\n# Query_time: 99\nSET timestamp=1;\n\tdo 1;\n";
    let sql = format!("select '{forged}'");
    let mut record = node.record(&sql, 301 * MILLISECOND);
    (record.statement.client, record.statement.database) = (Client::new(1, forged, forged), forged);
    node.report(&record);
    node.run("do 1", 299 * MILLISECOND);
    let [query] = &node.slow_log()[..] else { panic!("expected one entry") };
    assert_eq!(
        [&query.sample.text, &query.sample.user, &query.host, &query.sample.database],
        [&sql, forged, forged, forged]
    );
    assert_eq!(query.measures[Measure::Latency], 301 * MILLISECOND);
    let file = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    assert!(!file(SLOW_LOG).contains(";\n#"), "pt-query-digest splits entries at this sequence");
    assert_eq!(file("tidewater-general.log").lines().count(), 3);
}

#[test]
fn parameters_are_inlined_and_long_text_is_truncated() {
    let node = Node::new();
    run_prepared(&node, "do ?", b"it's");
    run_prepared(&node, "do ?", b"\xff");
    node.set("tidb_query_log_max_len", "7");
    node.run("do 'ééé'", SECOND);
    let texts = Vec::from_iter(node.slow_log().into_iter().map(|query| query.sample.text));
    assert_eq!(texts, ["do 'é(len:11)", "do x'ff'", "do 'it''s'"]);
}

#[test]
fn passwords_and_redacted_literals_are_not_recorded() {
    let node = Node::new();
    node.set("general_log", "ON");
    node.run("create user a identified by 's3cret'", SECOND);
    node.run("crate usr a s3cret", SECOND);
    node.run("set global authentication_ldap_sasl_bind_root_pwd = s3cret", SECOND);
    run_prepared(&node, "update t set password = ?", b"s3cret");
    node.set("tidb_redact_log", "ON");
    run_prepared(&node, "do /* s3cret */ 's3cret' + ?", b"s3cret");
    assert_eq!((node.slow_log().len(), &*node.slow_log()[0].sample.text), (5, "do ? + ?"));
    let everything =
        format!("{:?}", (node.slow_log(), node.recorders.general_log(), node.recorders.cumulative()));
    assert!(!everything.contains("s3cret"), "{everything}");
}

#[test]
fn entries_are_read_across_blocks_and_after_a_torn_write() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::new().in_directory(directory.path());
    (0..800).for_each(|number| node.run(&format!("do {number}"), SECOND));
    drop(node);
    let file = fs::File::options().write(true).open(directory.path().join(SLOW_LOG)).unwrap();
    file.set_len(file.metadata().unwrap().len() - 4).unwrap();
    let node = Node::new().in_directory(directory.path());
    node.run("do 799", SECOND);
    assert!(
        node.slow_log()
            .into_iter()
            .map(|query| query.sample.text)
            .eq((0..800).rev().map(|number| format!("do {number}")))
    );
}

#[test]
fn rotation_keeps_four_files() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::new().in_directory(directory.path());
    let resize = |name: &str, bytes| {
        fs::File::options().write(true).open(directory.path().join(name)).and_then(|file| file.set_len(bytes))
    };
    node.flush();
    for number in 0..5 {
        let bytes = directory.path().join(SLOW_LOG).metadata().unwrap().len();
        resize(SLOW_LOG, 16 << 20).unwrap();
        node.run(&format!("do {number}"), SECOND);
        node.flush();
        resize("tidewater-slow.log.1", bytes).unwrap();
    }
    assert!(node.slow_log().iter().map(|query| &query.sample.text).eq(["do 4", "do 3", "do 2", "do 1"]));
    assert!(resize("tidewater-slow.log.4", 0).is_err());
}

#[test]
fn other_files_are_never_written() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let node = Node::new().in_directory(directory.path());
    fs::write(path("data.log"), "data").unwrap();
    fs::write(path("rotated.log.2"), "data").unwrap();
    std::os::unix::fs::symlink(path("target"), path("link.log")).unwrap();
    for name in ["data.log", "rotated.log", "link.log"] {
        assert_eq!(node.recorders.check_variable("slow_query_log_file", name).unwrap_err().code, 1231);
        // Another node may have accepted the name.
        node.set("slow_query_log_file", name);
        node.run("do 1", SECOND);
    }
    assert_eq!(node.slow_log().len(), 3, "the default file is used instead");
    assert_eq!((&*fs::read_to_string(path("data.log")).unwrap(), path("target").exists()), ("data", false));
}

#[test]
fn recording_resumes_after_a_disk_failure() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::new().in_directory(directory.path());
    node.flush();
    fs::remove_dir_all(directory.path()).unwrap();
    node.flush();
    node.run("do 1", SECOND);
    node.flush();
    assert_eq!((node.status("Slow_log_dropped"), node.recorders.recent_slow_queries().len()), ([1, 1], 1));
    fs::create_dir(directory.path()).unwrap();
    node.run("do 2", SECOND);
    node.flush();
    assert!(fs::read_to_string(directory.path().join(SLOW_LOG)).unwrap().ends_with("do 2;\n"));
}
