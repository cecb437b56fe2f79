//! Bounds-checked reading of protocol integers and strings.

use crate::error::{ClientError, Result};

/// The unread part of a packet or event.
pub(crate) struct Input<'a> {
    pub(crate) rest: &'a [u8],
    /// Names the input in errors.
    what: &'static str,
}

impl<'a> Input<'a> {
    pub(crate) fn new(rest: &'a [u8], what: &'static str) -> Self {
        Self { rest, what }
    }

    pub(crate) fn malformed(&self) -> ClientError {
        ClientError::Malformed(self.what)
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..count).ok_or_else(|| self.malformed())
    }

    pub(crate) fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    /// An unsigned little-endian integer of up to 8 bytes.
    pub(crate) fn little(&mut self, width: usize) -> Result<u64> {
        Ok(self.take(width)?.iter().rev().fold(0, |value, byte| (value << 8) | u64::from(*byte)))
    }

    /// A signed little-endian integer of 1 to 8 bytes.
    pub(crate) fn signed(&mut self, width: usize) -> Result<i64> {
        let unused = 64 - 8 * width;
        Ok(((self.little(width)? << unused) as i64) >> unused)
    }

    /// An unsigned big-endian integer of up to 8 bytes.
    pub(crate) fn big(&mut self, width: usize) -> Result<u64> {
        Ok(self.take(width)?.iter().fold(0, |value, byte| (value << 8) | u64::from(*byte)))
    }

    /// A length-encoded integer.
    pub(crate) fn packed(&mut self) -> Result<u64> {
        match self.byte()? {
            0xfc => self.little(2),
            0xfd => self.little(3),
            0xfe => self.little(8),
            0xfb | 0xff => Err(self.malformed()),
            value => Ok(value.into()),
        }
    }

    /// A length-encoded string.
    pub(crate) fn packed_bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.packed()?;
        self.take(length as usize)
    }

    /// A string after a length of `width` bytes.
    pub(crate) fn counted(&mut self, width: usize) -> Result<&'a [u8]> {
        let length = self.little(width)?;
        self.take(length as usize)
    }

    /// A string that ends with NUL or with the input.
    pub(crate) fn terminated(&mut self) -> &'a [u8] {
        let mut parts = self.rest.splitn(2, |byte| *byte == 0);
        let text = parts.next().unwrap_or_default();
        self.rest = parts.next().unwrap_or_default();
        text
    }
}

pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn bit(bitmap: &[u8], index: usize) -> bool {
    bitmap.get(index / 8).is_some_and(|byte| byte & (1 << (index % 8)) != 0)
}
