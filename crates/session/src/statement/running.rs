//! A statement from its admission to its end.
//!
//! Hot path: one allocation, and no lock that another session takes in normal operation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use parking_lot::Mutex;
use tidewater_accounts::AccountName;
use tidewater_distsql::CopStats;
use tidewater_executor::{OperatorRows, RuntimeStats};
use tidewater_meter::{CpuByStore, Destination, Meter, Metered, RequestTag, Span, TableRead, Trace, Usage};
use tidewater_observe::{
    Admission, Client, Cost, Origin, StatementDetails, StatementInfo, StatementKind, StatementObserver,
    StatementRecord, TableWrites,
};
use tidewater_planner::{AccessedTable, PhysicalPlan};
use tidewater_statement::WarningList;
use tidewater_sysvars::Recording;
use tidewater_tuning::PlanOrigin;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};
use tokio::time::Instant;

use crate::environment::Environment;
use crate::error::from_exec;
use crate::extensions::table_log::{StatementTables, TableLog};
use crate::prepared::Parameter;
use crate::processes::{Process, StatementEnd};
use crate::result::StatusFlags;

/// The default of `long_query_time`.
const LONG_QUERY_TIME: Duration = Duration::from_secs(10);

/// The observers of a session's statements, and the client to which they attribute them.
#[derive(Clone)]
pub(crate) struct Observers {
    pub(crate) process: Arc<Process>,
    pub(crate) user: String,
    pub(crate) host: String,
    /// Whether the recorder of the process is one of the observers.
    pub(crate) is_recorded: bool,
    pub(crate) others: Vec<Arc<dyn StatementObserver>>,
    pub(crate) tables: Option<Arc<TableLog>>,
}

impl Observers {
    /// Reports the tables of a plan that is about to be checked and run.
    pub(crate) fn record_tables(&self, tables: &[AccessedTable]) {
        if let Some(log) = &self.tables {
            log.record(tables);
        }
    }

    fn iter(&self) -> impl Iterator<Item = &dyn StatementObserver> {
        let recorder = self.process.recorder.as_deref().filter(|_| self.is_recorded);
        let recorder = recorder.map(|recorder| recorder as &dyn StatementObserver);
        recorder.into_iter().chain(self.others.iter().map(|observer| &**observer))
    }
}

/// A statement as it arrives.
pub(crate) struct Request {
    pub(crate) sql: Arc<str>,
    /// The parser's hash of the normalized text; zero if unknown.
    pub(crate) fingerprint: u64,
    pub(crate) kind: StatementKind,
    pub(crate) origin: Origin,
    /// The number of stored programs around the statement.
    pub(crate) nesting_level: u32,
    pub(crate) received: Instant,
    pub(crate) parse_time: Duration,
    /// How long its command waited for memory before it was parsed.
    pub(crate) memory_wait: Duration,
}

impl Request {
    /// A top-level statement that is received now and needs no parsing.
    pub(crate) fn new(sql: Arc<str>, kind: StatementKind) -> Self {
        Self::received_at(Instant::now(), sql, kind)
    }

    pub(crate) fn received_at(received: Instant, sql: Arc<str>, kind: StatementKind) -> Self {
        Self {
            sql,
            fingerprint: 0,
            kind,
            origin: Origin::Query,
            nesting_level: 0,
            received,
            parse_time: Duration::ZERO,
            memory_wait: Duration::ZERO,
        }
    }

    /// Makes a wait before parsing a part of the statement.
    #[cold]
    pub(crate) fn add_memory_wait(&mut self, wait: Duration) {
        (self.received, self.memory_wait) = (self.received - wait, wait);
        tidewater_meter::record(|usage| usage.memory_wait_ns += wait.as_nanos() as u64);
    }
}

/// What planning and execution report about a statement.
#[derive(Default)]
pub(crate) struct Execution {
    /// That of [`Request`].
    pub(crate) fingerprint: u64,
    pub(crate) plan: Option<Arc<PhysicalPlan>>,
    pub(crate) plan_fingerprint: u64,
    /// EXPLAIN would be refused, because the plan reveals the definition of a view.
    pub(crate) plan_is_hidden: bool,
    pub(crate) plan_origin: PlanOrigin,
    pub(crate) operator_rows: Option<OperatorRows>,
    pub(crate) analysis: Option<Analysis>,
    pub(crate) parameters: Option<BoundParameters>,
    pub(crate) files: Option<Box<crate::files::StatementFiles>>,
    /// An observer of this statement alone, which judges its plan.
    pub(crate) watch: Option<Arc<tidewater_tuning::Watch>>,
    /// The text of a write or an EXPLAIN, by which plan regressions are looked up.
    pub(crate) text: Option<Arc<str>>,
    pub(crate) is_explain: bool,
    /// A DDL job of the statement has changed the schema.
    pub(crate) has_committed_job: bool,
    pub(crate) in_transaction: bool,
    pub(crate) start_ts: u64,
    pub(crate) writes: Vec<TableWrites>,
    pub(crate) cost: Cost,
    /// The status flags that describe the statement, not the session.
    pub(crate) status: StatusFlags,
}

/// The detailed statistics that EXPLAIN ANALYZE collects.
#[derive(Clone, Default)]
pub(crate) struct Analysis {
    pub(crate) operators: Arc<Mutex<BTreeMap<u32, Arc<RuntimeStats>>>>,
    pub(crate) stores: CopStats,
    pub(crate) mpp: Arc<Mutex<Option<Arc<tidewater_mpp::MppStatement>>>>,
}

/// The values of `?` and their types, shared with the operators.
pub(crate) type BoundParameters = (Arc<[Datum]>, Arc<[FieldType]>);

impl StatementDetails for Execution {
    fn parameter(&self, index: usize) -> Option<(&Datum, &FieldType)> {
        let (values, types) = self.parameters.as_ref()?;
        values.get(index).zip(types.get(index))
    }

    fn operator_rows(&self, plan_id: u32) -> Option<u64> {
        self.operator_rows.as_ref()?.get(plan_id)
    }
}

/// The parameters before execution has taken them.
struct Unbound<'a>(&'a [Parameter]);

impl StatementDetails for Unbound<'_> {
    fn parameter(&self, index: usize) -> Option<(&Datum, &FieldType)> {
        self.0.get(index).map(|parameter| (&parameter.value, &parameter.field_type))
    }
}

/// A statement that has begun. It ends when this value is dropped, and therefore exactly once: with the outcome given
/// to [`Self::finish`], or otherwise as interrupted.
pub(crate) struct RunningStatement {
    observers: Arc<Observers>,
    request: Request,
    database: Option<Arc<str>>,
    /// The tables and the active roles, if an observer needs them.
    access: Option<(StatementTables, Vec<AccountName>)>,
    start_micros: i64,
    settings: Recording,
    /// Its position among the top-level statements of the session; zero if it is nested.
    number: u64,
    span: Span,
    outcome: Option<Result<(), SqlError>>,
    is_metered: bool,
    pub(crate) warnings: Option<WarningList>,
    pub(crate) execution: Execution,
}

impl RunningStatement {
    pub(crate) fn begin(env: &Environment, request: Request) -> Box<Self> {
        let (process, mut number, mut span) = (&env.process, 0, Span::default());
        let start_micros = env.db.services.clock.now_micros()
            - (request.parse_time + request.memory_wait).as_micros() as i64;
        if request.nesting_level == 0 {
            number = process.begin_statement(&request, &env.vars.hot.recording, start_micros);
            process.meter.set_tag(RequestTag::new(request.fingerprint, process.id));
            if let Some(trace) = tidewater_meter::sample_trace().filter(|_| !env.internal) {
                let now_nanos = env.db.services.clock.now_micros() as u64 * 1000;
                process.meter.start_trace(Trace::new(trace, 0, now_nanos, Destination::Sink));
                span = process.meter.span("sql.statement");
                span.set("db.system.name", "mysql");
                // Traces leave the server, so they carry no literals.
                if request.fingerprint != 0 {
                    let masked = tidewater_parser::mask_passwords(&request.sql, env.vars.hot.sql_mode);
                    let text = tidewater_parser::normalize(&masked, env.vars.hot.sql_mode).text;
                    span.set("db.query.text", format_args!("{text:.4096}"));
                }
            }
        }
        Box::new(Self {
            observers: Arc::clone(&env.observers),
            access: env
                .observers
                .tables
                .as_ref()
                .filter(|_| env.observers.others.iter().any(|observer| observer.needs_access_details()))
                .map(|log| (log.begin(request.nesting_level), env.active_roles.clone())),
            request,
            database: env.current_db.clone(),
            start_micros,
            settings: env.vars.hot.recording,
            number,
            span,
            outcome: None,
            is_metered: env.statement.is_metered,
            warnings: None,
            execution: Execution::default(),
        })
    }

    /// Asks each observer whether the statement may run. KILL ends a wait.
    pub(crate) async fn admit(&self, parameters: &[Parameter]) -> Result<(), SqlError> {
        let mut waits = Vec::new();
        for observer in self.observers.iter() {
            match observer.admit(&self.info(&Unbound(parameters))) {
                Admission::Refuse(error) => return Err(error),
                Admission::Wait(wait) => waits.push(wait),
                _ => {}
            }
        }
        for wait in waits {
            self.observers.process.interrupt.interruptible(wait).await.map_err(from_exec)??;
        }
        Ok(())
    }

    pub(crate) fn sql(&self) -> &Arc<str> {
        &self.request.sql
    }

    pub(crate) fn is_nested(&self) -> bool {
        self.request.nesting_level > 0
    }

    /// The status flags that the statement adds to those of the session when it ends.
    pub(crate) fn status(&self) -> StatusFlags {
        let limit = self.settings.long_query_nanos.map_or(LONG_QUERY_TIME, Duration::from_nanos);
        let mut status = self.execution.status;
        status.set(StatusFlags::QUERY_WAS_SLOW, self.request.received.elapsed() > limit);
        status
    }

    /// The meter for work that continues after the statement has returned its result.
    pub(crate) fn meter(&self) -> Option<Meter> {
        (self.is_metered && self.is_current()).then(|| self.observers.process.meter.clone())
    }

    /// Makes success the outcome unless an error follows. A client need not read all rows.
    pub(crate) fn succeed_by_default(&mut self) {
        self.outcome = Some(Ok(()));
    }

    pub(crate) fn finish(mut self: Box<Self>, error: Option<&SqlError>) {
        self.outcome = Some(error.cloned().map_or(Ok(()), Err));
    }

    /// False for a nested statement, and for a cursor once the session has begun another statement.
    fn is_current(&self) -> bool {
        !self.is_nested() && self.observers.process.statement_count() == self.number
    }

    fn info<'a>(&'a self, details: &'a dyn StatementDetails) -> StatementInfo<'a> {
        let Observers { process, user, host, .. } = &*self.observers;
        let mut info = StatementInfo::default();
        info.client = Client::new(process.id, user, host);
        if let Some((_, roles)) = &self.access {
            info.client.roles = roles;
        }
        info.database = self.database.as_deref().unwrap_or_default();
        info.sql = &self.request.sql;
        info.fingerprint = self.request.fingerprint;
        info.kind = self.request.kind;
        info.origin = self.request.origin;
        info.nesting_level = self.request.nesting_level;
        info.start_micros = self.start_micros;
        info.settings = self.settings;
        info.details = Some(details);
        info
    }

    fn report(&self, error: Option<&SqlError>, usage: &Usage, reads: &[TableRead], stores: &CpuByStore) {
        let execution = &self.execution;
        let tables = self.access.as_ref().map(|(tables, _)| tables.take()).unwrap_or_default();
        let mut record = StatementRecord::default();
        record.tables = &tables;
        record.statement = self.info(execution);
        record.plan = execution.plan.as_deref();
        record.plan_fingerprint = execution.plan_fingerprint;
        record.plan_is_hidden = execution.plan_is_hidden;
        record.plan_from_cache = execution.plan_origin.from_cache;
        record.plan_from_binding = execution.plan_origin.from_binding;
        record.in_transaction = execution.in_transaction;
        record.start_ts = execution.start_ts;
        record.error = error;
        record.usage = *usage;
        record.reads = reads;
        record.cpu_by_store = Some(stores);
        record.writes = &execution.writes;
        record.cost = execution.cost;
        if let Some(watch) = &execution.watch {
            watch.finish(&record);
        }
        self.observers.iter().for_each(|observer| observer.finish(&record));
    }
}

impl Drop for RunningStatement {
    fn drop(&mut self) {
        let interrupted = || Err(SqlError::with(ErrorCode::QueryInterrupted, &[]));
        let error = self.outcome.take().unwrap_or_else(interrupted).err();
        let (process, now) = (&self.observers.process, Instant::now());
        let elapsed = now - self.request.received;
        let cost = &mut self.execution.cost;
        cost.total_nanos = elapsed.as_nanos() as u64;
        cost.parse_nanos = self.request.parse_time.as_nanos() as u64;
        if let Some(warnings) = &self.warnings {
            cost.warnings = warnings.count().into();
            // The handlers of a stored program decide what becomes of an error in it.
            if let Some(error) = error.as_ref().filter(|_| self.request.nesting_level == 0) {
                warnings.push_error(error);
            }
        }
        if !self.is_current() {
            return self.report(error.as_ref(), &Usage::default(), &[], &CpuByStore::default());
        }
        self.execution.cost.memory_bytes = process.statement_memory.consumed_max();
        let lock_wait_ns = process.meter.read_at(now, |usage, reads, stores| {
            self.report(error.as_ref(), usage, reads, stores);
            usage.lock_wait_ns
        });
        process.end_statement(StatementEnd {
            micros: self.start_micros + elapsed.as_micros() as i64,
            lock_wait_ns,
            error: error.as_ref().map(|error| error.code),
        });
        if process.meter.is_traced() {
            if let Some(error) = &error {
                self.span.set("db.response.status_code", error.code);
            }
            self.span = Span::default();
            process.meter.finish_trace();
        }
    }
}

/// Runs `work` under a meter, if there is one.
pub(crate) fn metered<F: Future>(meter: Option<Meter>, work: F) -> Either<Metered<F>, F> {
    match meter {
        Some(meter) => Either::Left(meter.into_run(work)),
        None => Either::Right(work),
    }
}
