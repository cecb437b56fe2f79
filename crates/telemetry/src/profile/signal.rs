//! The `SIGPROF` timer and its handler.
//!
//! Unwinding inside a signal handler can deadlock on the loader's lock, or crash on a half-built frame. Like
//! `perf record --call-graph dwarf`, the handler only saves the registers and the top of the stack. The kernel makes
//! the copy and stops at unmapped memory, so a bad stack pointer cannot cause a fault.

use std::ffi::{c_int, c_void};
use std::io;
use std::time::Duration;

use framehop::UnwindRegsNative;

use super::PERIOD;

/// Frames beyond this depth are lost. Unoptimized frames are much larger.
const STACK_BYTES: usize = if cfg!(debug_assertions) { 1 << 20 } else { 256 << 10 };
/// Leaf functions and epilogues use memory just below the stack pointer.
const RED_ZONE_BYTES: u64 = 128;
/// Samples that can wait to be unwound; further ones are dropped.
const SLOT_COUNT: usize = 64;

/// The standard mutex is a bare futex, so `try_lock` and unlocking are safe in a signal handler.
static SLOTS: [std::sync::Mutex<Slot>; SLOT_COUNT] =
    [const { std::sync::Mutex::new(Slot::UNUSED) }; SLOT_COUNT];

struct Slot {
    stack: Vec<u8>,
    thread: Option<Interrupted>,
}

impl Slot {
    const UNUSED: Self = Self { stack: Vec::new(), thread: None };
}

/// The state of a thread when the signal arrived.
pub(super) struct Interrupted {
    pub name: [u8; 16],
    pub instruction: u64,
    pub registers: UnwindRegsNative,
    /// The address of the first byte of the copied stack.
    pub stack_address: u64,
    stack_bytes: usize,
}

/// Takes samples until dropped. The caller ensures that only one exists.
pub(super) struct Timer(());

impl Timer {
    pub fn start() -> io::Result<Self> {
        // A sandbox may forbid the system call.
        copy_memory(SLOTS.as_ptr().addr() as u64, &mut [0]).ok_or_else(io::Error::last_os_error)?;
        let timer = Self(());
        for mut slot in SLOTS.iter().filter_map(|slot| slot.lock().ok()) {
            slot.stack = vec![0; STACK_BYTES];
        }
        // SAFETY: zeroes are a valid `sigaction`, and the handler is async-signal-safe. It is never removed, because a
        // signal that is still pending would then terminate the process.
        let status = unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = on_signal as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
            libc::sigaction(libc::SIGPROF, &raw const action, std::ptr::null_mut())
        };
        if status != 0 || set_period(PERIOD) != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(timer)
    }

    /// Passes each waiting sample and its stack to `consume`.
    pub fn drain(&self, mut consume: impl FnMut(&Interrupted, &[u8])) {
        for mut slot in SLOTS.iter().filter_map(|slot| slot.try_lock().ok()) {
            if let Some(thread) = slot.thread.take() {
                consume(&thread, &slot.stack[..thread.stack_bytes]);
            }
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        set_period(Duration::ZERO);
        for slot in &SLOTS {
            *slot.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = Slot::UNUSED;
            slot.clear_poison();
        }
    }
}

fn set_period(period: Duration) -> c_int {
    let period = libc::timeval { tv_sec: 0, tv_usec: period.subsec_micros().into() };
    let timer = libc::itimerval { it_interval: period, it_value: period };
    // SAFETY: the first pointer is valid and the second may be null.
    unsafe { libc::setitimer(libc::ITIMER_PROF, &raw const timer, std::ptr::null_mut()) }
}

extern "C" fn on_signal(_: c_int, _: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: with SA_SIGINFO the kernel passes a `ucontext_t`, and `errno` is valid for the life of the thread.
    unsafe {
        let errno = *libc::__errno_location();
        save(&(*context.cast::<libc::ucontext_t>()).uc_mcontext);
        *libc::__errno_location() = errno;
    }
}

fn save(context: &libc::mcontext_t) {
    let mut unlocked = SLOTS.iter().filter_map(|slot| slot.try_lock().ok());
    let Some(mut slot) = unlocked.find(|slot| slot.thread.is_none() && !slot.stack.is_empty()) else {
        return;
    };
    let (instruction, registers) = read_registers(context);
    let stack_address = registers.sp().saturating_sub(RED_ZONE_BYTES);
    let stack_bytes = copy_memory(stack_address, &mut slot.stack).unwrap_or(0);
    let mut name = [0; 16];
    // SAFETY: PR_GET_NAME writes at most 16 bytes.
    unsafe { libc::prctl(libc::PR_GET_NAME, name.as_mut_ptr()) };
    slot.thread = Some(Interrupted { name, instruction, registers, stack_address, stack_bytes });
}

fn copy_memory(address: u64, buffer: &mut [u8]) -> Option<usize> {
    let to = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    let from = libc::iovec { iov_base: address as *mut c_void, iov_len: buffer.len() };
    // SAFETY: the kernel validates the source and writes only to the buffer.
    usize::try_from(unsafe {
        libc::process_vm_readv(libc::getpid(), &raw const to, 1, &raw const from, 1, 0)
    })
    .ok()
}

#[cfg(target_arch = "x86_64")]
fn read_registers(context: &libc::mcontext_t) -> (u64, UnwindRegsNative) {
    let [ip, sp, bp] =
        [libc::REG_RIP, libc::REG_RSP, libc::REG_RBP].map(|index| context.gregs[index as usize] as u64);
    (ip, UnwindRegsNative::new(ip, sp, bp))
}

#[cfg(target_arch = "aarch64")]
fn read_registers(context: &libc::mcontext_t) -> (u64, UnwindRegsNative) {
    (context.pc, UnwindRegsNative::new(context.regs[30], context.sp, context.regs[29]))
}
