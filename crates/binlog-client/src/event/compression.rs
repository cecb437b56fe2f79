//! MySQL's compressed transactions and MariaDB's compressed events.

use std::io::Read;

use zstd_safe::{DCtx, InBuffer, OutBuffer};

use super::{HEADER_BYTES, Header};
use crate::connection::PACKET_BYTES_MAX;
use crate::error::{ClientError, Result};
use crate::input::Input;

const MALFORMED: ClientError = ClientError::Malformed("compressed event");
const ALGORITHM_FIELD: u64 = 2;
const ZSTD: &[u8] = &[0];

/// A compressed transaction. It is expanded one event at a time, because the whole may not fit in memory.
pub(super) struct Payload {
    compressed: Vec<u8>,
    consumed: usize,
    context: DCtx<'static>,
}

impl Payload {
    pub(super) fn parse(input: &mut Input<'_>) -> Result<Self> {
        while let field @ 1.. = input.packed()? {
            let value = input.packed_bytes()?;
            if field == ALGORITHM_FIELD && value != ZSTD {
                return Err(ClientError::Unsupported("transaction compression other than zstd".to_owned()));
            }
        }
        Ok(Self { compressed: input.rest.to_vec(), consumed: 0, context: DCtx::create() })
    }

    pub(super) fn next_event(&mut self) -> Result<Option<Vec<u8>>> {
        let mut header = [0; HEADER_BYTES];
        let count = self.fill(&mut header)?;
        if count == 0 {
            return Ok(None);
        }
        let size = Header::parse(&header[..count])?.size;
        if !(HEADER_BYTES..=PACKET_BYTES_MAX).contains(&size) {
            return Err(MALFORMED);
        }
        let mut event = vec![0; size];
        event[..count].copy_from_slice(&header);
        if count + self.fill(&mut event[count..])? == size { Ok(Some(event)) } else { Err(MALFORMED) }
    }

    /// Returns the number of bytes written, which is short only at the end of the transaction.
    fn fill(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let wanted = buffer.len();
        let mut output = OutBuffer::around(buffer);
        while output.pos() < wanted {
            let (mut input, before) = (InBuffer::around(&self.compressed[self.consumed..]), output.pos());
            self.context.decompress_stream(&mut output, &mut input).map_err(|_| MALFORMED)?;
            self.consumed += input.pos();
            if input.pos() == 0 && output.pos() == before {
                break;
            }
        }
        Ok(output.pos())
    }
}

/// Expands the rest of an event that was written with `log_bin_compress`.
pub(super) fn inflate(input: &mut Input<'_>) -> Result<Vec<u8>> {
    let width = input.byte()? & 7;
    let (size, mut plain) = (input.big(width.into())?, Vec::new());
    match flate2::read::ZlibDecoder::new(input.rest).take(PACKET_BYTES_MAX as u64).read_to_end(&mut plain) {
        Ok(count) if count as u64 == size => Ok(plain),
        _ => Err(MALFORMED),
    }
}
