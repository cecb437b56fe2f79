//! `tidb_last_txn_info`.

use tidewater_codec::{CommitTs, StartTs};
use tidewater_txn::{CommitMode, Transaction};

/// How the last transaction of a session that wrote was committed.
#[derive(Clone, Copy)]
pub(crate) struct LastCommit {
    start: StartTs,
    commit: CommitTs,
    mode: CommitMode,
    async_fallback: bool,
    one_phase_fallback: bool,
}

impl LastCommit {
    pub(super) fn of(txn: &Transaction, commit: CommitTs) -> Option<Self> {
        Some(Self {
            start: txn.start_ts(),
            commit,
            mode: txn.commit_mode()?,
            async_fallback: txn.fell_back_from(CommitMode::Async),
            one_phase_fallback: txn.fell_back_from(CommitMode::OnePhase),
        })
    }

    pub(crate) fn to_json(self) -> String {
        serde_json::json!({
            "txn_scope": "global",
            "start_ts": self.start.into_inner(),
            "commit_ts": self.commit.0.into_inner(),
            "txn_commit_mode": self.mode.name(),
            "async_commit_fallback": self.async_fallback,
            "one_pc_fallback": self.one_phase_fallback,
        })
        .to_string()
    }
}
