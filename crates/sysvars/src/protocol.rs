//! Parsed forms of the variables that control a client connection.

use std::time::Duration;

use tidewater_types::{Charset, Collation};

use crate::Values;

/// `session_track_transaction_info`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionTracking {
    /// Nothing is reported.
    #[default]
    Off,
    /// What the transaction has done is reported.
    State,
    /// So are the statements that would restart it on another connection.
    Characteristics,
}

/// Network timeouts, session state tracking and the encoding of results.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Protocol {
    /// `net_read_timeout`.
    pub read_timeout: Duration,
    /// `net_write_timeout`.
    pub write_timeout: Duration,
    /// `tidb_idle_transaction_timeout`, unless it is 0.
    pub idle_transaction_timeout: Option<Duration>,
    /// `session_track_transaction_info`.
    pub transaction_tracking: TransactionTracking,
    /// The collation that column definitions report for text. `None` if `character_set_results` is NULL.
    pub results_collation: Option<Collation>,
}

impl Protocol {
    pub(crate) fn refresh(&mut self, name: &str, text: &str, values: &Values) {
        let seconds = || Duration::from_secs(text.parse().unwrap_or(0));
        match name {
            "net_read_timeout" => self.read_timeout = seconds(),
            "net_write_timeout" => self.write_timeout = seconds(),
            "tidb_idle_transaction_timeout" => {
                self.idle_transaction_timeout = Some(seconds()).filter(|timeout| !timeout.is_zero());
            }
            "session_track_transaction_info" => {
                self.transaction_tracking = match text {
                    "STATE" => TransactionTracking::State,
                    "CHARACTERISTICS" => TransactionTracking::Characteristics,
                    _ => TransactionTracking::Off,
                };
            }
            "character_set_results"
            | "character_set_connection"
            | "collation_connection"
            | "default_collation_for_utf8mb4" => self.results_collation = results_collation(values),
            _ => {}
        }
    }
}

/// The collation that the client named, or else MySQL's default for the character set of results.
fn results_collation(values: &Values) -> Option<Collation> {
    let charset = Charset::from_name(values.by_name("character_set_results"))?;
    let named = Collation::from_name(values.by_name("collation_connection"))
        .filter(|named| named.charset() == charset && *named != values.default_collation(charset));
    Some(named.unwrap_or_else(|| charset.default_collation_with(Collation::Utf8mb4_0900AiCi)))
}
