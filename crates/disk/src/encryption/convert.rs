//! Copies files between directories that differ in their encryption.

use std::fs;
use std::io::{self, BufReader};
use std::path::Path;

use super::file::File;
use super::keyring;
use crate::directory::{at, create_private_directory, sync_parent};

/// While a directory has a file of this name, it is an unfinished copy and cannot be unlocked.
pub const INCOMPLETE: &str = "INCOMPLETE";

/// Durably copies the content of a file. Each of the two is encrypted if its directory is.
pub fn copy_file(source: &Path, target: &Path) -> io::Result<()> {
    let input = File::decrypt(fs::File::open(source).map_err(at(source))?, keyring(source)?.as_deref());
    let mut input = BufReader::with_capacity(256 << 10, input.map_err(at(source))?);
    let mut output = File::create(target).map_err(at(target))?;
    io::copy(&mut input, &mut output).and_then(|_| output.sync_all()).map_err(at(target))?;
    sync_parent(target)
}

/// Like [`copy_file`], for a file that is never encrypted.
pub fn copy_plain_file(source: &Path, target: &Path) -> io::Result<()> {
    fs::copy(source, target).map_err(at(source))?;
    fs::File::open(target).and_then(|file| file.sync_all()).map_err(at(target))?;
    sync_parent(target)
}

/// Copies the files of a closed RocksDB database, and its watermark, which describes their content.
pub fn copy_rocks_directory(source: &Path, target: &Path) -> io::Result<()> {
    create_private_directory(target)?;
    for entry in fs::read_dir(source).map_err(at(source))? {
        let Ok(name) = entry?.file_name().into_string() else { continue };
        let is_rocks =
            ["CURRENT", "IDENTITY", "MANIFEST-", "OPTIONS-"].iter().any(|start| name.starts_with(start))
                || [".sst", ".log"].iter().any(|end| name.ends_with(end));
        if is_rocks {
            copy_file(&source.join(&name), &target.join(&name))?;
        } else if name == crate::rocks::FILE_NAME {
            copy_plain_file(&source.join(&name), &target.join(&name))?;
        }
    }
    Ok(())
}
