//! What a statement sees of its connection: the account, the settings and the default database.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tidewater_accounts::{AccountName, Privileges};
use tidewater_executor::{ExecContext, Workers};
use tidewater_expr::{EvalContext, RandomSource, SessionInfo};
use tidewater_meter::{Meter, RequestTag};
use tidewater_parser::ParserOptions;
use tidewater_statement::{Names, StatementContext};
use tidewater_sysvars::SessionVariables;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::context::{Arguments, Statement};
use crate::database::Database;
use crate::error::unknown_database;
use crate::extensions::resource_groups;
use crate::function_services::Handles;
use crate::prepared::{LiteralEncoding, Parameter};
use crate::privileges::CachedAccess;
use crate::processes::Process;
use crate::result::OkResult;
use crate::session::SessionOptions;
use crate::statement::{Observers, StatementState};
use crate::transaction::TransactionState;

/// The identity and settings of a connection, and the state of its innermost statement.
pub(crate) struct Environment {
    pub(crate) db: Arc<Database>,
    pub(crate) process: Arc<Process>,
    pub(crate) groups: Arc<tidewater_groups::ResourceGroups>,
    pub(crate) options: SessionOptions,
    pub(crate) vars: SessionVariables,
    pub(crate) user_vars: Arc<Mutex<BTreeMap<String, (Datum, FieldType)>>>,
    pub(crate) current_db: Option<Arc<str>>,
    /// Set while a prepared statement runs, but not within the programs that it calls.
    pub(crate) prepared_literals: Option<LiteralEncoding>,
    pub(crate) random: RandomSource,
    /// The roles whose privileges count.
    pub(crate) active_roles: Vec<AccountName>,
    /// The account may do nothing but change its password.
    pub(crate) is_password_expired: bool,
    /// The server itself uses the session, so privileges are not checked.
    pub(crate) internal: bool,
    pub(crate) checkpoint: Option<Box<crate::row_applier::Checkpoint>>,
    pub(crate) statement: StatementState,
    pub(crate) observers: Arc<Observers>,
    pub(crate) tracker: crate::tracking::Tracker,
    pub(crate) registered_tables: crate::registered_tables::RegisteredTables,
    access: Option<CachedAccess>,
    handles: Handles,
}

tidewater_types::internal::send_and_sync!(Environment {
    db,
    process,
    groups,
    options,
    vars,
    user_vars,
    current_db,
    prepared_literals,
    random,
    active_roles,
    is_password_expired,
    internal,
    checkpoint,
    statement,
    observers,
    tracker,
    registered_tables,
    access,
    handles
});

impl Environment {
    pub(crate) fn new(db: Arc<Database>, process: Arc<Process>, options: SessionOptions) -> Self {
        Self {
            vars: SessionVariables::new(&db.services.variables),
            random: RandomSource::new(db.next_seed()),
            observers: Arc::new(Observers {
                process: Arc::clone(&process),
                user: options.user.clone(),
                host: options.client_host.clone(),
                is_recorded: true,
                others: Vec::new(),
                tables: None,
            }),
            handles: Handles::new(&db),
            groups: resource_groups::of(&db),
            internal: process.recorder.is_none(),
            checkpoint: None,
            user_vars: Arc::clone(&process.holdings.user_vars),
            db,
            process,
            options,
            current_db: None,
            prepared_literals: None,
            active_roles: Vec::new(),
            is_password_expired: false,
            tracker: Default::default(),
            registered_tables: Default::default(),
            access: None,
            statement: StatementState::default(),
        }
    }

    /// Prepares to measure a top-level statement, and returns the meter unless recording is off.
    pub(crate) fn reset_meter(&mut self) -> Option<Meter> {
        self.process.meter.begin(RequestTag::default());
        self.process.statement_memory.reset_max();
        self.statement.is_metered = if self.groups.is_active() {
            !(self.internal && resource_groups::is_in_background())
        } else {
            self.db.recorders.is_enabled()
        };
        self.statement.is_metered.then(|| self.process.meter.clone())
    }

    pub(crate) fn literal_encoding(&self) -> LiteralEncoding {
        let hot = &self.vars.hot;
        self.prepared_literals
            .unwrap_or(LiteralEncoding { client: hot.client_charset, connection: hot.collation_connection })
    }

    pub(crate) fn names(&self) -> Names {
        Names::new(self.privileges(), self.current_db.clone())
    }

    /// Takes the snapshot that a utility statement works with.
    pub(crate) fn context(&mut self, transaction: &TransactionState) -> StatementContext {
        let eval = self.statement(transaction, self.statement.arguments.clone()).eval;
        let mut context = self.context_with(eval);
        context.private_schema = transaction.schema_changes().map(|changes| Arc::clone(changes.schema()));
        context
    }

    pub(crate) fn context_with(&self, eval: EvalContext) -> StatementContext {
        let mut context = StatementContext::new(
            Arc::clone(&self.db.services),
            self.names(),
            self.vars.clone(),
            self.statement.warnings.clone(),
            eval,
            self.process.interrupt.clone(),
        );
        context.internal = self.internal;
        context
    }

    /// An OK of nothing.
    pub(crate) fn ok(&self) -> OkResult {
        OkResult {
            status: self.process.status(),
            warnings: self.statement.warnings.count(),
            ..OkResult::default()
        }
    }

    /// What this session's account may do.
    pub(crate) fn privileges(&self) -> Privileges {
        let account = if self.internal { None } else { self.options.account.clone() };
        Privileges::new(self.db.accounts(), account, &self.active_roles)
    }

    /// The same as `self.privileges().is_unlimited()`, but normally without allocations or lookups.
    pub(crate) fn is_unlimited(&mut self) -> bool {
        let account = self.options.account.as_ref().filter(|_| !self.internal);
        account.is_none_or(|account| {
            self.db.account_cache.is_unlimited(&mut self.access, account, &self.active_roles)
        })
    }

    fn information(&self) -> Arc<SessionInfo> {
        let found_rows = self.process.found_rows.load(Ordering::Relaxed);
        if let Some(info) = &self.statement.session_info
            && info.last_insert_id == self.statement.last_insert_id
            && info.row_count == self.statement.row_count
            && info.found_rows == found_rows
            && info.database.as_deref() == self.current_db.as_deref()
        {
            return Arc::clone(info);
        }
        let (user, host) = match &self.options.account {
            Some((user, host)) => (user.as_str(), host.as_str()),
            None => (self.options.user.as_str(), "%"),
        };
        Arc::new(SessionInfo {
            connection_id: self.process.id,
            user: [&self.options.user, "@", &self.options.client_host].concat(),
            current_user: [user, "@", host].concat(),
            current_role: self.db.accounts().current_role(self.options.account.as_ref(), &self.active_roles),
            database: self.current_db.as_deref().map(str::to_owned),
            last_insert_id: self.statement.last_insert_id,
            found_rows,
            row_count: self.statement.row_count,
            version: self.db.server_version().to_owned(),
            next_last_insert_id: Arc::default(),
        })
    }

    /// The context of a statement's operators.
    pub(crate) fn exec_context(&self, eval: EvalContext) -> ExecContext {
        let mut exec = self.exec_context_in_memory(eval);
        exec.spill = self.db.spill_store();
        exec
    }

    /// The context of operators that never spill.
    pub(crate) fn exec_context_in_memory(&self, eval: EvalContext) -> ExecContext {
        let hot = &self.vars.hot;
        let memory = self.process.statement_memory.clone();
        memory.set_quota(hot.memory_quota.unwrap_or(u64::MAX));
        let mut exec = ExecContext::new(eval, memory, self.process.interrupt.flag().clone());
        exec.initial_chunk_rows = hot.init_chunk_rows;
        exec.max_chunk_rows = hot.max_chunk_rows;
        exec
    }

    /// What `NOW()` returns in a statement that begins now.
    pub(crate) fn now_micros(&self) -> i64 {
        self.vars.hot.timestamp_micros.unwrap_or_else(|| self.handles.clock.now_micros())
    }

    /// For expressions.
    pub(crate) fn eval_context(&self, transaction: &TransactionState) -> EvalContext {
        let hot = &self.vars.hot;
        let literals = self.literal_encoding();
        EvalContext {
            time_zone: hot.time_zone.clone(),
            sql_mode: hot.sql_mode,
            now_micros: self.now_micros(),
            clock: Arc::clone(&self.handles.clock),
            warnings: self.statement.warnings.shared(),
            in_dml: false,
            ignore_errors: false,
            div_precision_increment: hot.div_precision_increment,
            max_allowed_packet: usize::try_from(hot.max_allowed_packet).unwrap_or(usize::MAX),
            group_concat_max_len: usize::try_from(hot.group_concat_max_len).unwrap_or(usize::MAX),
            collation: literals.connection,
            utf8mb4_collation: hot.utf8mb4_collation,
            client_charset: literals.client,
            default_week_format: hot.default_week_format,
            session: self.information(),
            user_vars: Arc::clone(&self.user_vars),
            params: Arc::clone(&self.handles.no_values),
            correlated: Arc::clone(&self.handles.no_values),
            kill: self.process.interrupt.flag().expression_flag(),
            random: self.random.clone(),
            sleeper: self.handles.sleeper.clone(),
            locks: Arc::clone(self.db.locks.named()),
            services: Some(self.handles.function_services(&self.vars, transaction)),
        }
    }

    /// The context of a statement with these parameters.
    pub(crate) fn statement(&mut self, transaction: &TransactionState, params: Vec<Parameter>) -> Statement {
        self.statement_with(transaction, Arguments { values: params, key: None })
    }

    /// Takes over the value that an earlier query has passed to `LAST_INSERT_ID(n)`.
    pub(crate) fn settle_last_insert_id(&mut self) {
        let told =
            self.statement.session_info.as_ref().and_then(|info| info.next_last_insert_id.lock().take());
        self.statement.last_insert_id = told.unwrap_or(self.statement.last_insert_id);
    }

    /// The context of a statement with these arguments.
    pub(crate) fn statement_with(
        &mut self,
        transaction: &TransactionState,
        mut arguments: Arguments,
    ) -> Statement {
        self.statement.before_calls = None;
        self.statement.updated_tables.clear();
        self.settle_last_insert_id();
        // Most statements change only these numbers. Active roles are looked up again, because they can be revoked.
        if self.active_roles.is_empty()
            && let Some(info) = self.statement.session_info.as_mut().and_then(Arc::get_mut)
        {
            info.last_insert_id = self.statement.last_insert_id;
            info.row_count = self.statement.row_count;
            info.found_rows = self.process.found_rows.load(Ordering::Relaxed);
        }
        let mut eval = self.eval_context(transaction);
        self.statement.session_info = Some(Arc::clone(&eval.session));
        if !arguments.values.is_empty() {
            let values = arguments.values.iter_mut();
            eval.params =
                values.map(|parameter| std::mem::replace(&mut parameter.value, Datum::Null)).collect();
        }
        let param_types: Arc<[_]> =
            arguments.values.into_iter().map(|parameter| parameter.field_type).collect();
        if !param_types.is_empty() {
            self.statement
                .execution
                .parameters
                .get_or_insert_with(|| (Arc::clone(&eval.params), Arc::clone(&param_types)));
        }
        Statement { eval, param_types, key: arguments.key, uses_result_cache: true }
    }

    pub(crate) fn run_use(&mut self, name: &str) -> Result<OkResult, SqlError> {
        let schema = self.db.schema();
        let database = schema.database(name).ok_or_else(|| unknown_database(name))?;
        self.names().require_database(database.name.lower())?;
        self.current_db = Some(Arc::from(database.name.as_str()));
        self.tracker.mark_schema();
        let collation = database.default_collation();
        self.vars.set_known("collation_database", collation.name());
        let shown = Some(database.name.as_str().to_owned());
        self.process.update(|info| info.db = shown);
        Ok(self.ok())
    }

    /// Whether statements that MySQL rejects, but earlier releases ran, are rejected.
    pub(crate) fn is_strict(&self) -> bool {
        !self.internal && self.vars.by_name("tidewater_strict_queries") == "ON"
    }

    pub(crate) fn parser_options(&self) -> ParserOptions {
        ParserOptions { sql_mode: self.vars.hot.sql_mode }
    }

    /// No more than there are threads to compute on: with one, tasks would only take turns.
    pub(crate) fn workers(&self) -> Workers {
        let threads = self.db.options.compute.as_ref().map_or(1, |compute| compute.metrics().num_workers());
        let hot = &self.vars.hot;
        Workers {
            joins: hot.join_concurrency.min(threads),
            aggregates: hot.aggregate_concurrency.min(threads),
            sorts: hot.executor_concurrency.min(threads),
        }
    }
}
