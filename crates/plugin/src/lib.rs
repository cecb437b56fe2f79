//! The host of WebAssembly plugins. It sits above `session` and uses only its [`Extensions`].
//!
//! # Invariants
//! * **A plugin reaches nothing but its own memory**, the current event and the log.
//! * **Every call is bounded** in instructions, memory and stack depth.
//! * **An instance that has trapped is never used again.** The call fails, and the next one creates a new instance.
//! * **A hook that fails denies access.**
//!
//! # Tour
//! [`load`] reads a `manifest` and compiles the module. `sandbox` and `limiter` wrap the interpreter, and
//! `pool` manages its instances. `lifecycle`, `hooks` and `functions` adapt the pool to the extension points.

mod functions;
mod hooks;
mod lifecycle;
mod limiter;
mod manifest;
mod pool;
mod sandbox;

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tidewater_plugin_sdk::abi;
use tidewater_session::Extensions;
use tidewater_types::SqlError;

use crate::manifest::Manifest;
use crate::sandbox::Program;

const FILE_BYTES_MAX: u64 = 32 << 20;

/// Adds the plugin in `NAME.toml` and `NAME.wasm` to the extensions. `id` is `NAME`, or `NAME-VERSION` to require a
/// version. After an error, the extensions should be discarded.
pub fn load(extensions: &mut Extensions, directory: &Path, id: &str) -> Result<(), LoadError> {
    let (name, version) = id.split_once('-').unzip();
    let name = name.unwrap_or(id);
    if !manifest::is_name(name) {
        return Err(LoadError::Name(name.to_owned()));
    }
    let path = directory.join(name).with_extension("toml");
    let manifest = Manifest::parse(&path, &read(&path)?, name, version)?;
    let path = path.with_extension("wasm");
    let program = Program::compile(&manifest, &path, &read(&path)?)?;
    let plugin = lifecycle::register(extensions, &manifest, &path, program)?;
    hooks::register(extensions, &manifest, &plugin);
    functions::register(extensions, &manifest, &plugin);
    Ok(extensions.check()?)
}

/// Why a plugin cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The name is not an identifier.
    #[error("invalid plugin name '{0}': {rule}", rule = manifest::NAME_RULE)]
    Name(String),
    /// A file is missing, unreadable or too large.
    #[error("cannot read {path}: {1}", path = .0.display())]
    Read(PathBuf, io::Error),
    /// The manifest is malformed or describes another plugin.
    #[error("invalid manifest {path}: {1}", path = .0.display())]
    Manifest(PathBuf, String),
    /// The manifest or the module is for another version of the interface.
    #[error(
        "{path} needs plugin interface {1}, but this server supports {own}",
        path = .0.display(),
        own = abi::VERSION
    )]
    Interface(PathBuf, u32),
    /// The module is malformed, exceeds a limit, or has the wrong imports or exports.
    #[error("invalid module {path}: {1}", path = .0.display())]
    Module(PathBuf, String),
    /// The plugin rejected its default settings, or one of its names is in use.
    #[error(transparent)]
    Rejected(#[from] SqlError),
}

fn read(path: &Path) -> Result<Vec<u8>, LoadError> {
    let mut bytes = Vec::new();
    let error = match std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
    {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => return Ok(bytes),
        Ok(_) => io::Error::other(format!("the file exceeds {} MiB", FILE_BYTES_MAX >> 20)),
        Err(error) => error,
    };
    Err(LoadError::Read(path.to_owned(), error))
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
