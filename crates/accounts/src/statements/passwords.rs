//! `PASSWORD HISTORY` and `PASSWORD REUSE INTERVAL`: passwords that may not come again.
//!
//! `mysql.password_history` holds the hashes of an account's passwords as long as a rule asks for them.

use tidewater_parser::ast::{AccountOptions, UserName};
use tidewater_types::SqlError;

use super::users::{NewPassword, hex_literal, quoted, who};
use crate::error::tidb_error;
use crate::password;
use crate::privileges::read_rows;
use crate::session::Session;

const MICROS_PER_DAY: i128 = 86_400_000_000;

/// What may not come again: the last passwords, and those of the last days.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Rules {
    count: u64,
    days: u64,
}

impl Session {
    /// Statements that note a new password, or error 3638 if the account had it too recently.
    pub(super) async fn note_password(
        &mut self,
        name: &UserName,
        new: &NewPassword,
        options: &AccountOptions,
    ) -> Result<Vec<String>, SqlError> {
        let rules = self.password_rules(name, options);
        let forget = format!("DELETE FROM mysql.password_history WHERE {}", who(name));
        if rules == (Rules { count: 0, days: 0 }) || new.is_of_other_plugin {
            return Ok(vec![forget]);
        }
        if new.stored.is_empty() {
            return Ok(Vec::new());
        }
        let mut session = self.db.internal_session()?;
        let rows = read_rows(
            &mut session,
            &format!(
                "SELECT Password, CAST(Password_timestamp AS CHAR), \
                 TIMESTAMPDIFF(MICROSECOND, Password_timestamp, CURRENT_TIMESTAMP(6)) \
                 FROM mysql.password_history WHERE {} ORDER BY Password_timestamp DESC",
                who(name)
            ),
        )
        .await?;
        session.close().await;
        let ages: Vec<i128> = rows.iter().map(|row| row[2].parse().unwrap_or(0)).collect();
        let is_recent = |position: usize, count: u64| {
            (position as u64) < count
                || (rules.days > 0 && ages[position] < i128::from(rules.days) * MICROS_PER_DAY)
        };
        for (position, row) in rows.iter().enumerate() {
            if is_recent(position, rules.count) && new.is(row[0].as_bytes()) {
                return Err(tidb_error(
                    3638,
                    format!(
                        "Cannot use these credentials for '{}@{}' because they contradict the password history policy.",
                        name.user, name.host
                    ),
                ));
            }
        }
        let mut statements = Vec::new();
        // The new password takes the first place.
        let first_old = (0..rows.len()).find(|position| !is_recent(*position, rules.count.saturating_sub(1)));
        if let Some(old) = first_old {
            statements.push(format!("{forget} AND Password_timestamp <= {}", quoted(&rows[old][1])));
        }
        // Later than the last one, though the clock may have gone back.
        let ahead = ages.first().map_or(0, |age| (1 - age).max(0));
        statements.push(format!(
            "INSERT INTO mysql.password_history (Host, User, Password_timestamp, Password) \
             VALUES ({}, {}, CURRENT_TIMESTAMP(6) + INTERVAL {ahead} MICROSECOND, {})",
            quoted(&name.host),
            quoted(&name.user),
            hex_literal(&new.stored)
        ));
        Ok(statements)
    }

    /// The statement's rules come before the account's, and these before the server's.
    fn password_rules(&self, name: &UserName, options: &AccountOptions) -> Rules {
        let accounts = self.db.accounts();
        let account = accounts.find(&name.user, &name.host);
        let rule = |option: &str, own: Option<u64>, global: &str| {
            let said = options.password_rules.iter().rev().find(|(rule, _)| rule == option);
            let own = said.map_or(own, |(_, value)| value.parse().ok());
            own.unwrap_or_else(|| self.db.variables.values().by_name(global).parse().unwrap_or(0))
        };
        Rules {
            count: rule(
                "PASSWORD HISTORY",
                account.and_then(|account| account.reuse_history),
                "password_history",
            ),
            days: rule(
                "PASSWORD REUSE INTERVAL",
                account.and_then(|account| account.reuse_days),
                "password_reuse_interval",
            ),
        }
    }
}

impl NewPassword {
    /// Whether an older hash is of the same password.
    fn is(&self, stored: &[u8]) -> bool {
        match &self.clear {
            Some(clear) => password::verify(stored, clear.as_bytes()),
            None => stored == self.stored,
        }
    }
}
