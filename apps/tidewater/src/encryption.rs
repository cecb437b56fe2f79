//! `tidewater encryption`: inspect an encrypted data directory, rotate its master key, or convert it.

mod print;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Subcommand};
use tidewater_daemon::internal::EncryptionOptions;
use tidewater_disk::internal::encryption::{self, KEYRING, MasterKey, Unlocked};

/// Options of `tidewater encryption`.
#[derive(Args)]
pub struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show whether a data directory is encrypted, and which master key it needs. With a key, also verify that key.
    Status(Directory),
    /// Make the first key of the key source the master key. A later line must hold the present one. The server may run.
    Rotate(Directory),
    /// Copy the data directory of a stopped server, store or placement driver into a new, encrypted directory.
    Convert(Convert),
    /// Print an encrypted slow, general or audit log, or RocksDB's LOG.
    Print(print::Print),
}

#[derive(Args)]
struct Directory {
    /// The data directory.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

#[derive(Args)]
struct Convert {
    #[command(flatten)]
    source: Directory,
    /// A new or empty directory for the copy.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Make an unencrypted copy of an encrypted directory.
    #[arg(long)]
    decrypt: bool,
}

/// Runs a subcommand.
pub fn run(options: Options) -> anyhow::Result<()> {
    match options.command {
        Command::Status(directory) => status(&directory),
        Command::Rotate(directory) => rotate(&directory),
        Command::Convert(options) => convert(&options),
        Command::Print(options) => print::run(&options),
    }
}

impl Directory {
    fn key(&self) -> anyhow::Result<MasterKey> {
        self.encryption.key().context("this command needs --encryption-key-file or --encryption-key-command")
    }

    fn stored(&self) -> anyhow::Result<Option<encryption::Status>> {
        self.data.read_dir().with_context(|| format!("cannot open {}", self.data.display()))?;
        Ok(encryption::status(&self.data)?)
    }
}

fn status(directory: &Directory) -> anyhow::Result<()> {
    let (mut out, key) = (std::io::stdout(), directory.encryption.key());
    let Some(stored) = directory.stored()? else {
        // Fails if a key was given, or if the KEYRING was lost.
        drop(directory.encryption.unlock_existing(&directory.data)?);
        return Ok(writeln!(out, "Encryption: off")?);
    };
    writeln!(
        out,
        "Encryption: AES-256-CTR\nMaster key: {}\nStore keys: {}",
        stored.master_key, stored.store_keys
    )?;
    if let Some(key) = key {
        drop(directory.encryption.unlock_existing(&directory.data)?);
        match key.fingerprints()?[0] {
            first if first == stored.master_key => writeln!(out, "Key source: current")?,
            first => writeln!(out, "Key source: rotation to {first} is pending")?,
        }
    }
    Ok(())
}

fn rotate(directory: &Directory) -> anyhow::Result<()> {
    let unlocked = encryption::unlock_existing(&directory.data, Some(&directory.key()?))?;
    let is_rotated = unlocked.keyring().expect("it was unlocked with a key").rotate()?;
    let key = directory.stored()?.context("the KEYRING was removed")?.master_key;
    let outcome = if is_rotated { "is now" } else { "is already" };
    Ok(writeln!(std::io::stdout(), "The master key of {} {outcome} {key}.", directory.data.display())?)
}

fn convert(options: &Convert) -> anyhow::Result<()> {
    let (source, target, mut out) = (&options.source.data, &options.to, std::io::stdout());
    let omitted =
        tidewater_recovery::internal::convert(source, target, &options.source.key()?, options.decrypt)?;
    for path in omitted {
        writeln!(out, "Not copied: {}", path.display())?;
    }
    let kind = if options.decrypt { "unencrypted" } else { "encrypted" };
    writeln!(out, "The {kind} copy in {} is complete and verified.", target.display())?;
    Ok(writeln!(out, "After you start the copy, do not start {} again; erase it.", source.display())?)
}

/// Unlocks the data directory that holds a node's private key, if it is encrypted.
pub fn unlock_private_key(options: &EncryptionOptions, key_path: &Path) -> std::io::Result<Unlocked> {
    let key_path = std::path::absolute(key_path).unwrap_or_default();
    let node = key_path.ancestors().find(|directory| directory.join(KEYRING).is_file());
    node.map(|node| options.unlock_existing(node)).transpose().map(Option::unwrap_or_default)
}
