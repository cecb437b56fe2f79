//! The values of sequences. The store has the first value that no node has reserved; a node gives out its own
//! reservation, and loses the rest of it when it stops or the sequence is altered.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_catalog::SequenceInfo;
use tidewater_codec::{Key, TableId, meta_key};
use tidewater_txn::{Remedy, TxnClient, TxnError, TxnKind, TxnOptions};

/// Tries to move a position against other nodes that move it, too.
const TRIES_MAX: usize = 256;

/// The sequences, as one node knows them.
pub struct Sequences {
    client: Arc<TxnClient>,
    known: Mutex<HashMap<TableId, Arc<Sequence>>>,
}

/// One sequence under one definition. Positions are wider than values, so that they can lie behind the last one.
pub struct Sequence {
    client: Arc<TxnClient>,
    key: Key,
    info: SequenceInfo,
    /// The `update_ts` of the definition, if known.
    version: Option<u64>,
    reserved: tokio::sync::Mutex<Reserved>,
}

#[derive(Clone, Copy, Default)]
struct Reserved {
    next: i128,
    count: i128,
}

impl Sequences {
    /// With nothing reserved.
    pub fn new(client: Arc<TxnClient>) -> Self {
        Self { client, known: Mutex::default() }
    }

    /// Where the position of a sequence is stored.
    pub fn key(id: TableId) -> Key {
        meta_key::hash_key(b"SequencePositions", id.to_string().as_bytes())
    }

    /// The sequence with this id, by its present definition.
    pub fn get(&self, id: TableId, info: &SequenceInfo) -> Arc<Sequence> {
        self.get_version(id, info, None)
    }

    /// Like [`Self::get`], and also discards a reservation that was made under another `version` of the definition.
    #[doc(hidden)]
    pub fn get_version(&self, id: TableId, info: &SequenceInfo, version: Option<u64>) -> Arc<Sequence> {
        let mut known = self.known.lock();
        let is_current =
            |own: &&Arc<Sequence>| own.info == *info && (version.is_none() || own.version == version);
        if let Some(sequence) = known.get(&id).filter(is_current) {
            return Arc::clone(sequence);
        }
        let sequence = Arc::new(Sequence {
            client: Arc::clone(&self.client),
            key: Self::key(id),
            info: info.clone(),
            version,
            reserved: Default::default(),
        });
        known.insert(id, Arc::clone(&sequence));
        sequence
    }

    /// Forgets the other sequences and their reservations. No sequence can be added while `is_kept` runs.
    #[doc(hidden)]
    pub fn retain(&self, is_kept: impl Fn(TableId) -> bool) {
        self.known.lock().retain(|id, _| is_kept(*id));
    }
}

impl Sequence {
    /// NEXTVAL; `None` when it has run out.
    pub async fn next(&self) -> Result<Option<i64>, TxnError> {
        let mut reserved = self.reserved.lock().await;
        if reserved.count == 0 {
            let before = self
                .advance(|position| {
                    let taken = self.reservation_at(position);
                    self.after(taken, taken.count).next
                })
                .await?;
            *reserved = self.reservation_at(before);
        }
        if reserved.count == 0 {
            return Ok(None);
        }
        let value = reserved.next as i64;
        *reserved = self.after(*reserved, 1);
        Ok(Some(value))
    }

    /// SETVAL: passes all values up to `last`. False if they are passed already.
    pub async fn pass(&self, last: i128) -> Result<bool, TxnError> {
        let mut reserved = self.reserved.lock().await;
        let own = self.count(reserved.next, last).min(reserved.count);
        *reserved = self.after(*reserved, own);
        if reserved.count > 0 {
            return Ok(own > 0);
        }
        let before = self.advance(|position| position + self.count(position, last) * self.step()).await?;
        Ok(own > 0 || self.count(before, last) > 0)
    }

    /// The first value that no node has reserved.
    pub async fn unreserved(&self) -> Result<i64, TxnError> {
        Ok(self.advance(|position| position).await?.clamp(i64::MIN.into(), i64::MAX.into()) as i64)
    }

    fn step(&self) -> i128 {
        self.info.increment.into()
    }

    fn after(&self, reserved: Reserved, taken: i128) -> Reserved {
        Reserved { next: reserved.next + taken * self.step(), count: reserved.count - taken }
    }

    /// How many values there are from `first` up to `last`.
    fn count(&self, first: i128, last: i128) -> i128 {
        if (last - first) * self.step().signum() < 0 { 0 } else { (last - first) / self.step() + 1 }
    }

    fn reservation_at(&self, position: i128) -> Reserved {
        let (min, max) = (self.info.min.into(), self.info.max.into());
        let (begin, end) = if self.step() > 0 { (min, max) } else { (max, min) };
        let begins = self.count(begin, position) == 0 || (self.info.cycle && self.count(position, end) == 0);
        let next = if begins { begin } else { position };
        Reserved { next, count: self.count(next, end).min(self.info.cache.unwrap_or(1).into()) }
    }

    /// Moves the stored position in a transaction of its own, and gives the old one.
    async fn advance(&self, to: impl Fn(i128) -> i128) -> Result<i128, TxnError> {
        let mut tries = 0;
        loop {
            let mut txn =
                self.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
            let stored = txn
                .get(&self.key)
                .await?
                .and_then(|value| decode(&value))
                .filter(|(restarts, _)| *restarts >= self.info.restarts);
            let (restarts, before) = stored.unwrap_or((self.info.restarts, self.info.first.into()));
            if to(before) == before {
                return txn.rollback().await.map(|()| before);
            }
            txn.put(self.key.clone(), format!("{restarts} {}", to(before)).into_bytes())?;
            match txn.commit().await {
                Err(error) if error.remedy() == Remedy::RestartTransaction && tries < TRIES_MAX => tries += 1,
                outcome => return outcome.map(|_| before),
            }
        }
    }
}

fn decode(value: &[u8]) -> Option<(u64, i128)> {
    let (restarts, position) = std::str::from_utf8(value).ok()?.split_once(' ')?;
    Some((restarts.parse().ok()?, position.parse().ok()?))
}
