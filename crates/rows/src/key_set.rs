//! The keys that a statement has to remember, in memory while they are few and in temporary files otherwise.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_txn::internal::{SpillMap, spill};
use tidewater_txn::{LockOptions, LockWait, Transaction, TxnError};

use crate::error::DmlError;
use crate::transaction::WriteTransaction;

/// What a key takes in a set or in a lock request, beside its bytes.
pub(crate) const KEY_BYTES: usize = 96;

/// The memory that one collection of a statement may take. A transaction that cannot spill sets no bound.
pub(crate) fn collection_bytes_max(txn: &Transaction) -> usize {
    spill(txn).map_or(usize::MAX, |spill| spill.threshold() / 8)
}

/// An ordered set of keys.
#[derive(Default)]
pub(crate) struct KeySet {
    /// Empty once `spilled` exists.
    listed: BTreeSet<Key>,
    listed_bytes: usize,
    spilled: Option<Box<SpillMap>>,
    len: usize,
}

/// Why keys are locked.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    /// They are rows that the statement has read and may change.
    Change,
    /// They must stay as they are: parents of the statement's rows, or duplicates that it has skipped.
    Refer,
}

impl KeySet {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn contains(&self, key: &Key) -> Result<bool, TxnError> {
        match &self.spilled {
            Some(map) => Ok(map.get(key.as_bytes())?.is_some()),
            None => Ok(self.listed.contains(key)),
        }
    }

    /// Adds a key, and returns whether it is new.
    pub(crate) fn insert(&mut self, txn: &Transaction, key: Key) -> Result<bool, TxnError> {
        if self.contains(&key)? {
            return Ok(false);
        }
        self.len += 1;
        if let Some(map) = &mut self.spilled {
            map.insert(key.into_bytes().into(), Bytes::new())?;
            return Ok(true);
        }
        self.listed_bytes += key.as_bytes().len() + KEY_BYTES;
        self.listed.insert(key);
        if let Some(spill) = spill(txn).filter(|_| self.listed_bytes > collection_bytes_max(txn)) {
            let map = self.spilled.insert(Box::new(SpillMap::new(spill)));
            for key in std::mem::take(&mut self.listed) {
                map.insert(key.into_bytes().into(), Bytes::new())?;
            }
        }
        Ok(true)
    }

    /// Returns the keys in ascending order.
    pub(crate) fn keys(&self) -> Box<dyn Iterator<Item = Result<Key, TxnError>> + Send + '_> {
        match &self.spilled {
            Some(map) => {
                let pairs = map.range(&(Key::default()..Key::default()));
                Box::new(pairs.map(|pair| pair.map(|(key, _)| Key::new(&key[..]))))
            }
            None => Box::new(self.listed.iter().cloned().map(Ok)),
        }
    }

    /// Locks the keys in ascending order, a page at a time.
    pub(crate) async fn lock(&self, open: &mut WriteTransaction, purpose: Purpose) -> Result<(), DmlError> {
        let (mut keys, bytes_max) = (self.keys().peekable(), collection_bytes_max(&open.txn));
        while keys.peek().is_some() {
            open.interrupt.check()?;
            open.charge_writes()?;
            let (mut page, mut bytes) = (Vec::new(), 0);
            while bytes <= bytes_max
                && let Some(key) = keys.next().transpose()?
            {
                bytes += key.as_bytes().len() + KEY_BYTES;
                if purpose.needs_lock(open, &key)? {
                    page.push(key);
                }
            }
            match purpose {
                // A conflict is reported when all rows are locked, or the statement could restart for every page.
                Purpose::Change if keys.peek().is_some() => {
                    open.lock_page(page, false, LockWait::Default).await?
                }
                Purpose::Change => open.lock_found(page).await?,
                // A range cannot replace these locks: a store reports the commit of their holder as a conflict.
                Purpose::Refer => drop(open.lock_keys_shared(page, LockOptions::default()).await?),
            }
        }
        Ok(())
    }
}

impl Purpose {
    fn needs_lock(self, open: &WriteTransaction, key: &Key) -> Result<bool, TxnError> {
        match self {
            Self::Change => Ok(true),
            // Written keys are locked exclusively.
            Self::Refer => Ok(open.own_write(key)?.is_none()),
        }
    }
}
