//! Safe wrappers of the functions that the server provides.

use crate::Value;
use crate::abi::Field;

#[cfg(target_family = "wasm")]
mod imports {
    #[link(wasm_import_module = "tidewater")]
    unsafe extern "C" {
        pub safe fn fetch(field: u32) -> usize;
        pub fn copy(pointer: *mut u8);
        pub safe fn output(pointer: *const u8, length: usize);
        pub safe fn log(pointer: *const u8, length: usize);
    }
}

/// Lets a plugin's unit tests link. Outside a server, all fields are absent.
#[cfg(not(target_family = "wasm"))]
mod imports {
    pub fn fetch(_: u32) -> usize {
        0
    }
    pub unsafe fn copy(_: *mut u8) {}
    pub fn output(_: *const u8, _: usize) {}
    pub fn log(_: *const u8, _: usize) {}
}

/// Writes a message to the server's log, at level `info`.
pub fn log(message: &str) {
    imports::log(message.as_ptr(), message.len());
}

pub(crate) fn output(bytes: &[u8]) {
    imports::output(bytes.as_ptr(), bytes.len());
}

pub(crate) fn bytes(field: Field) -> Vec<u8> {
    let length = imports::fetch(field as u32);
    let mut bytes = Vec::with_capacity(length);
    // SAFETY: `copy` initializes exactly as many bytes as `fetch` returned.
    unsafe {
        imports::copy(bytes.as_mut_ptr());
        bytes.set_len(length);
    }
    bytes
}

pub(crate) fn text(field: Field) -> String {
    // SAFETY: the interface guarantees UTF-8. Validating it in the interpreter would dominate the cost of a hook.
    unsafe { String::from_utf8_unchecked(bytes(field)) }
}

pub(crate) fn number(field: Field) -> u64 {
    bytes(field).try_into().map_or(0, u64::from_le_bytes)
}

/// Reads a list of texts in groups of `N`.
pub(crate) fn tuples<const N: usize>(field: Field) -> Vec<[String; N]> {
    let encoded = bytes(field);
    let values: Vec<_> = Value::decode_all(&encoded).collect();
    let text = |value: &Value<'_>| value.as_str().unwrap_or_default().to_owned();
    values.chunks_exact(N).map(|tuple| std::array::from_fn(|index| text(&tuple[index]))).collect()
}
