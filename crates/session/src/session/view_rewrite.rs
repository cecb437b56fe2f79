//! Runs a query on a materialized view, if that gives the result of the query's own snapshot.
//!
//! The view's rows and their timestamp commit together, so the snapshot has a matching pair. The change feed supplies
//! what the tables have gained and lost between that timestamp and the snapshot. Whatever prevents an exact result is
//! found before the first row is returned, and the query then runs on the tables.

use std::sync::Arc;

use tidewater_catalog::InfoSchema;
use tidewater_cdc::internal::RecentRows;
use tidewater_chunk::MAX_CHUNK_ROWS;
use tidewater_codec::TimeStamp;
use tidewater_distsql::internal::table_cache_beside;
use tidewater_distsql::{CachedReads, RowReader};
use tidewater_executor::{BoxedOperator, ExecError, Leaves, RunWriter, WorkingRows};
use tidewater_expr::{Expr, filter_mask};
use tidewater_observe::Counter;
use tidewater_planner::internal::{ADDED_ROWS, Groups, REMOVED_ROWS, ViewPlan};
use tidewater_txn::Snapshot;
use tidewater_types::internal::Shortcut;

use super::Session;
use crate::context::Statement;
use crate::leaves::Builder;
use crate::planned::Planned;

/// Each refresh outdates the cached rows of a view, so those of a larger one would only displace other results.
/// The limit is above the size that is assumed without statistics.
const CACHED_ROWS_MAX: f64 = 20_000.0;

/// Returns the operators of the query on the view, or `None` if it has to read the tables. In the first case, the
/// statement reports the view's plan as its own.
pub(super) async fn build(
    session: &mut Session,
    planned: &Planned,
    view: &ViewPlan,
    context: &Statement,
    snapshot: &Snapshot,
) -> Result<Option<BoxedOperator>, ExecError> {
    let mut operator = None;
    let pending = pending_changes(session, &planned.schema, view, snapshot).await;
    let changes = pending.as_ref().map_or(0, |(_, rows)| rows.added.len() + rows.removed.len());
    if let Some((refreshed, pending)) = pending {
        // The time of this plan says nothing about a regression of the other.
        let execution = &mut session.env.statement.execution;
        let (on_tables, watch) =
            (execution.plan.replace(Arc::clone(&view.plan.root)), execution.watch.take());
        let mut builder = session.builder(&view.plan, snapshot.clone(), &planned.schema, context);
        if context.uses_result_cache {
            builder.leaves.read.cached = cached_reads(session, &planned.schema, view, refreshed);
        }
        operator = match &view.groups {
            Some(groups) => merge(builder, groups, pending).await?,
            None => Some(builder.build(&view.plan.root)?),
        };
        let execution = &mut session.env.statement.execution;
        if operator.is_some() {
            execution.plan_fingerprint = tidewater_planner::fingerprint(&view.plan.root);
            if let Some(shown) = &mut *session.env.process.last_plan.lock() {
                *shown = Arc::clone(&view.plan.root);
            }
        } else {
            (execution.plan, execution.watch) = (on_tables, watch);
            // The two plans number their operators alike.
            execution.operator_rows.iter_mut().for_each(|rows| *rows = Default::default());
            execution.analysis.iter_mut().for_each(|analysis| *analysis = Default::default());
        }
    }
    if let Some(recorder) = &session.env.process.recorder {
        if operator.is_some() {
            recorder.count(Counter::MaterializedViewRewrites, 1);
            recorder.count(Counter::MaterializedViewChanges, changes as u64);
        } else {
            recorder.count(Counter::MaterializedViewFallbacks, 1);
        }
    }
    Ok(operator)
}

/// The rows of a view are the same in all snapshots that have the same refresh, so they can be read as those of a
/// cached table. That saves passing the many old versions that frequent refreshes leave.
fn cached_reads(
    session: &Session,
    schema: &InfoSchema,
    view: &ViewPlan,
    refreshed: TimeStamp,
) -> Option<Arc<CachedReads>> {
    let (db, traits, table) = (&session.env.db, &view.plan.traits, schema.table_by_id(view.view)?);
    // Other tables would lose their direct reads and runtime filters.
    let is_wanted = traits.stored_tables == [view.view]
        && traits.rows_max <= CACHED_ROWS_MAX
        && db.shortcuts.has(Shortcut::TableCache)
        && session.env.statement.execution.analysis.is_none();
    is_wanted.then(|| {
        let state = [table.update_ts, refreshed.into_inner()];
        let states = table.physical_tables().map(|place| (place, state)).collect();
        Arc::new(CachedReads { cache: Arc::new(table_cache_beside(&db.results)), states })
    })
}

/// Returns the timestamp of the view and the changes that it lacks, if they are known and its plan can add them. An
/// error that concerns the tables too will recur when they are read.
async fn pending_changes(
    session: &Session,
    schema: &InfoSchema,
    view: &ViewPlan,
    snapshot: &Snapshot,
) -> Option<(TimeStamp, RecentRows)> {
    // No lock protects the view's table, and an index of it is complete only at some times.
    let version = |schema: &InfoSchema| schema.table_by_id(view.view).map(|table| table.update_ts);
    let then = session.transaction.current.as_ref().and_then(|open| open.view_schema()).cloned();
    if snapshot.ts() == Snapshot::LATEST
        || version(&then.unwrap_or_else(|| session.env.db.schema())) != version(schema)
    {
        return None;
    }
    let signature = schema.materialized_view(view.view)?.signature(schema);
    let state = tidewater_ddl::internal::refresh_state(snapshot, view.view).await.ok()??;
    let tables = view.tables.iter().flat_map(|table| table.physical_tables()).collect();
    let (db, refreshed) = (&session.env.db, state.rows_at(signature)?);
    let rows = db.recent_commits.read(db.client().clone(), view.view, tables, refreshed, snapshot.ts().0);
    let rows = rows.await.ok()?;
    let changing: Vec<_> = view.groups.iter().flat_map(|groups| groups.changing.physical_tables()).collect();
    let can_add = rows.added.iter().chain(&rows.removed).all(|(place, _)| changing.contains(&place.table));
    can_add.then_some((refreshed, rows))
}

/// Computes the groups, and returns the operators that read them.
async fn merge(
    mut builder: Builder,
    groups: &Groups,
    pending: RecentRows,
) -> Result<Option<BoxedOperator>, ExecError> {
    let exec = builder.leaves.exec().clone();
    let (columns, types): (Vec<_>, Vec<_>) =
        groups.columns.iter().map(|(stored, column)| (stored.clone(), column.field_type.clone())).unzip();
    let mut reader = RowReader::new(&exec, &groups.changing, &columns);
    let mut merging = builder.clone();
    for (number, rows) in [(ADDED_ROWS, pending.added), (REMOVED_ROWS, pending.removed)] {
        let mut run = RunWriter::new(&exec, &types);
        for page in rows.chunks(MAX_CHUNK_ROWS) {
            let Ok(chunk) = reader.read_placed(page) else { return Ok(None) };
            run.push(chunk)?;
        }
        merging.working_tables.insert(number, WorkingRows::Known(run.finish()?));
    }
    let types = groups.merging.field_types();
    let doubt = [Expr::column(types.len() - 1, types[types.len() - 1].clone(), "doubt")];
    let (mut run, warnings) = (RunWriter::new(&exec, &types), exec.eval.warnings.count());
    let rows = merging.build(&groups.merging);
    drop(merging);
    let is_exact = async {
        let mut rows = rows?;
        rows.open().await?;
        let mut is_exact = true;
        while is_exact && let Some(chunk) = rows.next().await? {
            is_exact =
                !filter_mask(&doubt, &exec.eval, &chunk)?.iter().any(|is_doubtful| is_doubtful == Some(true));
            run.push(chunk)?;
        }
        rows.close().await;
        Ok::<_, ExecError>(is_exact)
    };
    match is_exact.await {
        Ok(true) if exec.eval.warnings.count() == warnings => {
            builder.working_tables.insert(groups.table, WorkingRows::Known(run.finish()?));
            builder.build(&groups.rest).map(Some)
        }
        // An error or a warning may be due to a row that no longer exists.
        _ => {
            exec.kill.check()?;
            exec.eval.warnings.rewind(warnings);
            Ok(None)
        }
    }
}
