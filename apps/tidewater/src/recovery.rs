//! `tidewater check` and `tidewater salvage`.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use clap::Args;
use tidewater::OpenError;

/// The directory to read.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Source {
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

/// Options of `tidewater salvage`.
#[derive(Args)]
pub struct Salvage {
    #[command(flatten)]
    source: Source,
    /// A new or empty directory for the copy.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
}

/// Runs `tidewater check`. Fails if anything is damaged.
pub fn run_check(source: Source) -> anyhow::Result<()> {
    let path = source.into_path();
    let report = tidewater_recovery::check(&path)?;
    write!(std::io::stdout(), "{report}")?;
    ensure!(report.is_intact(), "{} is damaged; see `tidewater salvage --help`", path.display());
    Ok(())
}

/// Runs `tidewater salvage`. Succeeds if a copy was made, even an incomplete one.
pub fn run_salvage(options: Salvage) -> anyhow::Result<()> {
    let report = tidewater_recovery::salvage(&options.source.into_path(), &options.to)?;
    Ok(writeln!(std::io::stdout(), "{report}The readable data is in {}.", options.to.display())?)
}

/// The error of a server that cannot open its data directory.
pub fn refusal(error: &OpenError, data: &Path) -> anyhow::Error {
    let advice = match error.is_damage() {
        true => " Restore the files or a backup, or run `tidewater check` and `tidewater salvage`.",
        false => "",
    };
    anyhow!("{error}\nThe data in {} was not modified.{advice}", data.display())
}
