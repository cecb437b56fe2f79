//! The tasks of running and recent MPP queries, as the SQL node that dispatched them knows them.

use tidewater_types::{Datum, SqlError};

use crate::cells::{optional, text};
use crate::table::columns;
use crate::transactions::micros_of;
use crate::{Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable, peers};

const MPP_TASKS: Columns = columns! {
    QUERY_ID: UInt, START_TIME: DateTime6, SESSION_ID: UInt, USER: Text(288), DIGEST: Text(64), DIGEST_TEXT: Long,
    FRAGMENT EXCHANGE_TYPE: Text(32), STORE_ID: UInt, STATE: Text(16), ROWS_SENT BYTES_SENT: UInt,
    ELAPSED_SECONDS CPU_SECONDS: Double, MAX_MEMORY_BYTES SPILLED_BYTES: UInt, ERROR: Long,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = VirtualTable::new(INFORMATION_SCHEMA, "MPP_TASKS", MPP_TASKS, Rows::fetched(rows));
    vec![table.requiring(Privilege::Process).with_cluster_form()]
}

async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    let tasks = source.node.services.mpp.tasks();
    let digests = peers::digests(&source, tasks.iter().map(|task| task.fingerprint).collect()).await?;
    let rows = tasks.into_iter().map(|task| {
        let [digest, digest_text] =
            digests.get(&task.fingerprint).map(|digest| digest.each_ref().map(text)).unwrap_or_default();
        vec![
            Datum::UInt(task.query_id),
            source.precise_time(micros_of(task.query_id)),
            Datum::UInt(task.connection_id),
            text(task.user),
            digest,
            digest_text,
            text(format!("ExchangeSender_{}", task.sender_id)),
            text(task.exchange_type),
            Datum::UInt(task.store_id),
            text(task.state),
            Datum::UInt(task.rows),
            Datum::UInt(task.sent_bytes),
            Datum::Double(task.elapsed.as_secs_f64()),
            Datum::Double(task.cpu_time.as_secs_f64()),
            Datum::UInt(task.memory_bytes_max),
            Datum::UInt(task.spilled_bytes),
            optional(task.error),
        ]
    });
    Ok(rows.collect())
}
