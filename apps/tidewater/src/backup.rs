//! `tidewater backup` and `tidewater restore`: a whole cluster, or a one-binary server, into a directory and back.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use tidewater::{DataDirectory, KeyValueStore, OpenOptions};
use tidewater_archive::{Location, RestorePlan, parse_time};
use tidewater_backup::internal::{BackupEncryption, BackupKey, BackupSource, backup_with, restore_from};
use tidewater_backup::{BackupOptions, JobReporter, Progress, RestoreOptions};
use tidewater_codec::StartTs;
use tidewater_daemon::Size;
use tidewater_daemon::internal::{EncryptionOptions, Unlocked};
use tidewater_disk::internal::encryption::{KEYRING, MasterKey};
use tidewater_kv::{DiskWatch, FolderDisk};
use tidewater_proto::PdService;
use tidewater_rpc::{ChannelOptions, GrpcConnector, GrpcPd, Security};
use tidewater_txn::internal::{check_owner, open_cluster};
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::TimeZone;
use tidewater_types::internal::Shortcuts;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::control;
use crate::tls::ClusterTls;

/// The target may not be marked yet. Then nothing keeps a SQL node from starting, and `--resume` starts from the
/// beginning.
const RESTORE_INTERRUPTED: &str =
    "interrupted; start no SQL node on the target, and repeat the command with --resume";

/// Which database is meant.
#[derive(Args)]
struct Place {
    /// Addresses of a cluster's placement driver, separated by commas.
    #[arg(long, value_delimiter = ',', conflicts_with = "data", required_unless_present = "data")]
    pd: Vec<String>,
    /// The keyspace of a TiKV cluster that holds the database.
    #[arg(long, value_name = "NAME", conflicts_with = "data")]
    keyspace_name: Option<String>,
    /// Folder of a one-binary server. It may be running for a backup, and is stopped for a restore.
    #[arg(long)]
    data: Option<PathBuf>,
    /// Disk space to keep free in that folder; see `tidewater serve --help`.
    #[arg(long, value_name = "SIZE", default_value = "1GiB", conflicts_with = "pd")]
    reserve_space: Size,
    #[command(flatten)]
    tls: ClusterTls,
    #[command(flatten)]
    encryption: EncryptionOptions,
    /// What to log.
    #[arg(long, short = 'L', env = "TIDEWATER_LOG", default_value = "warn")]
    log_level: String,
}

/// Options of `tidewater backup`.
#[derive(Args)]
pub struct Backup {
    #[command(flatten)]
    place: Place,
    /// A new or empty directory for the files.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// The timestamp to read at, as `@@tidb_current_ts` shows it; now if absent.
    #[arg(long, value_name = "TS")]
    at: Option<u64>,
    /// Do not encrypt the backup, even if the database is encrypted. It then omits the passwords of replication.
    #[arg(long)]
    plaintext: bool,
}

/// Options of `tidewater restore`.
#[derive(Args)]
pub struct Restore {
    #[command(flatten)]
    place: Place,
    /// The directory of the backup, or the directory or S3 URL of an archive that BACKUP wrote.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// The date and time, or the timestamp, to restore from an archive; its latest if absent.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// The key of an encrypted backup or archive, if it is not the master key of the restored database.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Go on after a restore that did not end.
    #[arg(long)]
    resume: bool,
}

/// A database to read or to write, which stays open as long as this lives.
struct Opened {
    client: TxnClient,
    pd: Arc<dyn PdService>,
    _unlocked: Unlocked,
}

impl Place {
    async fn open(self, compute: Handle, stop: &CancellationToken) -> anyhow::Result<Opened> {
        if let Some(folder) = self.data {
            let _unlocked = self.encryption.unlock(&folder)?;
            let mut options =
                OpenOptions { path: Some(folder.clone()), compute: Some(compute), ..OpenOptions::default() };
            let reserve_bytes = self.reserve_space.as_u64();
            options.store.disk =
                Some(DiskWatch { disk: Arc::new(FolderDisk(folder.clone())), reserve_bytes });
            let opened = KeyValueStore::open(options).await;
            let opened = opened.with_context(|| {
                let folder = folder.display();
                format!(
                    "cannot open {folder}; if a server with --cluster is using it, specify its placement \
                     driver with --pd"
                )
            })?;
            return Ok(Opened { client: opened.client, pd: opened.pd, _unlocked });
        }
        let security: Security = self.tls.into();
        let _unlocked = crate::encryption::unlock_private_key(&self.encryption, &security.key_path)?;
        let channels = ChannelOptions { security, ..ChannelOptions::default() };
        let Some(pd) = GrpcPd::wait_for(&self.pd, channels.clone(), stop).await? else {
            bail!("interrupted before the placement driver responded")
        };
        let connector = Arc::new(GrpcConnector::new(channels));
        let keyspace = self.keyspace_name.as_deref();
        let opening = open_cluster(pd.clone(), connector, TxnConfig::default(), Shortcuts::ALL, keyspace);
        let client =
            stop.run_until_cancelled(opening).await.context("interrupted before a store started")??;
        check_owner(&client).await?;
        Ok(Opened { client, pd, _unlocked })
    }
}

/// Runs `tidewater backup`.
pub fn run_backup(mut options: Backup) -> anyhow::Result<()> {
    if is_url(&options.to) {
        bail!("--to takes a directory; for S3, incremental and log backup, use the BACKUP statement");
    }
    let log = options.place.log_level.clone();
    tidewater_daemon::serve(&log, |compute, stop| async move {
        if let Some(folder) = options.place.data.as_ref().filter(|folder| !folder.is_dir()) {
            bail!("{} does not exist", folder.display());
        }
        let encryption = match options.place.encryption.key() {
            _ if options.plaintext => BackupEncryption::Plaintext,
            Some(master) => BackupEncryption::Key(BackupKey::generate(&master)?),
            None => BackupEncryption::Automatic,
        };
        // The key of an unencrypted server's backup does not apply to its directory.
        if options.place.data.as_ref().is_some_and(|folder| !folder.join(KEYRING).exists()) {
            options.place.encryption = EncryptionOptions::default();
        }
        let (bar, job) = (progress_bar("Backing up")?, JobReporter::backup(&options.to));
        let show = |progress: Progress| {
            job.update(progress);
            show_progress(&bar, progress.done as u64, progress.total as u64, progress.bytes);
        };
        let made = async {
            // A server that runs has the folder to itself, and does it.
            if let Some(folder) = &options.place.data
                && let Some(made) =
                    control::ask_for_backup(folder, &options.to, options.at, encryption.clone(), &show)
                        .await?
            {
                return Ok(made);
            }
            let stopped =
                options.place.data.as_ref().map(|folder| options.place.encryption.unlock_existing(folder));
            let _unlocked = stopped.transpose()?;
            if let Some(folder) = &options.place.data
                && DataDirectory::verify(folder).is_ok_and(|directory| directory.is_empty())
            {
                bail!("{} is not a data directory: it holds no database", folder.display());
            }
            let opened = options.place.open(compute, &stop).await?;
            job.set_keyspace_of(&opened.client);
            let at = options.at.map(StartTs::new);
            let wanted = BackupOptions { at, ..BackupOptions::new(&options.to) };
            let copying = backup_with(&opened.client, &*opened.pd, &wanted, encryption, &show);
            anyhow::Ok(job.run(&*opened.pd, copying).await?)
        };
        let manifest = tokio::select! {
            made = made => made?,
            () = stop.cancelled() => bail!("interrupted; the backup in {} is incomplete", options.to.display()),
        };
        bar.finish_and_clear();
        println!(
            "{} pairs, {} as of {} are in {} ({} files).",
            manifest.pairs,
            Size::b(manifest.bytes),
            manifest.backup_ts,
            options.to.display(),
            manifest.files.len()
        );
        Ok(())
    })
}

/// Runs `tidewater restore`.
pub fn run_restore(options: Restore) -> anyhow::Result<()> {
    let log = options.place.log_level.clone();
    tidewater_daemon::serve(&log, |compute, stop| async move {
        let _key = options.place.encryption.activate()?;
        if is_url(&options.from) || tidewater_archive::is_archive(&options.from) {
            return restore_archive(options, compute, &stop).await;
        }
        if options.at.is_some() {
            bail!("{} is not an archive, so --at does not apply", options.from.display());
        }
        let master = options.key_file.clone().map(MasterKey::File).or_else(|| options.place.encryption.key());
        let source = BackupSource::open(&options.from, master).await?;
        if options.key_file.is_some() && !source.is_encrypted() {
            bail!("{} is not encrypted, so --key-file does not apply", options.from.display());
        }
        // Before anything is made for it.
        stop.run_until_cancelled(source.verify()).await.context("stopped")??;
        let manifest = source.manifest();
        let opened = options.place.open(compute, &stop).await?;
        let (bar, job) = (progress_bar("Restoring")?, JobReporter::restore(&options.from));
        job.set_keyspace_of(&opened.client);
        let wanted = RestoreOptions { resume: options.resume, ..RestoreOptions::new(&options.from) };
        let show = |progress: Progress| {
            job.update(progress);
            show_progress(&bar, progress.bytes, manifest.bytes, progress.bytes);
        };
        tokio::select! {
            done = job.run(&*opened.pd, restore_from(&opened.client, &source, &wanted, &show)) => done?,
            () = stop.cancelled() => bail!("{RESTORE_INTERRUPTED}"),
        }
        bar.finish_and_clear();
        println!(
            "{} pairs, {} of {} are restored.",
            manifest.pairs,
            Size::b(manifest.bytes),
            options.from.display()
        );
        Ok(())
    })
}

fn is_url(path: &Path) -> bool {
    path.to_string_lossy().contains("://")
}

async fn restore_archive(options: Restore, compute: Handle, stop: &CancellationToken) -> anyhow::Result<()> {
    let location = Location::parse(options.from.to_str().context("--from is not UTF-8")?, options.key_file)?;
    let time = options.at.map(|text| parse_time(&text, &TimeZone::system())).transpose()?;
    let plan = stop.run_until_cancelled(RestorePlan::open(&location, time)).await.context("stopped")??;
    let (opened, time) = (options.place.open(compute, stop).await?, plan.time().into_inner());
    let (bar, job) = (progress_bar("Restoring")?, JobReporter::at("restore", location.to_string(), None));
    job.set_keyspace_of(&opened.client);
    let show = |progress: Progress| {
        job.update(progress);
        show_progress(&bar, progress.done as u64, progress.total as u64, progress.bytes);
    };
    let restoring = job.run(&*opened.pd, plan.restore_cluster(&opened.client, options.resume, &show));
    let restored = stop.run_until_cancelled(restoring).await;
    let restored = restored.with_context(|| format!("{RESTORE_INTERRUPTED} --at {time}"))??;
    bar.finish_and_clear();
    println!("Restored {} from {location} as of timestamp {time}.", Size::b(restored.bytes));
    Ok(())
}

/// A bar on standard error. It is hidden unless that is a terminal, and erased when dropped.
fn progress_bar(action: &'static str) -> anyhow::Result<ProgressBar> {
    let style = ProgressStyle::with_template("{prefix} [{wide_bar}] {percent:>3}% {msg} {elapsed_precise}")?;
    let bar = ProgressBar::no_length().with_style(style.progress_chars("=> ")).with_prefix(action);
    bar.enable_steady_tick(Duration::from_millis(100));
    Ok(bar)
}

fn show_progress(bar: &ProgressBar, done: u64, total: u64, bytes: u64) {
    let rate = bytes as f64 / bar.elapsed().as_secs_f64().max(0.001);
    bar.set_length(total);
    bar.set_position(done);
    bar.set_message(format!("{}, {}/s", Size::b(bytes), Size::b(rate as u64)));
}
