//! CPU and heap profiles of the running process.

#[cfg(target_os = "linux")]
mod cpu;
mod heap;
mod images;
mod pprof;
mod routes;
#[cfg(target_os = "linux")]
mod signal;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::sync::oneshot;

pub use heap::SamplingAllocator;
use images::Images;
pub use routes::profile_routes;

/// CPU time between samples.
const PERIOD: Duration = Duration::from_millis(10);
const DURATION_MIN: Duration = Duration::from_secs(1);
const DURATION_MAX: Duration = Duration::from_secs(120);

/// Call stacks with function names and their weights.
#[derive(Debug, Clone)]
pub struct Profile {
    kind: Kind,
    time_micros: i64,
    /// Frames from the outermost to the innermost.
    stacks: BTreeMap<Vec<Arc<str>>, u64>,
}

/// Why a profile could not be taken.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProfileError {
    /// Only one profile of each kind runs at a time.
    #[error("another profile is running; try again when it has finished")]
    Busy,
    /// The duration is out of range.
    #[error("the duration must be between {} and {} seconds", DURATION_MIN.as_secs(), DURATION_MAX.as_secs())]
    Duration,
    /// [`SamplingAllocator`] is not the global allocator.
    #[error("this program does not sample its allocations")]
    NotSampled,
    /// The operating system refused a call.
    #[error("cannot profile this process: {0}")]
    System(#[from] std::io::Error),
}

/// Samples the running threads every 10 ms of CPU time. Dropping the future stops the sampling.
pub async fn cpu_profile(duration: Duration) -> Result<Profile, ProfileError> {
    static RUNNING: Mutex<()> = Mutex::new(());
    if !(DURATION_MIN..=DURATION_MAX).contains(&duration) {
        return Err(ProfileError::Duration);
    }
    #[cfg(target_os = "linux")]
    let sample =
        move |images: &Images, is_abandoned: &dyn Fn() -> bool| cpu::sample(images, duration, is_abandoned);
    #[cfg(not(target_os = "linux"))]
    let sample = |_: &Images, _: &dyn Fn() -> bool| Err(unsupported());
    collect(Kind::Cpu(duration), &RUNNING, sample).await
}

/// Estimates the live heap memory by the call stack that allocated it.
pub async fn heap_profile() -> Result<Profile, ProfileError> {
    static RUNNING: Mutex<()> = Mutex::new(());
    collect(Kind::Heap, &RUNNING, |_, _| heap::live_samples().ok_or(ProfileError::NotSampled)).await
}

impl Profile {
    /// Returns one line per stack, `outer;inner weight`. CPU stacks begin with the thread name and count samples of
    /// 10 ms; heap stacks count bytes.
    pub fn folded(&self) -> String {
        self.stacks.iter().map(|(frames, weight)| format!("{} {weight}\n", frames.join(";"))).collect()
    }

    /// Returns the gzipped protocol buffer that `go tool pprof` reads.
    pub fn to_pprof(&self) -> Vec<u8> {
        pprof::encode(self)
    }
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Cpu(Duration),
    Heap,
}

#[derive(PartialEq, Eq, Hash)]
struct RawStack {
    thread: Option<String>,
    /// From the innermost frame to the outermost.
    addresses: Vec<u64>,
}

type Samples = HashMap<RawStack, u64>;

async fn collect(
    kind: Kind,
    running: &'static Mutex<()>,
    sample: impl FnOnce(&Images, &dyn Fn() -> bool) -> Result<Samples, ProfileError> + Send + 'static,
) -> Result<Profile, ProfileError> {
    if cfg!(not(target_os = "linux")) {
        return Err(unsupported());
    }
    let (sender, receiver) = oneshot::channel();
    std::thread::Builder::new().name("profiler".to_owned()).spawn(move || {
        let profile = running.try_lock().ok_or(ProfileError::Busy).and_then(|_running| {
            let (time_micros, images) = (SystemClock.now_micros(), Images::load()?);
            let samples = sample(&images, &|| sender.is_closed())?;
            Ok(Profile { kind, time_micros, stacks: symbolize(&images, samples) })
        });
        let _ = sender.send(profile);
    })?;
    receiver.await.map_err(std::io::Error::other)?
}

fn unsupported() -> ProfileError {
    std::io::Error::new(std::io::ErrorKind::Unsupported, "profiles are available only on Linux").into()
}

fn symbolize(images: &Images, samples: Samples) -> BTreeMap<Vec<Arc<str>>, u64> {
    let names = images.function_names(samples.keys().flat_map(|stack| &stack.addresses).copied());
    let mut stacks = BTreeMap::new();
    for (RawStack { thread, addresses }, weight) in samples {
        let mut frames: Vec<Arc<str>> =
            addresses.iter().rev().map(|address| names[address].clone()).collect();
        match thread {
            Some(thread) => frames.insert(0, thread.into()),
            None => heap::trim_allocator_frames(&mut frames),
        }
        *stacks.entry(frames).or_default() += weight;
    }
    stacks
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[global_allocator]
    static ALLOCATOR: SamplingAllocator<std::alloc::System> = SamplingAllocator(std::alloc::System);

    fn weight_of(profile: &Profile, function: &str) -> u64 {
        let stacks =
            profile.stacks.iter().filter(|(frames, _)| frames.iter().any(|name| name.ends_with(function)));
        stacks.map(|(_, weight)| weight).sum()
    }

    /// Allocation and unwinding take the locks on which an unsafe signal handler would deadlock.
    #[inline(never)]
    fn allocate_and_unwind(stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            let payload = Box::new(vec![1_u8; 100_000]);
            assert!(std::panic::catch_unwind(|| std::panic::resume_unwind(payload)).is_err());
        }
    }

    #[tokio::test]
    async fn cpu_profiles_find_the_busy_function_and_exclude_each_other() {
        static STOP: AtomicBool = AtomicBool::new(false);
        let worker = std::thread::spawn(|| allocate_and_unwind(&STOP));
        let outcomes = tokio::join!(cpu_profile(DURATION_MIN), cpu_profile(DURATION_MIN));
        STOP.store(true, Ordering::Relaxed);
        worker.join().unwrap();
        let ((Ok(profile), Err(ProfileError::Busy)) | (Err(ProfileError::Busy), Ok(profile))) = &outcomes
        else {
            panic!("{outcomes:?}");
        };
        assert!(weight_of(profile, "::allocate_and_unwind") > 0, "{}", profile.folded());
        assert!(matches!(cpu_profile(DURATION_MAX * 2).await, Err(ProfileError::Duration)));
    }

    #[inline(never)]
    fn reserve_a_gibibyte() -> Vec<Vec<u8>> {
        black_box((0..4096).map(|_| Vec::with_capacity(256 << 10)).collect())
    }

    #[tokio::test]
    async fn heap_profiles_estimate_live_memory() {
        let blocks = reserve_a_gibibyte();
        let mebibytes = weight_of(&heap_profile().await.unwrap(), "::reserve_a_gibibyte") >> 20;
        assert!((150..3000).contains(&mebibytes), "{mebibytes}");
        drop(blocks);
        assert_eq!(weight_of(&heap_profile().await.unwrap(), "::reserve_a_gibibyte"), 0);
    }
}
