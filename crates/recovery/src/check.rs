//! Recognizes what a directory holds and verifies each part of it.

use std::collections::BTreeMap;
use std::path::Path;

use tidewater_backup::{Space, is_backup};
use tidewater_codec::meta_key;
use tidewater_disk::internal::encryption::INCOMPLETE;
use tidewater_embedded::DataDirectory;
use tidewater_kv::{OfflineStore, StoreSurvey, VerifiedEngine};
use tidewater_pd::{FileStorage, StorageError};
use tidewater_raft::{FileDevice, RocksDevice};

use crate::schema::{ANY_TABLE, KEY_PREFIX, RAW_KEYS, Schema};
use crate::{RecoveryError, Report};

pub(crate) const UNFINISHED_RESTORE: &str =
    "a restore was interrupted; continue it with `tidewater restore --resume`";

/// Reads and verifies every file of a backup, or of the data directory of a stopped server, store, placement driver or
/// playground. It does not compare rows with indexes; `ADMIN CHECK TABLE` does.
pub fn check(path: &Path) -> Result<Report, RecoveryError> {
    if is_backup(path) {
        return survey_backup(path, None);
    }
    let mut report = Report::default();
    // The marker of a conversion is a file, and a conversion checks its own copy while that exists.
    if path.join(INCOMPLETE).is_dir() {
        let name = path.display();
        report.add(format!("{name} is an unfinished salvage; remove it and salvage again"), Vec::new());
        return Ok(report);
    }
    let mut directories = vec![path.to_owned()];
    // A playground has a subdirectory for each process.
    if path.join("pd-0").is_dir() {
        directories =
            path.read_dir()?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<_, _>>()?;
        directories.sort();
    }
    directories.retain(|directory| is_pd(directory) || is_store(directory));
    if directories.is_empty() {
        return Err(RecoveryError::NoData(path.to_owned()));
    }
    for directory in directories {
        if is_pd(&directory) {
            check_pd(&directory, &mut report)?;
            continue;
        }
        if has_engine(&directory) {
            check_engine(&directory, &mut report)?;
        }
        check_logs(&directory, &mut report)?;
    }
    Ok(report)
}

fn check_engine(path: &Path, report: &mut Report) -> Result<(), RecoveryError> {
    // A survey returns the values of one prefix, and all metadata may not fit in memory. The schema is needed only to
    // describe damage, so an intact store is read once.
    let version_key = meta_key::bootstrap();
    let mut survey = OfflineStore::open(path.join("kv"))?.survey(version_key.as_bytes(), None)?;
    if survey.values.remove(version_key.as_bytes()).is_some_and(|version| is_restore_mark(&version)) {
        let doubt = if is_cluster_store(path) { " (unless this store lags behind its cluster)" } else { "" };
        report.add(format!("{}: {UNFINISHED_RESTORE}{doubt}", path.display()), Vec::new());
    }
    if !survey.problems.is_empty() {
        survey = OfflineStore::open(path.join("kv"))?.survey(KEY_PREFIX, None)?;
    }
    report_store(&survey, &Schema::of_store(&survey), report);
    Ok(())
}

/// An unfinished restore keeps a negative number in place of the version of the system tables.
pub(crate) fn is_restore_mark(version: &[u8]) -> bool {
    version.starts_with(b"-")
}

pub(crate) fn survey_backup(path: &Path, target: Option<&Path>) -> Result<Report, RecoveryError> {
    let survey = tidewater_backup::survey(path, KEY_PREFIX, target)?;
    let schema = Schema::new(&survey.values, &BTreeMap::new());
    let mut report = Report { records: survey.pairs, ..Report::default() };
    for problem in survey.problems {
        let affected = match problem.lost {
            None => vec![ANY_TABLE.to_owned()],
            Some((Space::Transactions, lost)) => schema.describe(|range| {
                lost.iter().any(|lost| {
                    range.start < lost.end && (range.end.as_bytes().is_empty() || lost.start < range.end)
                })
            }),
            Some((_, lost)) => Vec::from_iter(lost.first().map(|_| RAW_KEYS.to_owned())),
        };
        report.add(problem.error, affected);
    }
    Ok(report)
}

pub(crate) fn report_store(survey: &StoreSurvey, schema: &Schema, report: &mut Report) {
    report.records += survey.records;
    for problem in &survey.problems {
        report.add(&problem.description, schema.describe_loss(&problem.loss));
    }
}

/// Verifies the logs next to an engine, and that they belong to it.
pub(crate) fn check_logs(path: &Path, report: &mut Report) -> Result<(), RecoveryError> {
    check_pd(&path.join("pd"), report)?;
    let raft = path.join("raft");
    if RocksDevice::exists(&raft)
        && let Err(error) = RocksDevice::verify(&raft)
    {
        report.add(error, Vec::new());
    }
    // The checks of a start would only repeat a problem that is already known.
    if !report.is_intact() {
        return Ok(());
    }
    let refusal = match is_cluster_store(path) && !path.join("pd").exists() {
        true => VerifiedEngine::new(path.join("kv"))?.check_raft_log(&raft).err().map(Into::into),
        false => DataDirectory::verify(path).err(),
    };
    if let Some(refusal) = refusal {
        report.add(format!("{}: {refusal}", path.display()), Vec::new());
    }
    Ok(())
}

fn check_pd(path: &Path, report: &mut Report) -> Result<(), RecoveryError> {
    let is_member = match FileStorage::verify(path) {
        Ok(log) => log.is_member(),
        Err(error @ (StorageError::InUse { .. } | StorageError::Newer { .. })) => return Err(error.into()),
        Err(error) => {
            report.add(error, vec!["keyspace names and placement settings (no table data)".to_owned()]);
            false
        }
    };
    let raft = path.join("raft");
    match FileDevice::verify(&raft) {
        Ok(false) if is_member => {
            report.add(format!("{}: the Raft log is missing", raft.display()), Vec::new())
        }
        Ok(_) => {}
        Err(error) => report.add(format!("{}: {error}", raft.display()), Vec::new()),
    }
    Ok(())
}

fn is_pd(path: &Path) -> bool {
    ["pd.log", "pd.mark"].iter().any(|name| path.join(name).exists())
}

fn is_store(path: &Path) -> bool {
    has_engine(path) || is_pd(&path.join("pd")) || path.join("raft/CURRENT").exists()
}

pub(crate) fn has_engine(path: &Path) -> bool {
    match path.join("kv").read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        // Opening it reports the reason.
        Err(error) => error.kind() == std::io::ErrorKind::PermissionDenied,
    }
}

pub(crate) fn is_cluster_store(path: &Path) -> bool {
    ["raft", "snap"].iter().any(|name| path.join(name).is_dir())
}
