//! Parsed forms of the variables that control a client connection.

use std::time::Duration;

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

/// Network timeouts and session state tracking.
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
}

impl Protocol {
    pub(crate) fn refresh(&mut self, name: &str, text: &str) {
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
            _ => {}
        }
    }
}
