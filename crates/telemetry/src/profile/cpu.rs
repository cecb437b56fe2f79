//! Unwinds the stacks that the signal handler has copied.

use std::ffi::CStr;
use std::time::Duration;

use framehop::{CacheNative, MayAllocateDuringUnwind, Unwinder};
use tokio::time::Instant;

use super::images::Images;
use super::signal::Timer;
use super::{PERIOD, ProfileError, RawStack, Samples};

const FRAMES_MAX: usize = 256;
/// Beyond this many distinct stacks, new ones keep only their innermost frame.
const STACKS_MAX: usize = 32 * 1024;

pub(super) fn sample(
    images: &Images,
    duration: Duration,
    is_abandoned: &dyn Fn() -> bool,
) -> Result<Samples, ProfileError> {
    let unwinder = images.unwinder();
    let mut cache = CacheNative::<MayAllocateDuringUnwind>::new();
    let mut samples = Samples::new();
    let (timer, started) = (Timer::start()?, Instant::now());
    while started.elapsed() < duration && !is_abandoned() {
        std::thread::park_timeout(PERIOD);
        timer.drain(|thread, stack| {
            let mut read = |address: u64| {
                let rest = stack.get(address.wrapping_sub(thread.stack_address) as usize..);
                rest.and_then(|rest| rest.first_chunk()).map(|word| u64::from_ne_bytes(*word)).ok_or(())
            };
            let mut frames =
                unwinder.iter_frames(thread.instruction, thread.registers, &mut cache, &mut read);
            let frames = std::iter::from_fn(|| frames.next().ok().flatten()).take(FRAMES_MAX);
            let name = CStr::from_bytes_until_nul(&thread.name).unwrap_or_default();
            let mut stack = RawStack {
                thread: Some(name.to_string_lossy().into_owned()),
                addresses: frames.map(|frame| frame.address_for_lookup()).collect(),
            };
            if samples.len() >= STACKS_MAX && !samples.contains_key(&stack) {
                stack.addresses = vec![thread.instruction];
            }
            *samples.entry(stack).or_default() += 1;
        });
    }
    Ok(samples)
}
