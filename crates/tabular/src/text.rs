//! Turns a file in any encoding into UTF-8.

mod charset;

use std::io::Read;

use encoding_rs::{DecoderResult, Encoding, UTF_8};

pub(crate) use self::charset::Charset;
use tidewater_disk::internal::encryption::FileCursor;

use crate::input::{self, Stream};
use crate::{Error, Options};

const READ_BYTES: u64 = 1 << 20;
/// Twice the largest row, which hexadecimal doubles, and some more.
pub(crate) const RECORD_BYTES_MAX: usize = 16 << 20;
/// Stands for bytes that cannot be decoded, and never occurs in UTF-8.
const DAMAGE: u8 = 0xff;

/// A window of decoded text.
pub(crate) struct Text {
    input: Stream,
    compression: Option<&'static str>,
    charset: Charset,
    is_charset_guessed: bool,
    decoder: Decoder,
    /// Malformed bytes spoil only their record, which the caller finds with [`Self::damage`].
    tolerates_damage: bool,
    is_damaged: bool,
    buffer: Vec<u8>,
    position: usize,
    /// The line in which the unread text begins.
    pub(crate) line: u64,
    /// The window reaches the end of the file.
    pub(crate) is_complete: bool,
}

enum Decoder {
    Standard(encoding_rs::Decoder),
    /// The character of each byte.
    Table(Vec<char>),
}

impl Text {
    /// Opens a file at its beginning.
    pub(crate) fn open(file: &FileCursor, options: &Options) -> Result<Self, Error> {
        let (mut input, compression) = input::open(file)?;
        let raw = read(&mut input)?;
        let known =
            Encoding::for_bom(&raw).map(|(encoding, _)| Charset::Standard(encoding)).or(options.charset);
        let charset = known.unwrap_or_else(|| Charset::Standard(charset::guess(&raw)));
        let mut text = Self {
            input,
            compression,
            charset,
            is_charset_guessed: known.is_none(),
            decoder: match charset {
                Charset::Standard(encoding) => Decoder::Standard(encoding.new_decoder()),
                Charset::CodePage { upper_half, .. } => {
                    Decoder::Table(('\0'..='\x7f').chain(upper_half.chars()).collect())
                }
            },
            tolerates_damage: options.keep_rejected,
            is_damaged: false,
            buffer: Vec::new(),
            position: 0,
            line: 1,
            is_complete: false,
        };
        text.decode(&raw)?;
        Ok(text)
    }

    /// Names the compression and the encoding.
    pub(crate) fn describe(&self) -> String {
        Vec::from_iter(self.compression.into_iter().chain([self.charset.name()])).join(", ")
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let is_doubtful = matches!(self.charset, Charset::Standard(encoding) if encoding.is_single_byte());
        (self.is_charset_guessed && is_doubtful)
            .then(|| format!("assumed {}; set character_set if that is wrong", self.charset.name()))
    }

    pub(crate) fn unread(&self) -> &[u8] {
        &self.buffer[self.position..]
    }

    /// Returns the reason why the next bytes were not decoded, if they were not.
    #[inline]
    pub(crate) fn damage(&self, bytes: usize) -> Option<String> {
        (self.is_damaged && std::str::from_utf8(&self.unread()[..bytes]).is_err())
            .then(|| self.wrong_encoding())
    }

    pub(crate) fn consume(&mut self, bytes: usize) {
        self.line += count_lines(&self.unread()[..bytes]);
        self.position += bytes;
    }

    pub(crate) fn read_more(&mut self) -> Result<(), Error> {
        self.buffer.drain(..std::mem::take(&mut self.position));
        let raw = read(&mut self.input)?;
        self.decode(&raw)
    }

    fn decode(&mut self, mut raw: &[u8]) -> Result<(), Error> {
        self.is_complete = (raw.len() as u64) < READ_BYTES;
        match &mut self.decoder {
            Decoder::Table(table) => {
                self.buffer
                    .extend(raw.iter().map(|byte| table[usize::from(*byte)]).collect::<String>().bytes());
            }
            Decoder::Standard(decoder) => {
                let mut end = self.buffer.len();
                loop {
                    let room = decoder.max_utf8_buffer_length_without_replacement(raw.len());
                    // A malformed sequence has at most four bytes.
                    self.buffer.resize(self.buffer.len().max(end + room.expect("the input is small") + 4), 0);
                    let (result, read, written) = decoder.decode_to_utf8_without_replacement(
                        raw,
                        &mut self.buffer[end..],
                        self.is_complete,
                    );
                    end += written;
                    let DecoderResult::Malformed(length, following) = result else { break };
                    self.is_damaged = true;
                    if !self.tolerates_damage {
                        break;
                    }
                    // The user can repair a rejected record only if it keeps its bytes.
                    let start = read.checked_sub(usize::from(length) + usize::from(following));
                    let original = start.filter(|_| decoder.encoding() == UTF_8);
                    let malformed = original.map_or(&[DAMAGE][..], |start| &raw[start..][..length.into()]);
                    self.buffer[end..][..malformed.len()].copy_from_slice(malformed);
                    (end, raw) = (end + malformed.len(), &raw[read..]);
                    if raw.is_empty() {
                        break;
                    }
                }
                self.buffer.truncate(end);
            }
        }
        if self.is_damaged && !self.tolerates_damage {
            return Err(Error::Line(self.line + count_lines(self.unread()), self.wrong_encoding()));
        }
        // The end-of-file mark of DOS.
        if self.is_complete && self.buffer.ends_with(b"\n\x1a") {
            self.buffer.pop();
        }
        Ok(())
    }

    fn wrong_encoding(&self) -> String {
        format!(
            "the text is not {}; set character_set, for example to 'latin1' or 'gbk'",
            self.charset.name()
        )
    }
}

/// Returns a record without its line end.
pub(crate) fn trim_line_end(record: &[u8]) -> &[u8] {
    let record = record.strip_suffix(b"\n").unwrap_or(record);
    record.strip_suffix(b"\r").unwrap_or(record)
}

fn read(input: &mut dyn Read) -> Result<Vec<u8>, Error> {
    let mut raw = Vec::with_capacity(READ_BYTES as usize);
    input.take(READ_BYTES).read_to_end(&mut raw)?;
    Ok(raw)
}

fn count_lines(text: &[u8]) -> u64 {
    let count = |end| memchr::memchr_iter(end, text).count() as u64;
    match count(b'\n') {
        0 => count(b'\r'),
        lines => lines,
    }
}
