//! Control requests to the columnar replicas of stores.

use prost::Message;
use tidewater_catalog::TableInfo;
use tidewater_columnar::replica::{Request, Response, TableSpec, VectorIndexSpec};
use tidewater_executor::ExecContext;
use tidewater_plan::ScanColumn;
use tidewater_proto::{StoreRequest, StoreResponse, coprocessor, tipb};
use tidewater_txn::TxnClient;
use tidewater_types::TimeZone;

use crate::dag::{primary_column_ids, scan_column};
use crate::error::ReadError;

/// Describes the column files of a table, or of each of its partitions, in the terms that its scans use.
pub fn columnar_specs(table: &TableInfo) -> Result<Vec<TableSpec>, ReadError> {
    let mut ctx = ExecContext::default();
    ctx.eval.time_zone = TimeZone::utc();
    let stored = table.public_columns().filter(|column| !column.is_virtual_generated());
    let columns = stored.map(|column| scan_column(&ctx, table, &ScanColumn::Column(column.offset)));
    let scan = tipb::TableScan {
        columns: columns.collect::<Result<_, _>>()?,
        primary_column_ids: primary_column_ids(table),
        ..tipb::TableScan::default()
    };
    let indexes = table.vector_indexes().filter_map(|(_, column, metric)| {
        let dimensions = column.field_type.vector_dimensions()? as u32;
        Some(VectorIndexSpec { column_id: column.id.0, distance: metric.function().to_owned(), dimensions })
    });
    let indexes: Vec<_> = indexes.collect();
    let specs = table.physical_tables().map(|physical| TableSpec {
        scan: tipb::TableScan { table_id: physical.0, ..scan.clone() },
        vector_indexes: indexes.clone(),
    });
    Ok(specs.collect())
}

/// Sends a control request to one store, without retrying.
pub async fn control_columnar(
    client: &TxnClient,
    store: u64,
    request: &Request,
) -> Result<Response, ReadError> {
    let failed = |error: &dyn ToString| ReadError::Answer { reason: error.to_string() };
    let request = coprocessor::Request {
        tp: Request::TYPE,
        data: request.encode_to_vec().into(),
        ..Default::default()
    };
    let response =
        client.connect_store(store).await?.call(StoreRequest::Coprocessor(request)).await.map_err(
            |error| {
                // The store may come back at another address.
                client.avoid_store(store);
                failed(&error)
            },
        )?;
    let response = match response {
        StoreResponse::Coprocessor(response) if response.region_error.is_none() => response,
        _ => return Err(failed(&"columnar replicas are not supported")),
    };
    if !response.other_error.is_empty() {
        return Err(failed(&response.other_error));
    }
    Response::decode(response.data).map_err(|error| failed(&error))
}
