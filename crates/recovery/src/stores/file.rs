//! The format of report and plan files: a line with the kind, the format and a checksum, and then JSON.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tidewater_disk::internal::sync_output_name;

use crate::RecoveryError;

const FORMAT: &str = "1";
/// Room for half a million replicas.
const BYTES_MAX: u64 = 256 << 20;

fn failed(path: &Path, reason: impl ToString) -> RecoveryError {
    RecoveryError::File { path: path.to_owned(), reason: reason.to_string() }
}

fn checksum(body: &[u8]) -> String {
    format!("{:08x}", crc32fast::hash(body))
}

pub(super) fn write(path: &Path, kind: &str, value: &impl Serialize) -> Result<(), RecoveryError> {
    let body = [serde_json::to_vec(value)?, b"\n".to_vec()].concat();
    let write = || -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        writeln!(file, "tidewater-recovery-{kind} {FORMAT} {}", checksum(&body))?;
        file.write_all(&body)?;
        file.sync_all()?;
        sync_output_name(path)
    };
    write().map_err(|error| failed(path, error))
}

pub(super) fn read<T: DeserializeOwned>(path: &Path, kind: &str) -> Result<T, RecoveryError> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_string(&mut text));
    read.map_err(|error| failed(path, error))?;
    let (head, body) = text.split_once('\n').unwrap_or_default();
    let fields =
        head.strip_prefix(&format!("tidewater-recovery-{kind} ")).and_then(|rest| rest.split_once(' '));
    match fields {
        None => Err(failed(path, format!("not a {kind} of `tidewater recover`"))),
        Some((FORMAT, sum)) if sum == checksum(body.as_bytes()) => {
            serde_json::from_str(body).map_err(|error| failed(path, error))
        }
        Some((FORMAT, _)) => Err(failed(path, format!("the {kind} is incomplete or has been edited"))),
        Some(_) => Err(failed(path, format!("the {kind} was written by a newer release"))),
    }
}
