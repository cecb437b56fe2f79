//! Writes the merged keys to the stores.
//!
//! A standalone store turns each piece into a data file. Replicated regions take it through Raft without locks. If a
//! store declines both, as TiKV does, the piece is committed in ordinary transactions.

use std::collections::VecDeque;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::{Key, Pairs};
use tidewater_resource::internal::memory::budget;
use tidewater_session::extensions::ImportHost;
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_exec, from_txn};
use tidewater_txn::{TxnClient, TxnError, TxnKind, TxnOptions};
use tidewater_types::{ErrorCode, SqlError};
use tokio::runtime::Handle;

use crate::files::scratch_error;
use crate::pipeline::Origins;
use crate::sorter::{MergeError, Runs};
use crate::{Task, blocking, joined};

const FILE_BYTES_MAX: u64 = 24 << 20;
const REPLICATED_BYTES: u64 = 4 << 20;
const TRANSACTION_KEYS: usize = 4000;
const WRITES_MAX: usize = 2;

pub(crate) async fn write(
    cx: &StatementContext,
    host: &dyn ImportHost,
    table: &TableInfo,
    mut runs: Runs,
    origins: &Origins,
) -> Result<(), SqlError> {
    let client = &cx.services.client;
    client.split_regions(runs.borders.choose()).await.map_err(|error| from_txn(&error))?;
    let bytes = match client.ingests_runs() {
        true => budget().share(64, REPLICATED_BYTES, FILE_BYTES_MAX),
        false => REPLICATED_BYTES,
    } as usize;
    let (mut writes, total, mut done) = (VecDeque::<Task<()>>::new(), runs.entries.max(1), 0);
    let start_writes = async {
        for (stream, mut merge) in runs.into_merges().into_iter().enumerate() {
            loop {
                host.report_progress(format!("import: wrote {}%", 100 * (done + merge.entries) / total));
                let pairs;
                (pairs, merge) = blocking(move || Ok((merge.next_pairs(bytes), merge))).await?;
                let pairs = pairs.map_err(|error| merge_error(table, stream, origins, error))?;
                if pairs.size() == 0 {
                    break;
                }
                if writes.len() == WRITES_MAX
                    && let Some(write) = writes.pop_front()
                {
                    write.await?;
                }
                cx.interrupt.check().map_err(from_exec)?;
                let (client, compute) =
                    (Arc::clone(client), cx.services.compute.clone().unwrap_or_else(Handle::current));
                let write =
                    async move { write_pairs(&client, pairs).await.map_err(|error| from_txn(&error)) };
                writes.push_back(joined(compute.spawn(tidewater_meter::inherit(write))));
            }
            done += merge.entries;
        }
        Ok::<(), SqlError>(())
    };
    let mut result = start_writes.await;
    // No write may arrive after garbage collection has removed the rows of a failed import.
    for write in writes {
        result = result.and(write.await);
    }
    result
}

async fn write_pairs(client: &TxnClient, pairs: Pairs) -> Result<(), TxnError> {
    if client.backdate_runs(std::slice::from_ref(&pairs), client.reserve_moment().await?).await? {
        return Ok(());
    }
    let pairs = Vec::from_iter(pairs.iter());
    for part in pairs.chunks(TRANSACTION_KEYS) {
        let mut txn = client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
        for &(key, value) in part {
            txn.put(Key::new(key), value.to_vec())?;
        }
        txn.commit().await?;
    }
    Ok(())
}

pub(crate) fn merge_error(
    table: &TableInfo,
    stream: usize,
    origins: &Origins,
    error: MergeError,
) -> SqlError {
    let [first, second] = match error {
        MergeError::Duplicate(both) => both.map(|origin| origins.describe(origin)),
        MergeError::Io(error) => return scratch_error(error),
    };
    let key = key_name(table, stream);
    SqlError::new(ErrorCode::DupEntry, format!("Duplicate entry for key '{key}' in {first} and {second}"))
}

pub(crate) fn key_name(table: &TableInfo, stream: usize) -> String {
    let key = stream.checked_sub(1).map_or("PRIMARY", |index| table.indices[index].name.as_str());
    format!("{}.{key}", table.name)
}
