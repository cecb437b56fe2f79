//! Finds the rows of a view that differ between two timestamps.
//!
//! The change feed supplies only the keys of changed rows, which are called *marked*. A joined row in which no row is
//! marked is the same at both times. So the view's own query runs at both times, restricted to the joined rows that
//! have a marked part: the first result leaves the view and the second enters it. Marking more rows is harmless.
//!
//! The right side of a `LEFT JOIN` is absent from some joined rows. Its marks therefore move to the first table of that
//! join: to each row that matches a marked row at either time.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::TryStreamExt;
use tidewater_catalog::TableInfo;
use tidewater_codec::feed::Change;
use tidewater_codec::{Handle, TableId, TimeStamp, physical_key};
use tidewater_parser::ast::{BinaryOp, Expr, Limit, Literal, Select, Statement, UnaryOp};
use tidewater_resource::internal::memory::budget;
use tidewater_statement::Row;
use tidewater_statement::error::from_table;
use tidewater_table::TableLayout;
use tidewater_types::internal::{is_identical, local_part, passes};
use tidewater_types::{Datum, FieldType, SqlError, Time, TimeZone, TypeCode};

use super::groups::{Groups, Merged};
use super::shape::{Shape, Source, key_columns};
use super::sql::{
    BATCH_ROWS, Values, ViewTable, binary, cast, encode_key, failure, query, restrict, select_from,
};
use super::{FeedRequest, Moment, RefreshHost};

/// The most memory for the keys and rows of one refresh. A larger change causes a complete refresh.
const BYTES_MAX: u64 = 64 << 20;
/// The keys of the tables other than the most changed one, which every query of a refresh lists.
const EXCLUDED_KEYS_MAX: usize = 20_000;
/// The keys in one query that aggregates a single table. Each query returns its groups again, so it takes more.
const SUMMED_ROWS: usize = 4 * BATCH_ROWS;
/// In a larger group, a search for another row with a deleted extreme precedes the computation of the group.
const SEARCHED_ROWS_MIN: i64 = 1000;
/// Queries that are answered from a view need the changes since the timestamp that it has in their snapshot.
const FEED_KEPT_MS: u64 = 10_000;

/// The new row for each key of the view that changes, or `None` to delete it.
pub(super) type Delta = BTreeMap<Vec<u8>, Option<Row>>;
type Keyed = BTreeMap<Vec<u8>, Row>;

/// Why a view cannot be refreshed incrementally this time.
pub(super) enum Stop {
    NeedsCompleteRefresh(&'static str),
    Failed(SqlError),
}

impl From<SqlError> for Stop {
    fn from(error: SqlError) -> Self {
        Self::Failed(error)
    }
}

const TOO_LARGE: Stop = Stop::NeedsCompleteRefresh("too many rows have changed");
const INCONSISTENT: Stop = Stop::NeedsCompleteRefresh("its row counts do not match its tables");

/// Asks for the changes of a view's tables.
pub(super) fn feed_request<'t>(
    view: TableId,
    tables: impl Iterator<Item = &'t Arc<TableInfo>> + Clone,
    [after, until]: [TimeStamp; 2],
) -> FeedRequest {
    let mut ranges: Vec<_> =
        tables.clone().flat_map(|table| table.physical_tables()).map(physical_key::row_range).collect();
    ranges.sort_by(|a, b| a.start.cmp(&b.start));
    ranges.dedup();
    FeedRequest {
        consumer: format!("materialized-view-{}", view.0),
        ranges,
        checkpoint: TimeStamp::compose(after.physical_ms().saturating_sub(FEED_KEPT_MS), 0),
        after,
        until,
        needs_old_values: tables.into_iter().any(|table| table.is_common_handle),
    }
}

/// A view that is maintained incrementally.
pub(super) struct FastView<'a> {
    pub(super) shape: &'a Shape,
    pub(super) table: &'a ViewTable,
    /// The types of its columns, without the key.
    pub(super) types: &'a [FieldType],
    pub(super) zone: &'a TimeZone,
}

impl FastView<'_> {
    fn groups(&self) -> Groups<'_> {
        Groups { roles: &self.shape.roles, types: self.types, zone: self.zone }
    }

    /// Splits a row of [`Shape::with_identity`] into its key in the view and its columns.
    pub(super) fn keyed(&self, mut row: Row) -> Result<(Vec<u8>, Row), SqlError> {
        let identity = row.split_off(self.types.len());
        let key = match self.shape.is_grouped() {
            true => self.groups().key(&row)?,
            false => encode_key(identity.iter().zip(self.shape.identity().map(|(_, own)| own)))?,
        };
        Ok((key, row))
    }

    /// Returns `None` if no row of the tables has changed.
    pub(super) async fn delta(
        &self,
        host: &mut dyn RefreshHost,
        times: [&Moment; 2],
    ) -> Result<Option<Delta>, Stop> {
        let mut budget = Budget(budget().share(32, BYTES_MAX / 8, BYTES_MAX) as usize);
        let mut marks = self.changed_rows(host, times, &mut budget).await?;
        if marks.iter().all(Keyed::is_empty) {
            return Ok(None);
        }
        self.move_outer_marks(host, times, &mut marks, &mut budget).await?;
        let [removed, mut added] = self.marked_results(host, times, marks, &mut budget).await?;
        if self.shape.is_grouped() {
            return self.merge_groups(host, times[1], &removed, &added).await.map(Some);
        }
        let mut delta = Delta::new();
        for (key, old) in removed {
            let new = added.remove(&key);
            if !is_same_row(new.as_ref(), Some(&old)) {
                delta.insert(key, new);
            }
        }
        delta.extend(added.into_iter().map(|(key, row)| (key, Some(row))));
        Ok(Some(delta))
    }

    /// Returns the keys of the changed rows of each source.
    async fn changed_rows(
        &self,
        host: &mut dyn RefreshHost,
        times: [&Moment; 2],
        budget: &mut Budget,
    ) -> Result<Vec<Keyed>, Stop> {
        let (sources, mut places) = (&self.shape.sources, BTreeMap::<_, Vec<usize>>::new());
        for (at, source) in sources.iter().enumerate() {
            source.table.physical_tables().for_each(|place| places.entry(place).or_default().push(at));
        }
        let layouts: Vec<_> = sources
            .iter()
            .map(|source| TableLayout::new(Arc::clone(&source.table), self.zone.clone()))
            .collect();
        let mut marks = vec![Keyed::new(); sources.len()];
        let request =
            feed_request(self.table.info.id, sources.iter().map(|own| &own.table), times.map(Moment::ts));
        let mut visit = |change: Change<'_>| -> Result<bool, SqlError> {
            let (place, handle) = physical_key::decode_row_key(change.key).map_err(failure)?;
            for &at in places.get(&place).into_iter().flatten() {
                for key in keys_of(&sources[at], &layouts[at], &handle, &change)? {
                    if !mark(&mut marks[at], &sources[at], key, budget)? {
                        return Ok(false);
                    }
                }
            }
            Ok(true)
        };
        if host.changes(request, &mut visit).await? { Ok(marks) } else { Err(TOO_LARGE) }
    }

    async fn move_outer_marks(
        &self,
        host: &mut dyn RefreshHost,
        times: [&Moment; 2],
        marks: &mut [Keyed],
        budget: &mut Budget,
    ) -> Result<(), Stop> {
        for (at, source) in self.shape.sources.iter().enumerate() {
            let Some((join, first)) = &source.outer else { continue };
            let keys: Vec<Row> = std::mem::take(&mut marks[at]).into_values().collect();
            let anchor = &self.shape.sources[*first];
            for batch in keys.chunks(BATCH_ROWS / key_weight(source)) {
                let mut select =
                    select_from(anchor.key.iter().map(|(expr, _)| expr.clone()), vec![join.clone()]);
                let mut values = Values::default();
                restrict(&mut select, self.is_marked(&mut values, source, batch));
                let statement = query(select);
                for time in times {
                    let mut rows = host.query(time, &statement, values.0.clone()).await?;
                    while let Some(found) = rows.try_next().await? {
                        for key in found {
                            if !mark(&mut marks[*first], anchor, key, budget)? {
                                return Err(TOO_LARGE);
                            }
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs the query on the joined rows that have a marked part, at both times. Each query excludes the marks of the
    /// earlier sources, so that no joined row counts twice.
    async fn marked_results(
        &self,
        host: &mut dyn RefreshHost,
        times: [&Moment; 2],
        marks: Vec<Keyed>,
        budget: &mut Budget,
    ) -> Result<[Keyed; 2], Stop> {
        let mut marked: Vec<(&Source, Vec<Row>)> = self
            .shape
            .sources
            .iter()
            .zip(marks)
            .map(|(own, keys)| (own, keys.into_values().collect()))
            .collect();
        let weight = |(source, keys): &(&Source, Vec<Row>)| keys.len() * key_weight(source);
        marked.retain(|(_, keys)| !keys.is_empty());
        marked.sort_by_key(weight);
        if marked.iter().rev().skip(1).map(weight).sum::<usize>() > EXCLUDED_KEYS_MAX {
            return Err(TOO_LARGE);
        }
        let mut results = [Keyed::new(), Keyed::new()];
        for (position, (source, keys)) in marked.iter().enumerate() {
            let is_summed = self.shape.is_grouped() && self.shape.sources.len() == 1 && source.key.len() == 1;
            for batch in keys.chunks(if is_summed { SUMMED_ROWS } else { BATCH_ROWS / key_weight(source) }) {
                let (mut select, mut values) = (self.shape.with_identity(), Values::default());
                restrict(&mut select, self.is_marked(&mut values, source, batch));
                for (earlier, keys) in &marked[..position] {
                    let expr = Box::new(self.is_marked(&mut values, earlier, keys));
                    restrict(&mut select, Expr::Unary { op: UnaryOp::Not, expr });
                }
                let statement = query(select);
                for (at, result) in results.iter_mut().enumerate() {
                    let mut rows = match at {
                        0 => host.query(times[at], &statement, values.0.clone()).await?,
                        _ => host.repeat_query(times[at], &statement, std::mem::take(&mut values.0)).await?,
                    };
                    while let Some(found) = rows.try_next().await? {
                        found.into_iter().try_for_each(|row| self.collect(result, row, budget))?;
                    }
                }
            }
        }
        Ok(results)
    }

    /// The condition for the rows of a source with these keys.
    fn is_marked(&self, values: &mut Values, source: &Source, keys: &[Row]) -> Expr {
        let (mut columns, mut bounds) = (source.key.clone(), Vec::new());
        for (at, (expr, own)) in columns.iter_mut().enumerate() {
            let times = || {
                keys.iter().filter_map(|key| if let Datum::Time(time) = key[at] { Some(time) } else { None })
            };
            if own.code != TypeCode::Timestamp || times().all(|time| passes(self.zone, time).is_none()) {
                continue;
            }
            // Through an index, an equality finds only the first pass of a repeated hour. A range finds both.
            *own = FieldType::datetime(6);
            let mut bound = |micros: Option<Option<i64>>, margin: i64| {
                let time = Time::from_micros_since_epoch(micros?? + margin)?;
                Some(Box::new(values.add(&Datum::Time(time), own)))
            };
            let micros = || times().map(|time| time.micros_since_epoch());
            if let (Some(low), Some(high)) =
                (bound(micros().min(), -1_000_000), bound(micros().max(), 1_000_000))
            {
                bounds.push(Expr::Between { expr: Box::new(expr.clone()), low, high, negated: false });
            }
            *expr = cast(expr.clone(), "DATETIME(6)");
        }
        bounds.into_iter().fold(values.among(&columns, keys), |all, bound| binary(all, BinaryOp::And, bound))
    }

    fn collect(&self, result: &mut Keyed, row: Row, budget: &mut Budget) -> Result<(), Stop> {
        let (key, row) = self.keyed(row)?;
        match result.get_mut(&key) {
            // An aggregation without GROUP BY returns a row even for no rows.
            _ if self.shape.is_grouped() && self.groups().rows(&row) == 0 => {}
            Some(earlier) if self.shape.is_grouped() => self.groups().add(earlier, &row)?,
            _ if budget.take(&key, &row) => _ = result.insert(key, row),
            _ => return Err(TOO_LARGE),
        }
        Ok(())
    }

    async fn merge_groups(
        &self,
        host: &mut dyn RefreshHost,
        now: &Moment,
        removed: &Keyed,
        added: &Keyed,
    ) -> Result<Delta, Stop> {
        let (groups, mut delta, mut outdated) = (self.groups(), Delta::new(), Keyed::new());
        let new_keys = added.keys().filter(|key| !removed.contains_key(*key));
        let keys: Vec<&[u8]> = removed.keys().chain(new_keys).map(Vec::as_slice).collect();
        for batch in keys.chunks(BATCH_ROWS) {
            let (mut select, mut values) = (self.table.select(self.types.len()), Values::default());
            restrict(&mut select, ViewTable::has_keys(&mut values, batch));
            let stored = host.query(now, &query(select), values.0).await?.try_concat().await?;
            let stored = stored.into_iter().map(|row| self.keyed(row)).collect::<Result<Keyed, _>>()?;
            for &key in batch {
                let new = match groups.merge(stored.get(key), removed.get(key), added.get(key))? {
                    Merged::Inconsistent => return Err(INCONSISTENT),
                    Merged::Empty => key.is_empty().then(|| groups.of_nothing()),
                    Merged::Row(row, doubts) if self.has_extremes(host, now, &row, &doubts).await? => {
                        Some(row)
                    }
                    Merged::Row(row, _) | Merged::Outdated(row) => {
                        outdated.insert(key.to_vec(), row);
                        continue;
                    }
                };
                if !is_same_row(new.as_ref(), stored.get(key)) {
                    delta.insert(key.to_vec(), new);
                }
            }
        }
        self.recompute(host, now, outdated, &mut delta).await?;
        Ok(delta)
    }

    /// Whether some rows of a large group still have the values of these columns. If values repeat, the search ends
    /// early.
    async fn has_extremes(
        &self,
        host: &mut dyn RefreshHost,
        now: &Moment,
        row: &Row,
        doubts: &[usize],
    ) -> Result<bool, SqlError> {
        let groups = self.groups();
        for &at in doubts {
            let Some(Expr::Aggregate(call)) = &self.shape.item(at) else { return Ok(false) };
            if groups.rows(row) < SEARCHED_ROWS_MIN {
                return Ok(false);
            }
            let (mut select, mut values) = self.restricted_to(&[row]);
            let exprs = groups.keys().filter_map(|key| self.shape.item(key)).chain([call.args[0].clone()]);
            (select.items, select.group_by) = (select_from(exprs, Vec::new()).items, Vec::new());
            restrict(
                &mut select,
                binary(call.args[0].clone(), BinaryOp::Eq, values.add(&row[at], &self.types[at])),
            );
            let mut statement = query(select);
            if let Statement::Query(query) = &mut statement {
                query.limit = Some(Limit { count: Expr::Literal(Literal::Int(1)), offset: None });
            }
            let found = host.query(now, &statement, values.0).await?.try_concat().await?;
            let wanted: Row = groups.keys().chain([at]).map(|at| row[at].clone()).collect();
            if found.first() != Some(&wanted) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Computes groups from their rows, with one query.
    async fn recompute(
        &self,
        host: &mut dyn RefreshHost,
        now: &Moment,
        mut outdated: Keyed,
        delta: &mut Delta,
    ) -> Result<(), Stop> {
        if outdated.is_empty() {
            return Ok(());
        }
        let (select, values) = self.restricted_to(&outdated.values().collect::<Vec<_>>());
        let mut rows = host.query(now, &query(select), values.0).await?;
        while let Some(found) = rows.try_next().await? {
            for row in found {
                let (key, row) = self.keyed(row)?;
                if outdated.get(&key).is_some_and(|old| self.groups().rows(old) == self.groups().rows(&row)) {
                    outdated.remove(&key);
                    delta.insert(key, Some(row));
                }
            }
        }
        if outdated.is_empty() { Ok(()) } else { Err(INCONSISTENT) }
    }

    /// The query, restricted to these groups and to others whose keys combine the same values.
    fn restricted_to(&self, rows: &[&Row]) -> (Select, Values) {
        let (mut select, mut values) = (self.shape.select.clone(), Values::default());
        for (at, expr) in self.groups().keys().filter_map(|at| Some((at, self.shape.item(at)?))) {
            let known: Vec<Row> =
                rows.iter().filter(|row| !row[at].is_null()).map(|row| vec![row[at].clone()]).collect();
            let is_null = Expr::IsNull { expr: Box::new(expr.clone()), negated: false };
            let is_known = values.among(&[(expr, self.types[at].clone())], &known);
            let condition = match known.len() {
                0 => is_null,
                count if count == rows.len() => is_known,
                _ => binary(is_known, BinaryOp::Or, is_null),
            };
            restrict(&mut select, condition);
        }
        (select, values)
    }
}

/// The bytes that a refresh may still collect.
struct Budget(usize);

impl Budget {
    fn take(&mut self, key: &[u8], row: &Row) -> bool {
        let values: usize = row.iter().map(|value| size_of::<Datum>() + value.heap_size()).sum();
        self.0 = self.0.saturating_sub(key.len() + values + 2 * size_of::<(Vec<u8>, Row)>());
        self.0 > 0
    }
}

/// A list of composite keys is searched linearly, so it has to be shorter.
fn key_weight(source: &Source) -> usize {
    if source.key.len() > 1 { 8 } else { 1 }
}

/// Adds a key unless an equal one is marked. Returns false if memory has run out.
fn mark(marks: &mut Keyed, source: &Source, mut key: Row, budget: &mut Budget) -> Result<bool, SqlError> {
    for value in &mut key {
        // A comparison does not distinguish the two passes of a repeated hour.
        if let Datum::Time(time) = value {
            *time = local_part(*time);
        }
    }
    let encoded = encode_key(key.iter().zip(source.key.iter().map(|(_, own)| own)))?;
    if marks.contains_key(&encoded) {
        return Ok(true);
    }
    let fits = budget.take(&encoded, &key);
    marks.insert(encoded, key);
    Ok(fits)
}

/// The key of a changed row. With a key on a prefix, the old and the new row can differ in the rest of the column.
fn keys_of(
    source: &Source,
    layout: &TableLayout,
    handle: &Handle,
    change: &Change<'_>,
) -> Result<Vec<Row>, SqlError> {
    if let Handle::Int(id) = *handle {
        let is_unsigned = source.key[0].1.is_unsigned();
        return Ok(vec![vec![if is_unsigned { Datum::UInt(id.cast_unsigned()) } else { Datum::Int(id) }]]);
    }
    let offsets: Vec<usize> = key_columns(&source.table).iter().map(|column| column.offset).collect();
    let key = |value: &[u8]| -> Result<Row, SqlError> {
        let row =
            layout.decode_columns(handle, value, |offset| offsets.contains(&offset)).map_err(from_table)?;
        Ok(offsets.iter().map(|offset| row[*offset].clone()).collect())
    };
    change.old_value.into_iter().chain(change.value).map(key).collect()
}

/// Equal values may still differ for a client, as the JSON numbers `1` and `1.0` do.
pub(crate) fn is_same_row(one: Option<&Row>, other: Option<&Row>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.iter().zip(other).all(|(one, other)| is_identical(one, other)),
        _ => one.is_none() && other.is_none(),
    }
}
