//! The status of a log backup whose archive loses segments.

use std::fs;

use crate::Fixture;

const STATUS: &str = "SHOW BACKUP LOGS STATUS";
const METADATA: &str = "SHOW BACKUP METADATA FROM $archive";
const WRITE: &str = "INSERT INTO t (v) VALUES (10); FLUSH BACKUP LOGS";

async fn start() -> Fixture {
    let mut fixture = Fixture::local().await;
    fixture.run(&format!("BACKUP LOGS TO $archive FLUSH_INTERVAL = 300; {WRITE}")).await;
    fixture
}

fn lose_last_segment(fixture: &Fixture) {
    fs::remove_file(fixture.files("-log.manifest").pop().unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_segment_breaks_the_log_until_the_next_full_backup() {
    let mut fixture = start().await;
    let intact = fixture.run(STATUS).await;
    fixture.run(WRITE).await;
    lose_last_segment(&fixture);
    fixture.refuse(WRITE, "take a full backup").await;
    let status = fixture.run(STATUS).await;
    assert_eq!(status[1], "broken");
    assert_eq!(status[2..4], intact[2..4]);
    assert_ne!(status[4], intact[4]);
    assert!(status[6].contains("take a full backup"), "{status:?}");

    // A restore cannot continue from an incremental backup into the middle of a log segment.
    fixture.run("BACKUP DATABASE * TO $archive INCREMENTAL").await;
    fixture.refuse(WRITE, "take a full backup").await;

    fixture.run("BACKUP DATABASE * TO $archive").await;
    assert_eq!(fixture.run(STATUS).await[1], "running");
    fixture.run(WRITE).await;
    let (status, spans) = (fixture.run(STATUS).await, fixture.run(METADATA).await);
    assert_eq!(status[2], spans[spans.len() - 4]);
    assert_eq!(status[6], intact[6]);
    fixture.assert_restores(status[4].parse().unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_a_log_with_a_gap_warns() {
    let mut fixture = start().await;
    lose_last_segment(&fixture);
    fixture.run("STOP BACKUP LOGS").await;
    let warnings = fixture.run("SHOW WARNINGS").await.concat();
    assert!(warnings.contains("take a full backup"), "{warnings}");
    assert!(fixture.run(STATUS).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn purging_under_another_spelling_moves_the_start_of_the_log() {
    let mut fixture = start().await;
    let full = fixture.backup("BACKUP DATABASE * TO $archive").await;
    fixture.url.push_str("/./");
    fixture.run(&format!("PURGE BACKUP LOGS FROM $archive UNTIL_TS = {full}")).await;
    let status = fixture.run(STATUS).await;
    assert_eq!(status[1], "running");
    fixture.run(WRITE).await;
    let span = fixture.run(METADATA).await;
    assert_eq!((&span[0], &span[2]), (&status[2], &full.to_string()));
}
