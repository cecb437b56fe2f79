//! `tidewater check`, `tidewater salvage` and `tidewater recover`.

mod recover;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use clap::Args;
use tidewater::OpenError;
use tidewater_daemon::internal::{EncryptionOptions, Unlocked};

pub use recover::{Recover, run_recover};

/// The directory to read.
#[derive(Args)]
#[group(required = true, multiple = false)]
struct Source {
    /// The data directory of a stopped server, store or placement driver, or a backup.
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// The same directory, named as in the other commands.
    #[arg(long, visible_aliases = ["backup", "from"], value_name = "DIR")]
    data: Option<PathBuf>,
}

impl Source {
    fn into_path(self) -> PathBuf {
        self.directory.or(self.data).expect("clap requires one of them")
    }
}

/// Options of `tidewater check`.
#[derive(Args)]
pub struct Check {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

/// Options of `tidewater salvage`.
#[derive(Args)]
pub struct Salvage {
    #[command(flatten)]
    source: Source,
    /// A new or empty directory for the copy.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

/// A backup has no keyring: its reader uses the master key itself.
fn unlock_source(encryption: &EncryptionOptions, path: &Path) -> std::io::Result<Unlocked> {
    match tidewater_backup::is_backup(path) {
        true => encryption.activate(),
        false => encryption.unlock_existing(path),
    }
}

/// Runs `tidewater check`. Fails if anything is damaged.
pub fn run_check(options: Check) -> anyhow::Result<()> {
    let path = options.source.into_path();
    let _unlocked = unlock_source(&options.encryption, &path)?;
    let report = tidewater_recovery::check(&path)?;
    write!(std::io::stdout(), "{report}")?;
    ensure!(report.is_intact(), "{} is damaged; see `tidewater salvage --help`", path.display());
    Ok(())
}

/// Runs `tidewater salvage`. Succeeds if a copy was made, even an incomplete one.
pub fn run_salvage(options: Salvage) -> anyhow::Result<()> {
    let source = options.source.into_path();
    let _source = unlock_source(&options.encryption, &source)?;
    let mut _target = None;
    if options.encryption.key().is_some() && !tidewater_backup::is_backup(&source) {
        tidewater_recovery::internal::check_target(&source, &options.to)?;
        _target = Some(options.encryption.unlock(&options.to)?);
    }
    let report = tidewater_recovery::salvage(&source, &options.to)?;
    Ok(writeln!(std::io::stdout(), "{report}The readable data is in {}.", options.to.display())?)
}

/// The error of a server that cannot open its data directory.
pub fn refusal(error: &OpenError, data: &Path) -> anyhow::Error {
    // The SQL layer may have created or upgraded the system tables before it failed.
    if matches!(error, OpenError::Sql(_)) {
        return anyhow!("{error}");
    }
    let advice = match error.is_damage() {
        true => " Restore the files or a backup, or run `tidewater check` and `tidewater salvage`.",
        false => "",
    };
    anyhow!("{error}\nThe data in {} was not modified.{advice}", data.display())
}
