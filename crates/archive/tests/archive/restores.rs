//! Restores of a whole cluster whose target is in use, or holds an unfinished restore.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Once;
use std::time::Duration;

use futures::FutureExt;
use tidewater_archive::{ArchiveError, Location, RestorePlan};
use tidewater_backup::internal::source_identity_key;
use tidewater_backup::{BackupError, BackupOptions, Progress, RestoreOptions, RestoreTarget};
use tidewater_codec::{StartTs, TimeStamp, meta_key};
use tidewater_embedded::{KeyValueStore, OpenOptions};
use tidewater_txn::{TxnClient, TxnOptions};
use tokio::runtime::Handle;

use crate::{Fixture, now, snapshot};

async fn empty() -> KeyValueStore {
    KeyValueStore::open(OpenOptions::default()).await.unwrap()
}

async fn plan(fixture: &Fixture, time: u64) -> RestorePlan {
    RestorePlan::open(&Location::parse(&fixture.url, None).unwrap(), Some(time.into())).await.unwrap()
}

async fn put_version(client: &TxnClient, version: &str) {
    let mut txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.put(meta_key::bootstrap(), version.to_owned()).unwrap();
    txn.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_during_verification_keeps_its_database() {
    let mut fixture = Fixture::local().await;
    let time = fixture.backup("BACKUP DATABASE * TO $archive").await;
    let (plan, target, once) = (plan(&fixture, time).await, empty().await, Once::new());
    let client = &target.client;
    let start_node = |_: Progress| {
        once.call_once(|| {
            tokio::task::block_in_place(|| Handle::current().block_on(put_version(client, "1")))
        });
    };
    let refused = plan.restore_cluster(client, true, &start_node).await;
    assert!(matches!(refused, Err(ArchiveError::Backup(BackupError::NotEmptyCluster))), "{refused:?}");
    let found = snapshot(client, now(client).await).await;
    assert_eq!(found.len(), 1);
    assert_eq!(found[&meta_key::bootstrap()], "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_has_lost_its_mark_fails() {
    let store = empty().await;
    let target = RestoreTarget::check(&store.client, TimeStamp::new(7), &[], false).await.unwrap();
    target.begin().await.unwrap();
    put_version(&store.client, "1").await;
    assert!(matches!(target.finish(None).await, Err(BackupError::NotEmptyCluster)));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_same_source_resumes_a_restore() {
    let (mut first, mut second) = (Fixture::local().await, Fixture::local().await);
    first.run("BACKUP LOGS TO $archive").await;
    second.run("BACKUP LOGS TO $archive").await;
    let time = now(first.database.client()).await.max(now(second.database.client()).await);
    for fixture in [&mut first, &mut second] {
        while now(fixture.database.client()).await <= time {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        fixture.run("STOP BACKUP LOGS").await;
    }
    let (source, folder) = (second.database.client(), second.directory.path().join("backup"));
    let options = BackupOptions { at: Some(StartTs::new(time)), ..BackupOptions::new(&folder) };
    tidewater_backup::backup(source, &**source.pd(), &options, &|_| {}).await.unwrap();

    let (right, wrong, target) = (plan(&first, time).await, plan(&second, time).await, empty().await);
    let client = &target.client;
    let interrupt = |progress: Progress| {
        if progress.pairs > 0 {
            resume_unwind(Box::new(()));
        }
    };
    assert!(AssertUnwindSafe(right.restore_cluster(client, false, &interrupt)).catch_unwind().await.is_err());

    let refused = wrong.restore_cluster(client, true, &|_| {}).await;
    assert!(matches!(refused, Err(ArchiveError::Backup(BackupError::Unfinished { .. }))), "{refused:?}");
    let options = RestoreOptions { resume: true, ..RestoreOptions::new(&folder) };
    let refused = tidewater_backup::restore(client, &options, &|_| {}).await;
    assert!(matches!(refused, Err(BackupError::Unfinished { .. })), "{refused:?}");

    right.restore_cluster(client, true, &|_| {}).await.unwrap();
    assert!(!snapshot(client, now(client).await).await.contains_key(&source_identity_key()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_without_an_identity_can_be_resumed() {
    let mut fixture = Fixture::local().await;
    let time = fixture.backup("BACKUP DATABASE * TO $archive").await;
    let (plan, target) = (plan(&fixture, time).await, empty().await);
    put_version(&target.client, &format!("-{time}")).await;
    plan.restore_cluster(&target.client, true, &|_| {}).await.unwrap();
}
