//! Deletes the versions that [garbage collection](crate::gc) has found.
//!
//! A version that is garbage stays garbage, so the command does not read it again. It holds the latch of the key, which
//! keeps a rollback from rewriting a deleted record, and a commit from sharing a large value that is being deleted.

use std::collections::BTreeSet;

use tidewater_codec::{CommitTs, StartTs, TimeStamp};

use super::{CommandContext, WriteCommand};
use crate::mvcc::large_values::{Head, Reference};
use crate::pins::Pins;
use crate::{
    Cf, Durability,
    error::CommandError,
    mvcc::{DataKey, MvccReader, MvccTxn},
};

/// Versions of one key that no reader can see.
pub(crate) struct Garbage {
    pub key: DataKey,
    pub records: Vec<CommitTs>,
    /// The start timestamps of the records whose values are in the `default` family.
    pub long_values: Vec<StartTs>,
    /// The put or deletion that a reader at the safe point sees. It is known if there are long values.
    pub visible: Option<CommitTs>,
}

pub(crate) struct GcKeys<'a> {
    pub garbage: &'a [Garbage],
    pub pins: &'a Pins,
}

impl WriteCommand for GcKeys<'_> {
    type Answer = ();
    const DURABILITY: Durability = Durability::Buffered;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.garbage.iter().map(|garbage| &garbage.key)
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, ()), CommandError> {
        let mut txn = MvccTxn::default();
        for garbage in self.garbage {
            garbage.records.iter().for_each(|commit_ts| txn.delete_write(&garbage.key, *commit_ts));
            self.delete_values(&mut txn, &mut context.reader, garbage)?;
        }
        Ok((txn, ()))
    }
}

impl GcKeys<'_> {
    fn delete_values(
        &self,
        txn: &mut MvccTxn,
        reader: &mut MvccReader<'_>,
        garbage: &Garbage,
    ) -> Result<(), CommandError> {
        let (key, mut large_values) = (&garbage.key, BTreeSet::new());
        for start_ts in garbage.long_values.iter().copied() {
            match Head::load(&**reader.snapshot(), key, start_ts)? {
                Some(head) => {
                    txn.batch.delete(Cf::Default, Head::key(key, start_ts));
                    large_values.extend(head.references);
                }
                None => txn.delete_value(key, start_ts),
            }
        }
        if let Some(visible) = garbage.visible.filter(|_| !large_values.is_empty()) {
            retain_unreferenced(reader, key, visible, &mut large_values)?;
            retain_unpinned(reader, key, self.pins.of(key), &mut large_values)?;
            large_values.into_iter().for_each(|value| value.delete(&mut txn.batch, key));
        }
        Ok(())
    }
}

/// Removes from `values` those that the key's lock or a version since `oldest` refers to.
fn retain_unreferenced(
    reader: &mut MvccReader<'_>,
    key: &DataKey,
    oldest: CommitTs,
    values: &mut BTreeSet<Reference>,
) -> Result<(), CommandError> {
    let (mut lock, mut at) = (reader.load_lock(key)?, TimeStamp::MAX);
    while !values.is_empty() {
        let start_ts = if let Some(lock) = lock.take() {
            lock.start_ts
        } else if let Some((commit_ts, write)) = reader.seek_change(key, at)?.filter(|(ts, _)| *ts >= oldest)
        {
            at = commit_ts.0.prev();
            write.start_ts
        } else {
            break;
        };
        for reference in Head::load(&**reader.snapshot(), key, start_ts)?.unwrap_or_default().references {
            values.remove(&reference);
        }
    }
    Ok(())
}

/// Removes from `values` those that the versions at the `pins` refer to.
fn retain_unpinned(
    reader: &mut MvccReader<'_>,
    key: &DataKey,
    pins: &[TimeStamp],
    values: &mut BTreeSet<Reference>,
) -> Result<(), CommandError> {
    for pin in pins.iter().rev() {
        let Some((_, write)) = reader.seek_change(key, *pin)? else { break };
        let head = Head::load(&**reader.snapshot(), key, write.start_ts)?;
        for reference in head.unwrap_or_default().references {
            values.remove(&reference);
        }
    }
    Ok(())
}
