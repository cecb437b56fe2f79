//! One session.

pub(crate) mod analyze;
pub(crate) mod attempts;
mod branch;
pub(crate) mod buffers;
mod definition_locks;
mod dispatch;
pub(crate) mod evolution;
mod import;
mod lifecycle;
mod login;
pub(crate) mod materialized_views;
mod plans;
mod prepare;
mod programs;
mod query;
pub(crate) mod schema;
mod show;
pub(crate) mod system_sql;
pub(crate) mod ttl;
mod view;
mod view_rewrite;
mod writing;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_chunk::Chunk;
use tidewater_observe::{SessionRecorder, StatementObserver};
use tidewater_parser::ast::ObjectName;
use tidewater_sysviews::ShowSession;
use tidewater_tuning::PlanManager;
use tidewater_types::{Charset, Collation, ErrorCode, SqlError};

use crate::batch::Batch;
use crate::database::Database;
use crate::environment::Environment;
use crate::error::sql_error;
use crate::infile::{Destination, LocalInfile};
use crate::metadata_locks::{confirm_lease, may_be_outdated};
use crate::prepared::PreparedStatements;
use crate::processes::{KillTarget, Killed, Killer, Process, ProcessInfo};
use crate::programs::{ProgramSession, Programs};
use crate::result::{OkResult, ResultField, StatementResult, StatusFlags};
use crate::statement::metered;
use crate::transaction::TransactionState;
use crate::variables::{self, SessionVariables};

pub(crate) use lifecycle::Work;

/// Who a session belongs to and what its client asked for.
#[derive(Debug, Clone, Default)]
pub struct SessionOptions {
    /// From [`ProcessList::next_connection_id`](crate::ProcessList::next_connection_id); `None` takes the next.
    pub connection_id: Option<u64>,
    /// User name the client gave: with `client_host` it is `USER()`.
    pub user: String,
    /// Address of the client, without port.
    pub client_host: String,
    /// `client_host:port`, for the process list.
    pub client_address: String,
    /// The matched account as `(user, host pattern)`: `CURRENT_USER()`, and whose privileges count. `None` is the
    /// library's own session: it may do everything.
    pub account: Option<(String, String)>,
    /// Default database.
    pub database: Option<String>,
    /// `CLIENT_FOUND_ROWS`: UPDATE reports matched rows in place of changed ones.
    pub found_rows: bool,
    /// `CLIENT_LOCAL_FILES`: the client can send files.
    pub local_files: bool,
    /// `CLIENT_INTERACTIVE`: `wait_timeout` starts as `interactive_timeout`.
    pub interactive: bool,
    /// The collation id of the handshake; 0 takes the default.
    pub collation_id: u16,
    /// Connection attributes.
    pub attributes: Vec<(String, String)>,
    /// TLS protocol and cipher, when the connection has TLS.
    pub tls: Option<(String, String)>,
}

/// A session: one client's state, one statement at a time.
pub struct Session {
    env: Environment,
    transaction: TransactionState,
    prepared: PreparedStatements,
    plans: PlanManager<Arc<[ResultField]>>,
    handlers: crate::statements::handler::Handlers,
    /// LASTVAL of each sequence.
    sequence_values: crate::sequences::SequenceValues,
    programs: Programs,
    import_reports: Option<Box<import::Reports>>,
    /// Counts this connection towards the resource limits of its account.
    permit: Option<tidewater_accounts::ConnectionPermit>,
}

tidewater_types::internal::send_and_sync!(Session {
    env,
    transaction,
    prepared,
    plans,
    handlers,
    sequence_values,
    programs,
    import_reports,
    permit
});

impl Session {
    pub(crate) fn new(
        db: Arc<Database>,
        options: SessionOptions,
        recorder: Option<Arc<SessionRecorder>>,
    ) -> Result<Self, SqlError> {
        let id = options.connection_id.unwrap_or_else(|| db.processes.next_connection_id());
        let process = db.processes.register(
            id,
            ProcessInfo {
                user: options.user.clone(),
                host: options.client_address.clone(),
                db: None,
                command: "Sleep".into(),
                since_micros: db.options.clock.now_micros(),
                state: "autocommit".into(),
                statement: None,
            },
            recorder,
            &db.memory.pool,
        );
        let mut session = Self {
            plans: PlanManager::new(Arc::clone(&db.plans)),
            env: Environment::new(db, process, options),
            transaction: TransactionState::default(),
            prepared: PreparedStatements::default(),
            handlers: Default::default(),
            sequence_values: Default::default(),
            programs: Programs::default(),
            import_reports: None,
            permit: None,
        };
        if !session.env.internal {
            for observer in session.env.db.extensions.observers.clone() {
                session.add_observer(observer);
            }
        }
        session.apply_options()?;
        Ok(session)
    }

    /// What the handshake asked for.
    fn apply_options(&mut self) -> Result<(), SqlError> {
        self.env.process.describe_client(&self.env.options);
        crate::extensions::resource_groups::join_group_of(&self.env, self.env.options.account.as_ref());
        let asked = Collation::from_id(self.env.options.collation_id).map(Collation::current);
        if let Some(collation) = asked.filter(|collation| !collation.charset().is_wide()) {
            let charset = collation.charset().name();
            for name in ["character_set_client", "character_set_results", "character_set_connection"] {
                self.env.vars.set_known(name, charset);
            }
            self.env.vars.set_known("collation_connection", collation.name());
        }
        let activates_all =
            self.env.db.global_variable("activate_all_roles_on_login").as_deref() == Some("ON");
        self.env.active_roles = match &self.env.options.account {
            Some(account) if activates_all => self.env.db.accounts().roles_of(account),
            Some(account) => self.env.db.accounts().default_roles_of(account),
            None => Vec::new(),
        };
        self.env.is_password_expired = self.env.db.is_password_expired(self.env.options.account.as_ref());
        self.env.process.set_system_user(self.env.privileges().is_system_user());
        if self.env.options.interactive {
            let timeout = self.env.vars.by_name("interactive_timeout").to_owned();
            self.env.vars.set_known("wait_timeout", &timeout);
        }
        self.transaction.refresh_status(&self.env);
        if let Some(database) = self.env.options.database.clone().filter(|database| !database.is_empty()) {
            self.env.run_use(&database)?;
        }
        Ok(())
    }

    async fn end_abandoned_tasks(&mut self) {
        let process = &self.env.process;
        if !process.abandoned.is_empty() {
            process.abandoned.end(&process.interrupt).await;
        }
    }

    /// Begins a command of the client. A library's user may have dropped the future of the last one.
    async fn begin_command(&mut self) {
        self.end_abandoned_tasks().await;
        self.env.process.interrupt.flag().reset_statement();
        self.program_state().unwind();
        self.transaction.abandon_calls(&self.env);
        self.transaction.abandon_load(&self.env);
        self.env.statement.hinted.restore(&mut self.env.vars);
        std::mem::take(&mut self.prepared.outer_database).restore(&mut self.env.current_db);
        self.env.prepared_literals = None;
    }

    /// Connection id.
    pub fn id(&self) -> u64 {
        self.env.process.id
    }

    /// This session's entry of the process list: status, kill state.
    pub fn process(&self) -> &Arc<Process> {
        &self.env.process
    }

    /// Runs one statement, or several up to the first that fails, and gives the result of the last.
    pub async fn execute(&mut self, sql: &str) -> Result<StatementResult, SqlError> {
        let mut batch = Batch::new(sql);
        let mut last = None;
        while let Some(result) = self.next_result(&mut batch).await {
            let mut result = result?;
            if batch.has_more()
                && let StatementResult::Rows(rows) = &mut result
            {
                // An error may come with any row, and a write may depend on all of them having been read.
                while rows.next().await?.is_some() {}
            }
            last = Some(result);
            if !batch.has_more() {
                break;
            }
        }
        last.ok_or_else(|| sql_error(ErrorCode::EmptyQuery, "Query was empty"))
    }

    /// Runs statements and collects the rows of the last; empty for statements without rows.
    pub async fn query(&mut self, sql: &str) -> Result<(Arc<[ResultField]>, Vec<Chunk>), SqlError> {
        match self.execute(sql).await? {
            StatementResult::Rows(mut rows) => {
                let mut chunks = Vec::new();
                while let Some(chunk) = rows.next().await? {
                    chunks.push(chunk);
                }
                Ok((rows.fields().clone(), chunks))
            }
            StatementResult::Ok(_) | StatementResult::LocalInfile(_) => Ok((Arc::from([]), Vec::new())),
        }
    }

    /// Number of `?` of a prepared statement; `None` when there is no such statement.
    pub fn prepared_param_count(&self, id: u32) -> Option<usize> {
        self.prepared.by_id(id).map(|prepared| prepared.parameters)
    }

    /// Forgets a prepared statement. Cursors are the server's: it holds their `RecordSet`.
    pub fn close_prepared(&mut self, id: u32) {
        self.prepared.close(id);
        self.recorder().inspect(|recorder| recorder.set_prepared_statements(self.prepared.count()));
    }

    /// Columns of a table, for `COM_FIELD_LIST`; `pattern` is a LIKE pattern or empty.
    pub async fn field_list(&mut self, table: &str, pattern: &str) -> Result<Vec<ResultField>, SqlError> {
        let schema = self.transaction.newest_schema(&self.env);
        let (database, table) = self.env.names().known_table(&schema, &ObjectName::bare(table))?;
        let privileges = self.env.privileges();
        Ok(table
            .public_columns()
            .filter(|column| !privileges.on_column_of(&database, &table, column).is_empty())
            .filter(|column| pattern.is_empty() || tidewater_accounts::like(column.name.as_str(), pattern))
            .map(|column| ResultField {
                db: database.clone(),
                table: table.name.to_string(),
                org_table: table.name.to_string(),
                name: column.name.to_string(),
                org_name: column.name.to_string(),
                field_type: crate::planned::column_type(column.field_type.clone(), &table, column),
            })
            .collect())
    }

    /// Takes a piece of the file of a `LOAD DATA LOCAL`.
    pub fn infile_data<'a>(
        &'a mut self,
        infile: &'a mut LocalInfile,
        data: Bytes,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let meter = infile.running.as_ref().and_then(|running| running.meter());
            let result = match &mut infile.destination {
                Destination::Rows(loader) => metered(meter, loader.feed(self, &data)).await,
                Destination::Import(import) => import.receive(&data),
                Destination::Statistics(json) | Destination::Replay(json) => {
                    tidewater_analyze::append_file(json, &data)
                }
            };
            if let Err(error) = &result
                && let Some(running) = infile.running.take()
            {
                self.conclude(running, &mut Err(error.clone()));
            }
            result
        })
    }

    /// Ends a `LOAD DATA LOCAL`.
    pub fn infile_finish(&mut self, infile: LocalInfile) -> BoxFuture<'_, Result<OkResult, SqlError>> {
        Box::pin(async move {
            let result = match infile.destination {
                Destination::Rows(loader) => {
                    metered(infile.running.as_ref().and_then(|running| running.meter()), loader.finish(self))
                        .await
                }
                Destination::Import(pending) => {
                    metered(
                        infile.running.as_ref().and_then(|running| running.meter()),
                        import::finish(self, pending),
                    )
                    .await
                }
                Destination::Statistics(json) => {
                    let cx = self.env.context(&self.transaction);
                    tidewater_analyze::load_stats(&cx, &self.env.db.stats, &json)
                        .await
                        .map(|()| self.env.ok())
                }
                Destination::Replay(json) => {
                    let (cx, stats) = (self.env.context(&self.transaction), self.env.db.stats());
                    let info = tidewater_tuning::load_replay(&cx, &stats, self, &json).await;
                    info.map(|info| OkResult { info, ..self.env.ok() })
                }
            };
            if let Some(running) = infile.running {
                let mut concluded = result.clone().map(StatementResult::Ok);
                self.conclude(running, &mut concluded);
                concluded?;
            }
            result
        })
    }

    /// KILL and COM_PROCESS_KILL, of connections to any SQL node.
    pub async fn kill_process(&mut self, id: u64, target: KillTarget) -> Result<(), SqlError> {
        let (is_admin, spares_system_users) =
            (self.is_connection_administrator(), !self.env.privileges().is_system_user());
        let killer = Killer {
            target,
            user: self.env.options.user.clone(),
            is_admin,
            spares_system_users,
            spared_users: self.env.privileges().protected_users(),
        };
        match self.env.db.kill(id, killer).await? {
            Killed::Done => Ok(()),
            Killed::Unknown => Err(sql_error(ErrorCode::NoSuchThread, format!("Unknown thread id: {id}"))),
            Killed::Denied => {
                Err(sql_error(ErrorCode::KillDeniedError, format!("You are not owner of thread {id}")))
            }
        }
    }

    /// `COM_INIT_DB`.
    pub async fn use_database(&mut self, database: &str) -> Result<OkResult, SqlError> {
        self.begin_command().await;
        self.with_current_names(|session| session.env.run_use(database)).await
    }

    /// Runs `resolve`. If it does not know a name, runs it again on a schema that is known to be current.
    async fn with_current_names<T>(
        &mut self,
        resolve: impl Fn(&mut Self) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let warnings = self.env.statement.warnings.shared();
        let count = warnings.count();
        match resolve(self) {
            Err(error) if may_be_outdated(&self.env, &error) => {}
            result => return result,
        }
        Box::pin(confirm_lease(&self.env, &self.transaction)).await?;
        warnings.rewind(count);
        resolve(self)
    }

    /// `COM_RESET_CONNECTION`: as a fresh session of the same user.
    pub async fn reset(&mut self) -> Result<OkResult, SqlError> {
        self.begin_command().await;
        let (options, database) = (self.env.options.clone(), self.env.current_db.clone());
        let roles = self.env.active_roles.clone();
        self.change_user(options).await?;
        // MySQL keeps the active roles and the default database, and pools count on it.
        self.env.active_roles = roles;
        self.env.statement.session_info = None;
        self.env.process.set_system_user(self.env.privileges().is_system_user());
        self.env.process.update(|info| info.db = database.as_deref().map(str::to_owned));
        self.env.current_db = database;
        self.env.tracker = Default::default();
        Ok(self.env.ok())
    }

    /// `COM_CHANGE_USER`, after authentication: as a fresh session of another user, under the same connection id.
    pub async fn change_user(&mut self, options: SessionOptions) -> Result<OkResult, SqlError> {
        self.begin_command().await;
        self.transaction.rollback(&self.env).await;
        self.env.db.locks.named().release_all(self.env.process.id);
        let observers = Arc::make_mut(&mut self.env.observers);
        (observers.user, observers.host) = (options.user.clone(), options.client_host.clone());
        self.recorder().inspect(|recorder| recorder.reset());
        self.env.options = options;
        self.env.vars = SessionVariables::new(&self.env.db.services.variables);
        self.env.statement = Default::default();
        self.transaction = TransactionState::default();
        self.handlers = Default::default();
        self.import_reports = None;
        self.sequence_values = Default::default();
        self.env.process.holdings.clear_user_vars();
        self.env.tracker = Default::default();
        self.env.current_db = None;
        self.prepared.clear();
        self.env.random = tidewater_expr::RandomSource::new(self.env.db.next_seed());
        self.plans = PlanManager::new(Arc::clone(&self.env.db.plans));
        let (user, host) = (self.env.options.user.clone(), self.env.options.client_address.clone());
        self.env.process.update(|info| {
            info.user = user;
            info.host = host;
            info.db = None;
        });
        self.apply_options()?;
        Ok(self.env.ok())
    }

    /// Rolls back what is open and leaves the process list. Dropping a session does the same without waiting.
    pub async fn close(mut self) {
        self.transaction.rollback(&self.env).await;
        self.end_abandoned_tasks().await;
    }

    /// Rolls back the open transaction without waiting: its locks are released in the background.
    pub fn abandon_transaction(&mut self) {
        self.transaction.abandon(&self.env);
    }

    /// Adds an observer of this session's statements.
    pub fn add_observer(&mut self, observer: Arc<dyn StatementObserver>) {
        let observers = Arc::make_mut(&mut self.env.observers);
        observers.tables.get_or_insert_default();
        observers.others.push(observer);
    }

    /// Sets whether the session's statements appear in logs, summaries and status counters. By default they do.
    pub fn set_recorded(&mut self, is_recorded: bool) {
        Arc::make_mut(&mut self.env.observers).is_recorded = is_recorded;
    }

    /// Returns the session's status counters, to which a server adds those of its protocol.
    pub fn recorder(&self) -> Option<&Arc<SessionRecorder>> {
        self.env.process.recorder.as_ref()
    }

    /// Returns the session's settings for the logs.
    pub fn recording(&self) -> tidewater_sysvars::Recording {
        self.env.vars.hot.recording
    }

    /// Returns the context for a protocol command that is not a statement. Fails if the password has expired.
    pub fn command_context(&mut self) -> Result<tidewater_statement::StatementContext, SqlError> {
        if self.env.is_password_expired {
            return Err(SqlError::with(tidewater_types::ErrorCode::MustChangePassword, &[]));
        }
        Ok(self.env.context(&self.transaction))
    }

    /// Warnings of the last statement.
    pub fn warnings_count(&self) -> u16 {
        self.env.statement.warnings.count()
    }

    /// Status flags for the next OK or EOF.
    pub fn status_flags(&self) -> StatusFlags {
        self.env.process.status()
    }

    /// A system variable as this session sees it, as text; for the server: `max_allowed_packet`, `wait_timeout`,
    /// `net_write_timeout`, `character_set_results`.
    pub fn variable(&self, name: &str) -> Option<String> {
        variables::find(name).map(|id| ShowSession::variable_text(self, id))
    }

    /// `character_set_client`: in which statements and parameters come; cheap.
    pub fn client_charset(&self) -> Charset {
        self.env.vars.hot.client_charset
    }

    /// The text of a statement that came in `character_set_client`, for [`Self::prepare`].
    pub fn statement_text<'a>(&self, sent: &'a [u8]) -> std::borrow::Cow<'a, [u8]> {
        tidewater_parser::transcode(sent, self.client_charset(), self.env.parser_options().sql_mode)
    }

    /// `character_set_results`: in which results go out, `binary` for their own; cheap.
    pub fn results_charset(&self) -> Charset {
        self.env.vars.hot.results_charset
    }

    /// Returns the network timeouts; cheap.
    pub fn protocol_settings(&self) -> &tidewater_sysvars::Protocol {
        &self.env.vars.hot.protocol
    }

    /// Returns the changes since the last call that the `session_track_*` variables select.
    pub fn take_state_changes(&mut self) -> Vec<crate::StateChange> {
        crate::tracking::take(&mut self.env)
    }

    /// `max_allowed_packet` in bytes; cheap.
    pub fn max_allowed_packet(&self) -> u64 {
        self.env.vars.hot.max_allowed_packet
    }

    /// How long the server waits for the next command, in seconds; cheap.
    pub fn wait_timeout_secs(&self) -> u64 {
        self.env.vars.hot.wait_timeout_secs
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("id", &self.id())
            .field("user", &self.env.options.user)
            .field("database", &self.env.current_db)
            .field("in_transaction", &self.transaction.is_active(&self.env))
            .finish_non_exhaustive()
    }
}

/// Undoes a `LOAD DATA LOCAL` that the caller will not finish. Otherwise it keeps its locks until the next command.
pub fn abandon_load(session: &mut Session) {
    session.transaction.abandon_load(&session.env);
}

/// Computes all rows of a cursor now if its prepared statement may use variables, which later statements can change.
///
/// Otherwise it computes only the first rows. Drivers apply their query timeout to the execution and not to a fetch,
/// and most of the time and the errors of a query precede its first row.
pub fn settle_cursor(
    session: &mut Session,
    id: u32,
    mut rows: crate::RecordSet,
) -> futures::future::BoxFuture<'_, Result<crate::RecordSet, SqlError>> {
    Box::pin(async move {
        if !session.prepared.by_id(id).is_some_and(|prepared| prepared.text.contains('@')) {
            rows.fetch(0).await?;
            return Ok(rows);
        }
        let ctx = session.env.exec_context(session.env.eval_context(&session.transaction));
        Ok(crate::programs::buffered(&ctx, rows)
            .await?
            .ending(crate::query_end::QueryEnd::counted(&session.env)))
    })
}

impl Drop for Session {
    fn drop(&mut self) {
        self.env.db.processes.remove(self.env.process.id);
        if !self.env.process.abandoned.is_empty() {
            self.env.process.interrupt.raise(tidewater_executor::KillFlag::kill_query);
        }
        // Others may keep the process for a while.
        self.env.process.holdings.clear_user_vars();
        self.env.db.locks.named().release_all(self.env.process.id);
    }
}
