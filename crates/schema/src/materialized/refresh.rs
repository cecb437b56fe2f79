//! One refresh of a view, and the decision when the next is due.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use futures::future::BoxFuture;
use tidewater_catalog::internal::{MaterializedView, RefreshSchedule, RefreshState};
use tidewater_catalog::{DbInfo, InfoSchema, TableInfo};
use tidewater_codec::{TableId, TimeStamp};
use tidewater_ddl::internal::refresh_state;
use tidewater_parser::ast::Statement;
use tidewater_statement::error::from_ddl;
use tidewater_statement::{Row, Services};
use tidewater_types::{Datum, FieldType, SqlError, TimeZone};
use tokio::time::Instant;

use super::create::{check_columns, check_plan, not_incremental};
use super::delta::{Delta, FastView, Stop, feed_request};
use super::shape::Shape;
use super::sql::{BATCH_ROWS, ViewTable, failure, parse, query};
use super::{Moment, RefreshHost};

/// The shortest pause between two refreshes, and the interval at which a continuous view looks for changes.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause after a refresh as a multiple of its duration, which leaves most of a core to writers.
const PAUSE_FACTOR: u32 = 9;
/// The age at which the timestamp of a continuous view advances although nothing has changed.
const IDLE_AGE_MS: u64 = 2000;
const BACKOFF_MAX: Duration = Duration::from_secs(60);
const TRIES_MAX: u32 = 8;
/// Deadlock, schema change and write conflict.
const CONFLICTS: [u16; 3] = [1213, 8028, 9007];
/// The snapshot is older than the safe point of garbage collection.
const COLLECTED: u16 = 9006;

#[derive(Clone, Copy)]
pub(super) enum Method<'a> {
    /// Incremental if possible.
    Cheapest,
    Complete,
    /// The first refresh of a view whose table is not published yet.
    Staged(&'a DbInfo, &'a Arc<TableInfo>),
}

/// Refreshes one view on its schedule.
#[derive(Default)]
pub struct Maintainer {
    /// After a failure: when it happened, how long to wait, and the schema version, whose change ends the wait.
    backoff: Option<(Instant, Duration, i64)>,
    /// The last refresh applied changes. The next will probably too, so it does not first read the feed to find out.
    is_busy: bool,
}

impl Maintainer {
    /// Refreshes the view if that is due. Returns the pause before the next call, or `None` if there is no schedule.
    pub fn round<'a>(
        &'a mut self,
        services: &'a Services,
        host: &'a mut dyn RefreshHost,
        id: TableId,
    ) -> BoxFuture<'a, Option<Duration>> {
        Box::pin(async move {
            let schema = services.schema();
            let view =
                schema.materialized_view(id).filter(|view| view.schedule != RefreshSchedule::OnDemand)?;
            let backoff = self.backoff.filter(|(.., version)| *version == schema.version());
            if backoff.is_some_and(|(since, wait, _)| since.elapsed() < wait) {
                return Some(PAUSE_MAX);
            }
            let started = Instant::now();
            let mut outcome = match self.is_busy && view.schedule == RefreshSchedule::Continuous {
                true => Ok(true),
                false => is_due(services, host, id, view).await,
            };
            if matches!(outcome, Ok(true)) {
                outcome = refresh(services, host, id, view, Method::Cheapest).await;
            }
            self.is_busy = matches!(outcome, Ok(true));
            self.backoff = outcome.err().map(|error| {
                let view = schema.table_by_id(id).map(|table| table.name.as_str());
                tracing::warn!(view, %error, "failed to refresh a materialized view");
                let wait = backoff.map_or(PAUSE_MAX, |(_, wait, _)| BACKOFF_MAX.min(wait * 2));
                (Instant::now(), wait, schema.version())
            });
            Some(match view.schedule {
                RefreshSchedule::Continuous => (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX),
                _ => PAUSE_MAX,
            })
        })
    }
}

async fn is_due(
    services: &Services,
    host: &mut dyn RefreshHost,
    id: TableId,
    view: &MaterializedView,
) -> Result<bool, SqlError> {
    let now = Moment::now(services).await?;
    let state = refresh_state(&now.snapshot, id).await.map_err(from_ddl)?.unwrap_or_default();
    let age_ms = now.ts().physical_ms().saturating_sub(TimeStamp::from(state.timestamp).physical_ms());
    if let RefreshSchedule::Every(secs) = view.schedule {
        return Ok(state.timestamp == 0 || age_ms / 1000 >= secs);
    }
    let Some(then) = state.rows_at(view.signature(&now.schema)).filter(|_| age_ms < IDLE_AGE_MS) else {
        return Ok(true);
    };
    let mut request = feed_request(id, sources(view, &now.schema).iter(), [then, now.ts()]);
    request.needs_old_values = false;
    Ok(!host.changes(request, &mut |_| Ok(false)).await?)
}

fn sources(view: &MaterializedView, schema: &InfoSchema) -> Vec<Arc<TableInfo>> {
    view.sources.iter().filter_map(|(home, name)| schema.table(home.lower(), name.lower()).cloned()).collect()
}

/// Makes a view reflect everything that was committed before the call. A failure is recorded in its state.
/// Returns whether it has applied changes incrementally.
pub(super) async fn refresh(
    services: &Services,
    host: &mut dyn RefreshHost,
    id: TableId,
    view: &MaterializedView,
    method: Method<'_>,
) -> Result<bool, SqlError> {
    if view.format != MaterializedView::FORMAT {
        return Err(failure("The materialized view was created by a later release"));
    }
    let staged =
        if let Method::Staged(home, table) = method { Some((home.id, Arc::clone(table))) } else { None };
    host.open(id, view, staged)?;
    let mut tries = 0;
    let error = loop {
        let state = lock(host, id).await?;
        let outcome = Refresh { services, id, view, method }.run(host, state).await;
        let Err(error) = outcome else { return outcome };
        host.rollback().await;
        tries += 1;
        if !CONFLICTS.contains(&error.code) || tries == TRIES_MAX {
            break error;
        }
    };
    if services.schema().table_by_id(id).is_some()
        && let Ok(mut state) = lock(host, id).await
    {
        state.error = Some(error.message.clone());
        if let Err(error) = commit(host, id, state).await {
            tracing::debug!(%error, "failed to record the error of a materialized view");
        }
    }
    Err(error)
}

async fn lock(host: &mut dyn RefreshHost, id: TableId) -> Result<RefreshState, SqlError> {
    Ok(host.meta().await?.lock_refresh_state(id).await.map_err(from_ddl)?.unwrap_or_default())
}

async fn commit(host: &mut dyn RefreshHost, id: TableId, mut state: RefreshState) -> Result<(), SqlError> {
    state.format = MaterializedView::FORMAT;
    host.meta().await?.put_refresh_state(id, &state).map_err(from_ddl)?;
    host.commit().await
}

#[derive(Clone, Copy)]
struct Refresh<'a> {
    services: &'a Services,
    id: TableId,
    view: &'a MaterializedView,
    method: Method<'a>,
}

impl Refresh<'_> {
    /// The state is locked, so a snapshot that is taken now has the rows that belong to it.
    async fn run(self, host: &mut dyn RefreshHost, mut state: RefreshState) -> Result<bool, SqlError> {
        let (mut now, fast_refreshes) = (Moment::now(self.services).await?, state.fast_refreshes);
        match self.incrementally(host, &now, &state).await {
            Ok(has_changed) => state.fast_refreshes += u64::from(has_changed),
            Err(Stop::Failed(error)) if error.code != COLLECTED => return Err(error),
            Err(stop) => {
                let reason = if let Stop::NeedsCompleteRefresh(reason) = stop {
                    reason
                } else {
                    "it has fallen behind"
                };
                if self.view.schedule == RefreshSchedule::Continuous {
                    tracing::info!(table_id = self.id.0, reason, "complete refresh of a materialized view");
                    // The stores keep the changes after the new snapshot only if the subscription precedes it.
                    let request =
                        feed_request(self.id, sources(self.view, &now.schema).iter(), [now.ts(); 2]);
                    host.changes(request, &mut |_| Ok(true)).await?;
                    now = Moment::now(self.services).await?;
                }
                self.completely(host, &now).await?;
                state.complete_refreshes += 1;
            }
        }
        state.timestamp = now.ts().into_inner();
        state.signature = self.view.fast_select.as_ref().and_then(|_| self.view.signature(&now.schema));
        state.error = None;
        let has_changed = state.fast_refreshes > fast_refreshes;
        commit(host, self.id, state).await.map(|()| has_changed)
    }

    /// Returns whether the tables have changed.
    async fn incrementally(
        &self,
        host: &mut dyn RefreshHost,
        now: &Moment,
        state: &RefreshState,
    ) -> Result<bool, Stop> {
        const REDEFINED: Stop =
            Stop::NeedsCompleteRefresh("the definition or storage of a table has changed");
        if !matches!(self.method, Method::Cheapest) || state.signature.is_none() {
            return Err(Stop::NeedsCompleteRefresh("it is new, or a complete refresh was requested"));
        }
        let then = state.rows_at(self.view.signature(&now.schema)).ok_or(REDEFINED)?;
        let then = Moment::at(self.services, then).await?;
        state.rows_at(self.view.signature(&then.schema)).ok_or(REDEFINED)?;
        let Prepared { table, types, zone, shape, .. } = self.prepare(host, now)?;
        let view =
            FastView { shape: shape.as_ref().ok_or(REDEFINED)?, table: &table, types: &types, zone: &zone };
        let Some(delta) = view.delta(host, [&then, now]).await? else { return Ok(false) };
        write(host, &table, delta).await?;
        Ok(true)
    }

    async fn completely(&self, host: &mut dyn RefreshHost, now: &Moment) -> Result<(), SqlError> {
        let Prepared { table, types, zone, shape, statement } = self.prepare(host, now)?;
        let fast = shape.as_ref().map(|shape| FastView { shape, table: &table, types: &types, zone: &zone });
        table.delete(host, None).await?;
        let mut rows = host.query(now, &statement, Vec::new()).await?;
        while let Some(mut batch) = rows.try_next().await? {
            if let Some(view) = &fast {
                batch =
                    batch.into_iter().map(|row| view.keyed(row).map(with_key)).collect::<Result<_, _>>()?;
            }
            table.replace(host, &batch).await?;
        }
        Ok(())
    }

    /// Checks that the definer may still run the query, and that the view can hold its result.
    fn prepare(&self, host: &mut dyn RefreshHost, now: &Moment) -> Result<Prepared, SqlError> {
        let table = match (self.method, now.schema.located_table(self.id)) {
            (Method::Staged(database, table), _) => ViewTable::new(&database.name, table),
            (_, Some((database, table))) => ViewTable::new(database, table),
            (_, None) => return Err(failure("The materialized view has been dropped")),
        };
        let is_fast = self.view.fast_select.is_some();
        let mut statement = parse(self.view.fast_select.as_ref().unwrap_or(&self.view.select))?;
        let mut types: Vec<FieldType> = table.columns.iter().map(|(_, own)| own.clone()).collect();
        types.truncate(types.len() - usize::from(is_fast));
        let planned = host.plan(now, &statement)?;
        check_plan(&planned)?;
        check_columns(&table.info, &planned, types.len())?;
        let shape = is_fast.then(|| Shape::of(&statement, &types, &now.schema)).transpose();
        let shape = shape.map_err(|reason| not_incremental(&reason))?;
        if let Some(shape) = &shape {
            statement = query(shape.with_identity());
            // The key of the view reveals those of its tables.
            if !shape.is_grouped() {
                host.plan(now, &statement)?;
            }
        }
        let zone = self
            .view
            .time_zone()
            .ok_or_else(|| failure("The time zone of the materialized view is unknown"))?;
        Ok(Prepared { table, types, zone, shape, statement })
    }
}

struct Prepared {
    table: ViewTable,
    /// The types of the columns, without the key.
    types: Vec<FieldType>,
    zone: TimeZone,
    shape: Option<Shape>,
    /// The query of a complete refresh.
    statement: Statement,
}

async fn write(host: &mut dyn RefreshHost, table: &ViewTable, delta: Delta) -> Result<(), SqlError> {
    let deleted: Vec<&[u8]> =
        delta.iter().filter(|(_, row)| row.is_none()).map(|(key, _)| &key[..]).collect();
    for keys in deleted.chunks(BATCH_ROWS) {
        table.delete(host, Some(keys)).await?;
    }
    let rows: Vec<Row> = delta.into_iter().filter_map(|(key, row)| Some(with_key((key, row?)))).collect();
    table.replace(host, &rows).await
}

fn with_key((key, mut row): (Vec<u8>, Row)) -> Row {
    row.push(Datum::Bytes(key));
    row
}
