//! `information_schema.tiflash_indexes`: how far each store has built each vector index.

use tidewater_types::{Datum, SqlError};

use crate::cells::{optional, text};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable};

const COLUMNS: Columns = columns! {
    TIDB_DATABASE TIDB_TABLE TIDB_PARTITION COLUMN_NAME INDEX_NAME INDEX_KIND: Text(64),
    TABLE_ID COLUMN_ID INDEX_ID: Int,
    STORE_ID ROWS_STABLE_INDEXED ROWS_STABLE_NOT_INDEXED ROWS_DELTA_INDEXED ROWS_DELTA_NOT_INDEXED: UInt,
    PROGRESS: Double, ERROR_MESSAGE: Long,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![
        VirtualTable::new(INFORMATION_SCHEMA, "TIFLASH_INDEXES", COLUMNS, Rows::fetched(rows))
            .requiring(Privilege::Process),
    ]
}

async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    let (tables, status) = crate::columnar::load(&source, ["TIDB_DATABASE", "TIDB_TABLE"]).await?;
    let mut rows = Vec::new();
    for ((database, table), _) in tables {
        for (index, column, metric) in table.vector_indexes() {
            let mut partitions = table.partition.iter().flat_map(|info| &info.definitions);
            for physical in table.physical_tables() {
                let partition = partitions.next().map(|definition| definition.name.as_str());
                for (store, files) in status.files(physical) {
                    let built = files.vector_indexes.iter().find(|built| {
                        built.index.column_id == column.id.0 && built.index.distance == metric.function()
                    });
                    let (indexed, progress) = built.map_or((0, 0.0), |built| (built.rows, files.progress));
                    let mut row =
                        vec![text(database.name.as_str()), text(table.name.as_str()), optional(partition)];
                    row.extend([column.name.as_str(), index.name.as_str(), "HNSW"].map(text));
                    row.extend([physical.0, column.id.0, index.id.0].map(Datum::Int));
                    // Changed rows are never indexed.
                    row.extend(
                        [store, indexed, files.rows.saturating_sub(indexed), 0, files.delta_rows]
                            .map(Datum::UInt),
                    );
                    row.extend([Datum::Double(progress), text(files.last_error.as_str())]);
                    rows.push(row);
                }
            }
        }
    }
    Ok(rows)
}
