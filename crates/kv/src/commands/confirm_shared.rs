//! Confirms the shared locks of a transaction that is about to commit (see [`crate::shared_locks`]).

use tidewater_codec::{StartTs, TimeStamp};

use super::{CommandContext, WriteCommand};
use crate::{
    Durability,
    error::CommandError,
    mvcc::{DataKey, MvccTxn},
    shared_locks::Claim,
};

pub(crate) struct ConfirmShared {
    pub claims: Vec<Claim>,
    pub start_ts: StartTs,
    pub commit_ts: TimeStamp,
}

impl WriteCommand for ConfirmShared {
    type Answer = ();
    const DURABILITY: Durability = Durability::Buffered;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.claims.iter().map(|claim| &claim.key)
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, ()), CommandError> {
        if self.commit_ts <= self.start_ts.0 || self.commit_ts.is_max() {
            return Err(CommandError::Invalid { reason: "confirming shared locks needs a commit timestamp" });
        }
        context.concurrency.note_read(self.commit_ts);
        for claim in &self.claims {
            if context.shared.confirm_held(std::slice::from_ref(claim), self.start_ts, self.commit_ts) {
                continue;
            }
            let (key, reader) = (&claim.key, &mut context.reader);
            if reader.load_lock(key)?.is_some_and(|lock| lock.start_ts != self.start_ts)
                || reader.commit_after(key, claim.locked_ts)?.is_some()
            {
                return Err(CommandError::PessimisticLockNotFound {
                    key: key.raw(),
                    start_ts: self.start_ts,
                });
            }
            context.shared.confirm_lost(key, self.commit_ts);
        }
        Ok((MvccTxn::default(), ()))
    }
}
