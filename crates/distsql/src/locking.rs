//! Readers that report what they scan, so that their statement can lock it.
//!
//! A scan that is read to its end reports its key ranges. One that a limit may end early must not report more than it
//! needed, but readers fetch ahead and do not tell where they stopped. Such a scan is therefore read in *slices*: each
//! is an ordinary reader over the next few keys, no more than the rows that are still wanted. The scan that finds
//! the first keys also returns their values, so these slices need no further request.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_codec::large_value::may_be_omitted;
use tidewater_codec::{Key, RowPlace};
use tidewater_executor::{BoxedOperator, ExecError, Limit, Operator};
use tidewater_plan::PhysicalPlan;
use tidewater_txn::Scan;
use tidewater_types::{Datum, FieldType};

use crate::build::{lookup_ranges, range_reader};
use crate::by_key::reads_by_key;
use crate::context::ReadContext;
use crate::error::ReadError;
use crate::key_ranges::KeyRanges;
use crate::reader::{index_scan_ranges, planned_ranges, rows_wanted};
use crate::scan::Pairs;

/// Until this many keys are scanned, a slice has no key beyond the rows that are wanted.
const EXACT_KEYS_MAX: u64 = 64;
/// Later slices have at least this fraction of the keys so far, which bounds their number when few rows match.
const SLICE_GROWTH_DIVISOR: u64 = 8;
/// Keys are fetched ahead by this many, for the slices that follow rejected rows.
const KEYS_AHEAD: u32 = 7;

/// Receives what a reader scans.
pub trait ScanLocker: Send + Sync {
    /// The reader depends on all keys in these ranges.
    fn note_ranges(&self, ranges: &[Range<Key>]);
    /// The reader fetches these rows through an index, whether or not they match its filters.
    fn note_rows(&self, rows: &[RowPlace]);
}

/// The reader of a table or index scan; `None` for any other node. `keys` are those of an index join, and `wanted` the
/// rows after which the operators above may stop.
pub fn locking_reader(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    keys: Option<&[Vec<Datum>]>,
    locker: Arc<dyn ScanLocker>,
    wanted: Option<u64>,
) -> Result<Option<BoxedOperator>, ExecError> {
    let Some(ranges) = scanned_ranges(ctx, plan, keys)? else { return Ok(None) };
    let (own_limit, page, desc) = match plan {
        PhysicalPlan::TableReader(node) => (rows_wanted(&node.cop), None, node.scan.desc),
        PhysicalPlan::IndexReader(node) => (rows_wanted(&node.cop), None, node.scan.desc),
        PhysicalPlan::IndexLookUp(node) => {
            let limits = [rows_wanted(&node.index_cop), rows_wanted(&node.table_cop)];
            (limits.into_iter().flatten().min(), node.limit, node.index_scan.desc)
        }
        _ => return Ok(None),
    };
    let paged = page.map(|(offset, count)| offset.saturating_add(count));
    let Some(wanted) = paged.or(wanted).or(own_limit) else {
        locker.note_ranges(&ranges);
        return range_reader(ctx, plan, (ranges, None), keys.is_some(), Some(locker));
    };
    let mut plan = plan.clone();
    if let PhysicalPlan::IndexLookUp(node) = &mut plan {
        node.limit = None;
    }
    let mut ranges = VecDeque::from(ranges);
    if desc {
        ranges.make_contiguous().reverse();
    }
    let (schema, exec) = (plan.field_types(), &ctx.exec);
    // A page of keys is not limited in bytes.
    let may_be_large = matches!(&plan, PhysicalPlan::TableReader(node)
        if node.table.info.columns.iter().any(|column| may_be_omitted(&column.field_type)));
    let has_values = !may_be_large && reads_by_key(ctx, usize::try_from(wanted).unwrap_or(usize::MAX));
    let slices = Slices { snapshot: ctx.snapshot.clone(), ranges, desc, keys: None, has_values, scanned: 0 };
    let reader =
        Box::new(SlicedReader { ctx: ctx.clone(), plan, schema, locker, slices, wanted, current: None });
    Ok(Some(match page {
        Some((offset, count)) => Box::new(Limit::new(exec, reader, offset, count)),
        None => reader,
    }))
}

/// The key ranges of a table or index scan; `None` for any other node.
pub fn scanned_ranges(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    keys: Option<&[Vec<Datum>]>,
) -> Result<Option<KeyRanges>, ExecError> {
    let (table, scan) = match plan {
        PhysicalPlan::TableReader(node) if keys.is_none() => {
            return planned_ranges(ctx, &node.table, None, &node.scan.ranges).map(Some);
        }
        PhysicalPlan::TableReader(node) => (&node.table, None),
        PhysicalPlan::IndexReader(node) => (&node.table, Some(&node.scan)),
        PhysicalPlan::IndexLookUp(node) => (&node.table, Some(&node.index_scan)),
        _ => return Ok(None),
    };
    match keys {
        Some(keys) => lookup_ranges(ctx, table, scan.map(|scan| &scan.index), keys).map(Some),
        None => scan.map(|scan| index_scan_ranges(ctx, table, scan)).transpose(),
    }
}

struct SlicedReader {
    ctx: ReadContext,
    plan: PhysicalPlan,
    schema: Vec<FieldType>,
    locker: Arc<dyn ScanLocker>,
    slices: Slices,
    /// The rows that are certain to be taken. After them, a filter above may ask for one more at a time.
    wanted: u64,
    current: Option<BoxedOperator>,
}

/// Cuts ranges after a number of existing keys.
struct Slices {
    snapshot: tidewater_txn::Snapshot,
    /// What is left, in the order of the scan.
    ranges: VecDeque<Range<Key>>,
    desc: bool,
    /// The remaining keys of the first range.
    keys: Option<Scan>,
    /// Whether that scan returns values. It stops doing so when the slices begin to grow.
    has_values: bool,
    scanned: u64,
}

impl Slices {
    /// Returns ascending ranges, or none at the end.
    async fn next(&mut self, wanted: u64) -> Result<(KeyRanges, Option<Pairs>), ReadError> {
        if self.has_values && self.scanned >= EXACT_KEYS_MAX {
            (self.has_values, self.keys) = (false, None);
        }
        let mut pairs = self.has_values.then(Pairs::new);
        let least = if self.scanned < EXACT_KEYS_MAX { 1 } else { self.scanned / SLICE_GROWTH_DIVISOR };
        let (mut left, mut slice) = (wanted.max(least), KeyRanges::new());
        while let Some(range) = self.ranges.front_mut() {
            let keys = self.keys.get_or_insert_with(|| {
                let keys = if self.desc {
                    self.snapshot.scan_reverse(range.clone())
                } else {
                    self.snapshot.scan(range.clone())
                };
                let keys = if self.has_values { keys } else { keys.key_only() };
                keys.expecting(u32::try_from(left).unwrap_or(u32::MAX).saturating_add(KEYS_AHEAD))
            });
            let Some((key, value)) = keys.next().await? else {
                self.keys = None;
                slice.extend(self.ranges.pop_front().filter(|range| range.start < range.end));
                continue;
            };
            if let Some(pairs) = &mut pairs {
                pairs.push((key.clone(), value));
            }
            (left, self.scanned) = (left - 1, self.scanned + 1);
            if left == 0 {
                slice.push(match self.desc {
                    true => key.clone()..std::mem::replace(&mut range.end, key),
                    false => std::mem::replace(&mut range.start, key.next())..key.next(),
                });
                break;
            }
        }
        if self.desc {
            slice.reverse();
        }
        Ok((slice, pairs))
    }
}

#[async_trait]
impl Operator for SlicedReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.exec.kill.check()?;
            if let Some(reader) = &mut self.current
                && let Some(chunk) = reader.next().await?
            {
                self.wanted = self.wanted.saturating_sub(chunk.num_rows() as u64);
                return Ok(Some(chunk));
            }
            self.close().await;
            let (slice, pairs) = self.slices.next(self.wanted).await?;
            if slice.is_empty() {
                return Ok(None);
            }
            self.locker.note_ranges(&slice);
            self.current =
                range_reader(&self.ctx, &self.plan, (slice, pairs), false, Some(Arc::clone(&self.locker)))?;
            if let Some(reader) = &mut self.current {
                reader.open().await?;
            }
        }
    }

    async fn close(&mut self) {
        if let Some(mut reader) = self.current.take() {
            reader.close().await;
        }
    }
}
