//! Columnar replicas and their files.

use tidewater_catalog::ColumnarReplica;
use tidewater_schema::ColumnarStatus;
use tidewater_types::{Datum, SqlError};

use crate::cells::{optional, text};
use crate::source::Located;
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable};

const REPLICAS: Columns = columns! {
    TABLE_SCHEMA TABLE_NAME: Text(64), TABLE_ID REPLICA_COUNT: Int, LOCATION_LABELS: Text(2048), AVAILABLE: Int,
    PROGRESS: Double,
};

const FILES: Columns = columns! {
    TIDB_DATABASE TIDB_TABLE TIDB_PARTITION: Text(64), TABLE_ID: Int,
    STORE_ID STABLE_COUNT TOTAL_STABLE_ROWS TOTAL_STABLE_SIZE_ON_DISK TOTAL_DELTA_ROWS: UInt, PROGRESS: Double,
    LAST_ERROR: Long,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![
        VirtualTable::new(INFORMATION_SCHEMA, "TIFLASH_REPLICA", REPLICAS, Rows::fetched(replicas)),
        VirtualTable::new(INFORMATION_SCHEMA, "TIFLASH_TABLES", FILES, Rows::fetched(files))
            .requiring(Privilege::Process),
    ]
}

/// Returns the visible tables with a replica that the filter admits in the columns `names`, and their files.
pub(crate) async fn load<'s>(
    source: &'s Source,
    names: [&str; 2],
) -> Result<(Vec<(Located<'s>, &'s ColumnarReplica)>, ColumnarStatus), SqlError> {
    let with_replica = |table: Located<'s>| Some((table, &**source.schema.columnar_replica(table.1.id)?));
    let tables: Vec<_> = source.tables(names).into_iter().filter_map(with_replica).collect();
    if tables.is_empty() {
        return Ok((tables, ColumnarStatus::default()));
    }
    let status = ColumnarStatus::load(&source.node.services).await?;
    status.failures().iter().for_each(|error| source.warn(error.message.clone()));
    Ok((tables, status))
}

async fn replicas(source: Source) -> Result<Vec<Row>, SqlError> {
    let (tables, status) = load(&source, ["TABLE_SCHEMA", "TABLE_NAME"]).await?;
    let (mut rows, mut is_complete) = (Vec::new(), true);
    for ((database, table), replica) in tables {
        let progress = status.progress(&source.node.services, table, replica).await?;
        is_complete &= progress >= 1.0;
        rows.push(vec![
            text(database.name.as_str()),
            text(table.name.as_str()),
            Datum::Int(table.id.0),
            Datum::Int(replica.count as i64),
            text(replica.location_labels.join(",")),
            Datum::Int(replica.available.into()),
            Datum::Double((progress * 100.0).floor() / 100.0),
        ]);
    }
    if !is_complete {
        for error in ColumnarStatus::full_stores(&source.node.services).await? {
            source.warn(error.message);
        }
    }
    Ok(rows)
}

async fn files(source: Source) -> Result<Vec<Row>, SqlError> {
    let (tables, status) = load(&source, ["TIDB_DATABASE", "TIDB_TABLE"]).await?;
    let mut rows = Vec::new();
    for ((database, table), _) in tables {
        let mut partitions = table.partition.iter().flat_map(|info| &info.definitions);
        for physical in table.physical_tables() {
            let partition = partitions.next().map(|definition| definition.name.as_str());
            for (store, files) in status.files(physical) {
                let mut row = vec![text(database.name.as_str()), text(table.name.as_str())];
                row.extend([optional(partition), Datum::Int(physical.0)]);
                row.extend([store, files.files, files.rows, files.bytes, files.delta_rows].map(Datum::UInt));
                row.push(Datum::Double(files.progress));
                row.push(optional(Some(&*files.last_error).filter(|error| !error.is_empty())));
                rows.push(row);
            }
        }
    }
    Ok(rows)
}
