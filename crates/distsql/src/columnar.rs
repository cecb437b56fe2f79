//! Control requests to the columnar replicas of stores.

use bytes::Bytes;
use prost::Message;
use tidewater_catalog::TableInfo;
use tidewater_columnar::replica::{Request, Response, TableSpec, VectorIndexSpec};
use tidewater_executor::ExecContext;
use tidewater_plan::ScanColumn;
use tidewater_proto::{StoreRequest, StoreResponse, coprocessor, tipb};
use tidewater_txn::{Region, TxnClient};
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

/// Returns the first keys of the blocks that a store's column files have in a region, in ascending order.
pub async fn columnar_block_starts(
    client: &TxnClient,
    store: u64,
    region: &Region,
) -> Result<Vec<Bytes>, ReadError> {
    let range = region.range();
    let [start, end] = [range.start.as_bytes(), range.end.as_bytes()].map(Bytes::copy_from_slice);
    let request = Request { blocks_in: Some(coprocessor::KeyRange { start, end }), ..Request::default() };
    let mut starts = control_columnar(client, store, &request).await?.block_starts;
    // Ranges cut at unordered keys would overlap, so do not rely on the store.
    starts.sort_unstable();
    Ok(starts.into_iter().map(Bytes::from).collect())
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
