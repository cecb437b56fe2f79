//! What happens between a client's password and its first statement.

use tidewater_accounts::Rights;
use tidewater_types::{ErrorCode, SqlError};

use crate::batch::Batch;
use crate::result::StatementResult;
use crate::session::Session;

impl Session {
    /// Whether the account has SUPER.
    pub fn is_administrator(&self) -> bool {
        self.env.names().require_admin("SUPER").is_ok()
    }

    /// Whether the account has SUPER or CONNECTION_ADMIN: such a client gets in when all connections are taken.
    pub fn is_connection_administrator(&self) -> bool {
        self.env.names().require_admin("SUPER or CONNECTION_ADMIN").is_ok()
    }

    /// Fails with error 1227 unless the account has a global privilege such as `PROCESS`. SUPER stands in for a
    /// dynamic privilege.
    pub fn require_privilege(&self, name: &str) -> Result<(), SqlError> {
        self.env.privileges().check_global(Rights::named(name).unwrap_or(Rights::SUPER), name)
    }

    /// Counts the session towards the resource limits of its account. A server calls this after each authentication.
    ///
    /// # Errors
    /// 1226 or 1203 if the account has too many connections.
    pub fn enforce_account_limits(&mut self) -> Result<(), SqlError> {
        self.permit = None;
        let (db, accounts) = (&self.env.db, self.env.db.accounts());
        if let Some(account) =
            self.env.options.account.as_ref().and_then(|(user, host)| accounts.find(user, host))
        {
            let now = db.options.clock.now_micros();
            self.permit =
                Some(db.account_cache.usage.connect(account, &db.services.variables.values(), now)?);
        }
        Ok(())
    }

    /// Whether the account may do nothing but change its password. A client that does not know of that is better
    /// refused.
    pub fn is_password_expired(&self) -> bool {
        self.env.is_password_expired
    }

    /// Runs the statements of `init_connect`. Administrators are spared, so that they can mend it.
    ///
    /// # Errors
    /// 1184 if one fails: MySQL closes the connection.
    pub async fn run_init_connect(&mut self) -> Result<(), SqlError> {
        let statements = self.env.db.global_variable("init_connect").unwrap_or_default();
        if statements.is_empty() || self.is_connection_administrator() || self.env.is_password_expired {
            return Ok(());
        }
        let mut batch = Batch::new(&statements);
        while let Some(result) = self.next_result(&mut batch).await {
            let done = match result {
                Ok(StatementResult::Rows(mut rows)) => loop {
                    match rows.next().await {
                        Ok(Some(_)) => {}
                        Ok(None) => break Ok(()),
                        Err(error) => break Err(error),
                    }
                },
                Ok(StatementResult::Ok(_) | StatementResult::LocalInfile(_)) => Ok(()),
                Err(error) => Err(error),
            };
            if let Err(error) = done {
                tracing::warn!(%error, user = self.env.options.user, "init_connect failed");
                return Err(self.aborted());
            }
        }
        Ok(())
    }

    fn aborted(&self) -> SqlError {
        let (database, user) =
            (self.env.current_db.as_deref().unwrap_or("unconnected"), &self.env.options.user);
        SqlError::with(
            ErrorCode::NewAbortingConnection,
            &[&self.id(), &database, user, &self.env.options.client_host, &"init_connect command failed"],
        )
    }
}
