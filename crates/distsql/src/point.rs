//! PointGet and BatchPointGet: rows by handle or unique key, without a coprocessor.
//!
//! HOT: a point select is one round trip (two through a unique index) and one decoded row. Through an index the
//! snapshot must have a timestamp: two reads at [`Snapshot::LATEST`](tidewater_txn::Snapshot::LATEST) need not see one
//! state.
//!
//! A transaction writes the newest version of a row, so the entries in its buffer are no changes to those of an older
//! snapshot. A plain read through an index therefore looks for its key in the written rows, and takes from the snapshot
//! only a row that was not written. If both have the key, it returns the written one: plans rely on unique keys.

mod keys;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_catalog::TableInfo;
use tidewater_chunk::Chunk;
use tidewater_codec::{IndexId, Key, RowPlace, index_value, physical_key};
use tidewater_executor::{BoxedOperator, ExecError, Operator};
use tidewater_expr::{EvalContext, Expr};
use tidewater_meter::{ReadKind, TableRead, record_read};
use tidewater_plan::{BatchPointGet, LockWait, PhysicalPlan, PointGet, ScanColumn};
use tidewater_txn::internal::{KeyPages, lookup, page_bytes};
use tidewater_txn::{Snapshot, WriteBuffer};
use tidewater_types::FieldType;

use self::keys::{Locator, Sorting, Target, Targets};
use crate::context::{DirtyRows, ReadContext};
use crate::error::ReadError;
use crate::rows::decode_rows;

/// The result of [`read_point`].
#[non_exhaustive]
pub struct PointRow {
    /// The keys that were looked up, whether or not they exist.
    pub keys: Vec<Key>,
    /// The row as it is stored.
    pub row: Option<(RowPlace, Bytes)>,
}

impl PointRow {
    /// Decodes the columns that the plan returns.
    pub fn to_chunk(&self, plan: &PointGet, eval: &EvalContext) -> Result<Option<Chunk>, ExecError> {
        let decode =
            |row| decode_rows(&eval.time_zone, &plan.table.info, &plan.columns, std::slice::from_ref(row));
        Ok(self.row.as_ref().map(decode).transpose()?)
    }
}

/// Reads the row of a plan from a transaction's writes or else from the snapshot. Neither decodes nor locks it.
///
/// For a read through an index, the snapshot must not be older than the row versions that the writes replace.
pub async fn read_point(
    plan: &PointGet,
    eval: &EvalContext,
    written: Option<&WriteBuffer>,
    snapshot: &Snapshot,
) -> Result<PointRow, ExecError> {
    let table = &plan.table.info;
    let mut read = PointRow { keys: Vec::with_capacity(2), row: None };
    let mut next = Locator { eval, table: &plan.table, access: &plan.access }.locate(&plan.key)?;
    let mut index = None;
    while let Some(target) = next.take() {
        let (key, place) = match target {
            Target::Row(place) => (physical_key::row_key(place.table, &place.handle), Ok(place)),
            Target::Entry(id, key) => (key, Err(id)),
        };
        let own =
            written.map_or(Ok(None), |written| lookup(written, key.as_bytes())).map_err(ReadError::from)?;
        let value = match own {
            Some(write) => write.value,
            None => snapshot.get(&key).await.map_err(ReadError::from)?,
        };
        match (place, value, index) {
            (Err(id), value, _) => {
                index = Some(id);
                next =
                    value.map(|value| place_of_entry(table, id, &key, &value)).transpose()?.map(Target::Row);
            }
            (Ok(place), Some(value), _) => read.row = Some((place, value)),
            (Ok(_), None, Some(index)) => return Err(dangling(table, index).into()),
            (Ok(_), None, None) => {}
        }
        read.keys.push(key);
    }
    record(table, index, usize::from(!read.keys.is_empty()), usize::from(read.row.is_some()));
    Ok(read)
}

/// Like [`read_point`], for a snapshot of any age.
pub async fn read_point_with_own_rows(
    plan: &PointGet,
    eval: &EvalContext,
    dirty: Arc<dyn DirtyRows>,
    snapshot: &Snapshot,
) -> Result<PointRow, ExecError> {
    let (table, warnings) = (&plan.table.info, eval.warnings.count());
    let target = Locator { eval, table: &plan.table, access: &plan.access }.locate(&plan.key)?;
    let (index, entry, own) = match target {
        Some(Target::Entry(index, entry)) => {
            let own = own_places(&*dirty, eval, table, index, std::slice::from_ref(&entry))?;
            let own = own.and_then(|mut own| own.remove(&entry));
            (Some(index), Some(entry), own)
        }
        Some(Target::Row(place)) => (None, None, Some(place)),
        None => (None, None, None),
    };
    if let Some(place) = own
        && let Some(value) = own_write(&*dirty, &place)?
    {
        record(table, index, 1, usize::from(value.is_some()));
        let keys = entry.into_iter().chain([physical_key::row_key(place.table, &place.handle)]).collect();
        return Ok(PointRow { keys, row: value.map(|value| (place, value)) });
    }
    eval.warnings.rewind(warnings);
    let mut read = read_point(plan, eval, None, snapshot).await?;
    if let Some((place, _)) = &read.row
        && own_write(&*dirty, place)?.is_some()
    {
        read.row = None;
    }
    Ok(read)
}

/// The written rows that have some keys of a unique index, by those keys.
fn own_places(
    dirty: &dyn DirtyRows,
    eval: &EvalContext,
    table: &Arc<TableInfo>,
    index: IndexId,
    keys: &[Key],
) -> Result<Option<BTreeMap<Key, RowPlace>>, ExecError> {
    table.index_by_id(index).map_or(Ok(None), |index| dirty.by_unique_keys(eval, table, index, keys))
}

fn own_write(dirty: &dyn DirtyRows, place: &RowPlace) -> Result<Option<Option<Bytes>>, ReadError> {
    Ok(dirty.try_get(physical_key::row_key(place.table, &place.handle).as_bytes())?)
}

/// The place and the key of the row that a plan names by its primary key; `None` for any other plan.
pub fn row_of(plan: &PointGet, eval: &EvalContext) -> Result<Option<(RowPlace, Key)>, ExecError> {
    let target = Locator { eval, table: &plan.table, access: &plan.access }.locate(&plan.key)?;
    let Some(Target::Row(place)) = target else { return Ok(None) };
    let key = physical_key::row_key(place.table, &place.handle);
    Ok(Some((place, key)))
}

/// The keys of the rows that a plan names by their primary key; none for any other plan. It raises no warning.
pub fn listed_row_keys(plan: &PhysicalPlan, eval: &EvalContext) -> Result<Vec<Key>, ExecError> {
    let (table, access, keys) = match plan {
        PhysicalPlan::PointGet(read) => (&read.table, &read.access, std::slice::from_ref(&read.key)),
        PhysicalPlan::BatchPointGet(read) => (&read.table, &read.access, &read.keys[..]),
        _ => return Ok(Vec::new()),
    };
    let warnings = eval.warnings.count();
    let targets = Locator { eval, table, access }.targets(keys, None)?;
    eval.warnings.rewind(warnings);
    let Targets::Rows(places) = targets else { return Ok(Vec::new()) };
    Ok(places.iter().map(|place| physical_key::row_key(place.table, &place.handle)).collect())
}

/// Like [`read_point`], for a value that the caller has obtained for the key of [`row_of`].
pub fn point_row(plan: &PointGet, place: RowPlace, key: Key, value: Option<Bytes>) -> PointRow {
    record(&plan.table.info, None, 1, usize::from(value.is_some()));
    PointRow { keys: vec![key], row: value.map(|value| (place, value)) }
}

fn place_of_entry(table: &TableInfo, index: IndexId, key: &Key, value: &[u8]) -> Result<RowPlace, ReadError> {
    let (stored_in, ..) = physical_key::decode_index_key(key.as_bytes())?;
    let value = index_value::decode(value)?;
    Ok(RowPlace {
        table: value.row_table(stored_in),
        handle: value.handle.ok_or_else(|| dangling(table, index))?,
    })
}

#[cold]
fn dangling(table: &TableInfo, index: IndexId) -> ReadError {
    let index = table.index_by_id(index).map(|index| index.name.to_string()).unwrap_or_default();
    ReadError::DanglingEntry { table: table.name.to_string(), index }
}

fn record(table: &TableInfo, index: Option<IndexId>, seeks: usize, rows: usize) {
    let index = index.map(|index| index.0);
    record_read(TableRead::new(table.id.0, index, ReadKind::Point, seeks as u64, rows as u64));
}

/// Rows by their keys.
pub struct PointReader {
    ctx: ReadContext,
    table: Arc<TableInfo>,
    /// Computed when the reader is built, which is cheaper than copying the plan. Taken as they are read.
    targets: Option<Result<Targets, ExecError>>,
    /// The rows that remain to be read, and the index that has led to them.
    places: std::vec::IntoIter<RowPlace>,
    index: Option<IndexId>,
    pages: KeyPages,
    columns: Arc<[ScanColumn]>,
    schema: Vec<FieldType>,
    lock: Option<LockWait>,
    /// The rows that a limit above a locking read still needs.
    wanted: Option<usize>,
    output: Vec<Chunk>,
}

/// The reader of a list of keys below a limit of `rows`. If it locks, it reads no key beyond the last row taken.
pub fn limited_point_reader(ctx: &ReadContext, plan: &BatchPointGet, rows: u64) -> BoxedOperator {
    let reader = PointReader::batch(ctx, plan);
    let wanted = usize::try_from(rows).ok().filter(|_| reader.lock.is_some() && ctx.locker.is_some());
    Box::new(PointReader { wanted, ..reader })
}

impl PointReader {
    /// One row at most.
    pub fn get(ctx: &ReadContext, plan: &PointGet) -> PointReader {
        let locator = Locator { eval: &ctx.exec.eval, table: &plan.table, access: &plan.access };
        PointReader {
            ctx: ctx.clone(),
            table: Arc::clone(&plan.table.info),
            targets: Some(locator.targets(std::slice::from_ref(&plan.key), None)),
            places: Default::default(),
            index: None,
            pages: KeyPages::default(),
            columns: Arc::clone(&plan.columns),
            schema: plan.base.field_types(),
            lock: plan.lock.or(ctx.lock_points),
            wanted: None,
            output: Vec::new(),
        }
    }

    /// A row per key at most.
    pub fn batch(ctx: &ReadContext, plan: &BatchPointGet) -> PointReader {
        let has_parameters = plan.keys.iter().flatten().any(|value| !matches!(value, Expr::Literal { .. }));
        let sorting = if plan.desc { Sorting::Descending } else { Sorting::Ascending };
        // The planner sorts literals. A list of parameters must give its rows in the same order.
        let sort = (plan.keep_order || has_parameters).then_some(sorting);
        let locator = Locator { eval: &ctx.exec.eval, table: &plan.table, access: &plan.access };
        PointReader {
            ctx: ctx.clone(),
            table: Arc::clone(&plan.table.info),
            targets: Some(locator.targets(&plan.keys, sort)),
            places: Default::default(),
            index: None,
            pages: KeyPages::default(),
            columns: Arc::clone(&plan.columns),
            schema: plan.base.field_types(),
            lock: plan.lock.or(ctx.lock_points),
            wanted: None,
            output: Vec::new(),
        }
    }

    async fn locate(&mut self, targets: Targets) -> Result<(), ExecError> {
        let (index, seeks, places) = match targets {
            Targets::Rows(places) => (None, places.len(), places),
            Targets::Entries(index, keys) => {
                (Some(index), keys.len(), Box::pin(self.places_by_index(index, keys)).await?)
            }
        };
        (self.index, self.places) = (index, places.into_iter());
        record(&self.table, index, seeks, 0);
        Ok(())
    }

    async fn read_page(&mut self) -> Result<Vec<Chunk>, ExecError> {
        let (index, places) = (self.index, self.places.as_slice().iter().take(self.pages.keys_max()));
        let row_keys: Vec<Key> =
            places.map(|place| physical_key::row_key(place.table, &place.handle)).collect();
        let values = self.first_values(self.ctx.dirty.clone(), &row_keys).await?;
        let skipped = self.lock(&row_keys, &values).await?;
        let mut rows = Vec::with_capacity(values.len());
        for ((value, key), place) in values.into_iter().zip(&row_keys).zip(&mut self.places) {
            match (value, index) {
                _ if skipped.contains(key) => {}
                (Some(value), _) => rows.push((place, value)),
                (None, Some(index)) => return Err(dangling(&self.table, index).into()),
                (None, None) => {}
            }
        }
        record(&self.table, index, 0, rows.len());
        self.wanted = self.wanted.map(|wanted| wanted.saturating_sub(rows.len()));
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let chunk = decode_rows(&self.ctx.exec.eval.time_zone, &self.table, &self.columns, &rows)?;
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
        &mut self,
        index: IndexId,
        index_keys: Vec<Key>,
    ) -> Result<Vec<RowPlace>, ExecError> {
        // A read that locks has a snapshot in which the written rows were current.
        if let Some(dirty) = self.ctx.dirty.clone().filter(|_| self.lock.is_none())
            && let Some(own) = own_places(&*dirty, &self.ctx.exec.eval, &self.table, index, &index_keys)?
        {
            return self.places_with_own(dirty, own, index, index_keys).await;
        }
        let values = self.values(self.ctx.dirty.clone(), &index_keys).await?;
        let skipped = self.lock(&index_keys, &values).await?;
        let mut places = Vec::with_capacity(index_keys.len());
        for (key, value) in index_keys.iter().zip(&values) {
            if let Some(value) = value.as_ref().filter(|_| !skipped.contains(key)) {
                places.push(place_of_entry(&self.table, index, key, value)?);
            }
        }
        Ok(places)
    }

    /// For each key, its row in `found`, or else the one in the snapshot unless that was written.
    async fn places_with_own(
        &mut self,
        dirty: Arc<dyn DirtyRows>,
        mut found: BTreeMap<Key, RowPlace>,
        index: IndexId,
        index_keys: Vec<Key>,
    ) -> Result<Vec<RowPlace>, ExecError> {
        let others: Vec<Key> = index_keys.iter().filter(|key| !found.contains_key(*key)).cloned().collect();
        let values = self.values(None, &others).await?;
        for (key, value) in others.into_iter().zip(values) {
            let Some(value) = value else { continue };
            let place = place_of_entry(&self.table, index, &key, &value)?;
            if own_write(&*dirty, &place)?.is_none() {
                found.insert(key, place);
            }
        }
        Ok(index_keys.iter().filter_map(|key| found.remove(key)).collect())
    }

    /// Gives the keys that are to be left out.
    async fn lock(&self, keys: &[Key], values: &[Option<Bytes>]) -> Result<Vec<Key>, ReadError> {
        let (Some(wait), Some(locker)) = (self.lock, &self.ctx.locker) else { return Ok(Vec::new()) };
        let [found, missing] = [true, false].map(|exists| {
            let keys = keys.iter().zip(values).filter(|(_, value)| value.is_some() == exists);
            keys.map(|(key, _)| key.clone()).collect::<Vec<_>>()
        });
        if !missing.is_empty() {
            locker.lock_missing(missing, wait).await?;
        }
        Ok(if found.is_empty() { found } else { locker.lock(found, wait).await? })
    }

    async fn values(
        &mut self,
        dirty: Option<Arc<dyn DirtyRows>>,
        keys: &[Key],
    ) -> Result<Vec<Option<Bytes>>, ExecError> {
        let mut values = Vec::with_capacity(keys.len());
        while values.len() < keys.len() {
            values.extend(self.first_values(dirty.clone(), &keys[values.len()..]).await?);
        }
        Ok(values)
    }

    /// The values of as many keys as fit in a page: from `dirty`, or else from the snapshot.
    async fn first_values(
        &mut self,
        dirty: Option<Arc<dyn DirtyRows>>,
        keys: &[Key],
    ) -> Result<Vec<Option<Bytes>>, ExecError> {
        let keys = &keys[..keys.len().min(self.pages.keys_max())];
        let (mut found, mut wanted, mut known_bytes) = (Vec::with_capacity(keys.len()), Vec::new(), 0);
        for (position, key) in keys.iter().enumerate() {
            if known_bytes > 0 && known_bytes >= page_bytes(&self.ctx.snapshot) {
                break;
            }
            let own = dirty
                .as_ref()
                .map_or(Ok(None), |dirty| dirty.try_get(key.as_bytes()))
                .map_err(ReadError::from)?;
            let known = own.or_else(|| Some(self.ctx.cached.as_ref()?.of_key(key)?.get()?.data));
            wanted.extend(known.is_none().then_some(position));
            known_bytes += known.iter().flatten().map(Bytes::len).sum::<usize>();
            found.push(known.flatten());
        }
        let snapshot = crate::large_values::snapshot_for(&self.ctx, &self.table, &self.columns);
        match wanted[..] {
            [] => {}
            [at] => found[at] = snapshot.get(&keys[at]).await.map_err(ReadError::from)?,
            _ => {
                let several: Vec<&Key> = wanted.iter().map(|at| &keys[*at]).collect();
                let stored = self.pages.next(&snapshot, &several).await.map_err(ReadError::from)?;
                found.truncate(wanted.get(stored.len()).copied().unwrap_or(usize::MAX));
                wanted.truncate(stored.len());
                wanted.iter().zip(stored).for_each(|(at, value)| found[*at] = value);
            }
        }
        if let Some(cached) = &self.ctx.cached {
            let slots = wanted.into_iter().filter_map(|at| Some((cached.of_key(&keys[at])?, &found[at])));
            slots.for_each(|(slot, value)| slot.put(value.as_ref(), &[]));
        }
        Ok(found)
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
        while self.output.is_empty() {
            if self.places.len() > 0 {
                self.output = self.read_page().await?;
                continue;
            }
            let Some(mut targets) = self.targets.take().transpose()? else { break };
            // After a filter above has rejected rows, any further row can be the last.
            self.targets = self.wanted.and_then(|wanted| targets.split_off(wanted.max(1))).map(Ok);
            self.locate(targets).await?;
        }
        Ok(self.output.pop())
    }

    async fn close(&mut self) {
        (self.targets, self.places, self.output) = Default::default();
    }
}
