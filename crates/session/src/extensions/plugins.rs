//! Named extensions that administrators manage with SQL.
//!
//! A plugin's state is kept in two internal variables, so it reaches all nodes as `SET GLOBAL` does: whether it is
//! disabled, and the timestamp of the last `FLUSH TIDB PLUGINS`.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_accounts::Rights;
use tidewater_parser::ast::{Command, PluginCommand};
use tidewater_statement::{Row, optional, text};
use tidewater_types::{Datum, ErrorCode, SqlError, Warning};

use super::{CommandHandler, Effect, Extensions, ResultTable, Service, StatementContext, Variable};
use crate::database::Database;
use crate::error::unsupported;

/// The target of `ADMIN PLUGINS` and `FLUSH TIDB PLUGINS`. Both methods are called on every node.
#[async_trait]
pub trait Plugin: Send + Sync {
    /// Switches the plugin's hooks on or off. It may be called with the current state.
    fn set_enabled(&self, is_enabled: bool);

    /// Runs `FLUSH TIDB PLUGINS`. An error fails the statement on its own node. On the others, it is a warning.
    async fn flush(&self) -> Result<(), SqlError>;
}

/// The description of a plugin in `SHOW PLUGINS` and `information_schema.plugins`.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct PluginInfo {
    /// The name by which statements refer to it.
    pub name: String,
    /// Its type, such as `Audit`.
    pub kind: String,
    /// Its version.
    pub version: String,
    /// The file from which it was loaded.
    pub library: Option<String>,
    /// What it does.
    pub description: String,
    /// Its license.
    pub license: String,
    /// A dynamic privilege that permits enabling and disabling it, as `SUPER` does.
    pub privilege: Option<&'static str>,
}

impl PluginInfo {
    /// Describes a plugin that is part of the program.
    pub fn new(name: &str, kind: &str, version: &str) -> Self {
        Self {
            name: name.to_lowercase(),
            kind: kind.to_owned(),
            version: version.to_owned(),
            ..Self::default()
        }
    }

    fn row(&self, status: &str) -> Row {
        let known = |value: &str| optional(Some(value).filter(|value| !value.is_empty()));
        vec![
            text(&self.name),
            text(&self.version),
            text(status),
            text(&self.kind),
            Datum::Null,
            optional(self.library.as_ref()),
            Datum::Null,
            Datum::Null,
            known(&self.description),
            known(&self.license),
            text("FORCE"),
        ]
    }
}

pub(super) struct Entry {
    info: PluginInfo,
    plugin: Arc<dyn Plugin>,
    disabled: Variable,
    flush_request: Variable,
    /// The last request that this node has served, and its error.
    flushed: Mutex<(Arc<String>, Option<SqlError>)>,
}

impl Entry {
    pub(super) fn name(&self) -> &str {
        &self.info.name
    }

    fn is_enabled(&self) -> bool {
        *self.disabled.value() != "ON"
    }
}

pub(super) fn register(extensions: &mut Extensions) {
    extensions.add_service(Arc::new(Manager)).add_commands(Arc::new(Manager));
}

pub(super) fn add(extensions: &mut Extensions, info: PluginInfo, plugin: Arc<dyn Plugin>) {
    let [disabled, flush_request] =
        ["disabled", "flush"].map(|state| Variable::internal(&format!("plugin/{}/{state}", info.name)));
    extensions.add_variable(&disabled).add_variable(&flush_request);
    extensions.plugins.push(Entry { info, plugin, disabled, flush_request, flushed: Mutex::default() });
}

/// Returns the rows that extensions add to `information_schema.plugins`.
pub(crate) fn rows(extensions: &Extensions) -> Vec<Row> {
    let methods = extensions.authenticators.iter();
    let methods = methods.map(|method| PluginInfo::new(method.name(), "AUTHENTICATION", "1.0").row("ACTIVE"));
    let status = |entry: &Entry| if entry.is_enabled() { "ACTIVE" } else { "DISABLED" };
    methods.chain(extensions.plugins.iter().map(|entry| entry.info.row(status(entry)))).collect()
}

/// Returns the errors of this node's last flush of the named plugins.
pub(crate) fn flush_errors(extensions: &Extensions, names: &[String]) -> Vec<String> {
    let named = extensions.plugins.iter().filter(|entry| names.contains(&entry.info.name));
    named
        .filter_map(|entry| Some(format!("{}: {}", entry.name(), entry.flushed.lock().1.as_ref()?.message)))
        .collect()
}

struct Manager;

#[async_trait]
impl Service for Manager {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        for entry in &db.extensions.plugins {
            entry.plugin.set_enabled(entry.is_enabled());
            entry.flushed.lock().0 = entry.flush_request.value();
        }
        Ok(())
    }

    async fn reload(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        for entry in &db.extensions.plugins {
            entry.plugin.set_enabled(entry.is_enabled());
            let request = entry.flush_request.value();
            if entry.flushed.lock().0 == request {
                continue;
            }
            let error = entry.plugin.flush().await.err();
            if let Some(error) = &error {
                tracing::warn!(plugin = entry.name(), %error, "failed to flush a plugin");
            }
            *entry.flushed.lock() = (request, error);
        }
        Ok(())
    }
}

#[async_trait]
impl CommandHandler for Manager {
    fn effect(&self, command: &Command) -> Option<Effect> {
        match command {
            Command::Plugin(PluginCommand::Flush(_)) => Some(Effect::Commit),
            Command::Plugin(_) => Some(Effect::Read),
            _ => None,
        }
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        let (names, disabled) = match command {
            Command::Plugin(PluginCommand::Enable(names)) => (names, Some("OFF")),
            Command::Plugin(PluginCommand::Disable(names)) => (names, Some("ON")),
            Command::Plugin(PluginCommand::Flush(names)) => (names, None),
            _ => return Err(unsupported("this command")),
        };
        cx.privileges.check_restricted("RESTRICTED_VARIABLES_ADMIN")?;
        let now = format!("{:?}", cx.services.current_ts().await?);
        let (mut changes, mut flushed) = (Vec::new(), Vec::new());
        for name in names {
            let entry = find(&db.extensions, name.as_str())?;
            match (disabled, entry.info.privilege) {
                (Some(_), Some(privilege)) => cx.require_admin(&format!("SUPER or {privilege}"))?,
                (Some(_), None) => cx.require_admin("SUPER")?,
                (None, _) => cx.privileges.check_global(Rights::RELOAD, "RELOAD")?,
            }
            changes.push(match disabled {
                Some(value) => (entry.disabled.name(), value),
                None => {
                    flushed.push(entry);
                    (entry.flush_request.name(), now.as_str())
                }
            });
        }
        db.set_global_variables(&changes).await?;
        crate::cache_reload::wait_for_acknowledgements(db, &cx.interrupt, &cx.warnings).await;
        if !flushed.is_empty() {
            let names = flushed.iter().map(|entry| entry.info.name.clone()).collect();
            for message in db.remote_flush_errors(names).await? {
                cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
            }
        }
        flushed.iter().find_map(|entry| entry.flushed.lock().1.clone()).map_or(Ok(None), Err)
    }
}

fn find<'a>(extensions: &'a Extensions, name: &str) -> Result<&'a Entry, SqlError> {
    let name = name.to_lowercase();
    if super::authentication::is_password_method(&name)
        || extensions.authenticators.iter().any(|method| method.name() == name)
    {
        return Err(unsupported("enabling, disabling or flushing an authentication method"));
    }
    let entry = extensions.plugins.iter().find(|entry| entry.name() == name);
    entry.ok_or_else(|| SqlError::new(ErrorCode::PluginIsNotLoaded, format!("Plugin '{name}' is not loaded")))
}
