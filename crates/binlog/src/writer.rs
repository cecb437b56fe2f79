//! Appends encoded events to the stored log. After any error the writer must be discarded.

use tidewater_codec::TimeStamp;
use tidewater_txn::Transaction;
use tidewater_types::SqlError;

use crate::format::Encoder;
use crate::store::{File, Head, Store, disabled, failure, sql};

pub(crate) struct Writer {
    store: Store,
    /// As it is stored.
    pub head: Head,
    pub encoder: Encoder,
    /// Whether `FLUSH BINARY LOGS` is waiting. It may use the disk reserve, because only closed files can be purged.
    pub is_flushing: bool,
}

impl Writer {
    /// Fences the previous sequencer and discards its unpublished events.
    pub(crate) async fn take_over(store: Store) -> Result<Self, SqlError> {
        let mut txn = store.begin().await?;
        let mut head = Head::read(txn.snapshot()).await?.ok_or_else(disabled)?;
        head.term = txn.start_ts().into_inner();
        head.truncate(&mut txn).await?;
        let mut encoder = Encoder::new(head.uuid(), 0);
        (encoder.position, encoder.next_gtid, encoder.first_gtid) =
            (head.file.size, head.file.next_gtid, head.file.first_gtid);
        let mut writer = Self { store, head, encoder, is_flushing: false };
        txn.commit_on_full_disk();
        writer.commit(txn).await?;
        Ok(writer)
    }

    pub(crate) fn unpublished_bytes(&self) -> u64 {
        self.encoder.position - self.head.file.size
    }

    /// Stores the encoded part of a large transaction without showing it to readers.
    pub(crate) async fn stage(&mut self) -> Result<(), SqlError> {
        let txn = self.append().await?;
        self.commit(txn).await
    }

    /// Publishes everything encoded, which must be exactly the commits up to `resolved`. Starts a new file if the
    /// current one has reached `file_bytes_max`.
    pub(crate) async fn publish(&mut self, resolved: TimeStamp, file_bytes_max: u64) -> Result<(), SqlError> {
        let rotates = self.encoder.position >= file_bytes_max;
        if rotates {
            self.encoder.time = resolved;
            self.encoder.end_file(&File { number: self.head.file.number + 1, ..File::default() }.name());
        }
        let (bytes, transactions) =
            (self.unpublished_bytes(), self.encoder.next_gtid - self.head.file.next_gtid);
        let mut txn = self.append().await?;
        if transactions == 0 {
            txn.commit_on_full_disk();
        }
        (self.head.resolved, self.head.file.next_gtid) = (resolved.into_inner(), self.encoder.next_gtid);
        (self.head.file.size, self.head.file.modified_ms) = (self.encoder.position, resolved.physical_ms());
        if rotates {
            self.head.file.close(&mut txn)?;
            start_file(&mut txn, &mut self.head, &mut self.encoder)?;
        }
        self.commit(txn).await?;
        metrics::counter!("tidewater_binlog_written_bytes_total").increment(bytes);
        metrics::counter!("tidewater_binlog_transactions_total").increment(transactions);
        Ok(())
    }

    async fn append(&mut self) -> Result<Transaction, SqlError> {
        let mut txn = self.store.begin().await?;
        if Head::read(txn.snapshot()).await? != Some(self.head) {
            return Err(failure("the log was reset, or another node has taken it over"));
        }
        self.head.append(&mut txn, &self.encoder.take(), self.encoder.position)?;
        Ok(txn)
    }

    async fn commit(&mut self, mut txn: Transaction) -> Result<(), SqlError> {
        if self.is_flushing {
            txn.commit_on_full_disk();
        }
        self.head.write(&mut txn)?;
        txn.commit().await.map(drop).map_err(sql)
    }
}

/// Writes the start of the next file and moves `head` to it.
pub(crate) fn start_file(
    txn: &mut Transaction,
    head: &mut Head,
    encoder: &mut Encoder,
) -> Result<(), SqlError> {
    encoder.time = head.resolved.into();
    encoder.start_file();
    head.file = File {
        number: head.file.number + 1,
        first_gtid: head.file.next_gtid,
        size: 0,
        modified_ms: encoder.time.physical_ms(),
        ..head.file
    };
    head.append(txn, &encoder.take(), encoder.position)?;
    head.file.size = encoder.position;
    Ok(())
}
