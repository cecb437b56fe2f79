//! One session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_catalog::{DbInfo, InfoSchema, TableInfo};
use tidewater_chunk::Chunk;
use tidewater_expr::{RandomSource, SessionInfo};
use tidewater_parser::ast::ObjectName;
use tidewater_txn::Snapshot;
use tidewater_types::{Charset, Collation, Datum, ErrorCode, FieldType, SqlError, SqlMode};

use crate::batch::Batch;
use crate::bindings::Bindings;
use crate::database::Database;
use crate::error::{no_database, no_such_table, sql_error, unknown_database};
use crate::infile::{Destination, LocalInfile};
use crate::plan_cache::PlanCache;
use crate::prepared::{Parameter, PreparedStatements};
use crate::privileges::{AccountName, Privileges, Rights};
use crate::processes::{Process, ProcessInfo};
use crate::programs::Programs;
use crate::result::{OkResult, ResultField, StatementResult, StatusFlags};
use crate::stale_read::StaleRead;
use crate::statement_end::StatementEnd;
use crate::temporary::TemporaryTables;
use crate::transaction::{NextTransaction, OpenTransaction};
use crate::variables::{self, SessionVariables, VariableId};
use crate::warnings::WarningList;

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
    pub(crate) db: Arc<Database>,
    pub(crate) process: Arc<Process>,
    pub(crate) options: SessionOptions,
    pub(crate) vars: SessionVariables,
    /// What hints of the last statement replaced.
    pub(crate) hinted: Vec<(VariableId, Arc<str>)>,
    pub(crate) warnings: WarningList,
    pub(crate) user_vars: Arc<Mutex<BTreeMap<String, (Datum, FieldType)>>>,
    pub(crate) current_db: Option<Arc<str>>,
    pub(crate) txn: Option<OpenTransaction>,
    pub(crate) temporary: TemporaryTables,
    pub(crate) metadata: crate::metadata_locks::SessionMetadata,
    /// BEGIN was said: the transaction lasts until COMMIT or ROLLBACK.
    pub(crate) explicit: bool,
    pub(crate) next_transaction: NextTransaction,
    pub(crate) contention: crate::dml::Contention,
    /// The time that the statement reads at, if it does not read the present.
    pub(crate) stale_read: Option<StaleRead>,
    /// What `tidb_snapshot` names.
    pub(crate) named_snapshot: Option<Snapshot>,
    /// Planning has met an AS OF TIMESTAMP whose time is not chosen yet.
    pub(crate) wants_as_of: bool,
    pub(crate) prepared: PreparedStatements,
    pub(crate) plan_cache: PlanCache,
    /// What LOCK TABLES holds.
    pub(crate) locked_tables: Option<crate::table_locks::Locked>,
    /// Of FLUSH TABLES WITH READ LOCK.
    pub(crate) read_lock: Option<crate::table_locks::Locked>,
    /// The tables of HANDLER .. OPEN, by their names in lower case.
    pub(crate) handlers: std::collections::BTreeMap<String, crate::statements::OpenHandler>,
    /// LASTVAL of each sequence.
    pub(crate) sequence_values: BTreeMap<tidewater_codec::TableId, i64>,
    pub(crate) programs: Programs,
    /// The values of `?` in a statement that has no plan of its own, such as SET or CREATE TABLE .. AS SELECT.
    pub(crate) arguments: Vec<Parameter>,
    /// `LAST_INSERT_ID()`.
    pub(crate) last_insert_id: u64,
    /// `ROW_COUNT()`.
    pub(crate) row_count: i64,
    pub(crate) random: RandomSource,
    /// What the information functions tell; made anew when something in it changes.
    pub(crate) session_info: Option<Arc<SessionInfo>>,
    /// Plan bindings of this session.
    pub(crate) bindings: Bindings,
    /// Whether the statement has hints of a binding.
    pub(crate) plan_from_binding: bool,
    /// The same of the statement before.
    pub(crate) last_plan_from_binding: bool,
    /// The roles whose privileges count.
    pub(crate) active_roles: Vec<AccountName>,
    /// The account's password has expired: the next thing is to change it.
    pub(crate) is_password_expired: bool,
    /// Counts this connection towards the resource limits of its account.
    pub(crate) permit: Option<tidewater_accounts::ConnectionPermit>,
    /// A piece of the system itself: no privileges are asked.
    pub(crate) internal: bool,
}

impl Session {
    pub(crate) fn new(db: Arc<Database>, options: SessionOptions) -> Result<Self, SqlError> {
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
            &db.memory,
        );
        let vars = SessionVariables::new(&db.variables);
        let random = RandomSource::new(db.next_seed());
        let mut session = Self {
            db,
            process,
            options,
            vars,
            hinted: Vec::new(),
            warnings: WarningList::default(),
            user_vars: Arc::default(),
            current_db: None,
            txn: None,
            temporary: TemporaryTables::new(),
            metadata: Default::default(),
            explicit: false,
            next_transaction: NextTransaction::default(),
            contention: Default::default(),
            stale_read: None,
            named_snapshot: None,
            wants_as_of: false,
            prepared: PreparedStatements::default(),
            plan_cache: PlanCache::default(),
            locked_tables: None,
            read_lock: None,
            handlers: Default::default(),
            sequence_values: BTreeMap::new(),
            programs: Programs::default(),
            arguments: Vec::new(),
            last_insert_id: 0,
            row_count: -1,
            random,
            session_info: None,
            bindings: Bindings::new(),
            plan_from_binding: false,
            last_plan_from_binding: false,
            active_roles: Vec::new(),
            is_password_expired: false,
            permit: None,
            internal: false,
        };
        session.apply_options()?;
        Ok(session)
    }

    /// What the handshake asked for.
    fn apply_options(&mut self) -> Result<(), SqlError> {
        let asked = Collation::from_id(self.options.collation_id).map(Collation::current);
        if let Some(collation) = asked.filter(|collation| !collation.charset().is_wide()) {
            let charset = collation.charset().name();
            for name in ["character_set_client", "character_set_results", "character_set_connection"] {
                self.vars.set_known(name, charset);
            }
            self.vars.set_known("collation_connection", collation.name());
        }
        let activates_all = self.db.global_variable("activate_all_roles_on_login").as_deref() == Some("ON");
        self.active_roles = match &self.options.account {
            Some(account) if activates_all => self.db.accounts().roles_of(account),
            Some(account) => self.db.accounts().default_roles_of(account),
            None => Vec::new(),
        };
        self.is_password_expired = self.db.is_password_expired(self.options.account.as_ref());
        self.process.set_system_user(self.privileges().is_system_user());
        if self.options.interactive {
            let timeout = self.vars.by_name("interactive_timeout").to_owned();
            self.vars.set_known("wait_timeout", &timeout);
        }
        self.refresh_status();
        if let Some(database) = self.options.database.clone().filter(|database| !database.is_empty()) {
            self.run_use(&database)?;
        }
        Ok(())
    }

    /// Connection id.
    pub fn id(&self) -> u64 {
        self.process.id
    }

    /// This session's entry of the process list: status, kill state.
    pub fn process(&self) -> &Arc<Process> {
        &self.process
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
        self.plan_cache.forget(id);
    }

    /// Columns of a table, for `COM_FIELD_LIST`; `pattern` is a LIKE pattern or empty.
    pub async fn field_list(&mut self, table: &str, pattern: &str) -> Result<Vec<ResultField>, SqlError> {
        let schema = self.newest_schema();
        let (database, table) = self.known_table(&schema, &ObjectName::bare(table))?;
        let privileges = self.privileges();
        Ok(table
            .public_columns()
            .filter(|column| !privileges.on_column_of(&database, &table, column).is_empty())
            .filter(|column| pattern.is_empty() || crate::show::like(column.name.as_str(), pattern))
            .map(|column| ResultField {
                db: database.clone(),
                table: table.name.to_string(),
                org_table: table.name.to_string(),
                name: column.name.to_string(),
                org_name: column.name.to_string(),
                field_type: column.field_type.clone(),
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
            match &mut infile.destination {
                Destination::Rows(loader) => self.load_feed(loader, &data).await,
                Destination::Statistics(json) | Destination::Replay(json) => {
                    crate::statements::append_stats(json, &data)
                }
            }
        })
    }

    /// Ends a `LOAD DATA LOCAL`.
    pub fn infile_finish(&mut self, infile: LocalInfile) -> BoxFuture<'_, Result<OkResult, SqlError>> {
        Box::pin(async move {
            let result = match infile.destination {
                Destination::Rows(loader) => self.load_finish(*loader).await,
                Destination::Statistics(json) => self.load_stats(json).await,
                Destination::Replay(json) => self.load_replay(json).await,
            };
            self.after_statement(result.as_ref().err());
            result
        })
    }

    /// `COM_INIT_DB`.
    pub async fn use_database(&mut self, database: &str) -> Result<OkResult, SqlError> {
        self.begin_command();
        self.run_use(database)
    }

    /// `COM_RESET_CONNECTION`: as a fresh session of the same user.
    pub async fn reset(&mut self) -> Result<OkResult, SqlError> {
        self.begin_command();
        let (options, database) = (self.options.clone(), self.current_db.clone());
        self.change_user(options).await?;
        // MySQL keeps the default database, and pools count on it.
        self.process.update(|info| info.db = database.as_deref().map(str::to_owned));
        self.current_db = database;
        Ok(self.ok())
    }

    /// `COM_CHANGE_USER`, after authentication: as a fresh session of another user, under the same connection id.
    pub async fn change_user(&mut self, options: SessionOptions) -> Result<OkResult, SqlError> {
        self.begin_command();
        self.rollback_open().await;
        self.db.locks.release_all(self.process.id);
        self.options = options;
        self.vars = SessionVariables::new(&self.db.variables);
        self.hinted.clear();
        self.named_snapshot = None;
        self.temporary = TemporaryTables::new();
        self.bindings.clear();
        (self.locked_tables, self.read_lock) = (None, None);
        self.handlers.clear();
        self.sequence_values.clear();
        self.warnings = WarningList::default();
        self.user_vars = Arc::default();
        self.current_db = None;
        self.next_transaction = NextTransaction::default();
        self.prepared = PreparedStatements::default();
        self.plan_cache = PlanCache::default();
        self.last_insert_id = 0;
        self.row_count = -1;
        self.session_info = None;
        let (user, host) = (self.options.user.clone(), self.options.client_address.clone());
        self.process.update(|info| {
            info.user = user;
            info.host = host;
            info.db = None;
        });
        self.apply_options()?;
        Ok(self.ok())
    }

    /// Rolls back what is open and leaves the process list. Dropping a session does the same without waiting.
    pub async fn close(mut self) {
        self.rollback_open().await;
    }

    /// Warnings of the last statement.
    pub fn warnings_count(&self) -> u16 {
        self.warnings.count()
    }

    /// Status flags for the next OK or EOF.
    pub fn status_flags(&self) -> StatusFlags {
        self.process.status()
    }

    /// A system variable as this session sees it, as text; for the server: `max_allowed_packet`, `wait_timeout`,
    /// `net_write_timeout`, `character_set_results`.
    pub fn variable(&self, name: &str) -> Option<String> {
        variables::find(name).map(|id| self.variable_text(id))
    }

    /// `character_set_client`: in which statements and parameters come; cheap.
    pub fn client_charset(&self) -> Charset {
        self.vars.hot.client_charset
    }

    /// The text of a statement that came in `character_set_client`, for [`Self::prepare`].
    pub fn statement_text<'a>(&self, sent: &'a [u8]) -> std::borrow::Cow<'a, [u8]> {
        tidewater_parser::transcode(sent, self.client_charset(), self.parser_options().sql_mode)
    }

    /// `character_set_results`: in which results go out, `binary` for their own; cheap.
    pub fn results_charset(&self) -> Charset {
        self.vars.hot.results_charset
    }

    /// `max_allowed_packet` in bytes; cheap.
    pub fn max_allowed_packet(&self) -> u64 {
        self.vars.hot.max_allowed_packet
    }

    /// How long the server waits for the next command, in seconds; cheap.
    pub fn wait_timeout_secs(&self) -> u64 {
        self.vars.hot.wait_timeout_secs
    }

    /// The value of a variable, computed ones included.
    pub(crate) fn variable_text(&self, id: VariableId) -> String {
        let definition = id.definition();
        match definition.name {
            "warning_count" => self.warnings.count().to_string(),
            "error_count" => self.warnings.error_count().to_string(),
            "last_insert_id" | "identity" => self.last_insert_id.to_string(),
            "last_plan_from_binding" => u8::from(self.last_plan_from_binding).to_string(),
            "last_plan_from_cache" => u8::from(self.plan_cache.was_hit).to_string(),
            "tidewater_last_plan_cache_miss" => self.plan_cache.last_miss.to_owned(),
            "pseudo_thread_id" => self.id().to_string(),
            "tidb_current_ts" => {
                self.txn.as_ref().map_or(0, |open| open.txn.start_ts().into_inner()).to_string()
            }
            "timestamp" if self.vars.hot.timestamp_micros.is_none() => {
                format!("{:.6}", self.db.options.clock.now_micros() as f64 / 1e6)
            }
            _ if definition.scope == variables::Scope::Global => self.db.variables.get(id).to_string(),
            _ => self.vars.get(id).to_string(),
        }
    }

    /// An OK of nothing.
    pub(crate) fn ok(&self) -> OkResult {
        OkResult { status: self.status_flags(), warnings: self.warnings.count(), ..OkResult::default() }
    }

    /// Recomputes the status flags.
    pub(crate) fn refresh_status(&mut self) {
        let mut status = StatusFlags::empty();
        status.set(StatusFlags::AUTOCOMMIT, self.vars.hot.autocommit);
        status.set(StatusFlags::IN_TRANS, self.in_transaction());
        status.set(
            StatusFlags::NO_BACKSLASH_ESCAPES,
            self.vars.hot.sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES),
        );
        status.set(StatusFlags::IN_TRANS_READONLY, self.in_read_only_transaction());
        self.process.status.store(status.bits(), Ordering::Relaxed);
    }

    pub(crate) fn statement_end(&self) -> StatementEnd {
        let mut end = StatementEnd::new(self.process.clone(), self.warnings.clone());
        end.is_inner = self.programs.is_running();
        end
    }

    /// The text of a value.
    pub(crate) fn datum_text(&self, value: &Datum) -> String {
        tidewater_table::datum_text(value, &FieldType::string())
    }

    /// What this session's account may do.
    pub(crate) fn privileges(&self) -> Privileges {
        let account = if self.internal { None } else { self.options.account.clone() };
        Privileges::new(self.db.accounts(), account, &self.active_roles)
    }

    pub(crate) fn require_admin(&self, name: &str) -> Result<(), SqlError> {
        self.privileges().check_global(Rights::SUPER, name)
    }

    pub(crate) fn require_database(&self, database: &str) -> Result<(), SqlError> {
        let privileges = self.privileges();
        if privileges.sees_database(database) { Ok(()) } else { Err(privileges.database_denied(database)) }
    }

    /// The current database's name, or 1046.
    pub(crate) fn database_name(&self, schema: Option<&str>) -> Result<String, SqlError> {
        match schema {
            Some(schema) => Ok(schema.to_owned()),
            None => self.current_db.as_deref().map(str::to_owned).ok_or_else(no_database),
        }
    }

    /// A database, or 1049.
    pub(crate) fn known_database(
        &self,
        schema: &InfoSchema,
        name: Option<&str>,
    ) -> Result<Arc<DbInfo>, SqlError> {
        let name = self.database_name(name)?;
        let database = schema.database(&name).ok_or_else(|| unknown_database(&name))?;
        self.require_database(database.name.lower())?;
        Ok(Arc::clone(database))
    }

    /// A table or view with the name of its database, or 1146.
    pub(crate) fn known_table(
        &self,
        schema: &InfoSchema,
        name: &ObjectName,
    ) -> Result<(String, Arc<TableInfo>), SqlError> {
        let database = self.database_name(name.schema.as_deref())?;
        let Some(info) = schema.database(&database) else {
            return Err(unknown_database(&database));
        };
        let table =
            schema.table(&database, &name.name).ok_or_else(|| no_such_table(&database, &name.name))?;
        let privileges = self.privileges();
        if table.id.is_of_session() {
            return Ok((info.name.to_string(), Arc::clone(table)));
        }
        if !privileges.sees_table(info.name.lower(), table.name.lower()) {
            privileges.check_table(info.name.lower(), table.name.lower(), Rights::SELECT, "SELECT")?;
        }
        Ok((info.name.to_string(), Arc::clone(table)))
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("id", &self.id())
            .field("user", &self.options.user)
            .field("database", &self.current_db)
            .field("in_transaction", &self.in_transaction())
            .finish_non_exhaustive()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.db.processes.remove(self.process.id);
        self.db.locks.release_all(self.process.id);
    }
}
