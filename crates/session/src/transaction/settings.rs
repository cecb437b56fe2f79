//! The characteristics of the next transaction.

use crate::variables::{Hot, Isolation};

/// Settings of `SET TRANSACTION` and `BEGIN` for one transaction.
#[derive(Debug, Clone, Default)]
pub(crate) struct NextTransaction {
    pub(super) isolation: Option<Isolation>,
    pub(super) read_only: Option<bool>,
    pub(crate) pessimistic: Option<bool>,
}

impl NextTransaction {
    /// `SET TRANSACTION` without SESSION or GLOBAL, and the assignment of `@@transaction_isolation` or
    /// `@@transaction_read_only`, which means the same.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        match name {
            "transaction_isolation" | "tx_isolation" => self.isolation = Some(Isolation::named(value)),
            "transaction_read_only" | "tx_read_only" => self.read_only = Some(value == "ON"),
            _ => {}
        }
    }

    /// A new value for the session replaces that of `SET TRANSACTION`.
    pub(crate) fn unset(&mut self, name: &str) {
        match name {
            "transaction_isolation" | "tx_isolation" => self.isolation = None,
            _ => self.read_only = None,
        }
    }

    /// Whether the next transaction differs from the session's others.
    pub(crate) fn is_set(&self) -> bool {
        self.isolation.is_some() || self.read_only.is_some() || self.pessimistic.is_some()
    }

    /// Fixes all settings: what the session is set to from here on is said of later transactions.
    pub(super) fn fix(&mut self, hot: &Hot) {
        self.isolation.get_or_insert(hot.isolation);
        self.read_only.get_or_insert(hot.read_only);
        self.pessimistic.get_or_insert(hot.pessimistic);
    }
}
