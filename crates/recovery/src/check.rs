//! Recognizes what a directory holds and verifies each part of it.

use std::collections::BTreeMap;
use std::path::Path;

use tidewater_backup::{Space, is_backup};
use tidewater_embedded::DataDirectory;
use tidewater_kv::{OfflineStore, StoreSurvey, VerifiedEngine};
use tidewater_pd::{FileStorage, StorageError};
use tidewater_raft::{FileDevice, RocksDevice};

use crate::schema::{ANY_TABLE, KEY_PREFIX, RAW_KEYS, Schema};
use crate::{RecoveryError, Report};

/// Reads and verifies every file of a backup, or of the data directory of a stopped server, store, placement driver or
/// playground. It does not compare rows with indexes; `ADMIN CHECK TABLE` does.
pub fn check(path: &Path) -> Result<Report, RecoveryError> {
    if is_backup(path) {
        return survey_backup(path, None);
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
    let mut report = Report::default();
    for directory in directories {
        if is_pd(&directory) {
            check_pd(&directory, &mut report)?;
            continue;
        }
        if has_engine(&directory) {
            let survey = OfflineStore::open(directory.join("kv"))?.survey(KEY_PREFIX, None)?;
            report_store(&survey, &Schema::of_store(&survey), &mut report);
        }
        check_logs(&directory, &mut report)?;
    }
    Ok(report)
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
