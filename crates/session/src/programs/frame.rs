//! One run of a program: its variables, and the session's state that it replaces for that time.

use std::sync::Arc;

use tidewater_accounts::AccountName;
use tidewater_catalog::{ProgramInfo, ProgramKind};
use tidewater_parser::ast::ProgramVariable;
use tidewater_rows::Host;
use tidewater_rows::internal::ExclusiveTables;
use tidewater_types::{Charset, Datum, ErrorCode, SqlError, TimeZone, TypeCode};

use super::conditions::Handling;
use super::{Compiled, ProgramState};
use crate::error::sql_error;
use crate::prepared::{LiteralEncoding, Parameter};

/// Most programs that run within each other.
const DEPTH_MAX: usize = 300;

pub(super) struct Frame {
    pub(super) program: Arc<Compiled>,
    pub(super) variables: Vec<Parameter>,
    /// The handlers that run, the innermost last.
    pub(super) handling: Vec<Handling>,
    caller: Surroundings,
    /// The zone of the values of its TIMESTAMP variables, if it has any.
    time_zone: Option<TimeZone>,
}

struct Surroundings {
    account: Option<AccountName>,
    roles: Vec<AccountName>,
    database: Option<Arc<str>>,
    sql_mode: Arc<str>,
    collation: Arc<str>,
    client_charset: Charset,
    prepared_literals: Option<LiteralEncoding>,
    host: Option<Host>,
    exclusive_tables: ExclusiveTables,
}

/// What a program is begun with.
pub(super) struct Invocation {
    /// Who calls it, if that is the definer of a view and not the session's account.
    pub(super) invoker: Option<AccountName>,
    pub(super) program: Arc<Compiled>,
    pub(super) database: Arc<str>,
    pub(super) variables: Vec<Parameter>,
    pub(super) host: Option<Host>,
}

impl ProgramState<'_> {
    /// Exchanges the current account with that of the statement that has called the outermost function.
    pub(crate) fn swap_account_with_host(&mut self) {
        if let Some(frame) =
            self.programs.stack.iter_mut().find(|frame| frame.program.info.kind == ProgramKind::Function)
        {
            std::mem::swap(&mut self.env.options.account, &mut frame.caller.account);
            std::mem::swap(&mut self.env.active_roles, &mut frame.caller.roles);
        }
    }

    /// Compiles a program and converts its arguments.
    pub(super) fn invocation(
        &mut self,
        database: &str,
        info: &Arc<ProgramInfo>,
        arguments: &[Parameter],
        host: Option<Host>,
    ) -> Result<Invocation, SqlError> {
        let program = self.programs.compile(info, self.env)?;
        let mut variables: Vec<_> = program
            .types
            .iter()
            .map(|own| Parameter { value: Datum::Null, field_type: own.clone() })
            .collect();
        for ((variable, argument), parameter) in variables.iter_mut().zip(arguments).zip(&info.parameters) {
            variable.value = self.converted(argument, &variable.field_type, &parameter.name)?;
        }
        Ok(Invocation { invoker: None, program, database: database.into(), variables, host })
    }

    pub(super) fn enter_program(&mut self, invocation: Invocation) -> Result<(), SqlError> {
        let Invocation { invoker, program, database, variables, host } = invocation;
        let info = &program.info;
        self.check_depth(info)?;
        let (account, roles) = if info.invoker && invoker.is_none() {
            (self.env.options.account.clone(), self.env.active_roles.clone())
        } else {
            let account = invoker.filter(|_| info.invoker).map_or_else(
                || tidewater_checks::definer_account(&self.env.db.accounts(), &info.definer),
                Ok,
            )?;
            let roles = self.env.db.accounts().default_roles_of(&account);
            (Some(account), roles)
        };
        let host = host.max(self.env.statement.host);
        let caller = self.replace_surroundings(Surroundings {
            account,
            roles,
            database: Some(database),
            sql_mode: Arc::clone(&program.sql_mode),
            collation: Arc::clone(&program.collation),
            client_charset: program.client_charset,
            prepared_literals: None,
            host,
            // A procedure opens its tables for each statement, unless a function or trigger has called it.
            exclusive_tables: host.map(|_| program.locked_tables.exclusive.clone()).unwrap_or_default(),
        });
        let has_timestamps = program.types.iter().any(|own| own.code == TypeCode::Timestamp);
        let time_zone = has_timestamps.then(|| self.env.vars.hot.time_zone.clone());
        self.programs.stack.push(Frame { program, variables, handling: Vec::new(), caller, time_zone });
        Ok(())
    }

    /// Keeps the instants of TIMESTAMP variables after a statement that may have changed `time_zone`.
    pub(super) fn follow_time_zone(&mut self) {
        let new = &self.env.vars.hot.time_zone;
        for frame in &mut self.programs.stack {
            let Some(old) = frame.time_zone.as_mut().filter(|old| *old != new) else { continue };
            for (variable, kind) in frame.variables.iter_mut().zip(&frame.program.body.variables) {
                // The columns of a trigger's row return to a statement that keeps its zone.
                if matches!(kind, ProgramVariable::Declared(..))
                    && variable.field_type.code == TypeCode::Timestamp
                    && let Datum::Time(time) = &mut variable.value
                    && let Ok(stored) = old.local_to_timestamp(*time)
                {
                    *time = new.timestamp_to_local(stored);
                }
            }
            *old = new.clone();
        }
    }

    /// Gives the variables as the program left them.
    pub(super) fn leave_program(&mut self) -> Vec<Parameter> {
        let Some(frame) = self.programs.stack.pop() else { return Vec::new() };
        self.replace_surroundings(frame.caller);
        frame.variables
    }

    /// Leaves the programs of a command whose future was dropped. Their definers' privileges and their unfinished work
    /// must not stay.
    pub(crate) fn unwind(&mut self) {
        if self.programs.is_running() {
            while self.programs.is_running() {
                self.leave_program();
            }
            *self.programs = Default::default();
            self.transaction.for_host = None;
            self.transaction.abandon(self.env);
        }
    }

    fn replace_surroundings(&mut self, new: Surroundings) -> Surroundings {
        self.env.settle_last_insert_id();
        self.env.statement.session_info = None;
        let client_charset = self.env.vars.hot.client_charset;
        if client_charset != new.client_charset {
            self.env.vars.set_known("character_set_client", new.client_charset.name());
        }
        let mut replace = |name: &str, value: Arc<str>| {
            let id = tidewater_sysvars::find(name).expect("the variable is built in");
            let old = Arc::clone(self.env.vars.get(id));
            if old != value {
                self.env.vars.set(id, &value);
            }
            old
        };
        Surroundings {
            sql_mode: replace("sql_mode", new.sql_mode),
            collation: replace("collation_connection", new.collation),
            client_charset,
            prepared_literals: std::mem::replace(&mut self.env.prepared_literals, new.prepared_literals),
            account: std::mem::replace(&mut self.env.options.account, new.account),
            roles: std::mem::replace(&mut self.env.active_roles, new.roles),
            database: std::mem::replace(&mut self.env.current_db, new.database),
            host: std::mem::replace(&mut self.env.statement.host, new.host),
            exclusive_tables: std::mem::replace(
                &mut self.env.statement.exclusive_tables,
                new.exclusive_tables,
            ),
        }
    }

    fn check_depth(&self, info: &ProgramInfo) -> Result<(), SqlError> {
        if self.programs.stack.len() == DEPTH_MAX {
            return Err(sql_error(
                ErrorCode::StackOverrunNeedMore,
                format!("Stored programs are nested more than {DEPTH_MAX} deep"),
            ));
        }
        let recursions = self.programs.stack.iter().filter(|frame| frame.program.info.id == info.id).count();
        if recursions == 0 {
            return Ok(());
        }
        let limit: usize = self.env.vars.by_name("max_sp_recursion_depth").parse().unwrap_or(0);
        match info.kind {
            ProgramKind::Procedure if recursions <= limit => Ok(()),
            ProgramKind::Procedure => Err(SqlError::with(ErrorCode::SpRecursionLimit, &[&limit, &info.name])),
            _ => Err(SqlError::with(ErrorCode::SpNoRecursion, &[])),
        }
    }
}
