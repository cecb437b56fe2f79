//! All devices do the same, and those on disk keep what they have said they keep.

use std::path::Path;
use std::sync::Arc;

use tidewater_disk::RocksWatermark;
use tidewater_disk::internal::encryption::{self, MasterKey};
use tidewater_raft::internal::{ReadOnlyLog, copy_rocks_log};
use tidewater_raft::{DeviceError, FileDevice, LogDevice, LogOp, MemoryDevice, RocksDevice, Urgency};
use tokio::sync::oneshot;

async fn write(device: &dyn LogDevice, ops: Vec<LogOp>) {
    let (done, result) = oneshot::channel();
    device.submit(ops, Urgency::Now, Box::new(move |result| drop(done.send(result))));
    result.await.unwrap().unwrap();
}

fn put(key: &str, value: &str) -> LogOp {
    LogOp::Put(key.into(), value.into())
}

async fn exercise(device: &dyn LogDevice) {
    write(device, vec![put("a1", "one"), put("a2", "two"), put("b1", "other")]).await;
    assert_eq!(device.get(b"a2").unwrap().as_deref(), Some(&b"two"[..]));
    assert_eq!(device.get(b"a3").unwrap(), None);
    let pairs = device.scan(b"a", b"b", usize::MAX).unwrap();
    assert_eq!(pairs, [(b"a1".to_vec(), b"one".to_vec()), (b"a2".to_vec(), b"two".to_vec())]);
    assert_eq!(device.scan(b"a", b"b", 1).unwrap().len(), 1, "one value at least, and no more than asked");
    assert_eq!(device.last(b"a", b"b").unwrap().map(|(key, _)| key), Some(b"a2".to_vec()));
    assert_eq!(device.last(b"c", b"d").unwrap(), None);
    write(device, vec![LogOp::DeleteRange(b"a2".to_vec(), b"b1".to_vec()), put("a2", "again")]).await;
    assert_eq!(device.get(b"a2").unwrap().as_deref(), Some(&b"again"[..]), "steps are taken in order");
    write(device, vec![put("a9", "x"), LogOp::DeleteRange(b"a1".to_vec(), b"a9".to_vec())]).await;
    assert_eq!(
        device.scan(b"", b"z", usize::MAX).unwrap().iter().filter(|(key, _)| !key.is_empty()).count(),
        2
    );
}

#[tokio::test]
async fn all_devices_do_the_same() {
    exercise(&MemoryDevice::new()).await;
    let folder = tempfile::tempdir().unwrap();
    exercise(&RocksDevice::open(folder.path()).unwrap()).await;
    let reopened = RocksDevice::open(folder.path()).unwrap();
    assert_eq!(reopened.get(b"a9").unwrap().as_deref(), Some(&b"x"[..]));
    assert_eq!(reopened.get(b"a2").unwrap(), None);
    let folder = tempfile::tempdir().unwrap();
    exercise(&journaled(folder.path())).await;
    let folder = tempfile::tempdir().unwrap();
    exercise(&FileDevice::open(folder.path()).unwrap()).await;
    let reopened = FileDevice::open(folder.path()).unwrap();
    assert_eq!(reopened.get(b"a9").unwrap().as_deref(), Some(&b"x"[..]));
    assert_eq!(reopened.get(b"a2").unwrap(), None);
}

#[tokio::test]
async fn writes_of_many_are_reported_in_order() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    are_reported_in_order(Arc::new(RocksDevice::open(folders[0].path()).unwrap())).await;
    are_reported_in_order(Arc::new(FileDevice::open(folders[1].path()).unwrap())).await;
}

async fn are_reported_in_order(device: Arc<dyn LogDevice>) {
    let (done, mut reported) = tokio::sync::mpsc::unbounded_channel();
    for number in 0..1000u32 {
        let done = done.clone();
        let urgency = if number % 3 == 0 { Urgency::Later } else { Urgency::Now };
        let ops = vec![LogOp::Put(number.to_be_bytes().to_vec(), vec![7; 100])];
        device.submit(ops, urgency, Box::new(move |result| done.send((number, result)).unwrap()));
    }
    for number in 0..1000 {
        assert_eq!(reported.recv().await.unwrap(), (number, Ok(())));
    }
}

#[tokio::test]
async fn a_log_of_a_newer_release_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    write(&RocksDevice::open(folder.path()).unwrap(), vec![LogOp::Put(Vec::new(), vec![0, 0, 0, 9])]).await;
    let error = RocksDevice::open(folder.path()).err().unwrap().to_string();
    assert!(error.contains("format 9") && error.contains("newer release"), "{error}");
}

#[tokio::test]
async fn lost_synced_writes_are_refused_and_an_unsynced_tail_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    write(&RocksDevice::open(folder.path()).unwrap(), vec![put("vote", "7")]).await;
    let log = tidewater_disk::files_with_extension(folder.path(), "log").unwrap().remove(0);
    let current = folder.path().join("CURRENT");
    let manifest = folder.path().join(std::fs::read_to_string(&current).unwrap().trim());
    let is_refused = || matches!(RocksDevice::open(folder.path()), Err(DeviceError::Corrupt { .. }));
    for file in [&log, &current, &manifest] {
        let intact = std::fs::read(file).unwrap();
        std::fs::write(file, &intact[..intact.len() - 1]).unwrap();
        assert!(is_refused(), "truncated {file:?}");
        std::fs::remove_file(file).unwrap();
        assert!(is_refused(), "missing {file:?}");
        std::fs::write(file, intact).unwrap();
    }
    // A complete record with a wrong checksum.
    std::fs::write(&log, [std::fs::read(&log).unwrap(), vec![9, 9, 9, 9, 1, 0, 1, 9]].concat()).unwrap();
    RocksDevice::verify(folder.path()).unwrap();
    for _ in 0..3 {
        assert_eq!(RocksDevice::open(folder.path()).unwrap().get(b"vote").unwrap().unwrap(), b"7");
    }
}

#[tokio::test]
async fn a_last_write_that_changes_nothing_is_not_taken_for_a_lost_one() {
    let folder = tempfile::tempdir().unwrap();
    let delete = |start: &str, end: &str| LogOp::DeleteRange(start.into(), end.into());
    for ops in [vec![], vec![delete("a", "a")], vec![put("a", "1"), delete("a", "b")]] {
        write(&RocksDevice::open(folder.path()).unwrap(), ops).await;
        drop(RocksDevice::open(folder.path()).unwrap());
        RocksDevice::verify(folder.path()).unwrap();
    }
}

/// A store goes on without the group whose log is damaged, which it cannot do without its device.
#[tokio::test]
async fn damaged_data_is_told_from_a_device_that_fails() {
    let folder = tempfile::tempdir().unwrap();
    let key = |number: u32| number.to_be_bytes().to_vec();
    let device = RocksDevice::open(folder.path()).unwrap();
    write(&device, (0..64).map(|number| LogOp::Put(key(number), noise(number))).collect()).await;
    drop(device);
    // What was in memory is written to a file when it is read again.
    drop(RocksDevice::open(folder.path()).unwrap());
    let files = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let tables: Vec<_> = files.filter(|file| file.extension().is_some_and(|end| end == "sst")).collect();
    assert!(!tables.is_empty());
    for table in tables {
        let mut bytes = std::fs::read(&table).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&table, bytes).unwrap();
    }
    let device = RocksDevice::open(folder.path()).unwrap();
    let corrupt = |error: DeviceError| matches!(error, DeviceError::Corrupt { .. });
    assert!(corrupt(device.scan(&key(0), &key(64), usize::MAX).unwrap_err()));
    assert!((0..64).filter_map(|number| device.get(&key(number)).err()).all(corrupt));
    assert!(device.get(&key(0)).unwrap().is_some() && device.get(&key(63)).unwrap().is_some());
}

fn journaled(directory: &Path) -> RocksDevice {
    let device = RocksDevice::open(directory).unwrap();
    device.enable_journal();
    device
}

/// Copies the files of an idle log that is open, which is what a killed process leaves.
fn copy_files(source: &Path, target: &Path) {
    std::fs::create_dir_all(target).unwrap();
    for entry in std::fs::read_dir(source).unwrap().map(Result::unwrap) {
        std::fs::copy(entry.path(), target.join(entry.file_name())).unwrap();
    }
}

fn content(device: &dyn LogDevice) -> Vec<(Vec<u8>, Vec<u8>)> {
    device.scan(&[0], &[u8::MAX], usize::MAX).unwrap()
}

#[tokio::test]
async fn a_journal_is_replayed_after_it_has_wrapped_around() {
    let folder = tempfile::tempdir().unwrap();
    let (live, killed, model) =
        (folder.path().join("live"), folder.path().join("killed"), MemoryDevice::new());
    let device = journaled(&live);
    let key = |number: u32| format!("k{number:03}").into_bytes();
    // A large round waits for the checkpoint, so that the files are at rest when they are copied.
    for (number, copies) in (0..).zip([vec![5; 60], vec![10], vec![1; 9]].concat()) {
        let ops = vec![
            LogOp::Put(key(number), noise(number).repeat(copies)),
            LogOp::DeleteRange(key(0), key(number / 2)),
        ];
        write(&model, ops.clone()).await;
        write(&device, ops).await;
        assert!(device.last(b"k", b"l").unwrap() == model.last(b"k", b"l").unwrap());
        assert!(device.scan(b"k", b"l", 250_000).unwrap() == model.scan(b"k", b"l", 250_000).unwrap());
    }
    write(&model, vec![LogOp::DeleteRange(key(50), key(65))]).await;
    write(&device, vec![LogOp::DeleteRange(key(50), key(65))]).await;
    copy_files(&live, &killed);
    RocksDevice::verify(&killed).unwrap();
    let read_only = ReadOnlyLog::open(&killed).unwrap();
    assert!(content(&read_only) == content(&model));
    assert_eq!((read_only.get(&key(50)).unwrap(), read_only.get(&key(69)).unwrap()), (None, Some(noise(69))));
    assert_eq!(read_only.get(b"").unwrap().unwrap(), [0, 0, 0, 2], "release 0.1.1 refuses this format");
    drop((read_only, device));
    for directory in [&live, &killed] {
        let device = RocksDevice::open(directory).unwrap();
        assert!(content(&device) == content(&model));
        assert_eq!(device.get(b"").unwrap().unwrap(), [0, 0, 0, 1]);
    }
}

#[tokio::test]
async fn a_missing_truncated_or_damaged_journal_is_refused_unless_the_log_was_closed() {
    let folder = tempfile::tempdir().unwrap();
    let (live, killed) = (folder.path().join("live"), folder.path().join("killed"));
    let device = journaled(&live);
    write(&device, vec![put("vote", "7")]).await;
    write(&device, vec![put("vote", "8")]).await;
    copy_files(&live, &killed);
    let journal = killed.join("JOURNAL");
    let intact = std::fs::read(&journal).unwrap();
    let mut flipped = intact.clone();
    flipped[30] ^= 1;
    let is_refused = || {
        let errors = [RocksDevice::verify(&killed).err(), RocksDevice::open(&killed).err()];
        errors.iter().all(
            |error| matches!(error, Some(DeviceError::Corrupt { reason, .. }) if reason.contains("JOURNAL")),
        )
    };
    for damaged in [&intact[..intact.len() - 1], &flipped[..]] {
        std::fs::write(&journal, damaged).unwrap();
        assert!(is_refused());
    }
    std::fs::remove_file(&journal).unwrap();
    assert!(is_refused());
    // Only the watermark shows that the last record was synced.
    drop(device);
    let [_, reached, _] = RocksWatermark::read_progress(&live).unwrap().unwrap();
    drop(RocksWatermark::start(&killed, [0, reached, 0]).unwrap());
    let mut flipped = intact.clone();
    flipped[4096 + 30] ^= 1;
    std::fs::write(&journal, flipped).unwrap();
    assert!(is_refused());
    std::fs::write(&journal, intact).unwrap();
    std::fs::remove_file(live.join("JOURNAL")).unwrap();
    for directory in [&live, &killed] {
        assert_eq!(RocksDevice::open(directory).unwrap().get(b"vote").unwrap().unwrap(), b"8");
    }
}

#[tokio::test]
async fn a_log_works_without_a_journal_that_cannot_be_created() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("JOURNAL")).unwrap();
    let device = journaled(folder.path());
    exercise(&device).await;
    assert_eq!(device.get(b"").unwrap().unwrap(), [0, 0, 0, 1]);
}

#[tokio::test]
async fn an_encrypted_journal_survives_a_rotation_and_is_replayed_into_a_copy() {
    let folder = tempfile::tempdir().unwrap();
    let (data, key_file) = (folder.path().join("data"), folder.path().join("key"));
    let write_keys = |keys: String| {
        std::io::Write::write_all(
            &mut tidewater_disk::create_private_file(&key_file).unwrap(),
            keys.as_bytes(),
        )
        .unwrap();
    };
    write_keys("1a".repeat(32));
    let unlocked = encryption::unlock(&data, Some(&MasterKey::File(key_file.clone()))).unwrap();
    let device = journaled(&data.join("live"));
    write(&device, vec![put("first", "confidential")]).await;
    write_keys(format!("{}\n{}\n", "2b".repeat(32), "1a".repeat(32)));
    assert!(unlocked.keyring().unwrap().rotate().unwrap());
    write(&device, vec![put("second", "confidential")]).await;
    copy_files(&data.join("live"), &data.join("killed"));
    let journal = std::fs::read(data.join("killed/JOURNAL")).unwrap();
    assert!(!journal[..16 << 10].windows(12).any(|window| window == b"confidential"));
    copy_rocks_log(&data.join("killed"), &folder.path().join("plain")).unwrap();
    for directory in [data.join("killed"), folder.path().join("plain")] {
        let found = content(&RocksDevice::open(directory).unwrap());
        assert_eq!((found.len(), found), (2, content(&device)));
    }
}

/// 20,000 bytes that do not shrink.
fn noise(seed: u32) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    };
    std::iter::repeat_with(next).take(20_000).collect()
}
