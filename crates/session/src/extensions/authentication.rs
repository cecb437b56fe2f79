//! Calls authenticators so that every kind of failure denies access.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use tidewater_types::SqlError;

use super::{Authenticator, Extensions, LoginAttempt};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn is_password_method(name: &str) -> bool {
    matches!(name, "mysql_native_password" | "caching_sha2_password")
}

impl Extensions {
    pub(crate) fn authenticator(&self, name: &str) -> Option<Arc<dyn Authenticator>> {
        // Rows that were inserted into `mysql.user` directly can lack the name.
        if name.is_empty() || is_password_method(name) {
            return None;
        }
        let method = self.authenticators.iter().find(|method| method.name().eq_ignore_ascii_case(name));
        Some(Arc::new(FailClosed { name: name.to_owned(), method: method.cloned() }))
    }
}

struct FailClosed {
    name: String,
    method: Option<Arc<dyn Authenticator>>,
}

#[async_trait]
impl Authenticator for FailClosed {
    fn name(&self) -> &str {
        &self.name
    }

    fn needs_password(&self) -> bool {
        self.method.as_ref().is_some_and(|method| method.needs_password())
    }

    async fn authenticate(&self, attempt: &LoginAttempt<'_>) -> Result<bool, SqlError> {
        let reason = match &self.method {
            None => "not loaded".to_owned(),
            Some(method) => {
                let check = AssertUnwindSafe(method.authenticate(attempt)).catch_unwind();
                match tokio::time::timeout(TIMEOUT, check).await {
                    Ok(Ok(Ok(is_verified))) => return Ok(is_verified),
                    Ok(Ok(Err(error))) => error.message,
                    Ok(Err(_)) => "panicked".to_owned(),
                    Err(_) => "timed out".to_owned(),
                }
            }
        };
        tracing::warn!(
            plugin = self.name,
            user = attempt.user,
            reason,
            "authenticator failed; access denied"
        );
        Ok(false)
    }
}
