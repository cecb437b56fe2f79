use std::iter::Peekable;
use std::ops::Range;

use bytes::Bytes;
use tidewater_codec::Key;

use super::Transaction;
use crate::TxnError;
use crate::buffer::Overlay;
use crate::scan::{Direction, Scan};

/// A scan through a transaction's own writes: committed pairs and buffered writes merged in key order.
pub struct TxnScan<'a> {
    committed: Scan,
    writes: Peekable<Overlay<'a>>,
    direction: Direction,
}

impl<'a> TxnScan<'a> {
    pub(super) fn forward(txn: &'a Transaction, snapshot: &crate::Snapshot, range: Range<Key>) -> Self {
        let writes = txn.buffer.scan(&range, Direction::Forward);
        Self { committed: snapshot.scan(range), writes: writes.peekable(), direction: Direction::Forward }
    }

    /// The transaction's writes over a forward scan of a range.
    pub(crate) fn over(txn: &'a Transaction, committed: Scan, range: &Range<Key>) -> Self {
        let writes = txn.buffer.scan(range, Direction::Forward);
        Self { committed, writes: writes.peekable(), direction: Direction::Forward }
    }

    pub(super) fn backward(txn: &'a Transaction, range: Range<Key>) -> Self {
        let writes = txn.buffer.scan(&range, Direction::Backward);
        Self {
            committed: txn.snapshot.scan_reverse(range),
            writes: writes.peekable(),
            direction: Direction::Backward,
        }
    }

    /// The next pair.
    pub async fn next(&mut self) -> Result<Option<(Key, Bytes)>, TxnError> {
        loop {
            let (written, write) = match self.writes.peek() {
                Some(Ok(pair)) => pair,
                Some(Err(error)) => return Err(error.clone()),
                None => return self.committed.next().await,
            };
            let committed = self.committed.peek().await?;
            let order = committed.map(|(key, _)| self.direction.order(key.as_bytes(), written));
            match order {
                Some(std::cmp::Ordering::Less) => return self.committed.next().await,
                // Overwritten or deleted by us.
                Some(std::cmp::Ordering::Equal) => drop(self.committed.next().await?),
                Some(std::cmp::Ordering::Greater) | None => {}
            }
            let pair = write.value.clone().map(|value| (Key::new(&written[..]), value));
            self.writes.next();
            if pair.is_some() {
                return Ok(pair);
            }
        }
    }

    /// All that is left; at most `limit` pairs.
    pub async fn collect(mut self, limit: usize) -> Result<Vec<(Key, Bytes)>, TxnError> {
        let mut all = Vec::new();
        while all.len() < limit {
            let Some(pair) = self.next().await? else { break };
            all.push(pair);
        }
        Ok(all)
    }
}
