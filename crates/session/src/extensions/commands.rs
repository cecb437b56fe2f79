//! Families of statements that extensions implement.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_parser::ast::Command;
use tidewater_types::SqlError;

use super::{Extensions, ResultTable, StatementContext};
use crate::database::Database;

/// Runs a family of [`Command`]s. It is also offered `SHOW`, `ADMIN` and `FLUSH` statements before the built-in code.
#[async_trait]
pub trait CommandHandler: Send + Sync {
    /// Classifies a command, or returns `None` if it belongs to another family.
    fn effect(&self, command: &Command) -> Option<Effect>;

    /// Checks the privileges for a command and runs it. The session applies the `LIKE` or `WHERE` clause of `SHOW`.
    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError>;
}

/// What the session must do before a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// Nothing.
    Read,
    /// Commit the open transaction.
    Commit,
    /// Commit the open transaction, or refuse the command if the server is read-only.
    Write,
}

impl Extensions {
    /// The handler that was registered last takes precedence.
    pub(crate) fn handler(&self, command: &Command) -> Option<(Arc<dyn CommandHandler>, Effect)> {
        let mut handlers = self.commands.iter().rev();
        handlers.find_map(|handler| handler.effect(command).map(|effect| (Arc::clone(handler), effect)))
    }
}
