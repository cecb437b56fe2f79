//! Adds the sorted keys to a table that is in use, as one transaction.
//!
//! The transaction holds the table and metadata locks of an INSERT. It locks the parent rows of foreign keys, and then
//! prewrites the keys piece by piece, so that it buffers none. The stores check them against existing rows; the merge
//! has found the duplicates within the files. Readers, replicas and the binary log see an ordinary commit.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::{Key, Pairs};
use tidewater_parser::ast::ObjectName;
use tidewater_session::extensions::ImportHost;
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_exec, from_txn};
use tidewater_txn::internal::prewrite_early;
use tidewater_txn::{Presumption, Snapshot, TxnError};
use tidewater_types::{ErrorCode, SqlError};

use crate::convert::{Converter, empty_insert};
use crate::history::Entry;
use crate::ingest::{key_name, merge_error};
use crate::pipeline::Origins;
use crate::references::Reference;
use crate::sorter::{Merge, Runs};
use crate::{Task, blocking, failure};

const PIECE_BYTES: usize = 2 << 20;
/// The first byte of the keys of tables.
const TABLE_PREFIX: &[u8] = b"t";

/// Fails unless the table's rows need only their ordinary keys. Returns the foreign keys to check.
pub(crate) fn prepare(
    cx: &StatementContext,
    schema: &InfoSchema,
    table: &TableInfo,
) -> Result<Vec<Reference>, SqlError> {
    if table.columns.iter().any(|column| !column.state.is_public())
        || table.indices.iter().any(|index| !index.state.is_public())
        || table.partition_change.is_some()
        || table.change_log.is_some()
        || table.writes_wait
    {
        return Err(failure(format!(
            "Cannot import: table '{}' is being altered; try again afterwards",
            table.name
        )));
    }
    Ok(if cx.vars.hot.foreign_key_checks { Reference::all(schema, table) } else { Vec::new() })
}

pub(crate) fn altered(table: &TableInfo) -> SqlError {
    failure(format!(
        "Cannot import: table '{}' was altered or replaced while the files were read",
        table.name
    ))
}

/// Commits the rows together with the job's final record.
pub(crate) async fn write(
    cx: &StatementContext,
    host: &mut dyn ImportHost,
    name: &ObjectName,
    converter: &Converter,
    (mut runs, origins): (Runs, &Origins),
    entry: &Entry,
) -> Result<(), SqlError> {
    let (table, insert) = (&converter.table.source.info, empty_insert(name)?);
    let mut borders = runs.borders.choose();
    borders.retain(|key| key.as_bytes().starts_with(TABLE_PREFIX));
    cx.services.client.split_regions(borders).await.map_err(|error| from_txn(&error))?;
    let written = async {
        let schema = host.begin_append(&insert).await?;
        let current = schema.table(&cx.database_name(name.schema.as_deref())?, &name.name);
        if current.is_none_or(|current| (current.id, current.update_ts) != (table.id, table.update_ts)) {
            return Err(altered(table));
        }
        host.append_transaction()?.touched.insert(table.id, Arc::clone(table));
        let (total, mut merges) = (runs.entries.max(1), runs.into_merges());
        let references = merges.split_off(1 + table.indices.len());
        let mut done = 0;
        for (reference, merge) in converter.references.iter().zip(references) {
            host.report_progress("import: checking foreign keys".to_owned());
            done += reference.check(host.append_transaction()?, &schema, converter, merge, origins).await?;
        }
        for (stream, merge) in merges.into_iter().enumerate() {
            let is_unique = stream.checked_sub(1).is_none_or(|index| table.indices[index].unique);
            let presumption = if is_unique { Presumption::NotExists } else { Presumption::None };
            let mut next = next_piece(merge, table, stream, origins);
            while let Some(Piece { pairs, sources, rest }) = next.await? {
                next = next_piece(rest, table, stream, origins);
                host.report_progress(format!("import: wrote {}%", 100 * done / total));
                cx.interrupt.check().map_err(from_exec)?;
                let prewrite = prewrite_early(&mut host.append_transaction()?.txn, &pairs, presumption);
                if let Err(error) = cx.interrupt.interruptible(prewrite).await.map_err(from_exec)? {
                    let existing = existing_key(cx, &error).await;
                    let position =
                        existing.and_then(|key| pairs.iter().position(|pair| pair.0 == key.as_bytes()));
                    return Err(position.map_or_else(
                        || from_txn(&error),
                        |position| duplicate(table, stream, &origins.describe(sources[position])),
                    ));
                }
                done += sources.len() as u64;
            }
        }
        host.report_progress("import: committing".to_owned());
        entry.finish_in(&mut host.append_transaction()?.txn).await
    };
    let written = written.await;
    host.end_append(written).await
}

struct Piece {
    pairs: Pairs,
    /// The origin of each pair.
    sources: Vec<u64>,
    rest: Merge,
}

/// Starts to merge the next piece, while the previous one is written.
fn next_piece(
    mut merge: Merge,
    table: &Arc<TableInfo>,
    stream: usize,
    origins: &Origins,
) -> Task<Option<Piece>> {
    let (table, origins) = (Arc::clone(table), origins.clone());
    blocking(move || {
        merge.origins = Some(Vec::new());
        let pairs =
            merge.next_pairs(PIECE_BYTES).map_err(|error| merge_error(&table, stream, &origins, error))?;
        let sources = merge.origins.take().unwrap_or_default();
        Ok((!sources.is_empty()).then_some(Piece { pairs, sources, rest: merge }))
    })
}

/// A key that another session has inserted since the transaction began is a write conflict to the store.
async fn existing_key<'e>(cx: &StatementContext, error: &'e TxnError) -> Option<&'e Key> {
    match error {
        TxnError::KeyExists { key } => Some(key),
        TxnError::WriteConflict { key, .. } => {
            cx.services.client.snapshot(Snapshot::LATEST).get(key).await.ok()?.map(|_| key)
        }
        _ => None,
    }
}

fn duplicate(table: &TableInfo, stream: usize, origin: &str) -> SqlError {
    let key = key_name(table, stream);
    SqlError::new(
        ErrorCode::DupEntry,
        format!("Duplicate entry for key '{key}' in {origin} and in the table"),
    )
}
