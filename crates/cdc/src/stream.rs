//! Assembles sorted key changes into transactions of rows. Each row is decoded with the schema at its commit timestamp,
//! so it reads as a query at that timestamp would see it.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_codec::physical_key::{self, TABLE_PREFIX};
use tidewater_codec::{CommitTs, Key, StartTs, TimeStamp, feed::Change, meta_key, row::RowView};
use tidewater_expr::ScalarFunction;
use tidewater_resource::internal::memory::{Class, Consumer, budget};
use tidewater_txn::{Scan, Snapshot, TxnClient};

use crate::ddl::{RowCopy, Step};
use crate::functions::Functions;
use crate::schema::Schema;
use crate::sorter::{Phase, Record, SortSpace, Sorter};
use crate::unique::UniqueUpdates;
use crate::{Event, FeedError, KeyFeed, RowChange, Table};

/// The pause of [`ChangeStream::next`] between two intervals.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// Rows that a schema change adds or removes are returned in transactions of about this size.
const COPY_TRANSACTION_BYTES: usize = 16 << 20;

/// The transactions and schema changes of all user databases, in commit order.
pub struct ChangeStream {
    client: TxnClient,
    feed: KeyFeed,
    schema: Schema,
    /// At the last resolved timestamp. Like any open snapshot, it holds back garbage collection.
    position: Snapshot,
    /// The end of the interval that is being returned.
    until: Option<TimeStamp>,
    records: Sorter,
    unique: UniqueUpdates,
    /// The pending schema changes that must be processed before the rows with the same commit timestamp.
    early_changes: BTreeSet<CommitTs>,
    /// The transaction whose records are being read, and the phase that they have reached.
    current: Option<(CommitTs, StartTs, Phase)>,
    has_begun: bool,
    steps: VecDeque<Step>,
    copying: Option<(RowCopy, Scan, usize)>,
    ready: VecDeque<Event>,
    /// Set while state changes, so that an error or a cancellation cannot skip a change unnoticed.
    is_broken: bool,
    usage: Arc<Usage>,
}

/// The memory of `records` and `unique`.
#[derive(Default)]
struct Usage(AtomicU64);

impl Usage {
    fn set(&self, records: &Sorter, unique: &UniqueUpdates) {
        self.0.store((records.memory_bytes() + unique.memory_bytes()) as u64, Ordering::Relaxed);
    }
}

impl Consumer for Usage {
    fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Makes a stream fail when its temporary files would exceed this size.
pub fn limit_spill(stream: &ChangeStream, bytes_max: u64) {
    stream.records.space.bytes_max.store(bytes_max, Ordering::Relaxed);
}

/// Names the functions of extensions. Without this, a copied view that calls one is taken to be invalid.
pub fn set_extension_functions(stream: &mut ChangeStream, functions: Vec<Arc<ScalarFunction>>) {
    stream.schema.functions = Functions(functions);
}

impl ChangeStream {
    /// Opens a stream of what commits after `after`, by default from now on. `consumer` is as in [`KeyFeed::new`].
    /// Large transactions and backlogs are sorted in temporary files in `spill_directory`.
    pub fn open(
        client: TxnClient,
        consumer: &str,
        after: Option<TimeStamp>,
        spill_directory: Arc<Path>,
    ) -> BoxFuture<'_, Result<Self, FeedError>> {
        Box::pin(async move {
            let version = meta_key::schema_version();
            let ranges =
                vec![version.clone()..version.next(), Key::new([TABLE_PREFIX])..Key::new([TABLE_PREFIX + 1])];
            let mut feed = KeyFeed::new(client.clone(), consumer, ranges);
            feed.row_images = true;
            feed.subscribe().await?;
            let now = client.current_timestamp().await?;
            let after = after.unwrap_or(now);
            if after > now {
                return Err(FeedError::Invalid("the change stream cannot start at a future timestamp"));
            }
            feed.acknowledge(after);
            let (usage, space) = (Arc::new(Usage::default()), SortSpace::unlimited(spill_directory));
            budget().register("change stream sorters", Class::Reserved, Arc::<Usage>::downgrade(&usage));
            Ok(Self {
                position: client.snapshot(StartTs(after)),
                schema: Schema::load(&client, after).await?,
                client,
                feed,
                until: None,
                records: Sorter::new(Arc::clone(&space)),
                unique: UniqueUpdates::new(Sorter::new(space)),
                early_changes: BTreeSet::new(),
                current: None,
                has_begun: false,
                steps: VecDeque::new(),
                copying: None,
                ready: VecDeque::new(),
                is_broken: false,
                usage,
            })
        })
    }

    /// The last resolved timestamp, or the one at which the stream started.
    pub fn position(&self) -> TimeStamp {
        self.position.ts().0
    }

    /// The underlying feed, for consumers that manage their checkpoint and use [`Self::next_now`].
    pub fn feed(&mut self) -> &mut KeyFeed {
        &mut self.feed
    }

    /// Waits for the next event. An idle database yields [`Event::Resolved`] about 25 times per second.
    ///
    /// After an error or a cancellation, the stream may refuse further calls. Open a new one at [`Self::position`].
    pub async fn next(&mut self) -> Result<Event, FeedError> {
        if self.until.is_none() {
            self.feed.acknowledge(self.position.ts().0);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.next_now().await
    }

    /// Like [`Self::next`], but neither pauses nor acknowledges.
    pub async fn next_now(&mut self) -> Result<Event, FeedError> {
        tokio::task::consume_budget().await;
        if self.until.is_none() {
            self.fetch().await?;
        }
        if std::mem::replace(&mut self.is_broken, true) {
            return Err(FeedError::Invalid(
                "the change stream was interrupted; open a new one at its position",
            ));
        }
        loop {
            if let Some(event) = self.ready.pop_front() {
                self.is_broken = false;
                self.usage.set(&self.records, &self.unique);
                return Ok(event);
            }
            if !self.advance_rows()? {
                self.advance_other().await?;
            }
        }
    }

    /// Processes one row record. Returns false if something else comes next.
    fn advance_rows(&mut self) -> Result<bool, FeedError> {
        if self.copying.is_some() || !self.steps.is_empty() {
            return Ok(false);
        }
        let next = self
            .records
            .peek()
            .filter(|record| !record.is_schema && !self.early_changes.contains(&record.commit_ts));
        let next = next.map(|record| (record.commit_ts, record.start_ts, record.phase));
        if let Some((commit_ts, start_ts, phase)) = self.current.filter(|current| Some(*current) != next) {
            if phase == Phase::Update {
                self.unique.release()?;
                if let Some(record) = self.unique.ordered.pop()? {
                    return self.add_record(&record, Origin::Released).map(|()| true);
                }
            }
            if next.is_none_or(|next| (next.0, next.1) != (commit_ts, start_ts)) {
                self.commit();
                self.current = None;
                return Ok(true);
            }
        }
        self.current = next;
        if next.is_some()
            && let Some(record) = self.records.pop()?
        {
            self.add_record(&record, Origin::Feed)?;
        }
        Ok(next.is_some())
    }

    fn advance_other(&mut self) -> BoxFuture<'_, Result<(), FeedError>> {
        Box::pin(async move {
            if let Some((copy, scan, bytes)) = self.copying.take() {
                self.copy_page(copy, scan, bytes).await?;
            } else if let Some(step) = self.steps.pop_front() {
                match step {
                    Step::Statement(change) => self.ready.push_back(Event::Schema(change)),
                    Step::Copy(copy) => {
                        let snapshot = self.client.snapshot(StartTs(copy.commit_ts.0));
                        let scan = snapshot.scan(physical_key::row_range(copy.physical));
                        self.copying = Some((copy, scan, 0));
                    }
                }
            } else if let Some(commit_ts) =
                self.records.peek().and_then(|next| self.early_changes.take(&next.commit_ts))
            {
                self.steps = self.schema.advance(&self.client, commit_ts).await?.into();
            } else if let Some(version) = self.records.pop()? {
                self.steps = self.schema.advance(&self.client, version.commit_ts).await?.into();
            } else if let Some(until) = self.until.take() {
                self.position = self.client.snapshot(StartTs(until));
                self.ready.push_back(Event::Resolved(until));
            }
            Ok(())
        })
    }

    /// Reads the commits since the position. It can be repeated after an error or a cancellation.
    fn fetch(&mut self) -> BoxFuture<'_, Result<(), FeedError>> {
        Box::pin(async move {
            self.records.clear();
            let until = self.client.current_timestamp().await?;
            let mut interval = self.feed.read(self.position.ts().0, until).await?;
            while let Some(page) = interval.next_page().await? {
                self.records.push(page.0)?;
                self.usage.set(&self.records, &self.unique);
            }
            for commit_ts in std::mem::take(&mut self.records.schema_changes) {
                if Schema::precedes_rows(&self.client, commit_ts).await? {
                    self.early_changes.insert(commit_ts);
                }
            }
            self.until = Some(until);
            Ok(())
        })
    }

    async fn copy_page(&mut self, copy: RowCopy, mut scan: Scan, mut bytes: usize) -> Result<(), FeedError> {
        let Some(page) = scan.next_page().await? else {
            self.commit();
            return Ok(());
        };
        for (key, value) in page {
            let row = copy.table.decode(key.as_bytes(), Some(&value))?;
            let (before, after) = if copy.phase == Phase::Delete { (row, None) } else { (None, row) };
            self.add_row(copy.commit_ts, copy.table.change(before, after));
            bytes += value.len();
            if bytes >= COPY_TRANSACTION_BYTES {
                self.commit();
                bytes = 0;
            }
        }
        self.copying = Some((copy, scan, bytes));
        Ok(())
    }

    fn add_record(&mut self, record: &Record, origin: Origin) -> Result<(), FeedError> {
        let change = Change::read(&mut &record.bytes[..])?;
        // Other keys belong to system tables, or to copies that no query can see.
        let Some(table) =
            physical_key::table_of(change.key).and_then(|id| self.schema.table(id, record.commit_ts))
        else {
            return Ok(());
        };
        if is_invisible(table, &change)? {
            return Ok(());
        }
        let (before, after) =
            (table.decode(change.key, change.old_value)?, table.decode(change.key, change.value)?);
        if let (Origin::Feed, Some(before), Some(after)) = (origin, &before, &after)
            && self.unique.hold(table, &record.bytes, before, after)?
        {
            return Ok(());
        }
        let row = table.change(before, after);
        self.add_row(record.commit_ts, row);
        Ok(())
    }

    fn add_row(&mut self, commit_ts: CommitTs, row: RowChange) {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.ready.push_back(Event::Begin(commit_ts));
        }
        self.ready.push_back(Event::Row(row));
    }

    fn commit(&mut self) {
        if std::mem::take(&mut self.has_begun) {
            self.ready.push_back(Event::Commit);
        }
    }
}

enum Origin {
    Feed,
    /// From [`UniqueUpdates`].
    Released,
}

/// Whether a write leaves every public column as it was, as the backfill of a column does.
fn is_invisible(table: &Table, change: &Change<'_>) -> Result<bool, FeedError> {
    let (Some(old), Some(new)) = (change.old_value, change.value) else {
        return Ok(change.old_value == change.value);
    };
    let (old, new) = (RowView::parse(old)?, RowView::parse(new)?);
    let mut is_identical = true;
    for column in table.columns() {
        match (old.find(column.id), new.find(column.id)) {
            (old, new) if old == new => {}
            (Some(_), Some(_)) => return Ok(false),
            // A rewrite stores the default of a column that was added later.
            _ => is_identical = false,
        }
    }
    if is_identical {
        return Ok(true);
    }
    let rows = table.decode(change.key, change.old_value)?.zip(table.decode(change.key, change.value)?);
    Ok(rows.is_some_and(|(old, new)| table.columns().all(|column| old[column.offset] == new[column.offset])))
}
