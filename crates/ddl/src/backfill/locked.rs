//! Copies a table that a transaction has locked into its next form.
//!
//! No other session writes to the table, so one pass is enough. The copy includes the transaction's uncommitted rows,
//! and commits in batches to storage that only a staged record names.

use std::sync::Arc;

use tidewater_catalog::{Job, JobError, JobKind, TableInfo};
use tidewater_codec::{Handle, RowPlace, StartTs, TableId, physical_key};
use tidewater_table::{TableLayout, mutation};
use tidewater_txn::{Isolation, Transaction, TxnKind, TxnOptions};
use tidewater_types::Datum;

use super::copier::Copier;
use super::numbering::{Numbering, numbering_base};
use super::{BATCH_ROWS, WARNINGS_MAX, batch_bytes, layout, place_of};
use crate::error::{DdlError, outdated};
use crate::meta::Meta;
use crate::staged_tables::StagedTable;
use crate::worker::Ddl;

/// Does the long work of a rebuild whose steps run on `meta`. The copy is staged under the ID of the job.
pub(crate) async fn copy_locked(
    ddl: &Arc<Ddl>,
    meta: &mut Meta<'_>,
    job: &mut Job,
    old: &Arc<TableInfo>,
    rows: &Transaction,
) -> Result<StagedTable, DdlError> {
    let log = meta.table(job.schema_id, job.table_id).await?.and_then(|table| table.change_log);
    let (JobKind::RebuildTable { table: planned, rules, .. }, Some(log)) = (job.kind.clone(), log) else {
        return Err(outdated());
    };
    let mut new = TableInfo::clone(&planned);
    crate::steps::renumber_retyped(old, &mut new);
    let record = TableInfo { id: TableId(job.id), auto_inc_id: 0, ..new.clone() };
    assert!(
        record.all_physical_tables().is_disjoint(&old.all_physical_tables()),
        "the copy has its own storage"
    );
    let staged = StagedTable::create(ddl, job.schema_id, &record).await?;

    let (source, mut target, base) = (layout(old)?, layout(&Arc::new(new))?, numbering_base(&job.kind));
    let snapshot = rows.snapshot_at(StartTs(ddl.client.current_timestamp().await?), Isolation::Snapshot);
    for physical in Vec::from_iter(old.physical_tables()) {
        let mut scan = rows.scan_over(&snapshot, physical_key::row_range(physical));
        let mut has_more = true;
        while has_more {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while batch.len() < BATCH_ROWS && bytes < batch_bytes() {
                let Some((key, value)) = scan.next().await? else {
                    has_more = false;
                    break;
                };
                bytes += value.len();
                batch.push(source.decode_row(&place_of(&key)?.handle, &value)?);
            }
            if batch.is_empty() {
                break;
            }
            if let Some(numbering) = Numbering::new(old, &planned, &rules, base) {
                numbering.assign(meta.txn_mut(), log, &mut batch).await?;
            }
            let mut copier = Copier::new(old, &planned, &rules)?;
            for (number, row) in (job.row_count + 1..).zip(&mut batch) {
                *row = copier.copy(&source, row, number.saturating_add(base))?;
            }
            let warnings = copier.into_warnings().into_iter();
            job.warnings.extend(warnings.map(|one| JobError { code: one.code, message: one.message }));
            job.warnings.truncate(WARNINGS_MAX);
            write_batch(ddl, &mut target, &batch, job.row_count).await?;
            job.row_count += batch.len() as u64;
            crate::job_metrics::count_backfilled(batch.len() as u64);
        }
    }
    Ok(staged)
}

async fn write_batch(
    ddl: &Ddl,
    layout: &mut TableLayout,
    rows: &[Vec<Datum>],
    rows_before: u64,
) -> Result<(), DdlError> {
    let mut txn = ddl.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
    let (mut places, mut keys) = (Vec::with_capacity(rows.len()), Vec::new());
    for (number, row) in (rows_before + 1..).zip(rows) {
        let place = layout.place_for(row)?;
        let unique = mutation::unique_keys(layout, row, &place)?.into_iter();
        keys.extend(unique.map(|(key, index)| (key, index, row)));
        places.push(RowPlace {
            table: place.table,
            handle: place.handle.unwrap_or(Handle::Int(number as i64)),
        });
    }
    let taken = txn.batch_get(keys.iter().map(|(key, ..)| key).collect::<Vec<_>>()).await?;
    if let Some((_, index, row)) = keys.iter().find(|(key, ..)| taken.contains_key(key)) {
        return Err(layout.duplicate(*index, row).into());
    }
    for (row, place) in rows.iter().zip(&places) {
        mutation::insert(&mut txn, layout, row, place, mutation::Uniqueness::Checked)?;
    }
    txn.commit().await?;
    Ok(())
}
