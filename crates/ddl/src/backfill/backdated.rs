//! Entries of an index that is not unique need no check at all. They are *backdated* to before the snapshot of their
//! rows, below whatever writers have done since, and only the job's progress is a transaction.
//!
//! A batch is read in pieces. While the next one is read, tasks make, sort and write the entries of those before it.
//! For a store that ingests sorted runs they only make and sort them, and all of a batch are merged at its end: files
//! that overlap would have to be compacted.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use tidewater_catalog::Job;
use tidewater_codec::{IndexId, Key, Pairs};
use tidewater_resource::internal::memory::{Class, Consumer, Pressure, budget};
use tidewater_table::TableLayout;
use tidewater_table::internal::check_new_keys;
use tidewater_txn::{ReservedMoment, Transaction, TxnClient, TxnKind};
use tidewater_types::SqlMode;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant};

use super::{
    BATCH_ROWS, Rows, TRIES_MAX, begin_batch, check_indexed, is_part, key_mode, next_rows, place_of,
};
use crate::error::{DdlError, outdated};
use crate::meta::Meta;
use crate::worker::{Ddl, may_retry};

/// Rows up to which pieces grow. The larger they are, the closer together are their sorted entries.
const PIECE_ROWS_MAX: usize = 64 * 1024;
const PIECE_BYTES_MAX: u64 = 8 << 20;
/// A full-text or multi-valued index has an entry for every few bytes of a row, so its pieces are smaller.
const ENTRY_BYTES_PER_ROW_BYTE: usize = 8;
/// A batch ends when its pieces have their full size and it has taken so long. Their entries must not get too old, and
/// only between batches is a job paused and its progress noted.
const BATCH_TIME_MAX: Duration = Duration::from_secs(15);
/// It also ends with so many pieces whose entries are written at once, or so many bytes of collected entries.
const PIECES_MAX: usize = 8;
const RUNS_BYTES_MAX: u64 = 320 << 20;
/// Pieces that are written at a time.
const WRITES_MAX: usize = 2;

/// Gives whether the index is filled. If a store declines, the job's position tells what is left.
pub(super) async fn fill(ddl: &Ddl, job: &mut Job, rows: Rows, index: IndexId) -> Result<bool, DdlError> {
    let Rows { layout, mut ranges } = rows;
    ranges.sort_unstable_by(|one, other| one.start.cmp(&other.start));
    let mut piece_bytes = budget().share(128, 1 << 20, PIECE_BYTES_MAX) as usize;
    if layout.info.index_by_id(index).is_some_and(|index| index.fulltext.is_some() || index.multi_valued) {
        piece_bytes /= ENTRY_BYTES_PER_ROW_BYTE;
    }
    let writer =
        Arc::new(Writer { client: Arc::clone(&ddl.client), layout, index, sql_mode: key_mode(&job.kind) });
    let (cancelled, mut tries) = (ddl.work_cancellation(job), 0);
    let mut reader = Reader { ranges, piece_rows: BATCH_ROWS, piece_bytes, is_at_end: false };
    loop {
        let earlier = ddl.client.reserve_moment().await?;
        let Some(mut txn) = begin_batch(ddl, job, &cancelled, TxnKind::Optimistic).await? else { continue };
        let mut moved = job.clone();
        let mut writes = Writes {
            writer: Arc::clone(&writer),
            earlier,
            tasks: JoinSet::new(),
            runs: Vec::new(),
            run_bytes: budget().track("index backfill", Class::Work, RunBytes(0.into())),
        };
        let is_read = reader.batch(&txn, &mut moved, &cancelled, &mut writes).await;
        let is_written = writes.finish(is_read).await;
        if !matches!(is_written, Ok(true)) {
            txn.rollback().await?;
            return is_written;
        }
        moved.snapshot_ver = txn.start_ts().into_inner();
        if moved.row_count == job.row_count {
            txn.rollback().await?;
        } else {
            Meta::new(&mut txn).put_job(&moved)?;
            match txn.commit().await {
                Ok(_) => tries = 0,
                Err(error) if may_retry(&error) && tries < TRIES_MAX => {
                    tries += 1;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
        }
        crate::job_metrics::count_backfilled(moved.row_count - job.row_count);
        *job = moved;
        // What clients add behind the end is their own work: the job would never catch up with them.
        if reader.is_at_end {
            job.backfill_done = true;
            return Ok(true);
        }
    }
}

/// The entries of one batch on their way.
struct Writes {
    writer: Arc<Writer>,
    earlier: ReservedMoment,
    /// Each gives the entries that it has not written; `None` if a store declined them.
    tasks: JoinSet<Result<Option<Pairs>, DdlError>>,
    runs: Vec<Pairs>,
    run_bytes: Arc<RunBytes>,
}

struct RunBytes(AtomicU64);

impl Consumer for RunBytes {
    fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Writes {
    /// Gives `false` if earlier entries were declined.
    async fn start(&mut self, rows: Vec<(Key, Bytes)>) -> Result<bool, DdlError> {
        if self.tasks.len() == WRITES_MAX && !self.join_one().await? {
            return Ok(false);
        }
        let (writer, earlier) = (Arc::clone(&self.writer), self.earlier);
        self.tasks.spawn(tidewater_meter::inherit(async move {
            let entries = writer.entries(rows).await?.sorted();
            if writer.client.ingests_runs() {
                return Ok(Some(entries));
            }
            Ok(writer.client.backdate_runs(&[entries], earlier).await?.then(Pairs::default))
        }));
        Ok(true)
    }

    async fn join_one(&mut self) -> Result<bool, DdlError> {
        let Some(joined) = self.tasks.join_next().await else { return Ok(true) };
        let entries = joined.map_err(|_| DdlError::Stopped)??;
        self.run_bytes.0.fetch_add(entries.as_ref().map_or(0, Pairs::size) as u64, Ordering::Relaxed);
        Ok(entries.map(|entries| self.runs.push(entries)).is_some())
    }

    fn is_full(&self) -> bool {
        match self.writer.client.ingests_runs() {
            true => {
                let divisor = if budget().pressure() >= Pressure::Spill { 64 } else { 12 };
                self.run_bytes.bytes() >= budget().share(divisor, PIECE_BYTES_MAX, RUNS_BYTES_MAX)
            }
            false => self.runs.len() + self.tasks.len() >= PIECES_MAX,
        }
    }

    /// Writes what is left, if all went well so far. No write outlives this: a job that fails removes its entries.
    async fn finish(mut self, mut so_far: Result<bool, DdlError>) -> Result<bool, DdlError> {
        while !self.tasks.is_empty() {
            let joined = self.join_one().await;
            so_far = so_far.and_then(|before| Ok(before & joined?));
        }
        Ok(so_far? && self.writer.client.backdate_runs(&self.runs, self.earlier).await?)
    }
}

struct Reader {
    ranges: Vec<Range<Key>>,
    piece_rows: usize,
    piece_bytes: usize,
    is_at_end: bool,
}

impl Reader {
    /// Reads one batch, moves the job behind it, and starts its writes. Gives `false` if one of them was declined.
    async fn batch(
        &mut self,
        txn: &Transaction,
        job: &mut Job,
        cancelled: &AtomicBool,
        writes: &mut Writes,
    ) -> Result<bool, DdlError> {
        let began = Instant::now();
        while began.elapsed() < BATCH_TIME_MAX {
            let start = Key::new(job.backfill_position.clone().unwrap_or_default());
            let (rows, is_at_end) =
                next_rows(txn, &self.ranges, &start, (self.piece_rows, self.piece_bytes)).await?;
            self.is_at_end = is_at_end;
            let Some((last, _)) = rows.last() else { break };
            job.backfill_position = Some(last.next().into_bytes());
            job.row_count += rows.len() as u64;
            let row_bytes = rows.iter().map(|(_, value)| value.len()).sum::<usize>() / rows.len();
            let full = (self.piece_bytes / row_bytes.max(1)).clamp(BATCH_ROWS, PIECE_ROWS_MAX);
            let is_small = 2 * self.piece_rows <= full;
            self.piece_rows = (2 * self.piece_rows).min(full);
            if !writes.start(rows).await? {
                return Ok(false);
            }
            if cancelled.load(Ordering::Relaxed) {
                return Err(DdlError::Cancelled);
            }
            if self.is_at_end || is_small || writes.is_full() {
                break;
            }
        }
        Ok(true)
    }
}

struct Writer {
    client: Arc<TxnClient>,
    layout: TableLayout,
    index: IndexId,
    /// The result of [`key_mode`].
    sql_mode: SqlMode,
}

impl Writer {
    async fn entries(&self, rows: Vec<(Key, Bytes)>) -> Result<Pairs, DdlError> {
        let info = &self.layout.info;
        let index = info.index_by_id(self.index).ok_or_else(outdated)?;
        let mut is_wanted = vec![info.columns.iter().any(|column| column.is_generated()); info.columns.len()];
        for part in info.primary_index().into_iter().chain([index]).flat_map(|index| &index.columns) {
            is_wanted[part.offset] = true;
        }
        let mut entries = Pairs::default();
        for rows in rows.chunks(BATCH_ROWS) {
            for (key, value) in rows {
                let place = place_of(key)?;
                let row = self.layout.decode_columns(&place.handle, value, |offset| is_wanted[offset])?;
                check_indexed(&self.layout, &row, |column| is_part(index, column))?;
                check_new_keys(&self.layout, &row, self.sql_mode, |column| is_part(index, column))
                    .map_err(DdlError::Rejected)?;
                let own = self.layout.entries_at(index, &row, &place)?;
                own.iter().for_each(|entry| entries.push(entry.key.as_bytes(), &entry.value));
            }
            tokio::task::yield_now().await;
        }
        Ok(entries)
    }
}
