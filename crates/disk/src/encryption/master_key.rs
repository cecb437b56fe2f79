//! Reads master keys from a file or a command.

use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{fmt, fs};

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process_group, setrlimit};
use zeroize::Zeroizing;

use super::cipher::{KEY_BYTES, Key, unwrap, wrap};

const TEXT_BYTES_MAX: usize = 64 << 10;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The source of the master key: text with one key of 64 hexadecimal digits per line. The first key is the current
/// one; the others only unlock directories that have not been rotated yet. Lines that begin with `#` are ignored.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MasterKey {
    /// A file with that text.
    File(PathBuf),
    /// A shell command that prints that text within 30 seconds.
    Command(String),
}

/// Identifies a master key without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub(super) [u8; 8]);

impl MasterKey {
    /// Reads the source, and identifies its keys in order.
    pub fn fingerprints(&self) -> io::Result<Vec<Fingerprint>> {
        Ok(self.load()?.iter().map(Fingerprint::of).collect())
    }

    /// Reads the source, and encrypts a secret that must outlive any data directory, such as the key of a backup, with
    /// its first key. The result is the key's fingerprint, a nonce, and the output of AES-256-GCM.
    pub fn seal(&self, secret: &[u8]) -> io::Result<Vec<u8>> {
        let keys = self.load()?;
        let mut sealed = Fingerprint::of(&keys[0]).0.to_vec();
        wrap(&keys[0], secret, &mut sealed)?;
        Ok(sealed)
    }

    /// The inverse of [`Self::seal`], with any key of the source. Fails with [`io::ErrorKind::InvalidData`] only if the
    /// key is right.
    pub fn unseal(&self, sealed: &[u8]) -> io::Result<Vec<u8>> {
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the encrypted key is damaged");
        let (needed, keys) = (Fingerprint(*sealed.first_chunk().ok_or_else(damaged)?), self.load()?);
        let secret = unwrap(self.select(&keys, needed)?, sealed, needed.0.len()).ok_or_else(damaged)?;
        Ok(secret.to_vec())
    }

    pub(super) fn select<'k>(&self, keys: &'k [Key], needed: Fingerprint) -> io::Result<&'k Key> {
        keys.iter().find(|key| Fingerprint::of(key) == needed).ok_or_else(|| {
            super::refused(format!(
                "wrong encryption key: master key {needed} is needed, but {self} provides {}; if the key was replaced, \
                 add the previous key on a line after the new one",
                Fingerprint::of(&keys[0]),
            ))
        })
    }

    /// Returns at least one key.
    pub(super) fn load(&self) -> io::Result<Vec<Key>> {
        disable_core_dumps()?;
        let text = match self {
            Self::File(path) => fs::File::open(path).and_then(|mut file| read_text(&mut file)),
            Self::Command(command) => run(command, COMMAND_TIMEOUT),
        };
        text.and_then(|text| parse(&text))
            .map_err(|error| super::refused(format!("cannot get the encryption key from {self}: {error}")))
    }
}

/// Omits the command, which may contain a secret.
impl fmt::Display for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Command(_) => f.write_str("the key command"),
        }
    }
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKey({self})")
    }
}

impl Fingerprint {
    pub(super) fn of(key: &Key) -> Self {
        let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
        digest.update(b"tidewater master key");
        digest.update(&key[..]);
        Self(*digest.finish().as_ref().first_chunk().expect("a digest has 32 bytes"))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

fn parse(text: &[u8]) -> io::Result<Vec<Key>> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).zip(1..);
    // Growing the list would leave copies of the keys in freed memory.
    let mut keys = Vec::with_capacity(text.len() / (2 * KEY_BYTES));
    for (line, number) in lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(b"#")) {
        let mut key = Key::default();
        hex::decode_to_slice(line, &mut key[..]).map_err(|_| {
            io::Error::other(format!(
                "line {number} is not a key of 64 hexadecimal digits; create one with `openssl rand -hex 32`"
            ))
        })?;
        keys.push(key);
    }
    if keys.is_empty() { Err(io::Error::other("it provides no key")) } else { Ok(keys) }
}

fn read_text(input: &mut dyn Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut text = Zeroizing::new(Vec::with_capacity(TEXT_BYTES_MAX + 1));
    match input.take(TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut text)? {
        ..=TEXT_BYTES_MAX => Ok(text),
        _ => Err(io::Error::other(format!("it provides more than {TEXT_BYTES_MAX} bytes"))),
    }
}

pub(super) fn run(command: &str, timeout: Duration) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0);
    let mut child = shell.spawn()?;
    let (group, (sender, result)) = (Pid::from_child(&child), mpsc::channel());
    std::thread::Builder::new().name("key-command".into()).spawn(move || {
        let text = read_text(&mut child.stdout.take().expect("the output is piped"));
        if text.is_err() {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = sender.send((text, child.wait()));
    })?;
    let Ok((text, status)) = result.recv_timeout(timeout) else {
        let _ = kill_process_group(group, Signal::KILL);
        return Err(io::Error::other(format!("it did not finish within {timeout:?}")));
    };
    let (text, status) = (text?, status?);
    if status.success() { Ok(text) } else { Err(io::Error::other(format!("it failed ({status})"))) }
}

/// A core dump would write keys and cached rows to disk.
fn disable_core_dumps() -> io::Result<()> {
    // Linux ignores the limit when it pipes dumps to a program. The filter then excludes the memory.
    let _ = fs::write("/proc/self/coredump_filter", "0");
    Ok(setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?)
}
