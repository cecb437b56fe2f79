use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;
use tidewater_resource::internal::memory::Consumer;

use super::*;
use crate::{MemoryDevice, types::Command};

/// Appends an entry so large that the tail holds only a few.
fn append(log: &mut GroupLog, index: u64) {
    let payload = Payload::Normal(Command(vec![0; TAIL_BYTES_MAX / 3].into()));
    let entry = Entry { log_id: Position { term: 1, index }.id(), payload };
    log.append([entry], IOFlushed::noop()).now_or_never().unwrap().unwrap();
}

fn indexes(entries: &[Entry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.log_id.index).collect()
}

/// Runs an action during the next scan.
#[derive(Default)]
struct Interrupted {
    device: MemoryDevice,
    action: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl LogDevice for Interrupted {
    fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: crate::Written) {
        self.device.submit(ops, urgency, written);
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        self.device.get(key)
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<crate::KeysAndValues, DeviceError> {
        let action = self.action.lock().take();
        action.into_iter().for_each(|action| action());
        self.device.scan(start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<crate::KeyAndValue>, DeviceError> {
        self.device.last(start, end)
    }
}

#[test]
fn entries_that_leave_the_tail_during_a_read_come_from_the_device() {
    let device = Arc::new(Interrupted::default());
    let mut log = GroupLog::open(device.clone(), 1, &TailMemory::new(usize::MAX)).unwrap();
    (0..4).for_each(|index| append(&mut log, index));
    let mut writer = log.clone();
    *device.action.lock() = Some(Box::new(move || (4..8).for_each(|index| append(&mut writer, index))));
    assert_eq!(indexes(&log.limited_get_log_entries(0, 4).now_or_never().unwrap().unwrap()), [0, 1, 2, 3]);
    assert_eq!(log.end(), Some(7));
}

#[test]
fn a_limited_read_returns_at_least_one_entry_and_no_more_than_fit() {
    let mut log = GroupLog::open(Arc::new(MemoryDevice::new()), 1, &TailMemory::new(usize::MAX)).unwrap();
    (0..6).for_each(|index| append(&mut log, index));
    for start in 0..6 {
        assert_eq!(indexes(&log.read(start, 6, 1).unwrap()), [start]);
        assert_eq!(indexes(&log.read(start, u64::MAX, usize::MAX).unwrap()), Vec::from_iter(start..6));
        assert!(log.read(start, start, usize::MAX).unwrap().is_empty());
    }
    assert!(log.read(6, 9, usize::MAX).unwrap().is_empty());
}

#[test]
fn the_oldest_entry_of_the_tail_is_readable_while_a_writer_evicts_it() {
    let mut log = GroupLog::open(Arc::new(MemoryDevice::new()), 1, &TailMemory::new(usize::MAX)).unwrap();
    append(&mut log, 0);
    let (reader, is_done) = (log.clone(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (1..300).for_each(|index| append(&mut log, index));
            is_done.store(true, Ordering::Release);
        });
        while !is_done.load(Ordering::Acquire) {
            let oldest = reader.state.lock().tail.first_index().unwrap();
            assert_eq!(indexes(&reader.read(oldest, oldest + 1, READ_BYTES_MAX).unwrap()), [oldest]);
        }
    });
}

#[test]
fn the_tails_of_a_store_share_a_limit_and_idle_logs_release_theirs() {
    let (device, memory) = (Arc::new(MemoryDevice::new()), TailMemory::new(TAIL_BYTES_MAX));
    let logs = Vec::from_iter((1..=20).map(|group| {
        let mut log = GroupLog::open(device.clone(), group, &memory).unwrap();
        (0..2).for_each(|index| append(&mut log, index));
        assert!(log.state.lock().tail.starting_at(1).next().is_some(), "an entry stays until it is applied");
        log.note_applied(1);
        assert!(memory.bytes() <= TAIL_BYTES_MAX as u64);
        log
    }));
    logs.iter().for_each(GroupLog::release_if_idle);
    assert!(memory.bytes() > 0);
    logs.iter().for_each(GroupLog::release_if_idle);
    assert_eq!(memory.bytes(), 0);
    logs.iter().for_each(|log| assert_eq!(indexes(&log.read(0, 2, usize::MAX).unwrap()), [0, 1]));
}

#[test]
fn a_received_entry_does_not_hold_the_receive_buffer() {
    let buffer = bytes::Bytes::from(vec![0; 1 << 20]);
    let entry = Entry { log_id: Position::ORIGIN.id(), payload: Payload::Normal(Command(buffer.slice(..8))) };
    let (vote, entries) = (Some(raftpb::Vote::default()), vec![wire::entry(&entry)]);
    drop(entry);
    let received = wire::to_append(raftpb::AppendRequest { vote, entries, ..Default::default() }).unwrap();
    assert!(received.entries.len() == 1 && buffer.is_unique());
}
