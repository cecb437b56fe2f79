use super::*;
use std::sync::mpsc;

fn write(device: &FileDevice, ops: Vec<LogOp>, urgency: Urgency) {
    let (done, result) = mpsc::channel();
    device.submit(ops, urgency, Box::new(move |result| done.send(result).unwrap()));
    result.recv().unwrap().unwrap();
}

fn put(key: &str, value: &str) -> LogOp {
    LogOp::Put(key.into(), value.into())
}

fn content(device: &FileDevice) -> Vec<(String, String)> {
    let pairs = device.scan(b"", b"\xff", usize::MAX).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    pairs.into_iter().map(|(key, value)| (text(key), text(value))).collect()
}

fn read(folder: &Path) -> Vec<u8> {
    fs::read(folder.join(FILE_NAME)).unwrap()
}

/// Three records, and where each ends: behind it comes an empty one.
fn three_records(folder: &Path) -> Vec<usize> {
    let device = FileDevice::open(folder).unwrap();
    let mut ends = Vec::new();
    for number in 1..=3 {
        write(&device, vec![put(&format!("k{number}"), &"v".repeat(50))], Urgency::Now);
        ends.push(read(folder).len() - RECORD_HEADER);
    }
    ends
}

fn set_synced_length(folder: &Path, length: usize) {
    Watermark::create(&folder.join(WATERMARK_NAME), [length as u64]).unwrap();
}

#[test]
fn a_truncated_or_missing_log_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let ends = three_records(folder.path());
    let path = folder.path().join(FILE_NAME);
    fs::write(&path, &read(folder.path())[..ends[2] - 1]).unwrap();
    assert!(matches!(FileDevice::open(folder.path()), Err(DeviceError::Corrupt { .. })));
    assert_eq!(read(folder.path()).len(), ends[2] - 1);
    fs::remove_file(&path).unwrap();
    assert!(matches!(FileDevice::open(folder.path()), Err(DeviceError::Corrupt { .. })));
    assert!(!path.exists());
}

#[test]
fn a_torn_end_is_cut_off_wherever_it_tears() {
    let folder = tempfile::tempdir().unwrap();
    let ends = three_records(folder.path());
    let whole = read(folder.path());
    for torn in FILE_HEADER..=whole.len() {
        fs::write(folder.path().join(FILE_NAME), &whole[..torn]).unwrap();
        set_synced_length(folder.path(), FILE_HEADER);
        let device = FileDevice::open(folder.path()).unwrap();
        let kept = ends.iter().filter(|end| **end <= torn).count();
        assert_eq!(content(&device).len(), kept, "torn at {torn}");
        // It goes on behind what was kept.
        write(&device, vec![put("next", "x")], Urgency::Now);
        drop(device);
        assert_eq!(content(&FileDevice::open(folder.path()).unwrap()).len(), kept + 1, "torn at {torn}");
    }
}

#[test]
fn an_end_whose_first_pages_did_not_reach_the_disk_is_torn_too() {
    let folder = tempfile::tempdir().unwrap();
    let ends = three_records(folder.path());
    let mut bytes = read(folder.path());
    // Nobody was told that the last one is durable.
    bytes.truncate(ends[2]);
    bytes[ends[1] + RECORD_HEADER..][..30].fill(0);
    set_synced_length(folder.path(), ends[1]);
    fs::write(folder.path().join(FILE_NAME), &bytes).unwrap();
    assert_eq!(content(&FileDevice::open(folder.path()).unwrap()).len(), 2);
}

#[test]
fn damage_of_what_was_durable_is_reported_and_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let ends = three_records(folder.path());
    let whole = read(folder.path());
    for position in FILE_HEADER..ends[2] {
        let mut damaged = whole.clone();
        damaged[position] ^= 0x40;
        fs::write(folder.path().join(FILE_NAME), &damaged).unwrap();
        let error = FileDevice::open(folder.path()).err().unwrap().to_string();
        assert!(error.contains("damaged at offset"), "{position}: {error}");
        assert_eq!(read(folder.path()), damaged, "a damaged file was changed");
    }
}

#[test]
fn foreign_newer_and_used_files_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(FILE_NAME);
    fs::write(&path, b"something else").unwrap();
    let error = |folder: &Path| FileDevice::open(folder).err().unwrap().to_string();
    assert!(error(folder.path()).contains("not a Raft log"));
    fs::write(&path, [&MAGIC[..], &9u32.to_le_bytes()].concat()).unwrap();
    assert!(error(folder.path()).contains("use a newer release"));
    fs::remove_file(&path).unwrap();
    let _first = FileDevice::open(folder.path()).unwrap();
    assert!(error(folder.path()).contains("in use by another process"));
}

#[test]
fn what_need_not_be_durable_goes_with_the_next_that_must_be_and_is_never_ahead_of_it() {
    let folder = tempfile::tempdir().unwrap();
    let device = FileDevice::open(folder.path()).unwrap();
    write(&device, vec![put("a", "1")], Urgency::Now);
    let before = read(folder.path());
    write(&device, vec![put("b", "2")], Urgency::Later);
    assert_eq!(content(&device).len(), 2, "it is visible");
    assert_eq!(read(folder.path()), before, "and not on disk");
    write(&device, vec![put("c", "3")], Urgency::Now);
    // A crash now: the process does not get to say good-bye.
    let copy = tempfile::tempdir().unwrap();
    fs::copy(folder.path().join(FILE_NAME), copy.path().join(FILE_NAME)).unwrap();
    assert_eq!(content(&FileDevice::open(copy.path()).unwrap()).len(), 3);
    write(&device, vec![put("d", "4")], Urgency::Later);
    drop(device);
    assert_eq!(content(&FileDevice::open(folder.path()).unwrap()).len(), 4, "an orderly end writes the rest");
}

#[test]
fn the_file_is_written_anew_when_most_of_it_is_dead() {
    let folder = tempfile::tempdir().unwrap();
    let device = FileDevice::open_with(folder.path(), 4096).unwrap();
    for number in 0..500u32 {
        let last = number.to_be_bytes().to_vec();
        let ops = vec![LogOp::Put(last.clone(), vec![b'x'; 100]), LogOp::DeleteRange(Vec::new(), last)];
        write(&device, ops, Urgency::Now);
        write(&device, vec![LogOp::Put(b"later".to_vec(), last_digit(number))], Urgency::Later);
        assert!(read(folder.path()).len() < 6000, "{}", read(folder.path()).len());
    }
    drop(device);
    fs::write(folder.path().join(REWRITE_NAME), b"half").unwrap();
    let device = FileDevice::open(folder.path()).unwrap();
    assert_eq!(device.get(&499u32.to_be_bytes()).unwrap(), Some(vec![b'x'; 100]));
    assert_eq!(device.get(b"later").unwrap(), Some(last_digit(499)));
    assert_eq!(device.get(&498u32.to_be_bytes()).unwrap(), None);
    assert!(!folder.path().join(REWRITE_NAME).exists());
}

fn last_digit(number: u32) -> Vec<u8> {
    (number % 10).to_string().into_bytes()
}

#[test]
fn an_encrypted_log_recovers_a_prefix_from_any_cut_and_detects_any_damage() {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};
    use tidewater_disk::internal::encryption::{MasterKey, unlock};

    let root = tempfile::tempdir().unwrap();
    let (folder, path) = (root.path(), root.path().join(FILE_NAME));
    let key_file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key_file, "5e".repeat(32)).unwrap();
    let unlocked = unlock(folder, Some(&MasterKey::File(key_file.path().to_owned()))).unwrap();
    let (device, mut random) = (FileDevice::open(folder).unwrap(), SmallRng::seed_from_u64(1));
    let (mut states, mut ops) = (vec![(FILE_HEADER, Map::new())], Vec::new());
    for _ in 0..6 {
        let (key, value) =
            (format!("k{}", random.random_range(0..4)), "marker".repeat(random.random_range(1..4)));
        write(&device, vec![put(&key, &value)], Urgency::Now);
        ops.push(put(&key, &value));
        let mut model = states.last().unwrap().1.clone();
        model.insert(key.into(), value.into());
        states.push((read(folder).len() - RECORD_HEADER, model));
    }
    drop(device);
    let (whole, (end, last)) = (read(folder), states.last().unwrap());
    assert!(!whole.windows(6).any(|window| window == b"marker"));
    for position in FILE_HEADER..*end {
        let mut damaged = whole.clone();
        damaged[position] ^= 0x40;
        fs::write(&path, damaged).unwrap();
        assert!(matches!(FileDevice::verify(folder), Err(DeviceError::Corrupt { .. })), "{position}");
    }
    set_synced_length(folder, FILE_HEADER);
    for cut in FILE_HEADER..=whole.len() {
        fs::write(&path, &whole[..cut]).unwrap();
        let (_, expected) = states.iter().rfind(|(end, _)| *end <= cut).unwrap();
        assert_eq!(read_log(folder).unwrap().unwrap().0, *expected, "cut at {cut}");
    }

    // The same record at the same offset is encrypted differently.
    fs::write(&path, &whole[..end - 1]).unwrap();
    write(&FileDevice::open(folder).unwrap(), ops[5..].to_vec(), Urgency::Now);
    assert!(read(folder).len() == whole.len() && read(folder) != whole);
    // This write triggers a rewrite.
    write(&FileDevice::open_with(folder, 0).unwrap(), ops[5..].to_vec(), Urgency::Now);
    assert!(read(folder).len() < whole.len() && !read(folder).windows(6).any(|window| window == b"marker"));
    assert_eq!(read_log(folder).unwrap().unwrap().0, *last);

    drop(unlocked);
    assert!(matches!(FileDevice::open(folder), Err(DeviceError::Failed { .. })));
    fs::remove_file(folder.join("KEYRING")).unwrap();
    assert!(
        matches!(FileDevice::open(folder), Err(DeviceError::Failed { reason, .. }) if reason.contains("KEYRING"))
    );
}
