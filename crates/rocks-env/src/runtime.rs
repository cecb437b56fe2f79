//! The callbacks of `yielding_reads.h`, which connect it to Tokio.

use std::cell::Cell;
use std::ffi::c_void;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

/// Moving the runtime to another thread costs more than a shorter wait does. Tests cannot slow their disk.
const SLOW_READ: Duration = Duration::from_micros(if cfg!(test) { 0 } else { 250 });

static SLOWNESS: Slowness = Slowness(AtomicU32::new(0));

thread_local! {
    /// This thread runs a `LocalSet`, whose tasks cannot move. Tokio reveals that only by a panic.
    static IS_LOCAL: Cell<bool> = const { Cell::new(false) };
}

#[repr(C)]
pub(crate) struct Runtime {
    is_in_task: extern "C" fn() -> bool,
    run_blocking: unsafe extern "C" fn(unsafe extern "C" fn(*mut c_void), *mut c_void),
}

pub(crate) const TOKIO: Runtime = Runtime { is_in_task, run_blocking };

/// Whether this thread runs a task whose runtime could continue on another thread.
extern "C" fn is_in_task() -> bool {
    tokio::task::try_id().is_some()
        && Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
        && !IS_LOCAL.get()
}

unsafe extern "C" fn run_blocking(work: unsafe extern "C" fn(*mut c_void), argument: *mut c_void) {
    let work = || {
        let started = Instant::now();
        // SAFETY: the caller passes a function that accepts this argument, and that does not unwind.
        unsafe { work(argument) };
        SLOWNESS.record(started.elapsed() >= SLOW_READ);
    };
    if !SLOWNESS.is_high() {
        work();
    } else if catch_unwind(|| tokio::task::block_in_place(work)).is_err() {
        IS_LOCAL.set(true);
        work();
    }
}

/// Rises if more than two thirds of the reads are slow. On busy processors, some reads of a fast disk seem slow too.
struct Slowness(AtomicU32);

impl Slowness {
    const MAX: u32 = 16;

    fn record(&self, is_slow: bool) {
        // A concurrent update may be lost, which only delays the change.
        let level = self.0.load(Ordering::Relaxed);
        self.0.store(
            if is_slow { Self::MAX.min(level + 1) } else { level.saturating_sub(2) },
            Ordering::Relaxed,
        );
    }

    fn is_high(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= Self::MAX / 2
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs;
    use std::io::IoSliceMut;
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;

    use rocksdb::DB;
    use rustix::fs::{Advice, fadvise};
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    use tempfile::TempDir;
    use tidewater_disk::files_with_extension;
    use tidewater_disk::internal::encryption::{MasterKey, unlock};

    use super::*;

    const KEYS: u32 = 500;

    fn value(key: u32) -> Vec<u8> {
        key.to_le_bytes().repeat(1000 + key as usize)
    }

    fn filled(directory: &Path) -> Arc<DB> {
        let mut options = crate::options::options_for(directory).unwrap();
        options.create_if_missing(true);
        options.set_compression_type(rocksdb::DBCompressionType::None);
        let db = DB::open(&options, directory).unwrap();
        (0..KEYS).for_each(|key| db.put(key.to_be_bytes(), value(key)).unwrap());
        db.flush().unwrap();
        Arc::new(db)
    }

    /// Returns whether the file system reports which reads would wait.
    fn evict(directory: &Path) -> bool {
        let file = fs::File::open(&files_with_extension(directory, "sst").unwrap()[0]).unwrap();
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        preadv2(&file, &mut [IoSliceMut::new(&mut [0])], 0, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN)
    }

    async fn read_all(db: Arc<DB>) {
        let mut uncached = rocksdb::ReadOptions::default();
        uncached.fill_cache(false);
        for key in (0..KEYS).map(|step| step * 211 % KEYS) {
            assert!(db.get_opt(key.to_be_bytes(), &uncached).unwrap() == Some(value(key)), "key {key}");
        }
    }

    #[test]
    fn a_disk_is_slow_if_most_of_its_reads_are() {
        let slowness = Slowness(AtomicU32::new(0));
        let is_high_after = |pattern: &[bool]| {
            pattern.iter().cycle().take(60).for_each(|is_slow| slowness.record(*is_slow));
            slowness.is_high()
        };
        let patterns: [&[bool]; 4] =
            [&[false, true], &[true, true, true, true, false], &[false, true], &[true]];
        assert_eq!(patterns.map(is_high_after), [false, true, false, true]);
    }

    #[test]
    fn only_a_read_from_the_disk_moves_the_runtime_to_another_thread() {
        let key_file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&key_file, "5e".repeat(32)).unwrap();
        for key in [None, Some(MasterKey::File(key_file.path().to_owned()))] {
            let root = TempDir::new().unwrap();
            let (_unlocked, directory) = (unlock(root.path(), key.as_ref()).unwrap(), root.path().join("db"));
            let db = filled(&directory);
            let count_threads = || {
                let started = Arc::new(AtomicUsize::new(0));
                let (counter, mut builder) = (started.clone(), tokio::runtime::Builder::new_multi_thread());
                builder.worker_threads(1).on_thread_start(move || _ = counter.fetch_add(1, Ordering::SeqCst));
                let runtime = builder.build().unwrap();
                runtime.block_on(runtime.spawn(read_all(db.clone()))).unwrap();
                drop(runtime);
                started.load(Ordering::SeqCst)
            };
            assert_eq!(count_threads(), 1);
            let is_cold = evict(&directory);
            assert!(count_threads() > 1 || !is_cold);
        }
    }

    #[test]
    fn tasks_that_cannot_move_read_from_the_disk_too() {
        let directory = TempDir::new().unwrap();
        let db = filled(directory.path());
        for mut builder in
            [tokio::runtime::Builder::new_current_thread(), tokio::runtime::Builder::new_multi_thread()]
        {
            let tasks = tokio::task::LocalSet::new();
            evict(directory.path());
            tasks.block_on(&builder.build().unwrap(), tasks.spawn_local(read_all(db.clone()))).unwrap();
        }
    }
}
