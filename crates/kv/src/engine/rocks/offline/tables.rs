//! Table files as streams of versions that skip damaged blocks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use rocksdb::LiveFile;

use super::super::table_file::{Handle, TableFile, split_key};
use super::super::{Db, PREFIX_EXTRACTOR, data_family, failed, io_failed};
use super::{KeySpan, Loss, RangeDeletion, StoreProblem, Version, operation};
use crate::{Cf, EngineError};

type Properties = BTreeMap<Vec<u8>, Vec<u8>>;

pub(super) struct Table {
    pub(super) cf: Cf,
    pub(super) is_ingested: bool,
    pub(super) range_deletions: Vec<RangeDeletion>,
    file: TableFile,
    blocks: VecDeque<(Vec<u8>, Handle)>,
    /// A lower bound of the keys in `blocks`.
    lower: Vec<u8>,
    entries: VecDeque<(Vec<u8>, Vec<u8>)>,
}

/// Opens the data files that the manifest lists, or all that are there if the manifest is unusable.
pub(super) fn open_all(
    directory: &Path,
    db: Option<&Db>,
    problems: &mut Vec<StoreProblem>,
) -> Result<Vec<Table>, EngineError> {
    let Some(db) = db else {
        let paths =
            tidewater_disk::files_with_extension(directory, "sst").map_err(io_failed("list its files"))?;
        let files = paths.into_iter().map(|path| TableFile { path }).filter(|file| !file.has_later_format());
        return Ok(files.filter_map(|file| Table::open(file, None, problems)).collect());
    };
    let mut live = db.live_files().map_err(failed("list its files"))?;
    live.retain(|listed| data_family(&listed.column_family_name).is_some());
    Ok(live
        .iter()
        .filter_map(|listed| Table::open(TableFile::of(db, listed), Some(listed), problems))
        .collect())
}

impl Table {
    fn open(file: TableFile, listed: Option<&LiveFile>, problems: &mut Vec<StoreProblem>) -> Option<Self> {
        let lower = listed.and_then(|listed| listed.start_key.clone()).unwrap_or_default();
        let (mut properties, mut range_deletions) = (Properties::new(), Vec::new());
        let mut damage = read_meta_blocks(&file, &mut properties, &mut range_deletions)
            .err()
            .map(|error| (error, Loss::Nothing));
        let blocks = file.index().unwrap_or_else(|error| {
            let blocks = file.rebuild_index();
            let reached = blocks.last().map(|(key, _)| key);
            let loss = match listed.and_then(|listed| listed.end_key.as_ref()) {
                Some(last) if Some(last) == reached => Loss::Nothing,
                Some(last) => Loss::Keys(KeySpan::through(reached.unwrap_or(&lower), last)),
                None => Loss::Unknown,
            };
            damage = Some((error, loss));
            blocks
        });
        problems.extend(damage.map(|(error, loss)| StoreProblem::in_file(&file.path, error, loss)));

        let property =
            |name: &str| properties.get(name.as_bytes()).map(|value| String::from_utf8_lossy(value));
        let is_ingested = property("rocksdb.external_sst_file.version").is_some();
        let cf = match listed {
            Some(listed) => data_family(&listed.column_family_name),
            // An ingested file does not name its family.
            None if property("rocksdb.prefix.extractor.name").as_deref() == Some(PREFIX_EXTRACTOR) => {
                Some(Cf::Write)
            }
            None if is_ingested && property("rocksdb.compression").as_deref() == Some("NoCompression") => {
                Some(Cf::Lock)
            }
            None if is_ingested => Some(Cf::Default),
            None => property("rocksdb.column.family.name").and_then(|name| data_family(&name)),
        };
        let Some(cf) = cf else {
            problems.push(StoreProblem::in_file(&file.path, "its column family is unknown", Loss::Unknown));
            return None;
        };
        Some(Self {
            cf,
            is_ingested,
            range_deletions,
            file,
            blocks: blocks.into(),
            lower,
            entries: VecDeque::new(),
        })
    }

    pub(super) fn next(&mut self, problems: &mut Vec<StoreProblem>) -> Option<Version> {
        loop {
            while let Some((mut key, value)) = self.entries.pop_front() {
                if let Some((sequence, kind)) = split_key(&mut key) {
                    let value = (kind == operation::PUT).then_some(value);
                    return Some(Version { key, sequence: Reverse(sequence), value });
                }
            }
            let (upper, handle) = self.blocks.pop_front()?;
            match self.file.entries(handle) {
                Ok(entries) => self.entries = entries.into(),
                Err(error) => {
                    let loss = Loss::Keys(KeySpan::through(&self.lower, &upper));
                    problems.push(StoreProblem::in_file(&self.file.path, error, loss));
                }
            }
            self.lower = upper;
        }
    }
}

/// Reads every intact block that holds no data, and returns the first error.
fn read_meta_blocks(
    file: &TableFile,
    properties: &mut Properties,
    range_deletions: &mut Vec<RangeDeletion>,
) -> std::io::Result<()> {
    let deletion = |(mut start, end): (Vec<u8>, Vec<u8>)| {
        let (sequence, _) = split_key(&mut start)?;
        Some(RangeDeletion { keys: start..end, sequence })
    };
    let mut outcome = Ok(());
    for (name, handle) in file.meta_blocks()? {
        outcome = outcome.and(match &name[..] {
            b"rocksdb.properties" => file.entries(handle).map(|entries| properties.extend(entries)),
            b"rocksdb.range_del" => file
                .entries(handle)
                .map(|entries| range_deletions.extend(entries.into_iter().filter_map(deletion))),
            _ => file.block(handle).map(drop),
        });
    }
    outcome
}
