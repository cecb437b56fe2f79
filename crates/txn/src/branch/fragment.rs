//! Plan fragments over branch tables.
//!
//! A fragment runs where the base is stored. The client reads a page of the branch's changes, and sends them with the
//! fragment for the part of the ranges that this page covers. So filters, aggregates and limits stay pushed down, and
//! rows keep their order. To the caller, this part is like one region of several.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use tidewater_codec::{Key, PhysicalTableId};
use tidewater_proto::internal::branch::{Change, Changes, ChangesRequest, Fragment, is_branch_key};

use super::{Layer, ends_within, moved, moved_range, table_of};
use crate::coprocessor::cut_ranges;
use crate::{
    CacheUse, CoprocessorPage, CoprocessorRequest, RegionTask, ScanOrder, Snapshot, TxnClient, TxnError,
};

const REQUEST_TYPE_DAG: i64 = 103;
const REQUEST_TYPE_CHECKSUM: i64 = 105;
/// A page of changes is about as long as the page that the caller asks for, within these limits.
const PAGE_CHANGES_MIN: u64 = 64;
const PAGE_CHANGES_MAX: u64 = 8192;

/// Whether a request computes something from the contents of a branch table.
pub(crate) fn is_fragment(task: &RegionTask, request: &CoprocessorRequest) -> bool {
    matches!(request.kind, REQUEST_TYPE_DAG | REQUEST_TYPE_CHECKSUM)
        && task.ranges.iter().any(|range| is_branch_key(range.start.as_bytes()))
}

/// Answers the first part of a task. Its ranges may belong to several tables, such as the partitions of one.
pub(crate) fn send_fragment<'a>(
    client: &'a TxnClient,
    snapshot: &'a Snapshot,
    task: RegionTask,
    request: &'a CoprocessorRequest,
) -> BoxFuture<'a, Result<CoprocessorPage, TxnError>> {
    Box::pin(async move {
        let mut part = Part::first_table(&task.ranges, request.order)?;
        let base = match part.table {
            Some(table) => Layer::below(snapshot, table).await?.map(|base| (table, base)),
            None => None,
        };
        // The store's version of a region says nothing about another region.
        let request = CoprocessorRequest { cache: CacheUse::Never, ..request.clone() };
        let (mut page, cuts) = match base {
            Some((table, base)) => send_to_base(client, snapshot, (table, base), &mut part, &request).await?,
            None => {
                let first = RegionTask { region: task.region.clone(), ranges: part.ranges.clone() };
                (client.send_coprocessor(&snapshot.unmerged(), first, &request).await?, Vec::new())
            }
        };
        let may_cut = request.pieces_max > 1 && request.order == ScanOrder::Ascending;
        let rest = cut_ranges(part.rest_of(&task.ranges), if may_cut { &cuts } else { &[] });
        page.rest.extend(rest.into_iter().map(|ranges| RegionTask { region: task.region.clone(), ranges }));
        Ok(CoprocessorPage { is_whole: false, ..page })
    })
}

/// Narrows `part` to what the response covers. Also returns where the rest may be cut for parallel requests.
async fn send_to_base(
    client: &TxnClient,
    snapshot: &Snapshot,
    (table, mut base): (PhysicalTableId, Layer),
    part: &mut Part,
    request: &CoprocessorRequest,
) -> Result<(CoprocessorPage, Vec<Bytes>), TxnError> {
    let mut changed = vec![Layer { table, snapshot: snapshot.clone() }];
    while let Some(next) = Layer::below(&base.snapshot, base.table).await? {
        changed.push(std::mem::replace(&mut base, next));
    }
    let (_, regions) = part.first_region(client, table, base.table).await?;
    let mut changes = BTreeMap::new();
    let of_changes = CoprocessorRequest {
        kind: ChangesRequest::TYPE,
        data: ChangesRequest { is_descending: request.order == ScanOrder::Descending }.encode_to_vec().into(),
        paging_rows: match request.paging_rows {
            0 => PAGE_CHANGES_MAX,
            rows => rows.clamp(PAGE_CHANGES_MIN, PAGE_CHANGES_MAX),
        },
        ..request.clone()
    };
    for layer in &changed {
        let (task, _) = part.first_region(client, table, layer.table).await?;
        let page = client.send_coprocessor(&layer.snapshot, task, &of_changes).await?;
        part.end_before(&page.rest, layer.table, table);
        let found = Changes::decode(page.response.data).map_err(|error| TxnError::Protocol {
            reason: format!("malformed changes of a branch: {error}"),
        })?;
        for Change { suffix, value } in found.changes {
            changes.entry(suffix).or_insert(value);
        }
    }
    let changes = changes.into_iter().map(|(suffix, value)| Change { suffix, value }).collect();
    let fragment = Fragment { kind: request.kind, data: request.data.clone(), table: table.0, changes };
    let request =
        CoprocessorRequest { kind: Fragment::TYPE, data: fragment.encode_to_vec().into(), ..request.clone() };
    let (task, _) = part.first_region(client, table, base.table).await?;
    let mut page = client.send_coprocessor(&base.snapshot, task, &request).await?;
    let mut cuts = part.end_before(&std::mem::take(&mut page.rest), base.table, table);
    cuts.extend(regions);
    Ok((page, cuts))
}

/// The first part of a task, in the order of its scan. Its keys are the caller's.
struct Part {
    /// `None` if the ranges belong to no branch table.
    table: Option<PhysicalTableId>,
    ranges: Vec<Range<Key>>,
    order: ScanOrder,
    /// Separates the part from the rest of the task.
    border: Key,
}

impl Part {
    fn first_table(ranges: &[Range<Key>], order: ScanOrder) -> Result<Self, TxnError> {
        let table_at = |range: &Range<Key>| table_of(range.start.as_bytes());
        let is_bounded = |range: &Range<Key>| match table_at(range) {
            Some(table) => ends_within(range.end.as_bytes(), table),
            None => !range.end.as_bytes().is_empty(),
        };
        let mut tables = ranges.chunk_by(|one, next| table_at(one) == table_at(next));
        let first = match order {
            ScanOrder::Ascending => tables.next().and_then(|first| Some((first, &first.last()?.end))),
            ScanOrder::Descending => tables.next_back().map(|first| (first, &first[0].start)),
        };
        let Some((first, border)) = first.filter(|_| ranges.iter().all(is_bounded)) else {
            return Err(TxnError::Protocol {
                reason: "a range of a plan fragment extends beyond its table".to_owned(),
            });
        };
        Ok(Self { table: table_at(&first[0]), ranges: first.to_vec(), order, border: border.clone() })
    }

    /// Narrows the part to the first region of the corresponding keys in table `stored`. Returns the task for that
    /// region, and the keys at which the others begin.
    async fn first_region(
        &mut self,
        client: &TxnClient,
        table: PhysicalTableId,
        stored: PhysicalTableId,
    ) -> Result<(RegionTask, Vec<Bytes>), TxnError> {
        let ranges: Vec<_> = self.ranges.iter().map(|range| moved_range(range, table, stored)).collect();
        let mut tasks = client.split_ranges(&ranges).await?;
        if self.order == ScanOrder::Descending {
            tasks.reverse();
        }
        let Some((first, others)) = tasks.split_first() else {
            return Err(TxnError::Protocol { reason: "the plan fragment has no key ranges".to_owned() });
        };
        Ok((first.clone(), self.end_before(others, stored, table)))
    }

    /// Makes the part end where the first of some tasks over table `stored` begins. Returns where each of them begins.
    fn end_before(
        &mut self,
        tasks: &[RegionTask],
        stored: PhysicalTableId,
        table: PhysicalTableId,
    ) -> Vec<Bytes> {
        let beginning = |task: &RegionTask| {
            let key = match self.order {
                ScanOrder::Ascending => &task.ranges.first()?.start,
                ScanOrder::Descending => &task.ranges.last()?.end,
            };
            Some(Bytes::from(moved(key.as_bytes(), stored, table).into_bytes()))
        };
        let beginnings: Vec<_> = tasks.iter().filter_map(beginning).collect();
        if let Some(first) = beginnings.first() {
            self.border = Key::new(&first[..]);
            self.ranges = match self.order {
                ScanOrder::Ascending => below(&self.ranges, &self.border),
                ScanOrder::Descending => from(&self.ranges, &self.border),
            };
        }
        beginnings
    }

    fn rest_of(&self, ranges: &[Range<Key>]) -> Vec<Range<Key>> {
        match self.order {
            ScanOrder::Ascending => from(ranges, &self.border),
            ScanOrder::Descending => below(ranges, &self.border),
        }
    }
}

fn below(ranges: &[Range<Key>], key: &Key) -> Vec<Range<Key>> {
    let kept = ranges.iter().filter(|range| range.start < *key);
    kept.map(|range| range.start.clone()..(&range.end).min(key).clone()).collect()
}

fn from(ranges: &[Range<Key>], key: &Key) -> Vec<Range<Key>> {
    let kept = ranges.iter().filter(|range| range.end > *key);
    kept.map(|range| (&range.start).max(key).clone()..range.end.clone()).collect()
}
