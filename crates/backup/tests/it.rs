//! Backups of a small cluster, and what becomes of them.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_backup::{
    BackupError, BackupOptions, JobReporter, Manifest, Progress, RestoreOptions, backup, jobs, restore,
};
use tidewater_codec::{Key, StartTs, meta_key};
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{PdService, StoreConnector, StoreService, TransportError};
use tidewater_txn::{RawFamily, RawKeys, Snapshot, Ttl, TxnClient, TxnConfig, TxnOptions};
use tidewater_types::clock::{ManualClock, SystemClock, WallClock};

const START_MICROS: i64 = 1_700_000_000_000_000;
const HOUR_MICROS: i64 = 3_600_000_000;

struct Direct(Arc<Node>);

#[async_trait]
impl StoreConnector for Direct {
    async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.0.clone())
    }
}

async fn cluster() -> (TxnClient, Arc<PlacementDriver>) {
    cluster_by(Arc::new(SystemClock)).await
}

/// A cluster for which it is always that time.
async fn cluster_at(micros: i64) -> (TxnClient, Arc<PlacementDriver>) {
    cluster_by(Arc::new(ManualClock::new(micros))).await
}

async fn cluster_by(clock: Arc<dyn WallClock>) -> (TxnClient, Arc<PlacementDriver>) {
    let storage = Arc::new(MemoryStorage::new());
    let pd = PlacementDriver::open(PdConfig::default(), storage, clock.clone()).unwrap();
    let config = NodeConfig { clock, ..NodeConfig::default() };
    let node = Node::open(config, Arc::new(MemoryEngine::new()), pd.clone()).await.unwrap();
    (TxnClient::new(pd.clone(), Arc::new(Direct(node)), TxnConfig::default()), pd)
}

fn key(table: char, index: u32) -> Key {
    Key::new(format!("{table}{index:06}"))
}

async fn put(client: &TxnClient, table: char, indexes: std::ops::Range<u32>, fill: u8) {
    let mut txn = client.begin(TxnOptions::default()).await.unwrap();
    for index in indexes {
        txn.put(key(table, index), vec![fill; (index % 300 + 1) as usize]).unwrap();
    }
    txn.commit().await.unwrap();
}

async fn content(client: &TxnClient, at: Option<StartTs>) -> Vec<(Key, Vec<u8>)> {
    let at = match at {
        Some(at) => at,
        None => StartTs(client.current_timestamp().await.unwrap()),
    };
    let everything = Key::new(Vec::new())..Key::new(Vec::new());
    let all = client.snapshot(at).scan(everything).collect(usize::MAX).await.unwrap();
    all.into_iter().map(|(key, value)| (key, value.to_vec())).collect()
}

async fn back_up(client: &TxnClient, pd: &PlacementDriver, folder: &Path) -> Result<Manifest, BackupError> {
    let options = BackupOptions { file_bytes: 20_000, ..BackupOptions::new(folder) };
    backup(client, pd, &options, &|_| ()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_there_comes_back_and_nothing_that_came_later() {
    let (client, pd) = cluster().await;
    client.split_regions([key('t', 200), key('t', 201), key('t', 700)]).await.unwrap();
    put(&client, 'm', 0..30, 1).await;
    put(&client, 't', 0..1000, 2).await;
    let at = StartTs(client.current_timestamp().await.unwrap());
    let expected = content(&client, Some(at)).await;
    put(&client, 't', 500..1500, 3).await;
    let folder = tempfile::tempdir().unwrap();
    let to = folder.path().join("backup");
    let options = BackupOptions { at: Some(at), file_bytes: 20_000, ..BackupOptions::new(&to) };
    let manifest = backup(&client, &*pd, &options, &|_| ()).await.unwrap();
    assert_eq!((manifest.pairs, manifest.backup_ts), (1030, at.into_inner()));
    assert!(manifest.files.len() > 4, "{manifest:?}");

    let (other, _) = cluster().await;
    let options = RestoreOptions::new(&to);
    let seen = std::sync::Mutex::new(Vec::new());
    restore(&other, &options, &|progress| seen.lock().unwrap().push(progress)).await.unwrap();
    assert_eq!(content(&other, None).await, expected);
    let last = *seen.lock().unwrap().last().unwrap();
    assert_eq!((last.pairs, last.done), (1030, last.total));

    // Neither into a full cluster nor over another backup.
    assert!(matches!(restore(&other, &options, &|_| ()).await, Err(BackupError::NotEmptyCluster)));
    assert!(matches!(back_up(&client, &pd, &to).await, Err(BackupError::NotEmptyFolder(_))));
}

#[tokio::test]
async fn a_restore_that_was_cut_off_goes_on() {
    let (client, pd) = cluster().await;
    client.split_regions([key('t', 0)]).await.unwrap();
    let mut txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.put(meta_key::bootstrap(), "1").unwrap();
    txn.commit().await.unwrap();
    put(&client, 'm', 0..3, 1).await;
    put(&client, 't', 0..300, 2).await;
    let folder = tempfile::tempdir().unwrap();
    let manifest = back_up(&client, &pd, folder.path()).await.unwrap();
    let (last, away) = (folder.path().join(&manifest.files.last().unwrap().name), folder.path().join("away"));
    fs::rename(&last, &away).unwrap();

    let (other, other_pd) = cluster().await;
    let first = RestoreOptions { parallelism: 1, ..RestoreOptions::new(folder.path()) };
    assert!(matches!(restore(&other, &first, &|_| ()).await, Err(BackupError::Io { .. })));
    // Part of the schema is there, and whoever looks for its version finds that it is not to be used.
    assert!(content(&other, None).await.iter().any(|(found, _)| *found == key('m', 1)));
    let version = other.snapshot(Snapshot::LATEST).get(&meta_key::bootstrap()).await.unwrap();
    assert_eq!(version.unwrap(), format!("-{}", manifest.backup_ts));
    fs::rename(&away, &last).unwrap();
    for (resume, at) in [(false, &folder), (true, &tempfile::tempdir().unwrap())] {
        if resume {
            back_up(&client, &pd, at.path()).await.unwrap();
        }
        let options = RestoreOptions { resume, ..RestoreOptions::new(at.path()) };
        let refused = restore(&other, &options, &|_| ()).await;
        assert!(matches!(refused, Err(BackupError::Unfinished { .. })), "{refused:?}");
    }
    let empty = tempfile::tempdir().unwrap();
    let refused = back_up(&other, &other_pd, empty.path()).await;
    assert!(matches!(refused, Err(BackupError::Unfinished { .. })), "{refused:?}");

    let again = RestoreOptions { resume: true, ..first };
    restore(&other, &again, &|_| ()).await.unwrap();
    assert_eq!(content(&other, None).await, content(&client, None).await);
    assert!(matches!(restore(&other, &again, &|_| ()).await, Err(BackupError::NotEmptyCluster)));
}

#[tokio::test]
async fn keyspaces_keep_their_ids() {
    let (client, pd) = cluster().await;
    for (name, id) in [("north", 1), ("south", 2)] {
        assert_eq!(pd.create_keyspace(name).await.unwrap().id, id);
    }
    put(&client, 't', 0..3, 1).await;
    let folder = tempfile::tempdir().unwrap();
    let manifest = back_up(&client, &pd, folder.path()).await.unwrap();
    let named: Vec<_> = manifest.keyspaces.iter().map(|each| (each.id, each.name.as_str())).collect();
    assert_eq!(named, [(0, "DEFAULT"), (1, "north"), (2, "south")]);

    let (taken, taken_pd) = cluster().await;
    taken_pd.create_keyspace("south").await.unwrap();
    let options = RestoreOptions::new(folder.path());
    let refused = restore(&taken, &options, &|_| ()).await;
    assert!(matches!(refused, Err(BackupError::Keyspace { .. })), "{refused:?}");
    assert_eq!(content(&taken, None).await, Vec::new());

    let (other, other_pd) = cluster().await;
    restore(&other, &options, &|_| ()).await.unwrap();
    assert_eq!(other_pd.load_keyspace("south").await.unwrap().id, 2);
    assert_eq!(other_pd.create_keyspace("west").await.unwrap().id, 3);
}

#[tokio::test]
async fn raw_keys_come_back_with_what_is_left_of_their_lives() {
    let (client, pd) = cluster_at(START_MICROS).await;
    client.split_regions([Key::new(*b"r\0\0\x02m"), key('t', 0)]).await.unwrap();
    put(&client, 't', 0..3, 1).await;
    let hours = |hours: u64| Ttl::Left(Duration::from_secs(hours * 3600));
    let spaces = |client: &TxnClient| {
        let families = [RawFamily::Default, RawFamily::Lock, RawFamily::Write];
        let clients = [RawKeys::Plain, RawKeys::OfKeyspaces].map(|keys| client.raw_client(keys));
        clients.into_iter().flat_map(move |client| families.map(|family| client.clone().with_family(family)))
    };
    for (index, raw) in spaces(&client).enumerate() {
        let value = |name: &str| Bytes::from(format!("{name} {index}"));
        // All keyspaces' keys begin with an id; here that of the second.
        let entry =
            |name: &str, ttl| (Key::new([&b"\0\0\x02"[..], name.as_bytes()].concat()), value(name), ttl);
        let entries = [entry("a", Ttl::Forever), entry("b", hours(1)), entry("n", hours(3))];
        raw.batch_put_with_ttls(entries).await.unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    let manifest = back_up(&client, &pd, folder.path()).await.unwrap();
    assert_eq!(manifest.pairs, 3 + 6 * 3);

    let (other, _) = cluster_at(START_MICROS + 2 * HOUR_MICROS).await;
    let options = RestoreOptions::new(folder.path());
    restore(&other, &options, &|_| ()).await.unwrap();
    let everything = || Key::new(Vec::new())..Key::new(Vec::new());
    for (index, raw) in spaces(&other).enumerate() {
        let found = raw.scan(everything(), 99).await.unwrap();
        let found: Vec<_> = found.into_iter().map(|(key, value)| (key.into_bytes(), value)).collect();
        let expected = |name: &str| {
            ([&b"\0\0\x02"[..], name.as_bytes()].concat(), Bytes::from(format!("{name} {index}")))
        };
        assert_eq!(found, [expected("a"), expected("n")], "space {index}");
        assert_eq!(raw.get_key_ttl(&Key::new(&found[0].0[..])).await.unwrap(), Some(Ttl::Forever));
        assert_eq!(raw.get_key_ttl(&Key::new(&found[1].0[..])).await.unwrap(), Some(hours(1)));
    }

    // A cluster with nothing but raw keys is not empty.
    let (full, _) = cluster_at(START_MICROS + HOUR_MICROS).await;
    let raw = full.raw_client(RawKeys::OfKeyspaces).with_family(RawFamily::Write);
    raw.put(Key::new(*b"\0\0\x01k"), "v").await.unwrap();
    assert!(matches!(restore(&full, &options, &|_| ()).await, Err(BackupError::NotEmptyCluster)));
}

#[tokio::test]
async fn backups_of_the_first_format_are_read() {
    let (client, pd) = cluster().await;
    put(&client, 't', 0..300, 2).await;
    let folder = tempfile::tempdir().unwrap();
    back_up(&client, &pd, folder.path()).await.unwrap();
    let path = folder.path().join("backup.json");
    let mut manifest: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    manifest["format"] = 1.into();
    manifest.as_object_mut().unwrap().remove("keyspaces").unwrap();
    for file in manifest["files"].as_array_mut().unwrap() {
        file.as_object_mut().unwrap().remove("space").unwrap();
    }
    fs::write(&path, manifest.to_string()).unwrap();
    let (other, _) = cluster().await;
    restore(&other, &RestoreOptions::new(folder.path()), &|_| ()).await.unwrap();
    assert_eq!(content(&other, None).await, content(&client, None).await);
}

#[tokio::test]
async fn damage_is_found_before_anything_is_written() {
    let (client, pd) = cluster().await;
    put(&client, 't', 0..300, 2).await;
    let folder = tempfile::tempdir().unwrap();
    let manifest = back_up(&client, &pd, folder.path()).await.unwrap();
    let path = folder.path().join(&manifest.files[0].name);
    let whole = fs::read(&path).unwrap();
    let (other, _) = cluster().await;
    let options = RestoreOptions { resume: true, ..RestoreOptions::new(folder.path()) };
    for position in [3, 17, 21, whole.len() / 2, whole.len() - 1] {
        let mut damaged = whole.clone();
        damaged[position] ^= 0x40;
        fs::write(&path, &damaged).unwrap();
        let result = restore(&other, &options, &|_| ()).await;
        assert!(matches!(result, Err(BackupError::Damaged { .. })), "{position}: {result:?}");
    }
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(restore(&other, &options, &|_| ()).await, Err(BackupError::Damaged { .. })));
    fs::remove_file(&path).unwrap();
    assert!(matches!(restore(&other, &options, &|_| ()).await, Err(BackupError::Io { .. })));
    let found = content(&other, None).await;
    let keys: Vec<_> = found.iter().map(|(key, _)| key.clone()).collect();
    assert_eq!(keys, [meta_key::bootstrap(), tidewater_backup::internal::source_identity_key()]);

    // Nor is every directory a backup.
    let manifest_path = folder.path().join("backup.json");
    let text = fs::read_to_string(&manifest_path).unwrap();
    let outcome = |text: String| {
        fs::write(&manifest_path, text).unwrap();
        Manifest::load(folder.path())
    };
    assert!(matches!(
        outcome(text.replacen("\"format\": 2", "\"format\": 9", 1)),
        Err(BackupError::NewerFormat { .. })
    ));
    assert!(matches!(outcome(text.replacen("000001", "../001", 1)), Err(BackupError::Manifest { .. })));
    assert!(matches!(outcome("{".to_owned()), Err(BackupError::Manifest { .. })));
    fs::remove_file(&manifest_path).unwrap();
    assert!(matches!(Manifest::load(folder.path()), Err(BackupError::NoManifest(_))));
}

#[tokio::test]
async fn the_past_has_to_be_there() {
    let (client, pd) = cluster().await;
    put(&client, 't', 0..10, 2).await;
    let at = StartTs(client.current_timestamp().await.unwrap());
    put(&client, 't', 0..10, 3).await;
    let later = StartTs(client.current_timestamp().await.unwrap());
    client.collect_garbage(later).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let options = BackupOptions { at: Some(at), ..BackupOptions::new(folder.path()) };
    let result = backup(&client, &*pd, &options, &|_| ()).await;
    assert!(matches!(result, Err(BackupError::Collected { .. })), "{result:?}");
    assert!(matches!(Manifest::load(folder.path()), Err(BackupError::NoManifest(_))));
}

#[tokio::test]
async fn a_backup_that_stalls_beyond_its_claim_fails() {
    let clock = Arc::new(ManualClock::new(START_MICROS));
    let (client, pd) = cluster_by(clock.clone()).await;
    let at = StartTs(client.current_timestamp().await.unwrap());
    let stall = async {
        clock.advance_micros(900_000_000);
        client.collect_garbage(StartTs(client.current_timestamp().await.unwrap())).await.unwrap();
    };
    let result = tidewater_backup::holding_gc(&*pd, at, "", stall).await;
    assert!(matches!(result, Err(BackupError::Collected { .. })), "{result:?}");
}

#[tokio::test]
async fn the_future_cannot_be_backed_up() {
    let (client, pd) = cluster().await;
    put(&client, 't', 0..10, 2).await;
    let now = client.current_timestamp().await.unwrap();
    for at in [0, now.into_inner() + (60_000 << 18), u64::MAX] {
        let folder = tempfile::tempdir().unwrap();
        let options = BackupOptions { at: Some(StartTs::new(at)), ..BackupOptions::new(folder.path()) };
        let result = backup(&client, &*pd, &options, &|_| ()).await;
        assert!(matches!(result, Err(BackupError::NoSuchTime { .. })), "{at}: {result:?}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn jobs_report_progress_failure_and_abandonment() {
    let clock = Arc::new(ManualClock::new(START_MICROS));
    let (_client, pd) = cluster_by(clock.clone()).await;
    for _ in 0..40 {
        JobReporter::restore(Path::new("old"))
            .run(&*pd, async { Err::<(), _>("disk full") })
            .await
            .unwrap_err();
    }
    let job = JobReporter::backup(Path::new("new"));
    job.update(Progress { done: 1, total: 4, ..Progress::default() });
    let endless = job.run(&*pd, std::future::pending::<Result<(), &str>>());
    tokio::time::timeout(Duration::from_secs(1), endless).await.unwrap_err();
    let listed = jobs(&*pd).await.unwrap();
    assert_eq!((listed.len(), &*listed[0].state, listed[0].done), (32, "running", 1));
    assert_eq!(listed[1].error.as_deref(), Some("disk full"));
    clock.set_micros(START_MICROS + HOUR_MICROS);
    assert_eq!(jobs(&*pd).await.unwrap()[0].state, "failed");
}
