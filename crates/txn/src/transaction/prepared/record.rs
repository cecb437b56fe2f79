//! The stored form of a prepared transaction. Numbers are big-endian; byte strings have a 32-bit length.
//!
//! ```text
//! PreparedTxn/<name>               version, decision, start timestamp, primary key, note
//! PreparedWrites:<start>/<number>  pieces of a sequence of (operation, key, value)
//! ```

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use tidewater_codec::{Key, StartTs, meta_key};
use tidewater_proto::internal::command::Mutation;
use tidewater_proto::kvrpcpb::Op;
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;

use crate::{CommitGate, Snapshot, Transaction, TxnClient, TxnError, TxnOptions};

const HEADERS: &[u8] = b"PreparedTxn";
const FORMAT_VERSION: u8 = 1;
const PIECE_BYTES: usize = 256 << 10;

/// The end that a coordinator chooses for a prepared transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Makes the writes visible.
    Commit = 1,
    /// Discards the writes.
    Rollback = 2,
}

/// A transaction after [`Transaction::prepare`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedTransaction {
    /// The name, which is unique among prepared transactions.
    pub name: Bytes,
    /// The data that the caller stored with it.
    pub note: Bytes,
    /// Its start timestamp.
    pub start: StartTs,
    /// Empty if it has no locks.
    pub(super) primary: Bytes,
    pub(super) decision: Option<Decision>,
}

impl TxnClient {
    /// Returns the prepared transaction with this name, also if it is being finished.
    pub async fn prepared_transaction(&self, name: Bytes) -> Result<Option<PreparedTransaction>, TxnError> {
        let stored = self.snapshot(Snapshot::LATEST).get(&meta_key::hash_key(HEADERS, &name)).await?;
        stored.map(|stored| PreparedTransaction::decode(name, stored).ok_or_else(unreadable)).transpose()
    }

    /// Returns all prepared transactions in the order of their names, including those that are being finished.
    pub fn prepared_transactions(&self) -> BoxFuture<'_, Result<Vec<PreparedTransaction>, TxnError>> {
        Box::pin(async move {
            let mut scan = self.snapshot(StartTs(self.current_timestamp().await?)).scan(hash_range(HEADERS));
            let mut all = Vec::new();
            while let Some((key, stored)) = scan.next().await? {
                let name = meta_key::decode_hash_field(key.as_bytes()).map_err(|_| unreadable())?;
                all.push(PreparedTransaction::decode(name.into(), stored).ok_or_else(unreadable)?);
            }
            Ok(all)
        })
    }
}

impl PreparedTransaction {
    pub(super) fn new(name: Bytes, note: Bytes, start: StartTs, primary: Bytes) -> Self {
        Self { name, note, start, primary, decision: None }
    }

    pub(super) fn primary_lock(&self) -> Vec<Mutation> {
        Vec::from_iter((!self.primary.is_empty()).then(|| held(Op::Lock, self.primary.clone(), Bytes::new())))
    }

    /// Stores the record. Returns `false` if the name is in use.
    pub(super) async fn create(
        &self,
        client: &TxnClient,
        writes: &[Mutation],
        gate: Option<Arc<dyn CommitGate>>,
    ) -> Result<bool, TxnError> {
        let mut txn = client.begin(TxnOptions::default()).await?;
        if txn.get_for_update(&self.key()).await?.is_some() {
            return Ok(false);
        }
        txn.put(self.key(), self.encode())?;
        let mut encoded = Vec::new();
        for write in writes {
            encoded.put_u8(write.op as u8);
            put_string(&mut encoded, &write.key);
            put_string(&mut encoded, &write.value);
        }
        let encoded = Bytes::from(encoded);
        for (piece, number) in encoded.chunks(PIECE_BYTES).zip(0u32..) {
            txn.put(
                meta_key::hash_key(&self.writes_hash(), &number.to_be_bytes()),
                encoded.slice_ref(piece),
            )?;
        }
        if let Some(gate) = gate {
            txn.set_commit_gate(gate);
        }
        txn.commit().await.map(|_| true)
    }

    /// Stores a decision unless there is one. Returns the one in force, and the writes.
    pub(super) async fn decide(
        &self,
        client: &TxnClient,
        wanted: Decision,
    ) -> Result<Option<(Decision, Vec<Mutation>)>, TxnError> {
        let Some((mut txn, mut current)) = self.lock(client).await? else { return Ok(None) };
        let (mut pieces, mut encoded) = (txn.snapshot().scan(hash_range(&self.writes_hash())), Vec::new());
        while let Some((_, piece)) = pieces.next().await? {
            encoded.extend_from_slice(&piece);
        }
        let writes = decode_writes(encoded.into()).ok_or_else(unreadable)?;
        let decision = *current.decision.get_or_insert(wanted);
        txn.put(self.key(), current.encode())?;
        txn.commit().await?;
        Ok(Some((decision, writes)))
    }

    pub(super) async fn delete(&self, client: &TxnClient) -> Result<(), TxnError> {
        let Some((mut txn, _)) = self.lock(client).await? else { return Ok(()) };
        let mut pieces = txn.snapshot().scan(hash_range(&self.writes_hash())).key_only();
        while let Some((key, _)) = pieces.next().await? {
            txn.delete(key)?;
        }
        txn.delete(self.key())?;
        txn.commit().await.map(drop)
    }

    /// Locks and reads the record, unless it is gone or a later transaction has taken the name.
    async fn lock(&self, client: &TxnClient) -> Result<Option<(Transaction, Self)>, TxnError> {
        let mut txn = client.begin(TxnOptions::default()).await?;
        txn.commit_on_full_disk();
        let Some(stored) = txn.get_for_update(&self.key()).await? else { return Ok(None) };
        let current = Self::decode(self.name.clone(), stored).ok_or_else(unreadable)?;
        Ok((current.start == self.start).then_some((txn, current)))
    }

    fn key(&self) -> Key {
        meta_key::hash_key(HEADERS, &self.name)
    }

    fn writes_hash(&self) -> Vec<u8> {
        format!("PreparedWrites:{}", self.start.into_inner()).into_bytes()
    }

    fn encode(&self) -> Vec<u8> {
        let mut encoded = vec![FORMAT_VERSION, self.decision.map_or(0, |decision| decision as u8)];
        encoded.put_u64(self.start.into_inner());
        put_string(&mut encoded, &self.primary);
        put_string(&mut encoded, &self.note);
        encoded
    }

    fn decode(name: Bytes, mut stored: Bytes) -> Option<Self> {
        stored.try_get_u8().ok().filter(|version| *version == FORMAT_VERSION)?;
        let decisions = [None, Some(Decision::Commit), Some(Decision::Rollback)];
        let decision = *decisions.get(usize::from(stored.try_get_u8().ok()?))?;
        let start = StartTs::new(stored.try_get_u64().ok()?);
        Some(Self {
            name,
            start,
            decision,
            primary: take_string(&mut stored)?,
            note: take_string(&mut stored)?,
        })
    }
}

fn decode_writes(mut encoded: Bytes) -> Option<Vec<Mutation>> {
    let mut writes = Vec::new();
    while let Ok(op) = encoded.try_get_u8() {
        writes.push(held(
            Op::try_from(i32::from(op)).ok()?,
            take_string(&mut encoded)?,
            take_string(&mut encoded)?,
        ));
    }
    Some(writes)
}

fn held(op: Op, key: Bytes, value: Bytes) -> Mutation {
    Mutation {
        op,
        key,
        value,
        check: PessimisticAction::DoPessimisticCheck,
        conflict_ts: 0,
        assertion: Default::default(),
    }
}

fn put_string(encoded: &mut Vec<u8>, string: &[u8]) {
    encoded.put_u32(string.len() as u32);
    encoded.extend_from_slice(string);
}

fn take_string(encoded: &mut Bytes) -> Option<Bytes> {
    let length = encoded.try_get_u32().ok()? as usize;
    (length <= encoded.len()).then(|| encoded.split_to(length))
}

fn hash_range(name: &[u8]) -> Range<Key> {
    let prefix = meta_key::hash_prefix(name);
    prefix.clone()..prefix.prefix_next()
}

fn unreadable() -> TxnError {
    TxnError::Protocol {
        reason: "the record of a prepared transaction is damaged or from a later release".to_owned(),
    }
}
