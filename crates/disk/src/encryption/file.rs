//! A file that is encrypted if its directory is: a header, then the content in AES-256-CTR.

use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::cipher::Cipher;
use super::keyring::{HEADER_BYTES, Keyring, is_encrypted};
use super::{is_active, keyring, missing_keyring};
use crate::directory::{at, if_exists, sync_parent};

const CONTENT_START: u64 = HEADER_BYTES as u64;
/// The most that one call of `write` encrypts.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// Like [`std::fs::File`], with offsets and lengths that refer to the content. New files have mode 0600.
///
/// An encrypted file can be written only at its end, because overwriting would reuse the key stream.
#[derive(Debug)]
pub struct File {
    file: fs::File,
    encrypted: Option<Encrypted>,
}

#[derive(Debug)]
struct Encrypted {
    /// `None` if the header is torn. The file is then empty.
    cipher: Option<Cipher>,
    position: u64,
    /// The end of the used key stream; `None` if the file is open only for reading.
    end: Option<u64>,
}

impl File {
    /// Creates or truncates a file, for writing and reading.
    pub fn create(path: &Path) -> io::Result<Self> {
        Self::create_with(path, keyring(path)?.as_deref())
    }

    /// Like [`Self::create`], with the given keys instead of those of the file's directory.
    pub fn create_with(path: &Path, keyring: Option<&Keyring>) -> io::Result<Self> {
        let file =
            fs::File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let Some(keyring) = keyring else { return Ok(Self::plain(file)) };
        let (header, cipher) = keyring.new_header()?;
        file.write_all_at(&header, 0)?;
        Ok(Self::encrypted(file, Some(cipher), Some(0)))
    }

    /// Opens a file for reading. A process without any key does not look for a `KEYRING`.
    pub fn open(path: &Path) -> io::Result<Self> {
        let keyring = if is_active() { keyring(path)? } else { None };
        Self::open_with(path, keyring.as_deref())
    }

    /// Like [`Self::open`], with the given keys instead of those of the file's directory.
    pub fn open_with(path: &Path, keyring: Option<&Keyring>) -> io::Result<Self> {
        Self::decrypt(fs::File::open(path)?, keyring).map_err(at(path))
    }

    /// Takes a file that was just opened for reading.
    pub fn decrypt(file: fs::File, keyring: Option<&Keyring>) -> io::Result<Self> {
        let Some(keyring) = keyring else { return Ok(Self::plain(file)) };
        let mut header = Vec::with_capacity(HEADER_BYTES);
        (&file).take(HEADER_BYTES as u64).read_to_end(&mut header)?;
        let cipher = keyring.open_header(&header)?;
        Ok(Self::encrypted(file, cipher, None))
    }

    /// Takes a file that is never encrypted.
    pub fn plain(file: fs::File) -> Self {
        Self { file, encrypted: None }
    }

    fn encrypted(file: fs::File, cipher: Option<Cipher>, end: Option<u64>) -> Self {
        Self { file, encrypted: Some(Encrypted { cipher, position: 0, end }) }
    }

    /// Whether the content is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.encrypted.is_some()
    }

    /// The underlying file, for metadata, locks and hints.
    pub fn as_std(&self) -> &fs::File {
        &self.file
    }

    /// The length of the content.
    pub fn len(&self) -> io::Result<u64> {
        let stored = self.file.metadata()?.len();
        Ok(match &self.encrypted {
            None => stored,
            Some(Encrypted { cipher: None, .. }) => 0,
            Some(_) => stored.saturating_sub(CONTENT_START),
        })
    }

    /// Whether there is no content.
    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Reads at an offset, without changing the position.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let Some(encrypted) = &self.encrypted else { return self.file.read_at(buffer, offset) };
        let Some(cipher) = &encrypted.cipher else { return Ok(0) };
        let count = self.file.read_at(buffer, offset.saturating_add(CONTENT_START))?;
        cipher.apply(0, offset, &mut buffer[..count]);
        Ok(count)
    }

    /// Fills the buffer from an offset, without changing the position.
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let Some(encrypted) = &self.encrypted else { return self.file.read_exact_at(buffer, offset) };
        let Some(cipher) = &encrypted.cipher else {
            return if buffer.is_empty() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        };
        self.file.read_exact_at(buffer, offset.saturating_add(CONTENT_START))?;
        cipher.apply(0, offset, buffer);
        Ok(())
    }

    /// See [`std::fs::File::sync_all`].
    pub fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    /// See [`std::fs::File::sync_data`].
    pub fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(Encrypted { position, .. }) = self.encrypted else { return self.file.read(buffer) };
        let count = self.read_at(buffer, position)?;
        self.seek(SeekFrom::Start(position + count as u64))?;
        Ok(count)
    }

    fn read_to_end(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        match self.encrypted {
            None => self.file.read_to_end(buffer),
            // `Take` has the default implementation, which calls `read`.
            Some(_) => Read::take(self, u64::MAX).read_to_end(buffer),
        }
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(encrypted) = &mut self.encrypted else { return self.file.write(bytes) };
        let position = encrypted.position;
        let Some(cipher) = encrypted.cipher.as_ref().filter(|_| encrypted.end == Some(position)) else {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "an encrypted file can only be appended to",
            ));
        };
        let mut bytes = bytes[..bytes.len().min(WRITE_BYTES_MAX)].to_vec();
        cipher.apply(0, position, &mut bytes);
        let count = self.file.write_at(&bytes, position + CONTENT_START)?;
        encrypted.position += count as u64;
        encrypted.end = Some(encrypted.position);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let Some(Encrypted { position, .. }) = self.encrypted else { return self.file.seek(target) };
        let position = match target {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(distance) => position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.len()?.checked_add_signed(distance),
        };
        let position = position.ok_or(io::ErrorKind::InvalidInput)?;
        if let Some(encrypted) = &mut self.encrypted {
            encrypted.position = position;
        }
        Ok(position)
    }
}

/// Reads a whole file, and decrypts it if its directory is encrypted.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open_with(path, keyring(path)?.as_deref())?;
    file.read_to_end(&mut bytes)?;
    match !file.is_encrypted() && is_encrypted(&bytes) {
        true => Err(missing_keyring(path)),
        false => Ok(bytes),
    }
}

/// Creates or replaces a file, atomically and durably, with mode 0600. There must be one writer at a time.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(".new");
    let draft = PathBuf::from(draft);
    // A leftover would keep its mode.
    if_exists(fs::remove_file(&draft)).map_err(at(&draft))?;
    let written = File::create(&draft).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&draft, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&draft);
    }
    written.map_err(at(path))?;
    sync_parent(path)
}
