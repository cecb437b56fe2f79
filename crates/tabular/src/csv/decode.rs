//! Turns a file in any encoding into UTF-8.

use std::io::Read;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::Error;

const READ_BYTES: u64 = 1 << 20;

/// A window of decoded text.
pub(super) struct Text {
    input: Box<dyn Read + Send>,
    decoder: Decoder,
    buffer: Vec<u8>,
    position: usize,
    /// The line in which the unread text begins.
    pub(super) line: u64,
    /// The window reaches the end of the file.
    pub(super) is_complete: bool,
}

impl Text {
    pub(super) fn open(
        mut input: Box<dyn Read + Send>,
        given: Option<&'static Encoding>,
    ) -> Result<Self, Error> {
        let raw = read(&mut input)?;
        let known = Encoding::for_bom(&raw).map(|(encoding, _)| encoding).or(given);
        let decoder = known.unwrap_or_else(|| guess(&raw)).new_decoder();
        let mut text = Self { input, decoder, buffer: Vec::new(), position: 0, line: 1, is_complete: false };
        text.decode(&raw)?;
        Ok(text)
    }

    pub(super) fn encoding(&self) -> &'static Encoding {
        self.decoder.encoding()
    }

    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer[self.position..]
    }

    pub(super) fn consume(&mut self, bytes: usize) {
        self.line += count_lines(&self.unread()[..bytes]);
        self.position += bytes;
    }

    pub(super) fn read_more(&mut self) -> Result<(), Error> {
        self.buffer.drain(..std::mem::take(&mut self.position));
        let raw = read(&mut self.input)?;
        self.decode(&raw)
    }

    fn decode(&mut self, raw: &[u8]) -> Result<(), Error> {
        self.is_complete = (raw.len() as u64) < READ_BYTES;
        let (start, room) =
            (self.buffer.len(), self.decoder.max_utf8_buffer_length_without_replacement(raw.len()));
        self.buffer.resize(start + room.expect("the input is small"), 0);
        let (result, _, written) =
            self.decoder.decode_to_utf8_without_replacement(raw, &mut self.buffer[start..], self.is_complete);
        self.buffer.truncate(start + written);
        if result != DecoderResult::InputEmpty {
            let problem = format!(
                "the text is not {}; set character_set, for example to 'latin1' or 'gbk'",
                self.encoding().name()
            );
            return Err(Error::Line(self.line + count_lines(self.unread()), problem));
        }
        // The end-of-file mark of DOS.
        if self.is_complete && self.buffer.ends_with(b"\n\x1a") {
            self.buffer.pop();
        }
        Ok(())
    }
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

/// Falls back to UTF-8, whose decoder then reports the first line that contradicts it.
fn guess(raw: &[u8]) -> &'static Encoding {
    match raw {
        [1..=0xff, 0, _, 0, ..] => return UTF_16LE,
        [0, 1..=0xff, 0, ..] => return UTF_16BE,
        _ if !std::str::from_utf8(raw).is_err_and(|error| error.error_len().is_some()) => return UTF_8,
        _ => {}
    }
    // Western languages have single accented letters among ASCII. Other scripts and damaged UTF-8 have runs.
    let runs: Vec<_> = raw.split(u8::is_ascii).filter(|run| !run.is_empty()).collect();
    let is_foreign = |run: &&[u8]| {
        run.len() > 3
            || std::str::from_utf8(run).is_ok()
            || run.iter().any(|byte| b"\x81\x8d\x8f\x90\x9d".contains(byte))
    };
    let singles = runs.iter().filter(|run| run.len() == 1).count();
    if 2 * singles >= runs.len() && !runs.iter().any(is_foreign) { WINDOWS_1252 } else { UTF_8 }
}
