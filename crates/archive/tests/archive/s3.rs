//! Archives on object storage that throttles, loses responses and has unusual keys.

use std::time::Duration;

use tidewater_archive::internal::object_store::ObjectStoreExt;
use tidewater_archive::internal::object_store::path::Path;
use tidewater_archive::internal::{open_s3, redact_url};
use tokio::time::Instant;

use crate::Fixture;
use crate::mock_s3::{LOST, MockS3, SECRET};

const ROUND_TRIP: &str =
    "BACKUP TABLE t TO $archive; DROP TABLE t; RESTORE TABLE t FROM $archive; SELECT SUM(v) FROM t";

async fn start(prefix: &str) -> (Fixture, MockS3) {
    let (mut fixture, mock) = (Fixture::local().await, MockS3::start().await);
    fixture.url = mock.url(prefix);
    (fixture, mock)
}

#[tokio::test(start_paused = true)]
async fn throttling_is_retried_for_ten_minutes() {
    // Steps of a fixed size keep the paused clock from jumping to a timeout while a socket is busy.
    tokio::spawn(async {
        loop {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let mock = MockS3::start().await;
    let (store, path) = (open_s3(&mock.url("key")).unwrap().store, Path::from("key"));
    mock.state.lock().failures.extend([("PUT", 503, "SlowDown"); 45]);
    let started = Instant::now();
    store.put(&path, "content".into()).await.unwrap();
    assert!(started.elapsed() > Duration::from_secs(180));

    mock.state.lock().failures.extend([("GET", 503, "SlowDown"); 1000]);
    let started = Instant::now();
    let message = store.get(&path).await.unwrap_err().to_string();
    assert!((600..700).contains(&started.elapsed().as_secs()));
    assert!(message.contains("SlowDown") && !message.contains(SECRET), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_failures_are_retried_and_others_are_not() {
    let (mut fixture, mock) = start("p").await;
    mock.state.lock().failures.extend([
        ("PUT", 400, "RequestTimeout"),
        ("PUT", 409, "ConditionalRequestConflict"),
        ("PUT", LOST, ""),
        ("GET", 429, "TooManyRequests"),
        ("GET", LOST, ""),
        ("DELETE", LOST, ""),
    ]);
    assert_eq!(fixture.run(ROUND_TRIP).await, ["6"]);
    let (old, last) = (mock.keys(), fixture.backup("BACKUP TABLE t TO $archive").await);
    fixture.run(&format!("PURGE BACKUP LOGS FROM $archive UNTIL_TS = {last}")).await;
    assert_eq!(mock.keys().iter().filter(|key| old.contains(key)).collect::<Vec<_>>(), ["p/archive.json"]);
    {
        let mut state = mock.state.lock();
        assert!(state.failures.is_empty() && state.connections < state.requests);
        state.failures.push_back(("PUT", 403, "AccessDenied"));
    }
    fixture.refuse("BACKUP TABLE t TO $archive", "AccessDenied: No, ***").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_refuses_a_base_that_a_purge_is_about_to_delete() {
    let (mut fixture, mock) = start("p").await;
    let backup = "BACKUP TABLE t TO $archive";
    let (old, new) = (fixture.backup(backup).await, fixture.backup(backup).await);
    let purge = format!("PURGE BACKUP LOGS FROM $archive UNTIL_TS = {new}");
    // This stops it between its last listing and its first delete.
    mock.state.lock().failures.push_back(("DELETE", 403, "AccessDenied"));
    fixture.refuse(&purge, "AccessDenied").await;
    fixture.refuse(&format!("{backup} LAST_BACKUP = {old}"), "PURGE deletes the base").await;
    let last = fixture.backup(&format!("{backup} INCREMENTAL")).await;

    // Storage that accepts no more objects can still be purged.
    mock.state.lock().failures.push_back(("PUT", 403, "QuotaExceeded"));
    fixture.run(&purge).await;
    assert_eq!(mock.keys().iter().filter(|key| key.ends_with(".manifest")).count(), 2);
    fixture.run(&format!("PURGE BACKUP LOGS FROM $archive UNTIL_TS = {last}")).await;
    assert_eq!(mock.keys().iter().filter(|key| key.ends_with(".purge")).count(), 1, "only the first is left");
    assert_eq!(fixture.run("DROP TABLE t; RESTORE TABLE t FROM $archive; SELECT SUM(v) FROM t").await, ["6"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_markers_are_ignored() {
    let (mut fixture, mock) = start("folder").await;
    let keys = ["folder/", "folder/.keep", "folder/notes.txt"];
    mock.state.lock().objects.extend(keys.map(|key| (key.to_owned(), Vec::new())));
    fixture.refuse("BACKUP TABLE t TO $archive", "neither empty").await;
    mock.state.lock().objects.remove("folder/notes.txt");
    assert_eq!(fixture.run(ROUND_TRIP).await, ["6"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn prefixes_are_stored_as_typed() {
    let (mut fixture, mock) = start("a/../b").await;
    fixture.refuse("BACKUP TABLE t TO $archive", "segments . and ..").await;
    for prefix in ["a~b/é", "50% off/a+b#[1]", "a%20b", "R&D/ann@example", "day=1/*"] {
        mock.state.lock().objects.clear();
        fixture.url = mock.url(prefix);
        assert_eq!(fixture.run(ROUND_TRIP).await, ["6"]);
        assert!(mock.keys().iter().all(|key| key.starts_with(&format!("{prefix}/"))), "{:?}", mock.keys());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_under_an_encoded_prefix_is_found_and_continued() {
    let (mut fixture, mock) = start("a%7Eb/%C3%A9").await;
    fixture.run("BACKUP TABLE t TO $archive; DELETE FROM t WHERE id = 1").await;
    fixture.url = mock.url("a~b/é");
    assert_eq!(fixture.run(&ROUND_TRIP.replacen(';', " INCREMENTAL;", 1)).await, ["5"]);
    assert!(mock.keys().iter().all(|key| key.starts_with("a%7Eb/%C3%A9/")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_without_conditional_writes_needs_a_parameter() {
    let (mut fixture, mock) = start("p").await;
    mock.state.lock().lacks_conditional_writes = true;
    fixture.refuse("BACKUP TABLE t TO $archive", "add conditional-writes=false").await;
    fixture.url += "&conditional-writes=false";
    let time = fixture.backup("BACKUP TABLE t TO $archive").await;
    fixture.refuse(&format!("BACKUP TABLE t TO $archive SNAPSHOT = {time}"), "already exists").await;
    assert_eq!(fixture.run(ROUND_TRIP).await, ["6"]);
}

#[test]
fn urls_are_split_and_redacted() {
    let object =
        open_s3("s3://b/é%20/*.csv?endpoint=http://127.0.0.1:1&access-key=k&secret-access-key=s").unwrap();
    assert_eq!((object.key.as_str(), object.uses_environment), ("é%20/*.csv", false));
    for (url, redacted) in [
        ("s3://b/k?secret-access-key=s", "s3://b/k"),
        ("s3://b/k&secret-access-key=s", "s3://***"),
        ("s3://key:secret@b/k", "s3://***"),
        ("S3://b/k?secret=s", "s3://***"),
        ("/data/a?.csv", "/data/a?.csv"),
    ] {
        assert_eq!(redact_url(url), redacted);
    }
}
