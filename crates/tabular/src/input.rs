//! Recognizes compressed and binary files by their first bytes.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek};

use tidewater_disk::internal::encryption::FileCursor;
use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer};

use crate::Error;

/// 128 MiB, which suffices for every level of both `zstd` and `xz`.
const WINDOW_BITS_MAX: u32 = 27;
/// Enough for the signature of a tar archive.
const SIGNATURE_BYTES: u64 = 512;
const BUFFER_BYTES: usize = 128 << 10;

pub(crate) type Stream = Box<dyn Read + Send>;

pub(crate) fn is_parquet(file: &FileCursor) -> Result<bool, Error> {
    let mut file = file.at(0);
    let start = signature(&mut file)?;
    // An encrypted file has other letters at both ends.
    let is_encrypted = start.starts_with(b"PARE") && start.len() > 8 && {
        file.seek(io::SeekFrom::End(-4))?;
        signature(&mut file)? == b"PARE"
    };
    Ok(begins_parquet(&start) || is_encrypted)
}

/// Returns the decompressed content of a text file from its beginning, and the name of the compression.
pub(crate) fn open(file: &FileCursor) -> Result<(Stream, Option<&'static str>), Error> {
    let start = signature(&mut file.at(0))?;
    let file = BufReader::with_capacity(BUFFER_BYTES, file.at(0));
    let (mut stream, compression): (Stream, _) = match start[..] {
        [0x1f, 0x8b, ..] => Decompressed::boxed("gzip", flate2::bufread::MultiGzDecoder::new(file)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Decompressed::boxed("Zstandard", Zstandard::new(file)?)
        }
        [b'B', b'Z', b'h', b'1'..=b'9', b'1', b'A', b'Y', b'&', ..]
        | [b'B', b'Z', b'h', _, 0x17, 0x72, ..] => {
            Decompressed::boxed("bzip2", bzip2::bufread::MultiBzDecoder::new(file))
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => {
            // The decoder needs a little more than its window.
            let memory_kib = (1 << (WINDOW_BITS_MAX - 10)) + 1024;
            Decompressed::boxed("xz", lzma_rust2::XzReader::new_mem_limit(file, true, memory_kib))
        }
        _ => (Box::new(file), None),
    };
    let start = signature(&mut stream)?;
    match foreign_format(&start) {
        Some(problem) => Err(Error::File(problem.to_owned())),
        None => Ok((Box::new(io::Cursor::new(start).chain(stream)), compression)),
    }
}

fn signature(input: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    input.take(SIGNATURE_BYTES).read_to_end(&mut start)?;
    Ok(start)
}

/// A header can begin with the same letters.
fn begins_parquet(start: &[u8]) -> bool {
    matches!(start, [b'P', b'A', b'R', b'1', next, ..] if !next.is_ascii_graphic() && !next.is_ascii_whitespace())
}

fn foreign_format(start: &[u8]) -> Option<&'static str> {
    let begins = |signatures: &[&[u8]]| signatures.iter().any(|signature| start.starts_with(signature));
    Some(match start {
        _ if begins(&[b"PK\x03\x04", b"\xd0\xcf\x11\xe0"]) => {
            "this is a workbook or ZIP archive; save the sheet as CSV"
        }
        _ if begins_parquet(start) => {
            "this is a Parquet file, which cannot be read as text or through a compression"
        }
        _ if matches!(start.get(257..263), Some(b"ustar\0"))
            || matches!(start.get(257..265), Some(b"ustar  \0")) =>
        {
            "this is a tar archive; extract it first"
        }
        _ if begins(&[b"7z\xbc\xaf", b"Rar!\x1a"]) => "this is a 7-Zip or RAR archive; extract it first",
        _ if begins(&[b"\x04\x22\x4d\x18", b"\xff\x06\0\0sNaPpY", b"\x1f\x9d", b"\x5d\0\0"]) => {
            "the compression is not supported; use gzip, Zstandard, bzip2 or xz"
        }
        _ if begins(&[b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ"]) => "the file is compressed twice",
        _ if begins(&[b"ARROW1\0", b"Obj\x01", b"SQLite format 3\0", b"%PDF-"]) => {
            "this is an Arrow, Avro, SQLite or PDF file; convert it to CSV, JSON Lines or Parquet"
        }
        _ if begins(&[b"<?xml ", b"<!DOCTYPE ", b"<!doctype "]) => "this is XML or HTML; convert it to CSV",
        _ if begins(&[b"\xff\xfe\0\0", b"\0\0\xfe\xff"]) => "the text is UTF-32; convert it to UTF-8",
        _ => return None,
    })
}

/// Names the compression in the errors of its decoder.
struct Decompressed<R> {
    name: &'static str,
    decoder: R,
}

impl<R: Read + Send + 'static> Decompressed<R> {
    fn boxed(name: &'static str, decoder: R) -> (Stream, Option<&'static str>) {
        (Box::new(Self { name, decoder }), Some(name))
    }
}

impl<R: Read> Read for Decompressed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decoder.read(buffer).map_err(|error| {
            let problem = match error.kind() {
                _ if error.raw_os_error().is_some() => return error,
                ErrorKind::OutOfMemory => {
                    "needs a window of more than 128 MiB; decompress it first".to_owned()
                }
                ErrorKind::UnexpectedEof => "is truncated".to_owned(),
                _ => format!("is damaged ({error})"),
            };
            io::Error::new(error.kind(), format!("the {} data {problem}", self.name))
        })
    }
}

struct Zstandard {
    input: BufReader<FileCursor>,
    context: DCtx<'static>,
    is_within_frame: bool,
}

impl Zstandard {
    fn new(input: BufReader<FileCursor>) -> io::Result<Self> {
        let mut context = DCtx::create();
        context.set_parameter(DParameter::WindowLogMax(WINDOW_BITS_MAX)).map_err(zstandard_error)?;
        Ok(Self { input, context, is_within_frame: false })
    }
}

impl Read for Zstandard {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        loop {
            let compressed = self.input.fill_buf()?;
            let is_at_end = compressed.is_empty();
            if is_at_end && !self.is_within_frame {
                return Ok(0);
            }
            let (mut input, mut output) = (InBuffer::around(compressed), OutBuffer::around(&mut *buffer));
            self.is_within_frame =
                self.context.decompress_stream(&mut output, &mut input).map_err(zstandard_error)? != 0;
            let consumed = input.pos();
            self.input.consume(consumed);
            if output.pos() > 0 {
                return Ok(output.pos());
            } else if is_at_end && self.is_within_frame {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

fn zstandard_error(code: usize) -> io::Error {
    // The bindings give access to the name of an error, but not to its variant.
    let name = zstd_safe::get_error_name(code);
    let kind = if name.contains("too much memory") { ErrorKind::OutOfMemory } else { ErrorKind::InvalidData };
    io::Error::new(kind, name)
}
