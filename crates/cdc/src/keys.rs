//! The key-level feed: all commits of an interval, unordered and without a schema.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use tidewater_codec::feed::{Change, RegionVersion, Request, read_unchanged};
use tidewater_codec::{DecodeError, Key, StartTs, TimeStamp};
use tidewater_proto::pdpb;
use tidewater_resource::internal::memory::budget;
use tidewater_txn::internal::Feature;
use tidewater_txn::{CacheUse, CoprocessorRequest, RegionTask, ScanOrder, Snapshot, TxnClient, TxnError};

use crate::{FeedError, branch};

const PARALLEL_REQUESTS_MAX: usize = 8;
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// Reads the committed writes of some key ranges.
pub struct KeyFeed {
    client: TxnClient,
    consumer: String,
    ranges: Vec<Range<Key>>,
    checkpoint: TimeStamp,
    pub(crate) row_images: bool,
}

/// A read in progress. Once all its pages have been returned, its upper timestamp is resolved.
pub struct Interval<'f> {
    feed: &'f KeyFeed,
    after: Snapshot,
    until: Snapshot,
    tasks: VecDeque<RegionTask>,
    surveyed_stores: BTreeSet<u64>,
    pages: Vec<Page>,
}

/// About 4 MiB of changes at most, plus those of its last key.
pub struct Page(pub(crate) Bytes);

impl KeyFeed {
    /// Creates a feed over sorted, disjoint ranges. `consumer` names it to the stores and to PD, and must be unique.
    pub fn new(client: TxnClient, consumer: &str, ranges: Vec<Range<Key>>) -> Self {
        Self { client, consumer: consumer.to_owned(), ranges, checkpoint: TimeStamp::ZERO, row_images: false }
    }

    /// Creates a feed of row images that subscribes to nothing. It reads what the stores keep in memory for other
    /// consumers, and fails where that would take a scan.
    pub(crate) fn recent(client: TxnClient, ranges: Vec<Range<Key>>) -> Self {
        Self { row_images: true, ..Self::new(client, "", ranges) }
    }

    /// Sets whether changes include the values that they replaced, and omit index entries.
    #[doc(hidden)]
    pub fn set_row_images(&mut self, row_images: bool) {
        self.row_images = row_images;
    }

    /// Lets the stores drop the changes up to `checkpoint` from memory. Reading them again then takes a scan.
    pub fn acknowledge(&mut self, checkpoint: TimeStamp) {
        self.checkpoint = checkpoint;
    }

    /// Keeps garbage collection below the acknowledged checkpoint for `period`. Zero releases the hold.
    pub async fn hold_gc(&self, period: Duration) -> Result<(), FeedError> {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            service_id: self.consumer.clone().into(),
            ttl: i64::try_from(period.as_secs()).unwrap_or(i64::MAX),
            safe_point: self.checkpoint.into_inner(),
            ..Default::default()
        };
        self.client.pd().update_service_gc_safe_point(request).await.map_err(TxnError::Pd)?;
        Ok(())
    }

    /// Makes the stores keep new commits in memory. Intervals that start earlier take a scan of the ranges.
    pub async fn subscribe(&self) -> Result<(), FeedError> {
        let now = self.client.current_timestamp().await?;
        let mut nothing = self.read(now, now).await?;
        while nothing.next_page().await?.is_some() {}
        Ok(())
    }

    /// Starts to read the commits in `(after, until]`. PD must have issued `until`.
    pub async fn read(&self, after: TimeStamp, until: TimeStamp) -> Result<Interval<'_>, FeedError> {
        Feature::ChangeFeed.require(&self.client).map_err(|error| FeedError::Invalid(error.0.refusal()))?;
        if self.client.config().keyspace.is_some() {
            return Err(FeedError::Invalid("the change feed does not support keyspaces"));
        }
        let [after, until] = [after, until].map(|ts| self.client.snapshot(StartTs(ts)));
        let tasks = self.client.split_ranges(&self.ranges).await?.into();
        Ok(Interval { feed: self, after, until, tasks, surveyed_stores: BTreeSet::new(), pages: Vec::new() })
    }
}

impl Interval<'_> {
    /// Returns the next page. Waits for transactions that may commit in the interval, and resolves abandoned ones.
    /// A call that fails or is cancelled can be repeated.
    pub async fn next_page(&mut self) -> Result<Option<Page>, FeedError> {
        while self.pages.is_empty() && !self.tasks.is_empty() {
            self.fetch().await?;
        }
        let Some(page) = self.pages.last_mut().filter(|page| branch::has_any(&page.0)) else {
            return Ok(self.pages.pop());
        };
        let (first, rest) =
            Box::pin(branch::convert(&self.until, page.0.clone(), self.feed.row_images)).await?;
        page.0 = rest;
        self.pages.pop_if(|page| page.0.is_empty());
        Ok(Some(Page(first)))
    }

    async fn fetch(&mut self) -> Result<(), FeedError> {
        let (mut calls, has_many) = (Vec::new(), self.tasks.len() > PARALLEL_REQUESTS_MAX / 2);
        let bytes = budget().share(64, PAGE_BYTES_MAX, PARALLEL_REQUESTS_MAX as u64 * PAGE_BYTES_MAX);
        for task in self.tasks.iter().take((bytes / PAGE_BYTES_MAX) as usize) {
            let survey = has_many && self.surveyed_stores.insert(task.region.leader_store());
            calls.push((task.clone(), self.request(survey)));
            if survey {
                break;
            }
        }
        let mut pending = Vec::new();
        for (task, request) in &calls {
            pending.push(self.feed.client.send_coprocessor(&self.until, task.clone(), request));
        }
        let responses = try_join_all(pending).await?;
        self.after.check_kept().await?;
        let mut unchanged = BTreeSet::<RegionVersion>::new();
        for page in responses {
            let mut changes = &page.response.data[..];
            unchanged.extend(read_unchanged(&mut changes)?);
            self.pages.extend((!changes.is_empty()).then(|| Page(page.response.data.slice_ref(changes))));
            self.tasks.pop_front();
            self.tasks.extend(page.rest);
        }
        self.tasks.retain(|task| !unchanged.contains(&(task.region.id(), task.region.epoch().0)));
        Ok(())
    }

    fn request(&self, survey: bool) -> CoprocessorRequest {
        let mut request = Request::default();
        request.consumer = self.feed.consumer.as_bytes();
        (request.after, request.checkpoint) = (self.after.ts().0, self.feed.checkpoint);
        (request.row_images, request.survey) = (self.feed.row_images, survey);
        CoprocessorRequest {
            kind: Request::TYPE,
            data: request.encode().into(),
            paging_rows: 0,
            order: ScanOrder::Ascending,
            pieces_max: 0,
            cache: CacheUse::Never,
            schema_version: 0,
        }
    }
}

impl Page {
    /// Decodes the changes.
    pub fn changes(&self) -> Result<Vec<Change<'_>>, DecodeError> {
        let mut rest = &self.0[..];
        std::iter::from_fn(|| (!rest.is_empty()).then(|| Change::read(&mut rest))).collect()
    }
}
