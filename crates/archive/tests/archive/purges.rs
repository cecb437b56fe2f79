//! Backups that a `PURGE` overtakes.

use std::time::Duration;

use crate::{Fixture, now};

const BACKUP: &str = "BACKUP DATABASE shop TO $archive";
/// At the lowest rate limit, a backup pauses for more than a second after it has written this row.
const LARGE_ROW: &str =
    "CREATE TABLE big (id INT PRIMARY KEY, b LONGBLOB); INSERT INTO big VALUES (1, REPEAT('x', 2000000))";

/// Suspends a backup after its first object, takes a full backup and purges up to it. Returns the error of the first.
async fn overtake(fixture: &mut Fixture, kind: &str, slow_option: &str, full_option: &str) -> String {
    let mut session = fixture.database.session().unwrap();
    let sql = format!("BACKUP DATABASE shop TO '{}' {slow_option} RATE_LIMIT = 1 MB/SECOND", fixture.url);
    let mut slow = Box::pin(session.query(&sql));
    let has_written = async {
        let objects = format!("-{kind}.");
        while !std::path::Path::new(&fixture.url).exists()
            || !fixture.files(&objects).iter().any(|path| path.extension().is_some_and(|it| it == "data"))
            || !fixture.files(".draft").is_empty()
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        result = &mut slow => panic!("the backup ended early: {:?}", result.map(drop)),
        () = has_written => {}
    }
    let full = fixture.backup(&format!("{BACKUP} {full_option}")).await;
    fixture.run(&format!("PURGE BACKUP LOGS FROM $archive UNTIL_TS = {full}")).await;
    let error = slow.await.map(drop).unwrap_err();
    assert_eq!(fixture.files(".manifest").len(), 1);
    fixture.run("SHOW BACKUP METADATA FROM $archive CHECKSUM = TRUE").await;
    error.message
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_backup_fails_if_its_objects_are_purged() {
    let mut fixture = Fixture::local().await;
    fixture.run(&format!("DROP TABLE t; {LARGE_ROW}")).await;
    let message = overtake(&mut fixture, "full", "", "").await;
    assert!(message.contains("a part of this backup was deleted"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incremental_backup_fails_if_its_base_is_purged() {
    let mut fixture = Fixture::local().await;
    fixture.run(&format!("{BACKUP}; {LARGE_ROW}")).await;
    // The incremental backup is newer than this full one, so its own objects stay.
    let snapshot = format!("SNAPSHOT = {}", now(fixture.database.client()).await);
    let message = overtake(&mut fixture, "incremental", "INCREMENTAL", &snapshot).await;
    assert!(message.contains("the base of this backup was deleted"), "{message}");
}
