//! The stored form of columns and keys, built from two primitives: byte strings and integer streams.
//!
//! Decoders validate lengths and codes although a checksum has already passed, because readers index with them.

pub(crate) mod columns;
pub(crate) mod keys;
mod streams;

use std::cell::RefCell;
use std::io;

use zstd_safe::{CCtx, DCtx};

/// The largest page of a file, and the most bytes of strings in one column of a block.
pub(crate) const PAGE_BYTES_MAX: usize = 1 << 30;
const ZSTD_LEVEL: i32 = 1;
const COMPRESSED_BYTES_MIN: usize = 128;

thread_local! {
    // Creating a context costs as much as processing a small page.
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Bytes that are not what an encoder writes.
#[derive(Debug)]
pub(crate) struct Malformed;

/// The bytes that remain to be decoded.
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Malformed> {
        self.0.split_off(..len).ok_or(Malformed)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Malformed> {
        self.0.split_off_first().copied().ok_or(Malformed)
    }

    pub(crate) fn number(&mut self) -> Result<u64, Malformed> {
        prost::encoding::decode_varint(&mut self.0).map_err(|_| Malformed)
    }

    /// A number that is at most `max`.
    pub(crate) fn count(&mut self, max: usize) -> Result<usize, Malformed> {
        usize::try_from(self.number()?).ok().filter(|count| *count <= max).ok_or(Malformed)
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let len = self.count(PAGE_BYTES_MAX)?;
        self.take(len)
    }

    pub(crate) fn bounds(&mut self) -> Result<(i128, i128), Malformed> {
        let sign = if self.byte()? == 0 { 1 } else { -1 };
        let min = sign * i128::from(self.number()?);
        Ok((min, min + i128::from(self.number()?)))
    }

    /// The `len` bytes that [`put_compressed`] was given, followed by `padding` zeros.
    fn compressed(&mut self, len: usize, padding: usize) -> Result<Vec<u8>, Malformed> {
        let stored = self.bytes()?;
        if stored.len() == len {
            return Ok([stored, &vec![0; padding]].concat());
        }
        check(zstd_safe::get_frame_content_size(stored).is_ok_and(|size| size == Some(len as u64)))?;
        let mut bytes = vec![0; len + padding];
        check(DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(&mut bytes[..len], stored)) == Ok(len))?;
        Ok(bytes)
    }
}

pub(crate) fn put_number(out: &mut Vec<u8>, number: u64) {
    prost::encoding::encode_varint(number, out);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The bounds are both `i64` or both `u64` values.
pub(crate) fn put_bounds(out: &mut Vec<u8>, (min, max): (i128, i128)) {
    out.push(u8::from(min < 0));
    put_number(out, min.unsigned_abs() as u64);
    put_number(out, (max - min) as u64);
}

/// Compresses only if that saves a fifth, since stored bytes are read ten times faster.
fn put_compressed(out: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() >= COMPRESSED_BYTES_MIN {
        let mut frame = vec![0; bytes.len() / 5 * 4];
        if let Ok(len) = COMPRESSOR.with_borrow_mut(|zstd| zstd.compress(&mut frame[..], bytes, ZSTD_LEVEL)) {
            return put_bytes(out, &frame[..len]);
        }
    }
    put_bytes(out, bytes);
}

pub(crate) fn check(condition: bool) -> Result<(), Malformed> {
    condition.then_some(()).ok_or(Malformed)
}

/// Rejects a caller's argument.
pub(crate) fn require(condition: bool, problem: &str) -> io::Result<()> {
    condition.then_some(()).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, problem))
}
