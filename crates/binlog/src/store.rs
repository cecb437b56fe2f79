//! The records of the log, under [`binlog_range`].
//!
//! ```text
//!  d <log> <file> <end position>   a chunk: an earlier Boundary of its file, then bytes of the file
//!  f <file>                        a closed File
//!  h                               the Head
//!  r                               the Requests of other nodes to the sequencer
//! ```

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidewater_codec::{Key, StartTs, feed::binlog_range};
use tidewater_statement::error::from_txn;
use tidewater_txn::{Snapshot, Transaction, TxnClient, TxnError, TxnKind, TxnOptions};
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

use crate::format::field;

pub(crate) const VERSION: u32 = 1;
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
const NO_BINARY_LOGGING: ErrorDefinition =
    ErrorDefinition::new(1381, b"HY000", "You are not using binary logging");

/// The log exists while this record does.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub version: u32,
    pub cluster_id: u64,
    /// The timestamp at which the log starts, which identifies it.
    pub log: u64,
    /// The timestamp at which the current sequencer took over.
    pub term: u64,
    /// The log has exactly the commits up to this timestamp.
    pub resolved: u64,
    pub file: File,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    pub number: u64,
    pub first_gtid: u64,
    pub next_gtid: u64,
    pub size: u64,
    pub modified_ms: u64,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Requests {
    /// The head should reach this timestamp even if nothing was committed.
    pub resolve: u64,
    /// The file with this number should be closed.
    pub close_file: u64,
    /// The head should reach this timestamp even if that uses the disk reserve.
    #[serde(default)]
    pub flush: u64,
}

/// A position between transactions, and the GTID that follows.
#[derive(Clone, Copy)]
pub(crate) struct Boundary {
    pub position: u64,
    pub next_gtid: u64,
}

pub(crate) struct Chunk {
    pub end: u64,
    pub boundary: Boundary,
    pub bytes: Bytes,
}

#[derive(Clone)]
pub(crate) struct Store(pub Arc<TxnClient>);

impl Head {
    pub(crate) fn uuid(&self) -> [u8; 16] {
        (u128::from(self.cluster_id) << 64 | u128::from(self.log)).to_be_bytes()
    }

    pub(crate) async fn read(snapshot: &Snapshot) -> Result<Option<Self>, SqlError> {
        match get::<Self>(snapshot, b'h').await? {
            Some(head) if head.version > VERSION => Err(failure("it was written by a newer release")),
            head => Ok(head),
        }
    }

    pub(crate) fn write(&self, txn: &mut Transaction) -> Result<(), SqlError> {
        put(txn, key(b'h', &[]), self)
    }

    /// Writes the bytes of the current file that end at `end`. They must start at or after this head.
    pub(crate) fn append(&self, txn: &mut Transaction, bytes: &[u8], end: u64) -> Result<(), SqlError> {
        let (boundary, mut position) =
            ([self.file.size, self.file.next_gtid].map(u64::to_be_bytes), end - bytes.len() as u64);
        for chunk in bytes.chunks(CHUNK_BYTES) {
            position += chunk.len() as u64;
            txn.put(
                key(b'd', &[self.log, self.file.number, position]),
                [boundary.as_flattened(), chunk].concat(),
            )
            .map_err(sql)?;
        }
        Ok(())
    }

    /// Deletes what a failed sequencer wrote beyond this head.
    pub(crate) async fn truncate(&self, txn: &mut Transaction) -> Result<(), SqlError> {
        delete_all(txn, key(b'd', &[self.log, self.file.number, self.file.size + 1])..key(b'e', &[])).await
    }
}

impl File {
    pub(crate) fn name(&self) -> String {
        format!("binlog.{:06}", self.number)
    }

    pub(crate) fn close(&self, txn: &mut Transaction) -> Result<(), SqlError> {
        put(txn, key(b'f', &[self.number]), self)
    }
}

impl Store {
    pub(crate) async fn begin(&self) -> Result<Transaction, SqlError> {
        self.0.begin(TxnOptions { kind: TxnKind::Optimistic, ..Default::default() }).await.map_err(sql)
    }

    pub(crate) async fn snapshot(&self) -> Result<Snapshot, SqlError> {
        Ok(self.0.snapshot(StartTs(self.0.current_timestamp().await.map_err(sql)?)))
    }

    pub(crate) async fn head(&self) -> Result<Head, SqlError> {
        Head::read(&self.0.snapshot(Snapshot::LATEST)).await?.ok_or_else(disabled)
    }

    /// Returns the head and all files, oldest first. The last one is open.
    pub(crate) async fn files(&self) -> Result<(Head, Vec<File>), SqlError> {
        let snapshot = self.snapshot().await?;
        let head = Head::read(&snapshot).await?.ok_or_else(disabled)?;
        let closed = snapshot.scan(key(b'f', &[])..key(b'g', &[])).collect(usize::MAX).await.map_err(sql)?;
        let files = closed.iter().map(|(_, value)| serde_json::from_slice(value).map_err(failure));
        Ok((head, files.chain([Ok(head.file)]).collect::<Result<_, _>>()?))
    }

    /// Returns up to `count` published chunks, starting with the one that contains `position`.
    pub(crate) async fn chunks(
        &self,
        log: u64,
        file: File,
        position: u64,
        count: u32,
    ) -> Result<Vec<Chunk>, SqlError> {
        let [start, end] = [position, file.size].map(|position| key(b'd', &[log, file.number, position + 1]));
        let pairs = self
            .snapshot()
            .await?
            .scan(start..end)
            .uncached()
            .expecting(count)
            .collect(count as usize)
            .await
            .map_err(sql)?;
        let parse = |(key, value): (Key, Bytes)| {
            let [position, next_gtid, end] =
                [field(&value, 0)?, field(&value, 8)?, *key.as_bytes().last_chunk()?].map(u64::from_be_bytes);
            Some(Chunk { end, boundary: Boundary { position, next_gtid }, bytes: value.slice(16..) })
        };
        pairs.into_iter().map(|pair| parse(pair).ok_or_else(|| failure("a chunk is truncated"))).collect()
    }

    pub(crate) async fn requests(&self) -> Result<Requests, SqlError> {
        Ok(get(&self.0.snapshot(Snapshot::LATEST), b'r').await?.unwrap_or_default())
    }

    pub(crate) async fn request(&self, wanted: Requests) -> Result<(), SqlError> {
        loop {
            let mut txn = self.begin().await?;
            let known: Requests = get(txn.snapshot(), b'r').await?.unwrap_or_default();
            if known.resolve >= wanted.resolve
                && known.close_file >= wanted.close_file
                && known.flush >= wanted.flush
            {
                return Ok(());
            }
            let requests = Requests {
                resolve: txn.start_ts().into_inner(),
                close_file: wanted.close_file.max(known.close_file),
                flush: wanted.flush.max(known.flush),
            };
            put(&mut txn, key(b'r', &[]), &requests)?;
            if try_commit(txn).await? {
                return Ok(());
            }
        }
    }

    /// Removes the files before `first`, unless the log has been replaced.
    pub(crate) async fn purge(&self, log: u64, first: u64) -> Result<(), SqlError> {
        loop {
            let mut txn = self.begin().await?;
            if Head::read(txn.snapshot()).await?.is_some_and(|head| head.log == log) {
                delete_all(&mut txn, key(b'f', &[])..key(b'f', &[first])).await?;
            }
            if try_commit(txn).await? {
                // The range includes whatever an interrupted purge left behind.
                return self.0.destroy_range(key(b'd', &[])..key(b'd', &[log, first])).await.map_err(sql);
            }
        }
    }
}

/// Deletes all records except the chunks.
pub(crate) async fn delete_log(txn: &mut Transaction) -> Result<(), SqlError> {
    delete_all(txn, key(b'f', &[])..binlog_range().end).await
}

/// Commits a small change, even on a full disk. Returns false after a write conflict.
pub(crate) async fn try_commit(mut txn: Transaction) -> Result<bool, SqlError> {
    txn.commit_on_full_disk();
    match txn.commit().await {
        Err(TxnError::WriteConflict { .. }) => Ok(false),
        result => result.map(|_| true).map_err(sql),
    }
}

async fn delete_all(txn: &mut Transaction, range: Range<Key>) -> Result<(), SqlError> {
    let keys = txn.snapshot().scan(range).key_only().collect(usize::MAX).await.map_err(sql)?;
    keys.into_iter().try_for_each(|(key, _)| txn.delete(key).map_err(sql))
}

fn key(kind: u8, numbers: &[u64]) -> Key {
    let mut key = binlog_range().start.into_bytes();
    key.push(kind);
    key.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
    Key::new(key)
}

async fn get<T: DeserializeOwned>(snapshot: &Snapshot, kind: u8) -> Result<Option<T>, SqlError> {
    let value = snapshot.get(&key(kind, &[])).await.map_err(sql)?;
    value.map(|value| serde_json::from_slice(&value).map_err(failure)).transpose()
}

fn put(txn: &mut Transaction, key: Key, value: &impl Serialize) -> Result<(), SqlError> {
    txn.put(key, serde_json::to_vec(value).map_err(failure)?).map_err(sql)
}

pub(crate) fn sql(error: TxnError) -> SqlError {
    from_txn(&error)
}

pub(crate) fn failure(cause: impl std::fmt::Display) -> SqlError {
    SqlError::new(ErrorCode::UnknownError, format!("Binary log error: {cause}"))
}

pub(crate) fn disabled() -> SqlError {
    NO_BINARY_LOGGING.with(&[])
}
