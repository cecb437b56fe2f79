//! Reads of the past: AS OF TIMESTAMP and `tidb_snapshot` name a time, `tidb_read_staleness` an age. Such a statement
//! goes by the schema as it was then: rows that were stored before a column came, or after it went, have no value in
//! it.
//!
//! What was then is kept from garbage collection as long as the session names the time.

use std::sync::Arc;

use tidewater_catalog::InfoSchema;
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_parser::ast;
use tidewater_statement::StatementContext;
use tidewater_txn::{ReplicaRead, Snapshot};
use tidewater_types::{Datum, ErrorCode, SqlError, Time, on_heap};

use crate::database::Database;
use crate::environment::Environment;
use crate::error::{from_ddl, from_txn, sql_error};
use crate::statements::Evaluator;
use crate::transaction::TransactionState;

/// The time in the past that a statement reads at.
pub(crate) struct StaleRead {
    snapshot: Snapshot,
    schema: Arc<InfoSchema>,
    origin: Origin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The session or a caller names the time.
    Named,
    /// The statement itself names the time.
    AsOf,
    /// `tidb_read_staleness` permits it, and the present would be correct too.
    Staleness,
}

impl StaleRead {
    pub(crate) fn at(snapshot: Snapshot, schema: Arc<InfoSchema>) -> Self {
        Self { snapshot, schema, origin: Origin::Named }
    }

    /// The same time, for the statements of a stored function.
    pub(crate) fn for_callee(&self) -> Self {
        Self::at(self.snapshot.clone(), Arc::clone(&self.schema))
    }

    pub(crate) fn schema(&self) -> &Arc<InfoSchema> {
        &self.schema
    }

    pub(crate) fn is_as_of(&self) -> bool {
        self.origin == Origin::AsOf
    }

    /// Whether the statement must read the present instead if it locks rows or calls a function, which may write.
    pub(crate) fn is_optional(&self) -> bool {
        self.origin == Origin::Staleness
    }

    pub(crate) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }
}

impl TransactionState {
    /// Decides at the start of a query whether it reads the past.
    pub(crate) async fn choose_stale_read(&mut self, env: &mut Environment) -> Result<(), SqlError> {
        env.statement.stale_read = env.statement.callers_read.as_ref().map(StaleRead::for_callee);
        if env.statement.stale_read.is_some() {
            return Ok(());
        }
        let staleness = env.vars.hot.read_staleness_secs;
        let (snapshot, origin) = match &self.named_snapshot {
            Some(named) => (named.clone(), Origin::Named),
            // What a trigger, a function or the holder of a table lock reads may be the input of a write.
            None if staleness > 0
                && !self.explicit
                && env.vars.hot.autocommit
                && env.statement.host.is_none()
                && self.table_locks.is_empty() =>
            {
                let snapshot = env.db.past_snapshot(self.ago(env, staleness).await?).await?;
                // Any replica may answer that knows what was then.
                (snapshot.with_replica_read(ReplicaRead::Mixed).with_stale_read(), Origin::Staleness)
            }
            None => return Ok(()),
        };
        let schema = env.db.ddl().schema_at(snapshot.ts()).await.map_err(from_ddl)?;
        env.statement.stale_read = Some(StaleRead { snapshot, schema, origin });
        Ok(())
    }

    /// Returns the context of a statement without a plan. Definitions and checksums are those of `tidb_snapshot`.
    pub(crate) async fn context_of(
        &mut self,
        env: &mut Environment,
        statement: &ast::Statement,
    ) -> Result<StatementContext, SqlError> {
        let mut cx = env.context(self);
        if self.named_snapshot.is_some() && describes_tables(statement) {
            on_heap(|| self.choose_stale_read(env)).await?;
            cx.past = env
                .statement
                .stale_read
                .as_ref()
                .map(|past| (past.snapshot.clone(), Arc::clone(&past.schema)));
        }
        Ok(cx)
    }

    /// Error 1105 while `tidb_snapshot` is set: the past cannot be written to.
    pub(crate) fn refuse_writes_in_stale_read(&self) -> Result<(), SqlError> {
        if self.named_snapshot.is_none() {
            return Ok(());
        }
        let message = "can not execute write statement when 'tidb_snapshot' is set";
        Err(sql_error(ErrorCode::UnknownError, message))
    }

    async fn ago(&self, env: &Environment, seconds: u64) -> Result<StartTs, SqlError> {
        let now = env.db.client().low_resolution_timestamp().await.map_err(|error| from_txn(&error))?.0;
        let then = now.physical_ms().saturating_sub(seconds.saturating_mul(1000));
        Ok(StartTs(TimeStamp::compose(then, 0)))
    }

    /// `SET tidb_snapshot`: a timestamp or a time; nothing, or zero, is the present.
    pub(crate) async fn name_snapshot(&mut self, env: &Environment, text: &str) -> Result<(), SqlError> {
        let ts = self.past_named(env, text)?;
        self.named_snapshot = if ts.0.is_zero() { None } else { Some(self.stale_snapshot(env, ts).await?) };
        Ok(())
    }

    /// `START TRANSACTION READ ONLY AS OF TIMESTAMP`.
    pub(crate) async fn begin_stale_transaction(
        &mut self,
        env: &Environment,
        text: &str,
    ) -> Result<(), SqlError> {
        let ts = self.past_named(env, text)?;
        let snapshot = self.stale_snapshot(env, ts).await?;
        let schema = env.db.ddl().schema_at(ts).await.map_err(from_ddl)?;
        self.open_view(env, snapshot, schema).await
    }

    pub(crate) async fn stale_snapshot(&self, env: &Environment, ts: StartTs) -> Result<Snapshot, SqlError> {
        // What was read stays as it was: stores commit above it, and the future would last until its time has come.
        if ts.0 > env.db.services.current_ts().await? {
            let message = "cannot set read timestamp to a future time";
            return Err(sql_error(ErrorCode::UnknownError, message));
        }
        env.db.past_snapshot(ts).await
    }

    pub(crate) fn past_named(&self, env: &Environment, text: &str) -> Result<StartTs, SqlError> {
        if text.is_empty() {
            return Ok(StartTs::default());
        }
        let bits = match text.parse::<u64>() {
            Ok(bits) => Some(bits),
            Err(_) => Time::parse(text, 6, env.vars.hot.sql_mode)
                .ok()
                .and_then(|parsed| env.vars.hot.time_zone.utc_micros(parsed.time).ok())
                .map(|micros| TimeStamp::compose(micros as u64 / 1000, 0).into_inner()),
        };
        bits.map(StartTs::new).ok_or_else(|| {
            sql_error(
                ErrorCode::WrongValueForVar,
                format!("Variable 'tidb_snapshot' can't be set to the value of '{text}'"),
            )
        })
    }
}

fn describes_tables(statement: &ast::Statement) -> bool {
    use ast::ShowKind as Kind;
    match statement {
        ast::Statement::Show(show) => matches!(
            show.kind,
            Kind::Databases
                | Kind::Tables { .. }
                | Kind::TableStatus { .. }
                | Kind::Columns { .. }
                | Kind::Indexes { .. }
                | Kind::Triggers { .. }
                | Kind::Events { .. }
                | Kind::ProcedureStatus
                | Kind::FunctionStatus
                | Kind::CreateDatabase { .. }
                | Kind::CreateTable(_)
                | Kind::CreateView(_)
                | Kind::CreateSequence(_)
                | Kind::CreateProcedure(_)
                | Kind::CreateFunction(_)
                | Kind::CreateTrigger(_)
                | Kind::CreateEvent(_)
        ),
        ast::Statement::MaintainTable(maintain) => maintain.verb == ast::MaintainVerb::Checksum,
        ast::Statement::DescribeTable(_) | ast::Statement::Admin(ast::Admin::ChecksumTable(_)) => true,
        _ => false,
    }
}

/// The text of a value that may name a snapshot. A time keeps its fraction of a second.
pub(crate) fn exact_text(value: &Datum) -> String {
    match value {
        Datum::Time(time) => time.to_string(),
        other => tidewater_statement::datum_text(other),
    }
}

/// Chooses the time of AS OF TIMESTAMP, if planning has met one: then the query is to be planned again.
pub(crate) async fn choose_as_of(
    session: &mut dyn Evaluator,
    statement: &ast::Statement,
) -> Result<bool, SqlError> {
    let ast::Statement::Query(query) = statement else { return Ok(false) };
    let (env, transaction) = session.state();
    if !std::mem::take(&mut env.statement.wants_as_of) {
        return Ok(false);
    }
    let refused = |reason: &str| SqlError::with(ErrorCode::AsOf, &[&reason]);
    if transaction.explicit || transaction.named_snapshot.is_some() {
        return Err(refused("as of timestamp can't be set in transaction."));
    }
    let (mut times, mut is_everywhere) = (Vec::new(), true);
    let common = query.with.iter().flat_map(|with| &with.tables);
    let common: Vec<String> = common.map(|table| table.name.lower()).collect();
    query.visit_tables(&mut |name, time| match time {
        Some(time) => times.push(time),
        None => is_everywhere &= name.schema.is_none() && common.contains(&name.name.lower()),
    });
    let mut chosen: Option<StartTs> = None;
    for time in times {
        let (value, _) = session.evaluate_expr(time).await?;
        if value.is_null() {
            return Err(refused("as of timestamp cannot be NULL"));
        }
        let (env, transaction) = session.state();
        let ts = transaction.past_named(env, &exact_text(&value))?;
        if !is_everywhere || chosen.is_some_and(|other| other != ts) {
            return Err(refused("can not set different time in the as of"));
        }
        chosen = Some(ts);
    }
    let Some(ts) = chosen else { return Ok(false) };
    let (env, transaction) = session.state();
    let snapshot = transaction.stale_snapshot(env, ts).await?;
    let schema = env.db.ddl().schema_at(ts).await.map_err(from_ddl)?;
    env.statement.stale_read = Some(StaleRead { snapshot, schema, origin: Origin::AsOf });
    Ok(true)
}

impl Database {
    /// The database as of a time in the past, which is kept as long as the snapshot is there; error 9006 if it is not
    /// there any more.
    async fn past_snapshot(&self, ts: StartTs) -> Result<Snapshot, SqlError> {
        let snapshot = self.client().snapshot(ts);
        if !snapshot.is_claimed() {
            tidewater_schema::claim_versions(&self.services).await.map_err(|error| from_txn(&error))?;
            snapshot.check_kept().await.map_err(|error| from_txn(&error))?;
        }
        Ok(snapshot)
    }
}
