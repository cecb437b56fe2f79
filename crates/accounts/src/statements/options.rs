//! What CREATE and ALTER USER say beside the password, as assignments to the columns of `mysql.user`.

use tidewater_parser::ast::{AccountOptions, PasswordExpire, UserName};
use tidewater_types::{ErrorCode, SqlError, Warning};

use super::users::{quoted, ssl_type};
use crate::error::tidb_error;
use crate::session::Session;

impl Session {
    /// The assignments that options stand for. Options that cannot be followed are warnings.
    pub(super) fn option_assignments(
        &self,
        name: &UserName,
        options: &AccountOptions,
    ) -> Result<Vec<String>, SqlError> {
        let mut assignments = Vec::new();
        if let Some(locked) = options.locked {
            assignments.push(format!("account_locked = '{}'", if locked { 'Y' } else { 'N' }));
        }
        if !options.require.is_empty() {
            assignments.push(format!("ssl_type = '{}'", ssl_type(options)));
        }
        for (kind, _) in options.require.iter().filter(|(kind, _)| !matches!(kind.as_str(), "NONE" | "SSL")) {
            self.warn_of(format!(
                "REQUIRE {kind} counts as REQUIRE SSL: certificates of clients are not checked"
            ));
        }
        for (limit, _) in options.resources.iter().filter(|(_, limit)| *limit > 0) {
            self.warn_of(format!("{limit} has no effect in Tidewater"));
        }
        assignments.extend(match &options.password_expire {
            None => None,
            Some(PasswordExpire::Now) if name.user.is_empty() => {
                return Err(tidb_error(3016, "The password for anonymous user cannot be expired."));
            }
            Some(PasswordExpire::Now) => Some("password_expired = 'Y'".to_owned()),
            Some(PasswordExpire::Default) => Some("password_lifetime = NULL".to_owned()),
            Some(PasswordExpire::Never) => Some("password_lifetime = 0".to_owned()),
            Some(PasswordExpire::Days(days)) => Some(format!("password_lifetime = {}", (*days).min(65_535))),
        });
        let mut locking = Vec::new();
        for (rule, value) in &options.password_rules {
            let number = match value.parse::<u64>() {
                Ok(number) => number.min(65_535).to_string(),
                Err(_) => "NULL".to_owned(),
            };
            match rule.as_str() {
                "PASSWORD HISTORY" => assignments.push(format!("Password_reuse_history = {number}")),
                "PASSWORD REUSE INTERVAL" => assignments.push(format!("Password_reuse_time = {number}")),
                "FAILED_LOGIN_ATTEMPTS" => locking.push(format!("'failed_login_attempts', {number}")),
                // -1 is for ever, as MySQL writes it.
                "PASSWORD_LOCK_TIME" if value == "UNBOUNDED" => {
                    locking.push("'password_lock_time_days', -1".to_owned());
                }
                "PASSWORD_LOCK_TIME" => locking.push(format!("'password_lock_time_days', {number}")),
                other => self.warn_of(format!("{other} has no effect in Tidewater")),
            }
        }
        if !locking.is_empty() {
            assignments.push(merged(&format!(
                "JSON_OBJECT('Password_locking', JSON_OBJECT({}))",
                locking.join(", ")
            )));
        }
        let metadata = match (&options.comment, &options.attribute) {
            (Some(comment), _) => Some(format!("JSON_OBJECT('comment', {})", quoted(comment))),
            (None, Some(attribute)) => Some(format!("CAST({} AS JSON)", quoted(attribute))),
            (None, None) => None,
        };
        assignments.extend(metadata.map(|metadata| merged(&format!("JSON_OBJECT('metadata', {metadata})"))));
        Ok(assignments)
    }

    fn warn_of(&self, message: String) {
        self.warnings.push(Warning::new(ErrorCode::UnknownError, message));
    }
}

/// New members come to those that an account has; a member that is null takes the old one away.
fn merged(document: &str) -> String {
    format!("User_attributes = JSON_MERGE_PATCH(COALESCE(User_attributes, JSON_OBJECT()), {document})")
}
