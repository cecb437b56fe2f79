//! The values of MariaDB's own column types. Hot path.

use std::borrow::Cow;
use std::io::Read;
use std::net::{Ipv4Addr, Ipv6Addr};

use flate2::read::{DeflateDecoder, ZlibDecoder};
use tidewater_types::{Charset, FieldType, TypeCode};
use uuid::Uuid;

use crate::connection::PACKET_BYTES_MAX;
use crate::error::{ClientError, Result};
use crate::input::Input;

const ZLIB_METHOD: u8 = 8;
const NO_ZLIB_WRAPPER: u8 = 8;

/// A type that MariaDB stores in binary, but that clients read and write as text. Tidewater stores the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextType {
    Uuid,
    Inet6,
    Inet4,
}

impl TextType {
    pub(super) const ALL: [Self; 3] = [Self::Uuid, Self::Inet6, Self::Inet4];

    /// Returns the type that a logged `BINARY(bytes)` is, judging by its local column. The log does not say.
    pub(crate) fn of_logged(bytes: usize, local: &FieldType) -> Option<Self> {
        let own = match (bytes, local.code, local.length) {
            (16, TypeCode::String, 36) => Self::Uuid,
            (16, TypeCode::VarChar | TypeCode::VarString, 39) => Self::Inet6,
            (4, TypeCode::VarChar | TypeCode::VarString, 15) => Self::Inet4,
            _ => return None,
        };
        (local.charset() == Charset::Ascii).then_some(own)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Uuid => "UUID",
            Self::Inet6 => "INET6",
            Self::Inet4 => "INET4",
        }
    }

    /// Returns the length of the longest text.
    pub(super) fn chars(self) -> usize {
        match self {
            Self::Uuid => 36,
            Self::Inet6 => 39,
            Self::Inet4 => 15,
        }
    }

    pub(super) fn local_type(self) -> String {
        let name = if self == Self::Uuid { "CHAR" } else { "VARCHAR" };
        format!("{name}({}) CHARACTER SET ascii COLLATE ascii_general_ci", self.chars())
    }

    /// Returns the text that MariaDB prints for a value. The log omits the zero bytes at its end.
    pub(crate) fn print(self, logged: &[u8]) -> Option<String> {
        let mut bytes = [0; 16];
        bytes[..if self == Self::Inet4 { 4 } else { 16 }].get_mut(..logged.len())?.copy_from_slice(logged);
        Some(match self {
            Self::Uuid => Uuid::from_bytes(bytes).hyphenated().to_string(),
            Self::Inet6 => print_inet6(bytes),
            Self::Inet4 => Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3]).to_string(),
        })
    }

    /// Returns the text that MariaDB prints for another notation of a value.
    pub(super) fn normalize(self, text: &str) -> Option<String> {
        match self {
            Self::Uuid => self.print(Uuid::try_parse(&text.replace('-', "")).ok()?.as_bytes()),
            Self::Inet6 => self.print(&text.parse::<Ipv6Addr>().ok()?.octets()),
            Self::Inet4 => {
                self.print(&text.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u8>>>()?)
            }
        }
    }
}

/// Unlike RFC 5952, MariaDB also abbreviates a single zero group, and prints IPv4-compatible addresses with dots.
fn print_inet6(bytes: [u8; 16]) -> String {
    let groups = Ipv6Addr::from(bytes).segments();
    let zeros_at = |start: &usize| groups[*start..].iter().take_while(|group| **group == 0).count();
    // Of runs of the same length, this finds the first.
    let start = (0..groups.len()).rev().max_by_key(zeros_at).unwrap_or(0);
    let list = |groups: &[u16]| groups.iter().map(|group| format!("{group:x}")).collect::<Vec<_>>().join(":");
    let dotted = Ipv4Addr::new(bytes[12], bytes[13], bytes[14], bytes[15]);
    match (start, zeros_at(&start)) {
        (_, 0) => list(&groups),
        (0, 6) => format!("::{dotted}"),
        (0, 5) if groups[5] == 0xffff => format!("::ffff:{dotted}"),
        (_, zeros) => format!("{}::{}", list(&groups[..start]), list(&groups[start + zeros..])),
    }
}

/// Returns the value of a `COMPRESSED` column. Its first byte has the method and the width of the original length.
pub(crate) fn decompress(stored: &[u8]) -> Result<Cow<'_, [u8]>> {
    let (header, rest) = match stored {
        [] => return Ok(Cow::Borrowed(stored)),
        [0, plain @ ..] => return Ok(Cow::Borrowed(plain)),
        [header, rest @ ..] => (*header, rest),
    };
    let mut input = Input::new(rest, "compressed column");
    let (size, mut plain) = (input.big(usize::from(header & 7))?, Vec::new());
    if header >> 4 != ZLIB_METHOD || size > PACKET_BYTES_MAX as u64 {
        return Err(input.malformed());
    }
    let count = match header & NO_ZLIB_WRAPPER {
        0 => ZlibDecoder::new(input.rest).take(size + 1).read_to_end(&mut plain),
        _ => DeflateDecoder::new(input.rest).take(size + 1).read_to_end(&mut plain),
    };
    match count {
        Ok(count) if count as u64 == size => Ok(Cow::Owned(plain)),
        _ => Err(ClientError::Malformed("compressed column")),
    }
}
