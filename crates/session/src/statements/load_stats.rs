//! LOAD STATS: a table gets the statistics that a TiDB cluster has dumped, from a file of the client.

use tidewater_parser::ast::ObjectName;
use tidewater_stats::{TableStats, TidbDump};
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::error::{sql_error, wrong_object};
use crate::infile::{Destination, LocalInfile};
use crate::privileges::Rights;
use crate::result::OkResult;
use crate::session::Session;
use crate::statistics::PartitionRecords;

/// The largest file. A table of 1,000 columns takes some 40 MB.
const BYTES_MAX: usize = 256 << 20;

impl Session {
    pub(crate) fn ask_for_stats(&self, file: &str) -> Result<LocalInfile, SqlError> {
        crate::load_data::check_local_files(&self.env)?;
        Ok(LocalInfile { file_name: file.to_owned(), destination: Destination::Statistics(Vec::new()) })
    }

    pub(crate) async fn load_stats(&mut self, json: Vec<u8>) -> Result<OkResult, SqlError> {
        check_length(json.len())?;
        tidewater_executor::begin_long_computation();
        let dump = TidbDump::parse(&json).map_err(|error| {
            let reason = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
            sql_error(
                ErrorCode::UnknownError,
                format!("Load Stats: the file is no dump of statistics: {reason}"),
            )
        })?;
        let privileges = self.env.privileges();
        privileges.check_table(&dump.database_name, &dump.table_name, Rights::INSERT, "INSERT")?;
        privileges.check_table(&dump.database_name, &dump.table_name, Rights::SELECT, "SELECT")?;
        let name = ObjectName {
            schema: Some(dump.database_name.as_str().into()),
            name: dump.table_name.as_str().into(),
        };
        let (database, table) = self.env.names().known_table(&self.env.db.schema(), &name)?;
        if !table.is_base_table() {
            return Err(wrong_object(format!("'{database}.{}' is not BASE TABLE", table.name)));
        }
        let columns: Vec<_> =
            table.public_columns().map(|own| (own.name.lower(), own.id, &own.field_type)).collect();
        let key = |index: &tidewater_catalog::IndexInfo| {
            index.columns.iter().map(|part| table.columns[part.offset].id).collect()
        };
        let indices: Vec<_> =
            table.ordered_indices().map(|index| (index.name.lower(), index.id, key(index))).collect();
        let mut stats = dump.table_stats(&columns, &indices);
        if let Some(info) = &table.partition {
            let (mut records, version) = (
                PartitionRecords::of(&self.env.db, table.id)?,
                self.env.db.services.current_ts().await?.into_inner(),
            );
            records.clear().await?;
            for partition in &info.definitions {
                let Some(own) = dump.partition_stats(partition.name.lower(), &columns, &indices) else {
                    continue;
                };
                stats.partition_rows.insert(partition.id, own.row_count as u64);
                if own.row_count == 0.0 || !own.columns.is_empty() {
                    records.put(partition.id, &TableStats { version, ..own }, None).await?;
                }
            }
        }
        let left: Vec<_> = columns
            .iter()
            .filter(|(_, id, _)| !stats.columns.contains_key(id))
            .map(|(name, ..)| *name)
            .collect();
        if !left.is_empty() {
            let message =
                format!("Load Stats: the file has nothing that fits the columns {}", left.join(", "));
            self.env.statement.warnings.push(Warning::new(ErrorCode::UnknownError, message));
        }
        self.store_stats(table.id, stats).await?;
        Ok(OkResult { warnings: self.env.statement.warnings.count(), ..self.env.ok() })
    }
}

/// Adds a piece of the file.
pub(crate) fn append_stats(json: &mut Vec<u8>, piece: &[u8]) -> Result<(), SqlError> {
    check_length(json.len())?;
    json.extend_from_slice(piece);
    check_length(json.len())
}

pub(super) fn check_length(bytes: usize) -> Result<(), SqlError> {
    if bytes <= BYTES_MAX {
        return Ok(());
    }
    Err(sql_error(ErrorCode::UnknownError, format!("The file has more than {} MiB", BYTES_MAX >> 20)))
}
