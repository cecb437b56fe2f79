//! PointGet and BatchPointGet: rows by handle or unique key, without a coprocessor.
//!
//! HOT: a point select is one round trip (two through a unique index) and one decoded row. Through an index the
//! snapshot must have a timestamp: two reads at [`Snapshot::LATEST`](tidewater_txn::Snapshot::LATEST) need not see one
//! state.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_catalog::{HandleKind, IndexInfo, TableInfo};
use tidewater_chunk::Chunk;
use tidewater_codec::{Handle, IndexId, Key, PhysicalTableId, RowPlace, datum, index_value, physical_key};
use tidewater_executor::{ExecError, Operator};
use tidewater_expr::Expr;
use tidewater_meter::{ReadKind, TableRead, record_read};
use tidewater_plan::{BatchPointGet, LockWait, PointAccess, PointGet, ScanColumn, TableSource, key_offsets};
use tidewater_types::{Datum, FieldType};

use crate::context::ReadContext;
use crate::error::ReadError;
use crate::key_ranges::stored;
use crate::rows::decode_rows;

/// Rows by their keys.
pub struct PointReader {
    ctx: ReadContext,
    table: Arc<TableInfo>,
    /// Computed when the reader is built, which is cheaper than copying the plan. Taken by the first read.
    targets: Option<Result<Targets, ExecError>>,
    columns: Arc<[ScanColumn]>,
    schema: Vec<FieldType>,
    lock: Option<LockWait>,
    output: Vec<Chunk>,
}

enum Targets {
    Rows(Vec<RowPlace>),
    /// Entries of a unique index.
    Entries(IndexId, Vec<Key>),
}

/// Turns the key expressions of a plan into [`Targets`].
struct Locator<'p> {
    ctx: &'p ReadContext,
    table: &'p TableSource,
    access: &'p PointAccess,
    sort: Option<Sorting>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sorting {
    Ascending,
    Descending,
}

impl PointReader {
    /// One row at most.
    pub fn get(ctx: &ReadContext, plan: &PointGet) -> PointReader {
        let locator = Locator { ctx, table: &plan.table, access: &plan.access, sort: None };
        PointReader {
            ctx: ctx.clone(),
            table: Arc::clone(&plan.table.info),
            targets: Some(locator.targets(std::slice::from_ref(&plan.key))),
            columns: Arc::clone(&plan.columns),
            schema: plan.base.field_types(),
            lock: plan.lock.or(ctx.lock_points),
            output: Vec::new(),
        }
    }

    /// A row per key at most.
    pub fn batch(ctx: &ReadContext, plan: &BatchPointGet) -> PointReader {
        let has_parameters = plan.keys.iter().flatten().any(|value| !matches!(value, Expr::Literal { .. }));
        let sorting = if plan.desc { Sorting::Descending } else { Sorting::Ascending };
        // The planner sorts literals. A list of parameters must give its rows in the same order.
        let sort = (plan.keep_order || has_parameters).then_some(sorting);
        let locator = Locator { ctx, table: &plan.table, access: &plan.access, sort };
        PointReader {
            ctx: ctx.clone(),
            table: Arc::clone(&plan.table.info),
            targets: Some(locator.targets(&plan.keys)),
            columns: Arc::clone(&plan.columns),
            schema: plan.base.field_types(),
            lock: plan.lock.or(ctx.lock_points),
            output: Vec::new(),
        }
    }

    async fn read(&self, targets: Targets) -> Result<Vec<Chunk>, ExecError> {
        let (index, seeks, mut places) = match targets {
            Targets::Rows(places) => (None, places.len(), places),
            Targets::Entries(index, keys) => {
                (Some(index), keys.len(), self.places_by_index(index, keys).await?)
            }
        };
        let mut row_keys: Vec<Key> =
            places.iter().map(|place| physical_key::row_key(place.table, &place.handle)).collect();
        let skipped = self.lock(&row_keys).await?;
        if !skipped.is_empty() {
            let rows = places.into_iter().zip(row_keys);
            (places, row_keys) = rows.filter(|(_, key)| !skipped.contains(key)).unzip();
        }
        let values = self.values(&row_keys).await?;
        let mut rows = Vec::with_capacity(places.len());
        for (place, value) in places.into_iter().zip(values) {
            match (value, index) {
                (Some(value), _) => rows.push((place, value)),
                (None, Some(index)) => return Err(self.dangling(index).into()),
                (None, None) => {}
            }
        }
        record_read(TableRead::new(
            self.table.id.0,
            index.map(|index| index.0),
            ReadKind::Point,
            seeks as u64,
            rows.len() as u64,
        ));
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let chunk = decode_rows(&self.ctx.exec, &self.table, &self.columns, &rows)?;
        let max_rows = self.ctx.exec.max_chunk_rows.max(1);
        if chunk.num_rows() <= max_rows {
            return Ok(vec![chunk]);
        }
        let mut chunks: Vec<Chunk> = (0..chunk.num_rows())
            .step_by(max_rows)
            .map(|start| chunk.slice(start, max_rows.min(chunk.num_rows() - start)))
            .collect();
        // The operator pops.
        chunks.reverse();
        Ok(chunks)
    }

    async fn places_by_index(
        &self,
        index: IndexId,
        mut index_keys: Vec<Key>,
    ) -> Result<Vec<RowPlace>, ExecError> {
        let skipped = self.lock(&index_keys).await?;
        index_keys.retain(|key| !skipped.contains(key));
        let values = self.values(&index_keys).await?;
        let mut places = Vec::with_capacity(index_keys.len());
        for (key, value) in index_keys.iter().zip(&values) {
            if let Some(value) = value {
                let (table, ..) = physical_key::decode_index_key(key.as_bytes()).map_err(ReadError::from)?;
                let value = index_value::decode(value).map_err(ReadError::from)?;
                places.push(RowPlace {
                    table: value.row_table(table),
                    handle: value.handle.ok_or_else(|| self.dangling(index))?,
                });
            }
        }
        Ok(places)
    }

    /// Gives the keys that are to be left out.
    async fn lock(&self, keys: &[Key]) -> Result<Vec<Key>, ExecError> {
        match (self.lock, &self.ctx.locker) {
            (Some(wait), Some(locker)) if !keys.is_empty() => {
                Ok(locker.lock(keys.to_vec(), wait).await.map_err(ReadError::from)?)
            }
            _ => Ok(Vec::new()),
        }
    }

    /// The value of each key: the transaction's own writes first, then the snapshot.
    async fn values(&self, keys: &[Key]) -> Result<Vec<Option<Bytes>>, ExecError> {
        let (mut found, mut wanted) = (vec![None; keys.len()], Vec::new());
        for (key, value) in keys.iter().zip(&mut found) {
            let own = self.ctx.dirty.as_ref().and_then(|dirty| dirty.get(key.as_bytes()));
            match own.or_else(|| Some(self.ctx.cached.as_ref()?.of_key(key)?.get()?.data)) {
                Some(known) => *value = known,
                None => wanted.push((key, value)),
            }
        }
        let snapshot = crate::large_values::snapshot_for(&self.ctx, &self.table, &self.columns);
        match &mut wanted[..] {
            [] => {}
            [(key, value)] => **value = snapshot.get(key).await.map_err(ReadError::from)?,
            several => {
                let keys: Vec<&Key> = several.iter().map(|(key, _)| *key).collect();
                let stored = snapshot.get_each(&keys).await.map_err(ReadError::from)?;
                several.iter_mut().zip(stored).for_each(|((_, value), stored)| **value = stored);
            }
        }
        if let Some(cached) = &self.ctx.cached {
            let slots = wanted.into_iter().filter_map(|(key, value)| Some((cached.of_key(key)?, value)));
            slots.for_each(|(slot, value)| slot.put(value.as_ref(), &[]));
        }
        Ok(found)
    }

    fn dangling(&self, index: IndexId) -> ReadError {
        let index = self.table.index_by_id(index).map(|index| index.name.to_string()).unwrap_or_default();
        ReadError::DanglingEntry { table: self.table.name.to_string(), index }
    }
}

impl Locator<'_> {
    fn targets(&self, keys: &[Vec<Expr>]) -> Result<Targets, ExecError> {
        let keys = key_values(self.ctx, &self.table.info, self.access, keys)?;
        let places = match self.access {
            PointAccess::Handle => {
                let mut places = Vec::with_capacity(keys.len());
                for key in &keys {
                    places
                        .extend(int_handle(key).map(|handle| self.place(key, handle)).transpose()?.flatten());
                }
                self.order(&mut places, |place| (self.handle_order(&place.handle), place.table));
                places
            }
            PointAccess::CommonHandle(index) => {
                let mut places = Vec::with_capacity(keys.len());
                for key in &keys {
                    places.extend(self.place(key, Handle::Common(self.encode(index, key)?.into()))?);
                }
                self.order(&mut places, |place| (place.handle.clone(), place.table));
                places
            }
            PointAccess::Index(index) => return Ok(Targets::Entries(index.id, self.entries(index, &keys)?)),
        };
        Ok(Targets::Rows(places))
    }

    fn entries(&self, index: &IndexInfo, keys: &[Vec<Datum>]) -> Result<Vec<Key>, ExecError> {
        let mut index_keys = Vec::with_capacity(keys.len());
        for key in keys {
            let table =
                if index.global { Some(self.table.info.global_place()) } else { self.partition(key)? };
            let Some(table) = table else { continue };
            let mut bytes = physical_key::index_prefix(table, index.id).into_bytes();
            bytes.extend_from_slice(&self.encode(index, key)?);
            index_keys.push(Key::new(bytes));
        }
        self.order(&mut index_keys, Key::clone);
        Ok(index_keys)
    }

    /// Where the row with this key may be; `None`: in no partition that is read.
    fn place(&self, key: &[Datum], handle: Handle) -> Result<Option<RowPlace>, ExecError> {
        Ok(self.partition(key)?.map(|table| RowPlace { table, handle }))
    }

    fn partition(&self, key: &[Datum]) -> Result<Option<PhysicalTableId>, ExecError> {
        if self.table.partitions.is_none() {
            return Ok(Some(self.table.info.whole()));
        }
        let offsets = key_offsets(&self.table.info, self.access).into_iter();
        let known: Vec<(usize, Datum)> = offsets.zip(key.iter().cloned()).collect();
        self.table.physical_table_of(&known, &self.ctx.exec.eval).map_err(ExecError::leaf)
    }

    /// Drops repetitions, and sorts if that is asked for.
    fn order<T, K: Ord>(&self, items: &mut Vec<T>, key: impl Fn(&T) -> K) {
        if items.len() < 2 {
            return;
        }
        let mut seen = BTreeSet::new();
        items.retain(|item| seen.insert(key(item)));
        match self.sort {
            None => {}
            Some(Sorting::Ascending) => items.sort_by_cached_key(|item| key(item)),
            Some(Sorting::Descending) => items.sort_by_cached_key(|item| std::cmp::Reverse(key(item))),
        }
    }

    /// The bits of an unsigned handle order as unsigned.
    fn handle_order(&self, handle: &Handle) -> i128 {
        let is_unsigned = matches!(
            self.table.info.handle(),
            HandleKind::IntColumn(column) if column.field_type.is_unsigned()
        );
        match handle {
            Handle::Int(value) if is_unsigned => i128::from(*value as u64),
            Handle::Int(value) => i128::from(*value),
            Handle::Common(_) => 0,
        }
    }

    fn encode(&self, index: &IndexInfo, key: &[Datum]) -> Result<Vec<u8>, ReadError> {
        let mut bytes = Vec::with_capacity(9 * key.len());
        for (value, part) in key.iter().zip(&index.columns) {
            let field_type = &self.table.info.columns[part.offset].field_type;
            let value = stored(value, field_type, &self.ctx.exec.eval.time_zone);
            datum::encode_key_datum(&value, field_type, &mut bytes)?;
        }
        Ok(bytes)
    }
}

/// Evaluates keys, and leaves out those that no row can have.
fn key_values(
    ctx: &ReadContext,
    table: &TableInfo,
    access: &PointAccess,
    keys: &[Vec<Expr>],
) -> Result<Vec<Vec<Datum>>, ExecError> {
    let mut all = Vec::with_capacity(keys.len());
    for key in keys {
        let mut values = Vec::with_capacity(key.len());
        for (position, expr) in key.iter().enumerate() {
            let column = match access {
                PointAccess::Handle => table.handle_column(),
                PointAccess::CommonHandle(index) | PointAccess::Index(index) => {
                    Some(&table.columns[index.columns[position].offset])
                }
            };
            let is_unsigned = column.is_some_and(|column| column.field_type.is_unsigned());
            let changes_sign = column.is_none_or(|column| column.field_type.is_integer())
                && is_unsigned != expr.field_type_ref().is_unsigned();
            values.push(match expr.eval_datum(&ctx.exec.eval)? {
                Datum::Int(value) if changes_sign && is_unsigned => {
                    u64::try_from(value).map_or(Datum::Null, Datum::UInt)
                }
                Datum::UInt(value) if changes_sign && !is_unsigned => {
                    i64::try_from(value).map_or(Datum::Null, Datum::Int)
                }
                value => value,
            });
        }
        // NULL equals nothing.
        if !values.iter().any(Datum::is_null) {
            all.push(values);
        }
    }
    Ok(all)
}

fn int_handle(key: &[Datum]) -> Option<Handle> {
    match key.first()? {
        Datum::Int(value) => Some(Handle::Int(*value)),
        Datum::UInt(value) => Some(Handle::Int(*value as i64)),
        _ => None,
    }
}

#[async_trait]
impl Operator for PointReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.exec.kill.check()?;
        if let Some(targets) = self.targets.take() {
            self.output = self.read(targets?).await?;
        }
        Ok(self.output.pop())
    }

    async fn close(&mut self) {
        (self.targets, self.output) = (None, Vec::new());
    }
}
