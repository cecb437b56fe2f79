//! Failed statements by statement, database, user and error number. Only a failure reaches this code.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidewater_parser::mask_passwords;
use tidewater_sysvars::{GlobalRecording, Redaction};
use tidewater_types::{ErrorCode, SqlError};

use crate::summary::SummaryKey;
use crate::text::{StatementText, marked, prefix};
use crate::{StatementInfo, StatementKind, StatementRecord};

/// Together, these allow less than 3 MiB.
const ENTRIES_MAX: usize = 1000;
const TEXT_BYTES_MAX: usize = 768;
const MESSAGE_BYTES_MAX: usize = 512;
/// Describing a statement lexes it, which a client that fails in a loop should not pay for each time.
const SAMPLE_AGE_MICROS_MAX: u64 = 1_000_000;

/// The executions of one statement by one user that failed with one error number.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Failure {
    /// The default database.
    pub database: String,
    /// The user name.
    pub user: String,
    /// The hash of the normalized statement; empty if it did not parse.
    pub digest: String,
    /// The normalized statement.
    pub digest_text: String,
    /// The error number.
    pub code: u16,
    /// The SQLSTATE of the sample.
    pub sqlstate: String,
    /// The message of a recent failure; empty if it must not be shown.
    pub message: String,
    /// The statement of that failure.
    pub text: String,
    /// The number of failures.
    pub count: u64,
    /// The first, in microseconds since the Unix epoch.
    pub first_micros: i64,
    /// The latest.
    pub last_micros: i64,
    sample_micros: i64,
    redaction: Option<Redaction>,
}

#[derive(Default)]
pub(crate) struct Failures(Mutex<BTreeMap<(SummaryKey, u16), Failure>>);

impl Failures {
    #[cold]
    pub fn add(
        &self,
        key: SummaryKey,
        record: &StatementRecord<'_>,
        error: &SqlError,
        global: &GlobalRecording,
    ) {
        let (key, now) = ((SummaryKey { plan: 0, ..key }, error.code), record.end_micros());
        let redaction = record.statement.settings.redaction.max(global.redaction);
        if let Some(known) = self.0.lock().get_mut(&key)
            && known.redaction == Some(redaction)
            && known.sample_micros.abs_diff(now) < SAMPLE_AGE_MICROS_MAX
        {
            (known.count, known.last_micros) = (known.count + 1, known.last_micros.max(now));
            return;
        }
        let statement = &record.statement;
        let normalized = statement.normalized();
        let mut failure = Failure {
            database: statement.database.to_owned(),
            user: statement.client.user.to_owned(),
            digest: if statement.kind == StatementKind::Invalid { String::new() } else { normalized.digest },
            digest_text: prefix(&normalized.text, TEXT_BYTES_MAX).to_owned(),
            code: error.code,
            sqlstate: error.sqlstate().to_owned(),
            message: message(statement, error, redaction),
            text: StatementText::new(statement, global, TEXT_BYTES_MAX as u32).text,
            count: 1,
            first_micros: now,
            last_micros: now,
            sample_micros: now,
            redaction: Some(redaction),
        };
        let mut entries = self.0.lock();
        if let Some(known) = entries.get(&key) {
            failure.count += known.count;
            (failure.first_micros, failure.last_micros) = (known.first_micros, known.last_micros.max(now));
        } else if entries.len() >= ENTRIES_MAX {
            let mut by_age: Vec<_> = entries.iter().map(|(key, known)| (known.last_micros, *key)).collect();
            for (_, key) in by_age.select_nth_unstable(ENTRIES_MAX / 8).0 {
                entries.remove(key);
            }
        }
        entries.insert(key, failure);
    }

    pub fn list(&self) -> Vec<Failure> {
        self.0.lock().values().cloned().collect()
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

/// A message can quote the statement and stored values, so it is shown only where the statement's literals are.
fn message(statement: &StatementInfo<'_>, error: &SqlError, redaction: Redaction) -> String {
    // A syntax error quotes text in which a password cannot be located, also that of a PREPARE.
    let may_quote_password = statement.kind == StatementKind::Invalid
        || error.is(ErrorCode::ParseError)
        || mask_passwords(statement.sql, statement.settings.sql_mode) != statement.sql;
    let message = prefix(&error.message, MESSAGE_BYTES_MAX);
    match redaction {
        Redaction::Off if !may_quote_password => message.to_owned(),
        Redaction::Marker if !may_quote_password => marked(message),
        _ => error
            .error_code()
            .map_or_else(String::new, |code| code.message(&[&'?' as &dyn std::fmt::Display; 8])),
    }
}
