//! Temporary files, encrypted with a key that exists only in memory.

use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::cipher::Cipher;
use super::is_active;

/// The most that is copied for encryption at a time.
const PIECE_BYTES: usize = 256 << 10;

/// A file that only this process reads. Encryption changes neither offsets nor lengths.
///
/// Each *generation* has its own key stream. The caller must write an offset at most once per generation, and read it
/// with the generation that wrote it. A file that is only appended to needs no generation but 0.
#[derive(Debug)]
pub struct TemporaryFile {
    file: fs::File,
    cipher: Option<Cipher>,
}

impl TemporaryFile {
    /// Takes an empty file, and encrypts it if the process has a master key.
    pub fn new(file: fs::File) -> io::Result<Self> {
        Ok(Self { file, cipher: is_active().then(Cipher::random).transpose()? })
    }

    /// The underlying file, for metadata.
    pub fn as_std(&self) -> &fs::File {
        &self.file
    }

    /// Writes all bytes at an offset.
    pub fn write_all_at(&self, bytes: &[u8], offset: u64, generation: u64) -> io::Result<()> {
        let Some(cipher) = &self.cipher else { return self.file.write_all_at(bytes, offset) };
        let mut buffer = Vec::with_capacity(bytes.len().min(PIECE_BYTES));
        for (piece, offset) in bytes.chunks(PIECE_BYTES).zip((offset..).step_by(PIECE_BYTES)) {
            piece.clone_into(&mut buffer);
            cipher.apply(generation, offset, &mut buffer);
            self.file.write_all_at(&buffer, offset)?;
        }
        Ok(())
    }

    /// Fills the buffer from an offset.
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64, generation: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)?;
        self.decrypt(buffer, offset, generation);
        Ok(())
    }

    fn decrypt(&self, buffer: &mut [u8], offset: u64, generation: u64) {
        if let Some(cipher) = &self.cipher {
            cipher.apply(generation, offset, buffer);
        }
    }
}

/// A position in generation 0 of a [`TemporaryFile`], or in an ordinary file. Clones move independently, and only one
/// of them may write.
#[derive(Debug, Clone)]
pub struct FileCursor {
    file: Arc<TemporaryFile>,
    position: u64,
}

impl FileCursor {
    /// Starts at the beginning of an empty file; see [`TemporaryFile::new`].
    pub fn temporary(file: fs::File) -> io::Result<Self> {
        Ok(Self { file: Arc::new(TemporaryFile::new(file)?), position: 0 })
    }

    /// Starts at the beginning of a file that is never encrypted.
    pub fn plain(file: fs::File) -> Self {
        Self { file: Arc::new(TemporaryFile { file, cipher: None }), position: 0 }
    }

    /// Returns another cursor of the same file.
    pub fn at(&self, position: u64) -> Self {
        Self { file: Arc::clone(&self.file), position }
    }

    /// The current length of the file.
    pub fn size(&self) -> io::Result<u64> {
        Ok(self.file.as_std().metadata()?.len())
    }

    /// Fills the buffer from an offset, without changing the position.
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset, 0)
    }
}

impl Read for FileCursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.as_std().read_at(buffer, self.position)?;
        self.file.decrypt(&mut buffer[..count], self.position, 0);
        self.position += count as u64;
        Ok(count)
    }
}

impl Write for FileCursor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.position, 0)?;
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for FileCursor {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.size()?.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn encrypted() -> TemporaryFile {
        TemporaryFile { file: tempfile::tempfile().unwrap(), cipher: Some(Cipher::random().unwrap()) }
    }

    #[test]
    fn appended_bytes_read_back_from_any_offset() {
        let mut random = SmallRng::seed_from_u64(1);
        let (mut cursor, mut model) = (FileCursor { file: Arc::new(encrypted()), position: 0 }, Vec::new());
        for length in [1, 15, 16, 17, PIECE_BYTES + 5, 0, 1000] {
            let bytes: Vec<u8> = (0..length).map(|_| random.random()).collect();
            cursor.write_all(&bytes).unwrap();
            model.extend(bytes);
            let (start, mut found) = (random.random_range(0..model.len()), Vec::new());
            cursor.at(start as u64).read_to_end(&mut found).unwrap();
            assert!(found == model[start..], "from {start}");
        }
    }

    #[test]
    fn each_generation_has_its_own_key_stream() {
        let file = encrypted();
        let stored = [0, 1].map(|generation| {
            let (mut raw, mut read) = ([0; 32], [1; 32]);
            file.write_all_at(&[0; 32], 3, generation).unwrap();
            file.as_std().read_exact_at(&mut raw, 3).unwrap();
            file.read_exact_at(&mut read, 3, generation).unwrap();
            assert!(read == [0; 32] && raw != read);
            raw
        });
        assert_ne!(stored[0], stored[1]);
    }
}
