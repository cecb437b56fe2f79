//! The one place where features are added to a SQL node.
//!
//! A program fills [`Extensions`] and passes it to [`Database::open_with_extensions`]. The set is fixed from then on,
//! so reading it takes no lock. Built-in features register in the same way. All SQL nodes of a cluster should have the
//! same extensions.

mod admin;
mod authentication;
pub(crate) mod binlog;
mod built_in;
mod commands;
mod connections;
mod import;
pub(crate) mod plugins;
pub(crate) mod resource_groups;
pub(crate) mod table_log;
mod tls;
mod variables;

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use async_trait::async_trait;
pub use commands::{CommandHandler, Effect};
pub use connections::{ConnectionEvent, ConnectionEvents, ConnectionHook, ConnectionInfo, Transport};
use futures::future::BoxFuture;
pub use import::{ImportHost, Importer, PendingImport};
pub use plugins::{Plugin, PluginInfo};
pub use tidewater_accounts::{Authenticator, LoginAttempt};
pub use tidewater_expr::{ArgumentBatch, ScalarFunction, ScalarType};
pub use tidewater_observe::{Admission, StatementInfo, StatementKind, StatementObserver, StatementRecord};
use tidewater_parser::ast::{Expr, Statement};
use tidewater_parser::parse_one;
pub use tidewater_planner::{AccessedTable, TableAccess};
pub use tidewater_statement::{ResultTable, StatementContext};
use tidewater_sysviews::Registry;
pub use tidewater_sysviews::{Column, Privilege, Rows, Source, VirtualTable};
use tidewater_types::{ErrorCode, SqlError};
pub use tls::TlsListeners;
pub use variables::Variable;

use crate::database::Database;
use crate::jobs::RegisteredJob;
pub use crate::jobs::Scope as JobScope;

/// The extensions of a SQL node. Hooks are called in the order of registration, after the built-in ones.
pub struct Extensions {
    pub(crate) observers: Vec<Arc<dyn StatementObserver>>,
    pub(crate) services: Vec<Arc<dyn Service>>,
    pub(crate) jobs: Vec<RegisteredJob>,
    pub(crate) authenticators: Vec<Arc<dyn Authenticator>>,
    pub(crate) tables: Arc<Registry>,
    commands: Vec<Arc<dyn CommandHandler>>,
    connection_hooks: Vec<Arc<dyn ConnectionHook>>,
    pub(crate) functions: Vec<Arc<ScalarFunction>>,
    variables: Vec<Variable>,
    plugins: Vec<plugins::Entry>,
    values: Vec<Arc<dyn Any + Send + Sync>>,
}

impl Default for Extensions {
    /// Returns the built-in extensions.
    fn default() -> Self {
        let mut extensions = Self {
            observers: Vec::new(),
            services: Vec::new(),
            jobs: Vec::new(),
            authenticators: Vec::new(),
            tables: Registry::built_in(),
            commands: Vec::new(),
            connection_hooks: Vec::new(),
            functions: Vec::new(),
            variables: Vec::new(),
            plugins: Vec::new(),
            values: Vec::new(),
        };
        built_in::register(&mut extensions);
        extensions
    }
}

impl Extensions {
    /// Adds a scalar function. It hides stored functions of the same name, unless a call names their database.
    pub fn add_function(&mut self, function: ScalarFunction) -> &mut Self {
        self.functions.push(Arc::new(function));
        self
    }

    /// Adds a virtual table, or replaces the one of the same name.
    pub fn add_table(&mut self, table: VirtualTable) -> &mut Self {
        Arc::make_mut(&mut self.tables).replace(table);
        self
    }

    /// Adds an authentication method. If it fails, panics or takes longer than ten seconds, access is denied.
    pub fn add_authenticator(&mut self, authenticator: Arc<dyn Authenticator>) -> &mut Self {
        self.authenticators.push(authenticator);
        self
    }

    /// Adds a hook that sees, and may refuse, the connections of network clients.
    pub fn add_connection_hook(&mut self, hook: Arc<dyn ConnectionHook>) -> &mut Self {
        self.connection_hooks.push(hook);
        self
    }

    /// Adds a hook that sees, and may delay or refuse, all statements except the server's own.
    pub fn add_observer(&mut self, observer: Arc<dyn StatementObserver>) -> &mut Self {
        self.observers.push(observer);
        self
    }

    /// Adds a global system variable. Clones of `variable` return its current value.
    pub fn add_variable(&mut self, variable: &Variable) -> &mut Self {
        self.variables.push(variable.clone());
        self
    }

    /// Lists a plugin in `SHOW PLUGINS` and lets administrators enable, disable and flush it.
    pub fn add_plugin(&mut self, info: PluginInfo, plugin: Arc<dyn Plugin>) -> &mut Self {
        plugins::add(self, info, plugin);
        self
    }

    /// Adds the implementation of a family of statements.
    pub fn add_commands(&mut self, handler: Arc<dyn CommandHandler>) -> &mut Self {
        self.commands.push(handler);
        self
    }

    /// Adds a component that starts and stops with the node.
    pub fn add_service(&mut self, service: Arc<dyn Service>) -> &mut Self {
        self.services.push(service);
        self
    }

    /// Adds a background job. `interval` is the pause before each round.
    pub fn add_job(
        &mut self,
        name: &'static str,
        interval: Duration,
        scope: JobScope,
        round: impl Fn(Arc<Database>) -> BoxFuture<'static, Result<(), SqlError>> + Send + Sync + 'static,
    ) -> &mut Self {
        self.jobs.push(RegisteredJob { name, interval, scope, round: Arc::new(round) });
        self
    }

    /// Makes a value available through [`Database::extension`].
    pub fn provide<T: Any + Send + Sync>(&mut self, value: Arc<T>) -> &mut Self {
        self.values.push(value);
        self
    }

    /// Returns the last value of this type that was passed to [`Self::provide`].
    pub fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        Arc::clone(self.values.iter().rfind(|value| value.is::<T>())?).downcast().ok()
    }

    /// Fails if the name of a function, variable, authenticator or plugin is taken. Opening a database also does this.
    pub fn check(&self) -> Result<(), SqlError> {
        let functions = self.functions.iter().map(|function| function.name());
        check_names("function", functions.collect(), is_built_in_function)?;
        let plugins = self.plugins.iter().map(plugins::Entry::name);
        let plugins = plugins.chain(self.authenticators.iter().map(|method| method.name()));
        check_names("plugin", plugins.collect(), authentication::is_password_method)?;
        let variables = self.variables.iter().map(Variable::name);
        check_names("variable", variables.collect(), |name| tidewater_sysvars::find(name).is_some())
    }

    pub(crate) fn function(&self, name: &str) -> Option<Arc<ScalarFunction>> {
        self.functions.iter().find(|function| function.name().eq_ignore_ascii_case(name)).cloned()
    }
}

/// A component that lives as long as its node. The database owns it, so it must keep only weak references to that.
#[async_trait]
pub trait Service: Send + Sync {
    /// Is called once the system tables and global variables can be read. An error stops the node from starting.
    async fn start(&self, _db: &Arc<Database>) -> Result<(), SqlError> {
        Ok(())
    }

    /// Is called on every node after [`Self::start`], `SET GLOBAL` and [`Database::reload_services`]. Calls do not
    /// overlap, so this method must not cause another.
    async fn reload(&self, _db: &Arc<Database>) -> Result<(), SqlError> {
        Ok(())
    }

    /// Is called when the database closes, in reverse order of registration, even if the start failed.
    async fn stop(&self) {}
}

/// Whether a call of `name` would never reach an extension. The grammar and the planner handle some functions.
fn is_built_in_function(name: &str) -> bool {
    let is_plain_call = match parse_one(&format!("DO {name}(1)"), &Default::default())
        .as_ref()
        .map(|parsed| &parsed.statement)
    {
        Ok(Statement::Do(exprs)) => matches!(&exprs[..], [Expr::Function(call)] if call.name == name),
        _ => false,
    };
    !is_plain_call
        || matches!(name, "any_value" | "grouping" | "nextval" | "lastval" | "setval")
        || tidewater_expr::function(name).is_some()
}

fn check_names(what: &str, names: Vec<&str>, is_built_in: fn(&str) -> bool) -> Result<(), SqlError> {
    let mut seen = BTreeSet::new();
    names.into_iter().find(|name| is_built_in(name) || !seen.insert(*name)).map_or(Ok(()), |name| {
        Err(SqlError::new(
            ErrorCode::UnknownError,
            format!("Cannot add {what} '{name}': the name is invalid or in use"),
        ))
    })
}
