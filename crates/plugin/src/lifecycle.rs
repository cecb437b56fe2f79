//! A loaded plugin from validation to shutdown, and its variables.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tidewater_plugin_sdk::abi::Operation;
use tidewater_session::extensions::{Plugin, PluginInfo, Service, Variable, async_trait};
use tidewater_session::{Database, Extensions};
use tidewater_types::{ErrorDefinition, SqlError};

use crate::manifest::{DefaultValue, Manifest};
use crate::pool::{Pool, Settings};
use crate::sandbox::{Failure, Input, Program};

/// MySQL's `ER_AUDIT_API_ABORT`.
const REFUSED: ErrorDefinition = ErrorDefinition::new(3164, b"HY000", "Refused by plugin '%s': %s");
const FAILED: ErrorDefinition = ErrorDefinition::new(1105, b"HY000", "Plugin '%s' failed: %s");

/// A flush holds up the reload of settings and accounts, so it does not wait longer for a busy instance.
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct LoadedPlugin {
    pub(crate) pool: Arc<Pool>,
    /// By their names in the manifest.
    variables: Vec<(String, Variable)>,
    is_enabled: AtomicBool,
    is_started: AtomicBool,
    failures: AtomicU64,
}

pub(crate) fn register(
    extensions: &mut Extensions,
    manifest: &Manifest,
    library: &Path,
    program: Program,
) -> Result<Arc<LoadedPlugin>, SqlError> {
    let variables = manifest.variables.iter().map(|(key, default)| {
        let name = format!("{}_{key}", manifest.name);
        let variable = match default {
            DefaultValue::Boolean(value) => Variable::boolean(&name, *value),
            DefaultValue::Integer(value) => Variable::integer(&name, *value, i64::MIN..=i64::MAX),
            DefaultValue::Text(value) => Variable::text(&name, value),
        };
        (key.clone(), variable)
    });
    let plugin = Arc::new(LoadedPlugin {
        pool: Arc::new(Pool::new(program)),
        variables: variables.collect(),
        is_enabled: AtomicBool::new(true),
        is_started: AtomicBool::new(false),
        failures: AtomicU64::new(0),
    });
    plugin.validate(&plugin.settings())?;
    for (index, (_, variable)) in plugin.variables.iter().enumerate() {
        let plugin = Arc::clone(&plugin);
        extensions.add_variable(&variable.clone().checked_by(move |value| {
            let mut settings = plugin.settings();
            settings.0[index][1] = value.to_owned();
            plugin.validate(&settings).map_err(|error| error.message)
        }));
    }
    let mut info = PluginInfo::new(&manifest.name, &format!("{:?}", manifest.kind), &manifest.version);
    info.library = Some(library.display().to_string());
    (info.description, info.license) = (manifest.description.clone(), manifest.license.clone());
    extensions.add_plugin(info, plugin.clone()).add_service(plugin.clone());
    Ok(plugin)
}

impl LoadedPlugin {
    pub(crate) fn name(&self) -> &str {
        &self.pool.program.name
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }

    pub(crate) fn call(&self, operation: Operation, input: &dyn Input) -> Result<Vec<u8>, SqlError> {
        self.pool.call(operation, input).map_err(|failure| self.error(operation, failure))
    }

    /// Counts a failure and returns the error for the client.
    pub(crate) fn failed(&self, operation: Operation, reason: &str) -> SqlError {
        metrics::counter!("tidewater_server_plugin_failures_total", "plugin" => self.name().to_owned())
            .increment(1);
        let failures = self.failures.fetch_add(1, Relaxed) + 1;
        // A broken hook fails for every statement.
        if failures <= 100 || failures.is_multiple_of(1000) {
            tracing::warn!(plugin = self.name(), ?operation, reason, failures, "plugin call failed");
        }
        FAILED.with(&[&self.name(), &reason])
    }

    fn error(&self, operation: Operation, failure: Failure) -> SqlError {
        use Operation::{ChangeUser, Connected, PreAuth, Starting, Validate};
        match (failure, operation) {
            (Failure::Refused(reason), Validate | PreAuth | Connected | ChangeUser | Starting) => {
                REFUSED.with(&[&self.name(), &reason])
            }
            (Failure::Refused(reason) | Failure::Trapped(reason), _) => self.failed(operation, &reason),
            (Failure::Interrupted(error), _) => error,
        }
    }

    fn settings(&self) -> Settings {
        Settings(
            self.variables
                .iter()
                .map(|(key, variable)| [key.clone(), variable.value().to_string()])
                .collect(),
        )
    }

    fn validate(&self, settings: &Settings) -> Result<(), SqlError> {
        let result =
            self.pool.program.instantiate().and_then(|mut new| new.call(Operation::Validate, settings));
        result.map(drop).map_err(|failure| self.error(Operation::Validate, failure))
    }

    async fn broadcast(&self, operation: Operation) -> Result<(), SqlError> {
        let pool = Arc::clone(&self.pool);
        let task = tokio::task::spawn_blocking(move || pool.broadcast(operation));
        match tokio::time::timeout(BROADCAST_TIMEOUT, task).await {
            Ok(Ok(result)) => result.map_err(|failure| self.error(operation, failure)),
            Ok(Err(error)) => Err(self.failed(operation, &error.to_string())),
            Err(_) => Err(self.failed(operation, "timed out waiting for a running call")),
        }
    }
}

#[async_trait]
impl Service for LoadedPlugin {
    async fn start(&self, _: &Arc<Database>) -> Result<(), SqlError> {
        self.pool.configure(self.settings());
        // Disabling a plugin must be a way to start with one that rejects its stored variables.
        if self.is_enabled() {
            self.validate(&self.settings())?;
            self.pool.start().map_err(|failure| self.error(Operation::Init, failure))?;
        }
        self.is_started.store(true, Relaxed);
        Ok(())
    }

    async fn reload(&self, _: &Arc<Database>) -> Result<(), SqlError> {
        self.pool.configure(self.settings());
        Ok(())
    }

    async fn stop(&self) {
        if self.is_started.load(Relaxed) {
            // A failure has been logged.
            let _ = self.broadcast(Operation::Shutdown).await;
        }
    }
}

#[async_trait]
impl Plugin for LoadedPlugin {
    fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Relaxed);
    }

    async fn flush(&self) -> Result<(), SqlError> {
        self.broadcast(Operation::Flush).await
    }
}
