//! The sessions and tasks that refresh materialized views, and the rule that no other session writes to one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt};
use tidewater_catalog::TableInfo;
use tidewater_catalog::internal::{MaterializedView, RefreshSchedule};
use tidewater_cdc::{FeedError, KeyFeed};
use tidewater_chunk::Chunk;
use tidewater_codec::{DbId, TableId};
use tidewater_ddl::Meta;
use tidewater_executor::TimeSliced;
use tidewater_groups::TaskType;
use tidewater_parser::ast::{self, AlterTable, MaterializedViewAction as Action, MaterializedViewCommand};
use tidewater_planner::TableAccess;
use tidewater_schema::TypedValues;
use tidewater_schema::internal::{FeedRequest, Maintainer, Moment, RefreshHost, RowStream, VisitChange};
use tidewater_statement::{Planned, ResultTable, Services};
use tidewater_types::{Datum, ErrorCode, SqlError, on_heap};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::{Session, schema};
use crate::context::{Arguments, Statement};
use crate::database::Database;
use crate::error::{from_ddl, from_txn};
use crate::extensions::resource_groups::in_background;
use crate::prepared::Parameter;
use crate::stale_read::StaleRead;

/// The statement whose restrictions apply to a command.
pub(super) fn equivalent(command: &MaterializedViewCommand) -> ast::Statement {
    match command.action {
        Action::ShowCreate | Action::Check => ast::Statement::Do(Vec::new()),
        _ => ast::Statement::AlterTable(AlterTable { table: command.name.clone(), actions: Vec::new() }),
    }
}

pub(super) async fn run(
    session: &mut Session,
    command: &MaterializedViewCommand,
    sql: &str,
) -> Result<Option<ResultTable>, SqlError> {
    // A refresh runs in other sessions, which do not hold these locks.
    if session.transaction.table_locks.locked_tables().is_some() && command.action != Action::ShowCreate {
        return Err(SqlError::with(ErrorCode::LockOrActiveTransaction, &[]));
    }
    if matches!(command.action, Action::Create(_)) {
        crate::upgrade::require_finalized(&session.env.db, "Materialized views").await?;
        // A refresh could not read this session's registered tables.
        session.env.statement.execution.files = Some(Box::default());
    }
    if equivalent(command).commits_implicitly() {
        session.transaction.refuse_writes_in_stale_read()?;
        on_heap(|| session.transaction.commit(&session.env)).await?;
    }
    if let Action::Create(create) = &command.action {
        for (name, value) in &create.settings {
            let id = tidewater_sysvars::find(name).expect("the parser accepts only known settings");
            let datum = Datum::Bytes(value.clone().into_bytes());
            tidewater_checks::check_set_value(session, id.definition(), &datum, value)?;
            let (vars, statement) = (&mut session.env.vars, &mut session.env.statement);
            statement.hinted.set_for_statement(vars, &statement.warnings, id, value)?;
        }
    }
    let (cx, mut refresher) = (session.env.context(&session.transaction), Host::new(&session.env.db));
    tidewater_schema::internal::run_materialized_view(
        &cx,
        &mut schema::Host::new(session),
        &mut refresher,
        command,
        sql,
    )
    .await
}

/// Refuses a write to a view, unless the session `refreshes` it. Such a session writes to nothing else, which could
/// happen after a rename.
pub(crate) fn check_writes(planned: &Planned, refreshes: Option<TableId>) -> Result<(), SqlError> {
    for written in planned
        .plan
        .tables
        .iter()
        .filter(|own| !matches!(own.access, TableAccess::Select | TableAccess::Lock))
    {
        let Some(table) = planned.schema.table(&written.database, &written.table) else { continue };
        if refreshes
            .map_or_else(|| planned.schema.materialized_view(table.id).is_some(), |own| own != table.id)
        {
            let verb = written.access.name().to_uppercase();
            return Err(SqlError::with(ErrorCode::NonUpdatableTable, &[&table.name, &verb]));
        }
    }
    Ok(())
}

/// Keeps one task running for each view that has a schedule, so that a slow refresh delays no other view.
#[derive(Default)]
pub(crate) struct Scheduler {
    tasks: BTreeMap<TableId, Option<JoinHandle<()>>>,
}

impl Scheduler {
    pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

    /// A node must notice that it has become the owner.
    pub(crate) fn pause(services: &Services) -> Option<Duration> {
        services.schema().has_materialized_views().then_some(Self::INTERVAL)
    }

    pub(crate) async fn round(&mut self, db: &Arc<Database>) -> Result<(), SqlError> {
        let schema = db.schema();
        for (_, table, view) in schema.materialized_views() {
            let task = self.tasks.entry(table.id).or_default();
            if view.schedule != RefreshSchedule::OnDemand && task.as_ref().is_none_or(JoinHandle::is_finished)
            {
                let runtime = db.services.compute.clone().unwrap_or_else(Handle::current);
                *task =
                    Some(runtime.spawn(TimeSliced::new(Box::pin(maintain(Arc::downgrade(db), table.id)))));
            }
        }
        let is_dropped = |id: &TableId, task: &Option<JoinHandle<()>>| {
            schema.materialized_view(*id).is_none() && task.as_ref().is_none_or(JoinHandle::is_finished)
        };
        let count = self.tasks.len();
        self.tasks.retain(|id, task| !is_dropped(id, task));
        if self.tasks.len() < count {
            discard_states(db).await?;
        }
        Ok(())
    }
}

async fn discard_states(db: &Database) -> Result<(), SqlError> {
    db.ddl()
        .with_meta(|meta| Box::pin(async move { meta.discard_refresh_states().await }))
        .await
        .map_err(from_ddl)
}

async fn maintain(database: Weak<Database>, id: TableId) {
    let mut maintainer = Maintainer::default();
    while let Some(db) = database.upgrade().filter(|db| !db.ddl().is_stopped() && db.ddl().is_owner()) {
        let mut host = Host::new(&db);
        let pause = in_background(&db, TaskType::OTHER, maintainer.round(&db.services, &mut host, id)).await;
        let Some(pause) = pause else {
            // The scheduler does not run again after the last view is dropped.
            if let Err(error) = discard_states(&db).await {
                tracing::warn!(%error, "failed to remove the state of a dropped materialized view");
            }
            return;
        };
        drop((host, db));
        tokio::time::sleep(pause).await;
    }
}

struct Host {
    database: Arc<Database>,
    sessions: Option<Box<Sessions>>,
}

struct Sessions {
    reader: Session,
    writer: Session,
    view: MaterializedView,
    last_plan: Option<crate::planned::Planned>,
}

impl Host {
    fn new(database: &Arc<Database>) -> Self {
        Self { database: Arc::clone(database), sessions: None }
    }

    fn sessions(&mut self) -> &mut Sessions {
        self.sessions.as_deref_mut().expect("a refresh opens its sessions first")
    }

    fn session(&self, view: &MaterializedView, own: &[(&str, &str)]) -> Result<Session, SqlError> {
        let mut session = self.database.listed_internal_session()?;
        let stored = view.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        for (name, value) in stored.chain(own.iter().copied()) {
            session.env.vars.set_known(name, value);
        }
        Ok(session)
    }

    /// Prepares the reader for a query at a past time, which is also the value of `NOW()`.
    fn read_at(&mut self, at: &Moment, values: TypedValues) -> (&mut Session, Statement) {
        let reader = &mut self.sessions().reader;
        reader.env.statement.stale_read = Some(StaleRead::at(at.snapshot.clone(), Arc::clone(&at.schema)));
        let mut context = reader.env.statement_with(&reader.transaction, arguments(values));
        context.eval.now_micros = at.snapshot.ts().0.physical_ms().cast_signed() * 1000;
        context.uses_result_cache = false;
        (reader, context)
    }
}

#[async_trait]
impl RefreshHost for Host {
    fn open(
        &mut self,
        id: TableId,
        view: &MaterializedView,
        staged: Option<(DbId, Arc<TableInfo>)>,
    ) -> Result<(), SqlError> {
        let reader = self.session(view, &[("tidewater_materialized_view_rewrite", "OFF")])?;
        let mut writer = self.session(
            view,
            &[
                ("sql_mode", "STRICT_ALL_TABLES,ALLOW_INVALID_DATES"),
                // A view that is renamed to the missing parent of a foreign key must not cascade into its children.
                ("foreign_key_checks", "OFF"),
                ("transaction_isolation", "REPEATABLE-READ"),
                ("transaction_read_only", "OFF"),
                ("tidewater_range_locks", "OFF"),
                ("innodb_lock_wait_timeout", "3600"),
            ],
        )?;
        (writer.transaction.metadata.refreshes, writer.transaction.metadata.staged) = (Some(id), staged);
        self.sessions = Some(Box::new(Sessions { reader, writer, view: view.clone(), last_plan: None }));
        Ok(())
    }

    fn plan(&mut self, at: &Moment, query: &ast::Statement) -> Result<Planned, SqlError> {
        let (accounts, definer) = (self.database.accounts(), self.sessions().view.definer.clone());
        let account = definer.map(|own| tidewater_checks::definer_account(&accounts, &own)).transpose()?;
        let (reader, context) = self.read_at(at, Vec::new());
        reader.env.active_roles =
            account.as_ref().map(|own| accounts.default_roles_of(own)).unwrap_or_default();
        (reader.env.options.account, reader.env.internal) = (account, false);
        let planned = reader.plan_statement(query, &context);
        (reader.env.internal, reader.env.statement.session_info) = (true, None);
        Ok(planned?.base)
    }

    async fn query(
        &mut self,
        at: &Moment,
        query: &ast::Statement,
        values: TypedValues,
    ) -> Result<RowStream, SqlError> {
        self.sessions().last_plan = None;
        self.repeat_query(at, query, values).await
    }

    async fn repeat_query(
        &mut self,
        at: &Moment,
        query: &ast::Statement,
        values: TypedValues,
    ) -> Result<RowStream, SqlError> {
        let is_valid = |planned: &crate::planned::Planned| planned.schema.version() == at.schema.version();
        let (mut reusable, mut used) = (self.sessions().last_plan.take().filter(is_valid), None);
        let (reader, context) = self.read_at(at, values);
        let run = reader.run_by_newest_schema(&context, |session, context| {
            let planned = reusable.take().map_or_else(|| session.plan_statement(query, context), Ok)?;
            Ok(used.insert(planned).clone())
        });
        let rows = Box::pin(run).await?;
        self.sessions().last_plan = used;
        let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
        let convert = move |chunk: Chunk| (0..chunk.num_rows()).map(|row| chunk.row(row, &types)).collect();
        Ok(rows.into_stream().map_ok(convert).boxed())
    }

    async fn meta(&mut self) -> Result<Meta<'_>, SqlError> {
        let Session { env, transaction, .. } = &mut self.sessions().writer;
        if transaction.current.is_none() {
            (transaction.explicit, transaction.next.pessimistic) = (true, Some(true));
        }
        Ok(Meta::new(&mut transaction.open(env).await?.txn))
    }

    async fn write(&mut self, statement: &ast::Statement, values: TypedValues) -> Result<(), SqlError> {
        let writer = &mut self.sessions().writer;
        writer.transaction.writing()?;
        on_heap(|| crate::dml::run(writer, statement, arguments(values))).await.map(drop)
    }

    async fn commit(&mut self) -> Result<(), SqlError> {
        let writer = &mut self.sessions().writer;
        on_heap(|| writer.transaction.commit(&writer.env)).await
    }

    async fn rollback(&mut self) {
        let writer = &mut self.sessions().writer;
        on_heap(|| writer.transaction.rollback(&writer.env)).await
    }

    async fn changes(&mut self, request: FeedRequest, visit: &mut VisitChange<'_>) -> Result<bool, SqlError> {
        let from_feed = |error| match error {
            FeedError::Txn(error) => from_txn(&error),
            other => SqlError::new(ErrorCode::UnknownError, other.to_string()),
        };
        let mut feed = KeyFeed::new(self.database.client().clone(), &request.consumer, request.ranges);
        feed.set_row_images(request.needs_old_values);
        feed.acknowledge(request.checkpoint);
        let mut interval = feed.read(request.after, request.until).await.map_err(from_feed)?;
        while let Some(page) = interval.next_page().await.map_err(from_feed)? {
            for change in page.changes().map_err(|error| from_feed(error.into()))? {
                if !visit(change)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

fn arguments(values: TypedValues) -> Arguments {
    let values = values.into_iter().map(|(value, field_type)| Parameter { value, field_type }).collect();
    Arguments { values, key: None }
}
