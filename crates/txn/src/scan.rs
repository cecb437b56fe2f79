use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{Key, PhysicalTableId, physical_key};
use tidewater_proto::kvrpcpb;

use crate::TxnError;
use crate::backoff::Backoff;
use crate::bounded_reads::page_bytes;
use crate::branch::{self, Merge};
use crate::cluster::Sent;
use crate::keyspace::LAST_KEY;
use crate::resolver::earlier_end;
use crate::snapshot::Snapshot;

/// The first page is small, for most scans want few rows.
const PAGE_ROWS_FIRST: u32 = 64;
/// Pages double up to this, unless their values reach [`page_bytes`] first.
const PAGE_ROWS_MAX: u32 = 4_096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

impl Direction {
    /// `Less` if a scan meets the first key before the second.
    pub(crate) fn order(self, first: &[u8], second: &[u8]) -> std::cmp::Ordering {
        match self {
            Self::Forward => first.cmp(second),
            Self::Backward => second.cmp(first),
        }
    }
}

/// An equivalent of the end of a range that TiKV understands.
fn tikv_upper_bound(start: &[u8], end: &Bytes, direction: Direction) -> Bytes {
    match (start.first(), &end[..]) {
        // With API version 2, both bounds must begin with the same byte.
        (Some(first @ (b'm' | b't')), [next]) if *next == first + 1 => {
            [&[*first][..], &LAST_KEY].concat().into()
        }
        // It would take the empty key for the least one.
        (_, []) if direction == Direction::Backward => Bytes::from_static(&LAST_KEY),
        _ => end.clone(),
    }
}

/// A scan under way: pairs in key order, fetched page by page and region by region.
pub struct Scan {
    pub(crate) snapshot: Snapshot,
    pub(crate) direction: Direction,
    /// What is not fetched yet; an empty end is unbounded.
    start: Bytes,
    end: Bytes,
    exhausted: bool,
    pub(crate) key_only: bool,
    uncached: bool,
    page_rows: u32,
    page: VecDeque<(Key, Bytes)>,
    branches: Branches,
}

/// Where a scan stands with respect to branch tables.
enum Branches {
    /// It cannot meet any, or reads their stored keys.
    Ignored,
    /// It reads stored keys until it meets one of a branch table. Each has at least its record.
    Outside,
    /// The next keys belong to this table.
    At(PhysicalTableId),
    /// `start` and `end` do not move until the table is finished.
    Inside(PhysicalTableId, Box<Merge>),
}

impl Scan {
    pub(crate) fn new(snapshot: Snapshot, range: Range<Key>, direction: Direction) -> Self {
        let (start, end) = (Bytes::from(range.start.into_bytes()), Bytes::from(range.end.into_bytes()));
        let exhausted = !end.is_empty() && start >= end;
        let page_rows = PAGE_ROWS_FIRST;
        let branches = match direction {
            _ if !(branch::overlaps(&start, &end) && snapshot.merges) => Branches::Ignored,
            Direction::Forward => branch::table_of(&start).map_or(Branches::Outside, Branches::At),
            Direction::Backward => branch::table_of(&end)
                .filter(|table| *physical_key::table_prefix(*table).as_bytes() < end[..])
                .map_or(Branches::Outside, Branches::At),
        };
        Self {
            snapshot,
            direction,
            start,
            end,
            exhausted,
            key_only: false,
            uncached: false,
            page_rows,
            page: VecDeque::new(),
            branches,
        }
    }

    /// A forward scan whose pairs have all been read.
    pub(crate) fn of_pairs(snapshot: Snapshot, pairs: Vec<(Key, Bytes)>) -> Self {
        let scan = Self::new(snapshot, Key::default()..Key::default(), Direction::Forward);
        Self { exhausted: true, page: pairs.into(), ..scan }
    }

    /// Another scan with values, in the same direction and with the same pages.
    pub(crate) fn like(&self, snapshot: Snapshot, range: Range<Key>) -> Self {
        Self {
            uncached: self.uncached,
            page_rows: self.page_rows,
            ..Self::new(snapshot, range, self.direction)
        }
    }

    /// Leaves the values on the stores: they come out empty.
    #[must_use]
    pub fn key_only(mut self) -> Self {
        self.key_only = true;
        self
    }

    /// Asks the stores not to cache what is read.
    #[must_use]
    pub fn uncached(mut self) -> Self {
        self.uncached = true;
        self
    }

    /// The first page is sized for this many pairs.
    #[must_use]
    pub fn expecting(mut self, rows: u32) -> Self {
        self.page_rows = rows.clamp(1, PAGE_ROWS_MAX);
        self
    }

    /// The next pair.
    pub async fn next(&mut self) -> Result<Option<(Key, Bytes)>, TxnError> {
        if self.page.is_empty() {
            self.fill().await?;
        }
        Ok(self.page.pop_front())
    }

    /// The next pair without taking it.
    pub(crate) async fn peek(&mut self) -> Result<Option<&(Key, Bytes)>, TxnError> {
        if self.page.is_empty() {
            self.fill().await?;
        }
        Ok(self.page.front())
    }

    /// Takes the next pair if it needs no request.
    pub(crate) fn take_peeked(&mut self) -> Option<(Key, Bytes)> {
        self.page.pop_front()
    }

    /// Whether [`Self::peek`] needs no request.
    pub(crate) fn is_at_hand(&self) -> bool {
        !self.page.is_empty() || self.exhausted
    }

    /// The pairs that are at hand, at least one; `None` at the end.
    pub async fn next_page(&mut self) -> Result<Option<Vec<(Key, Bytes)>>, TxnError> {
        if self.page.is_empty() {
            self.fill().await?;
        }
        Ok((!self.page.is_empty()).then(|| self.page.drain(..).collect()))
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

    async fn fill(&mut self) -> Result<(), TxnError> {
        let mut backoff = self.snapshot.backoff();
        while self.page.is_empty() && !self.exhausted {
            match self.branches {
                Branches::Ignored => self.fetch(&mut backoff).await?,
                _ => self.fetch_near_branches(&mut backoff).await?,
            }
        }
        Ok(())
    }

    fn fetch_near_branches<'a>(
        &'a mut self,
        backoff: &'a mut Backoff,
    ) -> BoxFuture<'a, Result<(), TxnError>> {
        Box::pin(async move {
            match &mut self.branches {
                Branches::Ignored | Branches::Outside => {
                    let (start, end) = (self.start.clone(), self.end.clone());
                    let fetched = self.fetch(backoff).await;
                    self.stop_at_branch(start, end);
                    fetched?;
                }
                Branches::At(table) => {
                    let table = *table;
                    let (start, end) = self.within(table);
                    let merge = Merge::open(self, table, Key::new(&start[..])..Key::new(&end[..])).await?;
                    self.branches = Branches::Inside(table, Box::new(merge));
                }
                Branches::Inside(table, merge) => {
                    let table = *table;
                    if !merge.fill(&mut self.page).await? {
                        self.branches = Branches::Outside;
                        self.advance(Some(self.within(table)));
                    }
                }
            }
            Ok(())
        })
    }

    /// Goes back to the beginning of the first branch table that a fetch from these bounds has entered.
    fn stop_at_branch(&mut self, start: Bytes, end: Bytes) {
        let mut tables = self.page.iter().map(|(key, _)| branch::table_of(key.as_bytes())).enumerate();
        let met = tables.find_map(|(position, table)| Some((position, table?)));
        // Going backward, the record comes last, so a table without changes can be entered unnoticed.
        let entered = branch::table_of(&self.end).filter(|table| {
            let table_end = physical_key::table_range(*table).end;
            self.direction == Direction::Backward && (end.is_empty() || *table_end.as_bytes() <= end[..])
        });
        let Some((position, table)) = met.or(entered.map(|table| (self.page.len(), table))) else { return };
        self.page.truncate(position);
        (self.start, self.end, self.exhausted, self.branches) = (start, end, false, Branches::At(table));
    }

    /// The part of a table that is not fetched yet.
    fn within(&self, table: PhysicalTableId) -> (Bytes, Bytes) {
        let keys = physical_key::table_range(table);
        let start = keys.start.as_bytes().max(&self.start[..]);
        (Bytes::copy_from_slice(start), Bytes::copy_from_slice(earlier_end(keys.end.as_bytes(), &self.end)))
    }

    /// Asks one region for one page.
    fn fetch<'a>(&'a mut self, backoff: &'a mut Backoff) -> BoxFuture<'a, Result<(), TxnError>> {
        Box::pin(async move {
            let cluster = self.snapshot.cluster();
            let region = match self.direction {
                Direction::Forward => cluster.locate(&self.start, backoff).await?,
                Direction::Backward => cluster.locate_before(&self.end, backoff).await?,
            };
            let start = region.start().max(&self.start).clone();
            let end = Bytes::copy_from_slice(earlier_end(region.end(), &self.end));
            let upper =
                if cluster.is_tikv() { tikv_upper_bound(&start, &end, self.direction) } else { end.clone() };
            let bytes_max = page_bytes(&self.snapshot);
            let make = || {
                let (from, to) = match self.direction {
                    Direction::Forward => (&start, &upper),
                    Direction::Backward => (&upper, &start),
                };
                kvrpcpb::ScanRequest {
                    context: Some(kvrpcpb::Context {
                        not_fill_cache: self.uncached,
                        ..self.snapshot.page_context(bytes_max)
                    }),
                    start_key: from.clone(),
                    end_key: to.clone(),
                    limit: self.page_rows,
                    version: self.snapshot.ts().into_inner(),
                    key_only: self.key_only,
                    reverse: self.direction == Direction::Backward,
                    sample_step: 0,
                }
            };
            let Sent::Answer(response) = cluster.send(&region, backoff, make).await? else { return Ok(()) };
            if let Some(error) = response.error {
                let lock = self.snapshot.locked(error)?;
                return self.snapshot.clear(vec![lock], backoff).await;
            }
            self.snapshot.check_kept().await?;
            let bytes: usize = response.pairs.iter().map(|pair| pair.value.len()).sum();
            let full = response.pairs.len() >= self.page_rows as usize || bytes >= bytes_max;
            if bytes >= bytes_max {
                self.page_rows = (response.pairs.len() * bytes_max).div_ceil(bytes) as u32;
            }
            let mut locks = Vec::new();
            for pair in response.pairs {
                match pair.error {
                    // Pairs after a lock would overtake it: they are fetched again.
                    None if locks.is_empty() => {
                        self.page.push_back((Key::new(Vec::from(pair.key)), pair.value))
                    }
                    None => {}
                    Some(error) => locks.push(self.snapshot.locked(error)?),
                }
            }
            let met_locks = !locks.is_empty();
            if met_locks {
                self.snapshot.clear(locks, backoff).await?;
            }
            self.advance(if full || met_locks { None } else { Some((start, end)) });
            Ok(())
        })
    }

    /// Moves past what was fetched: past the last pair, or past the whole of a finished stretch.
    fn advance(&mut self, finished: Option<(Bytes, Bytes)>) {
        self.page_rows = (self.page_rows * 2).min(PAGE_ROWS_MAX);
        match (finished, self.direction) {
            (Some((_, end)), Direction::Forward) => {
                self.exhausted = end == self.end;
                self.start = end;
            }
            (Some((start, _)), Direction::Backward) => {
                self.exhausted = start == self.start;
                self.end = start;
            }
            (None, direction) => {
                let Some((last, _)) = self.page.back() else { return };
                match direction {
                    Direction::Forward => self.start = Bytes::from(last.next().into_bytes()),
                    Direction::Backward => self.end = Bytes::copy_from_slice(last.as_bytes()),
                }
                // The last pair may have been the last of the range.
                self.exhausted = !self.end.is_empty() && self.start >= self.end;
            }
        }
    }
}
