//! ADMIN CHECKSUM TABLE: the stores hash the keys and values of rows and indexes, as TiKV does.

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tidewater_accounts::Rights;
use tidewater_catalog::TableInfo;
use tidewater_codec::{StartTs, physical_key};
use tidewater_parser::ast::ObjectName;
use tidewater_proto::tipb::{ChecksumRequest, ChecksumResponse};
use tidewater_statement::error::{from_ddl, from_exec, from_txn, wrong_object};
use tidewater_statement::{ResultTable, StatementContext, text, text_type};
use tidewater_txn::{CacheUse, CoprocessorRequest, RegionTask, ScanOrder, Snapshot, TxnClient, TxnError};
use tidewater_types::{Datum, FieldType, SqlError};

const CHECKSUM_REQUEST: i64 = 105;
const CONCURRENT_REGIONS: usize = 4;

/// Returns the snapshot that `tidb_snapshot` names, or else the present.
pub(crate) async fn snapshot(cx: &StatementContext) -> Result<Snapshot, SqlError> {
    match &cx.past {
        Some((snapshot, _)) => Ok(snapshot.clone()),
        None => Ok(cx.services.client.snapshot(StartTs(cx.services.current_ts().await?))),
    }
}

/// Returns the checksums of tables in one snapshot.
pub fn checksum_tables<'a>(
    cx: &'a StatementContext,
    names: &'a [ObjectName],
) -> BoxFuture<'a, Result<ResultTable, SqlError>> {
    Box::pin(async move {
        cx.require_admin("SUPER or BACKUP_ADMIN")?;
        let (client, snapshot) = (&cx.services.client, snapshot(cx).await?);
        let schema = cx.services.ddl.schema_at(snapshot.ts()).await.map_err(from_ddl)?;
        let mut rows = Vec::new();
        for name in names {
            let (database, table) = cx.known_table(&schema, name)?;
            cx.privileges.check_table(&database, table.name.lower(), Rights::SELECT, "SELECT")?;
            if !table.is_base_table() || table.id.is_temporary() {
                return Err(wrong_object(format!("'{database}.{}' is not BASE TABLE", table.name)));
            }
            let sum = cx.interrupt.interruptible(of_table(client, &snapshot, &table)).await;
            let sum = sum.map_err(from_exec)?.map_err(|error| from_txn(&error))?;
            let mut row = vec![text(database), text(table.name.as_str())];
            row.extend([sum.checksum, sum.total_kvs, sum.total_bytes].map(Datum::UInt));
            rows.push(row);
        }
        let mut columns = vec![("Db_name", text_type()), ("Table_name", text_type())];
        columns
            .extend(["Checksum_crc64_xor", "Total_kvs", "Total_bytes"].map(|name| (name, FieldType::uint())));
        Ok(ResultTable::new(&columns, rows))
    })
}

async fn of_table(
    client: &TxnClient,
    snapshot: &Snapshot,
    table: &TableInfo,
) -> Result<ChecksumResponse, TxnError> {
    // The table's whole range would include dropped indexes until garbage collection.
    let mut ranges: Vec<_> = table.physical_tables().map(physical_key::row_range).collect();
    for index in table.public_indices() {
        let places =
            if index.global { vec![table.global_place()] } else { table.physical_tables().collect() };
        ranges.extend(places.into_iter().map(|place| physical_key::index_range(place, index.id)));
    }
    ranges.sort_by(|one, other| one.start.cmp(&other.start));
    let tasks = client.split_ranges(&ranges).await?;
    let requests: Vec<_> = tasks.into_iter().map(|task| of_region(client, snapshot, task)).collect();
    let sums: Vec<_> = stream::iter(requests).buffer_unordered(CONCURRENT_REGIONS).try_collect().await?;
    Ok(sums.into_iter().fold(ChecksumResponse::default(), combine))
}

async fn of_region(
    client: &TxnClient,
    snapshot: &Snapshot,
    task: RegionTask,
) -> Result<ChecksumResponse, TxnError> {
    let request = CoprocessorRequest {
        kind: CHECKSUM_REQUEST,
        data: ChecksumRequest::default().encode_to_vec().into(),
        paging_rows: 0,
        order: ScanOrder::Ascending,
        pieces_max: 1,
        cache: CacheUse::Never,
        schema_version: 0,
    };
    let (mut tasks, mut sum) = (vec![task], ChecksumResponse::default());
    while let Some(task) = tasks.pop() {
        let page = Box::pin(client.send_coprocessor(snapshot, task, &request)).await?;
        let part = ChecksumResponse::decode(page.response.data);
        sum = combine(sum, part.map_err(|error| TxnError::Protocol { reason: error.to_string() })?);
        tasks.extend(page.rest);
    }
    Ok(sum)
}

fn combine(one: ChecksumResponse, other: ChecksumResponse) -> ChecksumResponse {
    ChecksumResponse {
        checksum: one.checksum ^ other.checksum,
        total_kvs: one.total_kvs + other.total_kvs,
        total_bytes: one.total_bytes + other.total_bytes,
    }
}
