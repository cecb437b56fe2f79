//! Gives restored tables new IDs, and moves their keys there.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::physical_key::{decode_index_key, table_of, table_prefix, table_range};
use tidewater_codec::{IndexId, Key, PhysicalTableId, TableId, index_value};
use tidewater_ddl::Ddl;
use tidewater_ddl::internal::{drop_unused_keys, omit_hidden_keys};
use tidewater_txn::internal::branch::is_record;

use crate::error::{Result, invalid};
use crate::plan::Write;
use crate::ranges::Ranges;

/// The destination of each physical table in the backup.
#[derive(Default)]
pub(super) struct Rewriter(BTreeMap<PhysicalTableId, Destination>);

struct Destination {
    id: PhysicalTableId,
    /// False for the place of global indexes.
    has_rows: bool,
    /// The indexes that are stored here, and whether they are global.
    indexes: BTreeMap<IndexId, bool>,
}

impl Rewriter {
    /// Returns the table as its readers saw it, with new IDs.
    pub(super) async fn adopt(&mut self, ddl: &Ddl, old: &TableInfo) -> Result<TableInfo> {
        let mut table = without_unfinished_changes(old)?;
        let first = ddl.take_ids(1 + table.partitions().len() + table.triggers.len()).await?;
        let mut ids = first + 1..;
        table.id = if old.id.is_temporary() { TableId(first).temporary() } else { TableId(first) };
        (table.stored_as, table.global_indexes_as) = (None, None);
        for (partition, id) in table.partition.iter_mut().flat_map(|info| &mut info.definitions).zip(&mut ids)
        {
            (partition.id, partition.is_closed) = (PhysicalTableId(id), false);
        }
        for (trigger, id) in table.triggers.iter_mut().zip(ids) {
            Arc::make_mut(trigger).id = id;
        }
        let indexes = |global: bool| {
            table.indices.iter().filter(|it| it.global == global).map(|it| (it.id, global)).collect()
        };
        for (from, id) in old.physical_tables().zip(table.physical_tables()) {
            self.0.insert(from, Destination { id, has_rows: true, indexes: indexes(false) });
        }
        if table.has_global_index() {
            let destination =
                Destination { id: table.global_place(), has_rows: false, indexes: indexes(true) };
            self.0.insert(old.global_place(), destination);
        }
        Ok(table)
    }

    pub(super) fn sources(&self) -> Ranges {
        self.0.keys().copied().map(table_range).collect()
    }

    /// Returns `None` for a key that is not part of a restored table or index.
    pub(super) fn rewrite(&self, (key, mut value): Write) -> Result<Option<Write>> {
        let key = key.as_bytes();
        let Some(destination) = table_of(key).and_then(|id| self.0.get(&id)) else { return Ok(None) };
        let is_global = match decode_index_key(key) {
            Ok((_, index, _)) => destination.indexes.get(&index).copied(),
            Err(_) => (destination.has_rows && !is_record(key)).then_some(false),
        };
        let Some(is_global) = is_global else { return Ok(None) };
        if let Some(stored) = value.take_if(|_| is_global) {
            value = self.global_entry(&stored)?.map(Into::into);
        }
        let mut new_key = table_prefix(destination.id).into_bytes();
        new_key.extend_from_slice(&key[new_key.len()..]);
        Ok(Some((Key::new(new_key), value)))
    }

    /// The entry of a global index names its partition. Returns `None` if that has been dropped.
    fn global_entry(&self, stored: &[u8]) -> Result<Option<Vec<u8>>> {
        let (mut entry, mut encoded) = (index_value::decode(stored)?, Vec::new());
        let Some(partition) = entry.partition.and_then(|id| self.0.get(&PhysicalTableId(id.0))) else {
            return Ok(None);
        };
        entry.partition = Some(TableId(partition.id.0));
        index_value::encode(&entry, index_value::layout_of(stored), &mut encoded);
        Ok(Some(encoded))
    }
}

/// The job that was altering the table is not restored with it.
fn without_unfinished_changes(old: &TableInfo) -> Result<TableInfo> {
    let mut table = TableInfo { writes_wait: false, partition_change: None, change_log: None, ..old.clone() };
    table.columns.retain(|column| column.state.is_public());
    table.indices.retain(|index| index.state.is_public());
    table.checks.retain(|check| check.state.is_public());
    omit_hidden_keys(&mut table);
    if table.indices.iter().flat_map(|index| &index.columns).any(|part| part.offset >= table.columns.len()) {
        return Err(invalid(format!(
            "table '{}' was being altered at that time; choose another time",
            table.name
        )));
    }
    drop_unused_keys(&mut table);
    Ok(table)
}
