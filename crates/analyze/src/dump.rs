//! DUMP STATS and LOAD STATS, in TiDB's format.

use futures::future::BoxFuture;
use tidewater_accounts::{Privileges, Rights};
use tidewater_catalog::TableInfo;
use tidewater_parser::ast::ObjectName;
use tidewater_statement::StatementContext;
use tidewater_statement::error::{sql_error, wrong_object};
use tidewater_stats::{StatsProvider, TableStats, TidbDump};
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::partition_records::PartitionRecords;
use crate::statistics::Statistics;

/// The largest file. A table of 1,000 columns takes some 40 MB.
const BYTES_MAX: usize = 256 << 20;

/// Returns a table's statistics in the JSON format of TiDB's dumps.
pub fn dump_stats(
    statistics: &Statistics,
    privileges: &Privileges,
    database: &str,
    table: &TableInfo,
) -> Result<serde_json::Value, SqlError> {
    privileges.check_table(database, table.name.lower(), Rights::SELECT, "SELECT")?;
    let stats = statistics.table_stats(table.id);
    if stats.pseudo {
        return Err(sql_error(
            ErrorCode::UnknownError,
            format!("'{database}.{}' has no statistics", table.name),
        ));
    }
    let columns: Vec<_> =
        table.public_columns().map(|own| (own.name.lower(), own.id, &own.field_type)).collect();
    let indices: Vec<_> = table.ordered_indices().map(|index| (index.name.lower(), index.id)).collect();
    let partitions = table.partitions().iter();
    let partitions: Vec<_> = partitions.map(|own| (own.name.lower(), own.id)).collect();
    Ok(TidbDump::write((database, table.name.as_str()), &stats, &columns, &indices, &partitions))
}

/// Replaces the statistics of the table that a dump names.
pub fn load_stats<'a>(
    cx: &'a StatementContext,
    statistics: &'a Statistics,
    json: &'a [u8],
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        check_file_size(json.len())?;
        tidewater_executor::begin_long_computation();
        let dump = TidbDump::parse(json).map_err(|error| {
            let reason = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
            sql_error(
                ErrorCode::UnknownError,
                format!("Load Stats: the file is not a statistics dump: {reason}"),
            )
        })?;
        let privileges = &cx.privileges;
        privileges.check_table(&dump.database_name, &dump.table_name, Rights::INSERT, "INSERT")?;
        privileges.check_table(&dump.database_name, &dump.table_name, Rights::SELECT, "SELECT")?;
        let name = ObjectName {
            schema: Some(dump.database_name.as_str().into()),
            name: dump.table_name.as_str().into(),
        };
        let (database, table) = cx.known_table(&cx.services.schema(), &name)?;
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
            let (mut records, version) =
                (PartitionRecords::of(&cx.services, table.id)?, cx.services.current_ts().await?.into_inner());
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
                format!("Load Stats: the file has no matching statistics for columns {}", left.join(", "));
            cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
        }
        statistics.store_stats(&cx.services, table.id, stats).await
    })
}

/// Adds a piece of the file.
pub fn append_file(json: &mut Vec<u8>, piece: &[u8]) -> Result<(), SqlError> {
    check_file_size(json.len())?;
    json.extend_from_slice(piece);
    check_file_size(json.len())
}

/// Rejects a file of more than 256 MiB.
pub fn check_file_size(bytes: usize) -> Result<(), SqlError> {
    if bytes <= BYTES_MAX {
        return Ok(());
    }
    Err(sql_error(ErrorCode::UnknownError, format!("The file has more than {} MiB", BYTES_MAX >> 20)))
}
