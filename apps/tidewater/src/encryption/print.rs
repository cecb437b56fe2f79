//! `tidewater encryption print`: the plain text of an encrypted slow, general or audit log.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;
use tidewater_daemon::internal::EncryptionOptions;
use tidewater_disk::internal::encryption::{self, Keyring, SEALED_LINE_START, unseal_line};

/// Far more than the longest entry. It bounds the memory for a file that is not a log.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// Options of `tidewater encryption print`.
#[derive(Args)]
pub struct Print {
    /// The log files, or - for standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// The directory with the KEYRING of the node that wrote them: its data directory, or the --log-dir of a SQL node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

/// Prints the logs. Fails at the end if it had to skip an entry.
pub fn run(options: &Print) -> anyhow::Result<()> {
    let unlocked = options.encryption.unlock_existing(&options.data)?;
    let keyring =
        unlocked.keyring().with_context(|| format!("{} is not encrypted", options.data.display()))?;
    let (mut output, mut skipped) = (BufWriter::new(io::stdout().lock()), 0);
    for path in &options.files {
        match open(path, keyring).and_then(|mut input| copy(keyring, &mut input, &mut output)) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            copied => skipped += copied.with_context(|| format!("cannot print {}", path.display()))?,
        }
    }
    ensure!(skipped == 0, "entries that are incomplete or damaged were skipped: {skipped}");
    Ok(())
}

fn open(path: &Path, keyring: &Keyring) -> io::Result<BufReader<Box<dyn Read>>> {
    if path == Path::new("-") {
        return Ok(BufReader::new(Box::new(io::stdin())));
    }
    let mut input = BufReader::<Box<dyn Read>>::new(Box::new(File::open(path)?));
    // RocksDB's log is encrypted as a whole.
    if encryption::is_encrypted(input.fill_buf()?) {
        input = BufReader::new(Box::new(encryption::File::open_with(path, Some(keyring))?));
    }
    Ok(input)
}

/// Returns the number of damaged entries. Lines that are not encrypted are copied.
fn copy(keyring: &Keyring, input: &mut BufReader<Box<dyn Read>>, output: &mut dyn Write) -> io::Result<u64> {
    let (mut line, mut damaged) = (Vec::new(), 0);
    while input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
        if line.starts_with(SEALED_LINE_START.as_bytes()) {
            match unseal_line(keyring, &line) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => damaged += 1,
                entry => output.write_all(&entry?)?,
            }
        } else {
            output.write_all(&line)?;
        }
        line.clear();
        // The input may be a log that is being followed.
        if input.buffer().is_empty() {
            output.flush()?;
        }
    }
    Ok(damaged)
}
