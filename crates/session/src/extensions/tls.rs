//! `ALTER INSTANCE RELOAD TLS`.

use std::error::Error;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_parser::ast::Command;
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_types::{ErrorDefinition, SqlError};

use super::{CommandHandler, Effect, Extensions};
use crate::Database;

const TLS_SETUP_FAILED: ErrorDefinition = ErrorDefinition::new(
    3888,
    b"HY000",
    "Failed to set up SSL because of the following SSL library error: %s",
);

type Reload = Box<dyn Fn() -> Result<(), Box<dyn Error>> + Send>;

/// The listeners of this node whose certificates `ALTER INSTANCE RELOAD TLS` reloads.
pub struct TlsListeners(Mutex<Vec<Reload>>);

impl TlsListeners {
    /// Adds a listener. If `reload` fails, it must keep its previous certificate.
    pub fn add(db: &Database, reload: impl Fn() -> Result<(), Box<dyn Error>> + Send + 'static) {
        if let Some(listeners) = db.extension::<Self>() {
            listeners.0.lock().push(Box::new(reload));
        }
    }
}

pub(super) fn register(extensions: &mut Extensions) {
    let listeners = Arc::new(TlsListeners(Mutex::default()));
    extensions.add_commands(listeners.clone()).provide(listeners);
}

#[async_trait]
impl CommandHandler for TlsListeners {
    fn effect(&self, command: &Command) -> Option<Effect> {
        matches!(command, Command::ReloadTls).then_some(Effect::Commit)
    }

    async fn run(
        &self,
        _db: &Arc<Database>,
        cx: &StatementContext,
        _command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        cx.require_admin("SUPER or CONNECTION_ADMIN")?;
        for reload in self.0.lock().iter() {
            reload().map_err(|error| TLS_SETUP_FAILED.with(&[&error]))?;
        }
        tracing::info!("reloaded TLS certificates");
        Ok(None)
    }
}
