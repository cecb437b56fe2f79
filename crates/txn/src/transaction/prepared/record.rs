//! The stored form of a prepared transaction. Numbers are big-endian; byte strings have a 32-bit length.
//!
//! ```text
//! PreparedTxn/<name>               version, decision, start timestamp, primary key, note
//! PreparedWrites:<start>/<number>  pieces of a sequence of (operation, key, value)
//! ```

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use tidewater_codec::{Key, Pairs, StartTs, meta_key};
use tidewater_proto::internal::command::Mutation;
use tidewater_proto::kvrpcpb::Op;
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_types::on_heap;

use crate::transaction::large::ChunkSize;
use crate::transaction::mutations::Mutations;
use crate::{CommitGate, Presumption, Snapshot, Transaction, TxnClient, TxnError, TxnOptions};

const HEADERS: &[u8] = b"PreparedTxn";
const FORMAT_VERSION: u8 = 1;
/// The size of every piece but the last.
const PIECE_BYTES: usize = 256 << 10;
/// More pieces than this are prewritten while the record is still being encoded.
const BUFFERED_BYTES_MAX: usize = 2 << 20;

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

/// Reads the writes of a record, a piece at a time.
pub(super) struct StoredWrites {
    snapshot: Snapshot,
    hash: Vec<u8>,
    /// `None` after the last.
    next_piece: Option<u32>,
    /// Read, but not yet decoded.
    encoded: BytesMut,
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
        writes: Mutations,
        gate: Option<Arc<dyn CommitGate>>,
    ) -> Result<bool, TxnError> {
        let mut txn = client.begin(TxnOptions::default()).await?;
        if txn.get_for_update(&self.key()).await?.is_some() {
            return Ok(false);
        }
        txn.put(self.key(), self.encode())?;
        let (hash, mut encoded, mut pieces, mut number) =
            (self.writes_hash(), Vec::<u8>::new(), Pairs::default(), 0);
        for write in writes {
            let write = write?;
            encoded.put_u8(write.op as u8);
            put_string(&mut encoded, &write.key);
            put_string(&mut encoded, &write.value);
            for piece in encoded.chunks_exact(PIECE_BYTES) {
                pieces.push(piece_key(&hash, number).as_bytes(), piece);
                number += 1;
            }
            encoded.drain(..encoded.len() - encoded.len() % PIECE_BYTES);
            if pieces.size() >= BUFFERED_BYTES_MAX {
                on_heap(|| txn.prewrite_early(&pieces, Presumption::None)).await?;
                pieces = Pairs::default();
            }
        }
        txn.complete_early_prewrites();
        if !encoded.is_empty() {
            pieces.push(piece_key(&hash, number).as_bytes(), &encoded);
        }
        for (key, piece) in pieces.iter() {
            txn.put(Key::new(key), piece.to_vec())?;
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
    ) -> Result<Option<(Decision, StoredWrites)>, TxnError> {
        let Some((mut txn, mut current)) = self.lock(client).await? else { return Ok(None) };
        let (snapshot, hash) = (txn.snapshot().clone(), self.writes_hash());
        let writes = StoredWrites { snapshot, hash, next_piece: Some(0), encoded: BytesMut::new() };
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

impl StoredWrites {
    /// The next writes in key order; `None` at the end.
    pub(super) async fn next_chunk(
        &mut self,
        size: &mut ChunkSize,
    ) -> Result<Option<Vec<Mutation>>, TxnError> {
        size.begin();
        let mut chunk = Vec::new();
        loop {
            if let Some(len) = write_len(&self.encoded) {
                let write = decode_write(self.encoded.split_to(len).freeze()).ok_or_else(unreadable)?;
                let has_room = size.add(&write);
                chunk.push(write);
                if !has_room {
                    break;
                }
            } else if let Some(number) = self.next_piece {
                let piece = self.snapshot.get(&piece_key(&self.hash, number)).await?.unwrap_or_default();
                self.encoded.extend_from_slice(&piece);
                self.next_piece = (piece.len() == PIECE_BYTES).then_some(number + 1);
            } else if self.encoded.is_empty() {
                break;
            } else {
                return Err(unreadable());
            }
        }
        Ok((!chunk.is_empty()).then_some(chunk))
    }
}

fn piece_key(hash: &[u8], number: u32) -> Key {
    meta_key::hash_key(hash, &number.to_be_bytes())
}

/// The length of the first write, if all of it is there.
fn write_len(encoded: &[u8]) -> Option<usize> {
    let after_string =
        |at: usize| Some(at + 4 + u32::from_be_bytes(*encoded.get(at..)?.first_chunk()?) as usize);
    after_string(after_string(1)?).filter(|len| *len <= encoded.len())
}

fn decode_write(mut encoded: Bytes) -> Option<Mutation> {
    let op = Op::try_from(i32::from(encoded.try_get_u8().ok()?)).ok()?;
    Some(held(op, take_string(&mut encoded)?, take_string(&mut encoded)?))
}

fn held(op: Op, key: Bytes, value: Bytes) -> Mutation {
    Mutation {
        op,
        key,
        value,
        check: PessimisticAction::DoPessimisticCheck,
        conflict_ts: 0,
        must_be_held: false,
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
