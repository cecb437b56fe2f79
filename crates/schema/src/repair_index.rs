//! ADMIN RECOVER INDEX and ADMIN CLEANUP INDEX, while clients write.
//!
//! Each batch is an optimistic transaction. A client that changes what an entry should be writes that entry, so the
//! batch conflicts with it and looks again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidewater_table::internal::is_same_entry_value;

use bytes::Bytes;
use tidewater_catalog::IndexInfo;
use tidewater_codec::{Key, RowPlace, TableId, physical_key};
use tidewater_ddl::table_layout;
use tidewater_parser::ast::ObjectName;
use tidewater_statement::error::{from_ddl, from_expr, from_table};
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_table::{IndexEntry, TableLayout};
use tidewater_txn::internal::KeyPages;
use tidewater_txn::{Transaction, TxnError, TxnKind, TxnOptions};
use tidewater_types::{Datum, ErrorCode, Failure, FieldType, SqlError, TimeZone};

use crate::maintain::inconsistent;

const BATCH_KEYS: u32 = 1024;
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub(crate) enum Repair {
    AddMissing,
    RemoveStray,
}

struct Batch<'a> {
    txn: Transaction,
    layout: &'a TableLayout,
    index: &'a IndexInfo,
}

pub(crate) async fn repair_index(
    cx: &StatementContext,
    table: &ObjectName,
    index: &str,
    repair: Repair,
) -> Result<ResultTable, SqlError> {
    let (_, table) = cx.known_table(&cx.services.schema(), table)?;
    let layout = table_layout(&table, &TimeZone::utc());
    let Some(index) = table.public_indices().find(|own| own.name.matches(index) && layout.has_entries(own))
    else {
        return Err(SqlError::with(ErrorCode::KeyDoesNotExist, &[&index, &table.name]));
    };
    let ranges = table.physical_tables().map(|place| match repair {
        Repair::AddMissing => physical_key::row_range(place),
        Repair::RemoveStray => physical_key::index_range(table.place_of_entries(index, place), index.id),
    });
    let ranges: BTreeSet<_> = ranges.map(|range| (range.start, range.end)).collect();
    let (mut repaired, mut scanned) = (0, 0);
    for (mut start, end) in ranges {
        loop {
            cx.eval.check_killed().map_err(|error| from_expr(&error))?;
            let options = TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() };
            let mut txn = cx.services.client.begin(options).await.map_err(told)?;
            // Writers of rows do not check index entries: they must find themselves above this.
            txn.commit_in_two_phases();
            let mut scan = txn.snapshot().scan(start.clone()..end.clone()).expecting(BATCH_KEYS);
            let pairs = scan.next_page().await.map_err(told)?.unwrap_or_default();
            let Some((last, _)) = pairs.last() else { break };
            let mut batch = Batch { txn, layout: &layout, index };
            let count = match repair {
                Repair::AddMissing => batch.add_missing(&pairs).await?,
                Repair::RemoveStray => batch.remove_stray(&pairs).await?,
            };
            if cx.services.schema().table_by_id(table.id).is_none_or(|now| now.update_ts != table.update_ts) {
                return Err(SqlError::new(
                    ErrorCode::InfoSchemaChanged,
                    "The table has changed during the repair: run it again",
                ));
            }
            match batch.txn.commit().await {
                Ok(_) => {
                    (repaired, scanned, start) = (repaired + count, scanned + pairs.len() as i64, last.next())
                }
                Err(TxnError::WriteConflict { .. }) => {}
                Err(error) => return Err(told(error)),
            }
        }
    }
    expire_cached_reads(cx, table.id).await?;
    let counts = match repair {
        Repair::AddMissing => vec![("ADDED_COUNT", repaired), ("SCAN_COUNT", scanned)],
        Repair::RemoveStray => vec![("REMOVED_COUNT", repaired)],
    };
    let (columns, row): (Vec<_>, _) =
        counts.into_iter().map(|(name, count)| ((name, FieldType::int()), Datum::Int(count))).unzip();
    Ok(ResultTable::new(&columns, vec![row]))
}

/// Waits until no node answers from what it has cached of a table before now.
async fn expire_cached_reads(cx: &StatementContext, table: TableId) -> Result<(), SqlError> {
    if cx.services.schema().table_by_id(table).is_none_or(|table| table.caching.is_off()) {
        return Ok(());
    }
    let lease = cx.services.ddl.lease_for_writes(table).await.map_err(from_ddl)?;
    while cx.services.current_ts().await?.into_inner() <= lease.reads_until {
        cx.eval.check_killed().map_err(|error| from_expr(&error))?;
        tokio::time::sleep(LEASE_POLL_INTERVAL).await;
    }
    Ok(())
}

impl Batch<'_> {
    /// Of two rows with one unique key, the second stays without an entry.
    async fn add_missing(&mut self, rows: &[(Key, Bytes)]) -> Result<i64, SqlError> {
        let mut entries = Vec::new();
        for (key, row) in rows {
            entries.extend(self.entries(key, row)?);
        }
        let keys: Vec<&Key> = entries.iter().map(|entry| &entry.key).collect();
        let (mut present, mut added) = (self.txn.batch_get(keys).await.map_err(told)?, 0);
        for entry in entries {
            if present.insert(entry.key.clone(), Bytes::new()).is_none() {
                self.txn.put(entry.key, entry.value).map_err(told)?;
                added += 1;
            }
        }
        Ok(added)
    }

    async fn remove_stray(&mut self, entries: &[(Key, Bytes)]) -> Result<i64, SqlError> {
        let row_key = |(key, value): &(Key, Bytes)| {
            Some(self.layout.key_at(&self.layout.row_of_entry(self.index, key, value).ok()?))
        };
        let keys: Vec<Key> = entries.iter().filter_map(row_key).collect();
        let keys = Vec::from_iter(BTreeSet::from_iter(&keys));
        let mut stray = BTreeMap::from_iter(entries.iter().map(|(key, value)| (key, value)));
        let (mut rest, mut pages) = (&keys[..], KeyPages::default());
        while !rest.is_empty() {
            let rows = pages.next(self.txn.snapshot(), rest).await.map_err(told)?;
            for (key, row) in rest.iter().zip(&rows).filter_map(|(key, row)| Some((key, row.as_ref()?))) {
                for entry in self.entries(key, row)? {
                    let is_same = |stored: &&Bytes| {
                        is_same_entry_value(&self.layout.info, self.index, stored, &entry.value)
                    };
                    if stray.get(&entry.key).is_some_and(is_same) {
                        stray.remove(&entry.key);
                    }
                }
            }
            rest = &rest[rows.len()..];
        }
        stray
            .into_iter()
            .try_fold(0, |removed, (key, _)| self.txn.delete(key.clone()).map(|()| removed + 1))
            .map_err(told)
    }

    fn entries(&self, key: &Key, row: &[u8]) -> Result<Vec<IndexEntry>, SqlError> {
        let (table, handle) = physical_key::decode_row_key(key.as_bytes())
            .map_err(|error| inconsistent(&self.layout.info, &error.to_string()))?;
        let row = self.layout.decode_row(&handle, row).map_err(from_table)?;
        let entries = self.layout.entries_at(
            self.index,
            &self.layout.complete_stored(&row).0,
            &RowPlace { table, handle },
        );
        Ok(entries.map_err(from_table)?.into_vec())
    }
}

fn told(error: impl Failure) -> SqlError {
    error.to_sql_error()
}
