//! The Rust half of the environment: the callbacks of `env.cc`.

use std::ffi::c_int;
use std::path::Path;
use std::sync::Arc;
use std::{io, ptr, slice};

use rocksdb::{Env, Options};
use tidewater_disk::internal::encryption::{self, Cipher, HEADER_BYTES, Keyring};

use crate::runtime::{Runtime, TOKIO};

/// Gives a database or table writer Tidewater's environment, which encrypts files if `directory` is encrypted.
///
/// # Errors
/// The directory is encrypted but not unlocked.
pub fn configure(options: &mut Options, directory: &Path) -> io::Result<()> {
    let callbacks = encryption::keyring(directory)?.map(|keyring| Callbacks {
        keyring: Arc::into_raw(keyring),
        header_bytes: HEADER_BYTES,
        new_header,
        open_header,
        apply,
        drop_cipher,
        drop_keyring,
    });
    let callbacks = callbacks.as_ref().map_or(ptr::null(), ptr::from_ref);
    // SAFETY: the function copies the callbacks, if any, and returns a new environment that nothing else owns.
    options.set_env(&unsafe { Env::from_raw(tidewater_rocks_env_create(callbacks.cast(), TOKIO)) });
    Ok(())
}

unsafe extern "C" {
    fn tidewater_rocks_env_create(
        callbacks: *const std::ffi::c_void,
        runtime: Runtime,
    ) -> *mut librocksdb_sys::rocksdb_env_t;
}

/// RocksDB calls these from any thread. `Keyring` and `Cipher` are `Send` and `Sync`.
#[repr(C)]
struct Callbacks {
    keyring: *const Keyring,
    header_bytes: usize,
    new_header: unsafe extern "C" fn(&Keyring, *mut u8) -> bool,
    open_header: unsafe extern "C" fn(&Keyring, *const u8, usize, &mut Option<Box<Cipher>>) -> c_int,
    apply: unsafe extern "C" fn(&Cipher, u64, *mut u8, usize),
    drop_cipher: extern "C" fn(Box<Cipher>),
    drop_keyring: unsafe extern "C" fn(*const Keyring),
}

/// The result of [`open_header`].
enum Opened {
    Ok = 0,
    Damaged = 1,
    UnknownKey = 2,
}

unsafe extern "C" fn new_header(keyring: &Keyring, output: *mut u8) -> bool {
    let Ok((header, _)) = keyring.new_header() else { return false };
    // SAFETY: the caller has checked that its buffer has `HEADER_BYTES`.
    unsafe { output.copy_from_nonoverlapping(header[..HEADER_BYTES].as_ptr(), HEADER_BYTES) };
    true
}

unsafe extern "C" fn open_header(
    keyring: &Keyring,
    header: *const u8,
    length: usize,
    cipher: &mut Option<Box<Cipher>>,
) -> c_int {
    // SAFETY: this is a `Slice` of RocksDB, whose pointer is not null.
    let opened = match keyring.open_header(unsafe { slice::from_raw_parts(header, length) }) {
        Ok(found) => {
            *cipher = found.map(Box::new);
            Opened::Ok
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Opened::Damaged,
        Err(_) => Opened::UnknownKey,
    };
    opened as c_int
}

unsafe extern "C" fn apply(cipher: &Cipher, offset: u64, data: *mut u8, length: usize) {
    // SAFETY: the caller passes a non-empty, initialized buffer that only it uses.
    cipher.apply(0, offset, unsafe { slice::from_raw_parts_mut(data, length) });
}

extern "C" fn drop_cipher(_: Box<Cipher>) {}

unsafe extern "C" fn drop_keyring(keyring: *const Keyring) {
    // SAFETY: the pointer is from `Arc::into_raw`, and the provider releases it once.
    drop(unsafe { Arc::from_raw(keyring) });
}
