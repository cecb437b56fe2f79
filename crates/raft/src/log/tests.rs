use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;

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
    let mut log = GroupLog::open(device.clone(), 1).unwrap();
    (0..4).for_each(|index| append(&mut log, index));
    let mut writer = log.clone();
    *device.action.lock() = Some(Box::new(move || (4..8).for_each(|index| append(&mut writer, index))));
    assert_eq!(indexes(&log.limited_get_log_entries(0, 4).now_or_never().unwrap().unwrap()), [0, 1, 2, 3]);
    assert_eq!(log.end(), Some(7));
}

#[test]
fn a_limited_read_returns_at_least_one_entry_and_no_more_than_fit() {
    let mut log = GroupLog::open(Arc::new(MemoryDevice::new()), 1).unwrap();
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
    let mut log = GroupLog::open(Arc::new(MemoryDevice::new()), 1).unwrap();
    append(&mut log, 0);
    let (reader, is_done) = (log.clone(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (1..300).for_each(|index| append(&mut log, index));
            is_done.store(true, Ordering::Release);
        });
        while !is_done.load(Ordering::Acquire) {
            let oldest = reader.state.lock().tail.front().unwrap().log_id.index;
            assert_eq!(indexes(&reader.read(oldest, oldest + 1, READ_BYTES_MAX).unwrap()), [oldest]);
        }
    });
}
