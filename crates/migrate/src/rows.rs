//! Compares the rows of two snapshots, and finds the rows and columns that differ in bounded memory.
//!
//! Each row falls into a bucket by the hash of its key, and a bucket has a checksum that does not depend on the order
//! of the rows. Only if buckets differ is the chunk read again, to keep the rows of some of them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join, try_join_all};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::check::Report;
use crate::chunks::{self, Cell, Chunk, Transfer};
use crate::error::{MigrateError, Result};
use crate::inventory::{Column, Table};
use crate::json;
use crate::server::{Server, rejection};

const BUCKET_BITS: u32 = 10;
/// How many values of each server are held to find the rows that differ.
const KEPT_VALUES_MAX: u64 = 100_000;
const FINDINGS_PER_TABLE_MAX: usize = 10;
/// How many rows of the target are tried as the counterpart of a row without a key.
const CANDIDATES_MAX: usize = 1000;

pub(crate) struct Outcome {
    pub(crate) rows: u64,
    pub(crate) different_tables: usize,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Checksum {
    rows: u64,
    sum: u64,
}

/// The rows whose key hashes end with the `bits` lowest bits of `suffix`.
#[derive(Clone, Copy, Default)]
struct Selection {
    bits: u32,
    suffix: u64,
}

struct KeptRow {
    key: u64,
    name: String,
    /// The hash and a short text of each value.
    values: Vec<(u64, String)>,
    has_unstorable: Vec<bool>,
    copies: u64,
}

struct Comparison<'a> {
    chunk: &'a Chunk<'a>,
    columns: Vec<&'a Column>,
}

/// Compares the tables on pairs of connections, each of which has begun its snapshot.
pub(crate) async fn compare(
    sources: &mut [Server],
    targets: &mut [Server],
    tables: &[Table],
    report: &mut Report,
) -> Result<Outcome> {
    let tables: Vec<&Table> = tables.iter().collect();
    let queue = RefCell::new(chunks::split(&mut sources[0], &tables).await?);
    let (bar, report) = (chunks::progress_bar("Comparing", &tables), RefCell::new(report));
    // By table. A table with enough findings is not searched further.
    let counts = RefCell::new(BTreeMap::<&str, usize>::new());
    let next = || queue.borrow_mut().pop();
    let work = async |source: &mut Server, target: &mut Server| {
        while let Some(chunk) = next() {
            let table = chunk.table;
            let is_compared = |column: &&Column| {
                let is_accepted = report.borrow().accepts(&table.subject_of(column));
                if is_accepted {
                    let text = format!("column {} of {} is not compared (accepted)", column.name, table.name);
                    report.borrow_mut().warn(text);
                }
                !is_accepted
            };
            let columns = table.columns.iter().filter(is_compared).collect();
            let comparison = Comparison { chunk: &chunk, columns };
            let room = FINDINGS_PER_TABLE_MAX
                .saturating_sub(*counts.borrow().get(table.name.as_str()).unwrap_or(&0));
            let (rows, findings) =
                comparison.run(source, target, room).await.map_err(|error| chunk.failure(error))?;
            bar.inc(rows);
            for finding in findings {
                *counts.borrow_mut().entry(&table.name).or_default() += 1;
                report.borrow_mut().error(finding);
            }
        }
        Ok::<(), MigrateError>(())
    };
    try_join_all(sources.iter_mut().zip(targets).map(|(source, target)| work(source, target))).await?;
    let outcome = Outcome { rows: bar.position(), different_tables: counts.borrow().len() };
    bar.finish_and_clear();
    Ok(outcome)
}

impl Comparison<'_> {
    /// Returns the number of rows on the source, and the findings. At most `room` of them are about single rows.
    async fn run(&self, source: &mut Server, target: &mut Server, room: usize) -> Result<(u64, Vec<String>)> {
        let table = &self.chunk.table.name;
        let (mut selection, mut total, mut findings) = (Selection::default(), 0, Vec::new());
        let rows_max = (KEPT_VALUES_MAX / self.columns.len().max(1) as u64).max(2);
        let chosen = loop {
            let (theirs, ours) =
                join(self.checksums(source, selection), self.checksums(target, selection)).await;
            let (theirs, ours) = match (theirs?, rejection(ours)?) {
                (theirs, Ok(ours)) => (theirs, ours),
                (_, Err(rejected)) => {
                    return Ok((
                        0,
                        vec![format!("the rows of {table} cannot be compared: {}", rejected.message)],
                    ));
                }
            };
            let different: Vec<usize> = (0..theirs.len()).filter(|at| theirs[*at] != ours[*at]).collect();
            if selection.bits == 0 {
                let [left, right] = [&theirs, &ours].map(|sums| sums.iter().map(|sum| sum.rows).sum::<u64>());
                total = left;
                if different.is_empty() {
                    return Ok((total, findings));
                }
                let place = format!("{table} WHERE {}", self.chunk.condition).replace(" WHERE TRUE", "");
                findings.push(format!(
                    "the rows of {place} differ ({left} on the source, {right} on the target)"
                ));
            }
            let Some(&first) = different.first().filter(|_| room > 0) else { return Ok((total, findings)) };
            let size = |at: usize| theirs[at].rows.max(ours[at].rows);
            // Rows that no bits can separate are equal, and are kept once.
            if size(first) <= rows_max || selection.bits + 2 * BUCKET_BITS > u64::BITS {
                let mut kept = 0;
                let fits = |at: &usize| {
                    kept += size(*at);
                    *at == first || kept <= rows_max
                };
                break different.iter().copied().take_while(fits).collect::<BTreeSet<usize>>();
            }
            selection.suffix |= (first as u64) << selection.bits;
            selection.bits += BUCKET_BITS;
        };
        let (theirs, ours) =
            join(self.keep(source, selection, &chosen), self.keep(target, selection, &chosen)).await;
        findings.extend(self.explain(theirs?, ours?, room));
        Ok((total, findings))
    }

    async fn checksums(&self, server: &mut Server, selection: Selection) -> Result<Vec<Checksum>> {
        let mut sums = vec![Checksum::default(); 1 << BUCKET_BITS];
        self.scan(server, selection, |bucket, _, hashes, _| {
            sums[bucket].rows += 1;
            sums[bucket].sum = sums[bucket].sum.wrapping_add(combine(hashes.iter().copied()));
        })
        .await?;
        Ok(sums)
    }

    /// Returns the rows of some buckets by their hashes.
    async fn keep(
        &self,
        server: &mut Server,
        selection: Selection,
        buckets: &BTreeSet<usize>,
    ) -> Result<BTreeMap<u64, KeptRow>> {
        let mut kept = BTreeMap::new();
        self.scan(server, selection, |bucket, key, hashes, cells| {
            if buckets.contains(&bucket) {
                let row = || KeptRow {
                    key,
                    name: self.chunk.table.row_name(cells),
                    values: hashes.iter().copied().zip(cells.iter().map(Cell::shown)).collect(),
                    has_unstorable: cells.iter().map(|cell| cell.obstacle().is_some()).collect(),
                    copies: 0,
                };
                kept.entry(combine(hashes.iter().copied())).or_insert_with(row).copies += 1;
            }
        })
        .await?;
        Ok(kept)
    }

    /// Calls `visit` with the bucket, the hash of the key, the hashes of the values and the values of each row.
    async fn scan(
        &self,
        server: &mut Server,
        selection: Selection,
        mut visit: impl FnMut(usize, u64, &[u64], &[Cell<'_>]),
    ) -> Result<()> {
        let (has_key, mut hashes) = (self.has_key(), Vec::new());
        server.execute(self.chunk.query(&self.columns).as_bytes()).await?;
        while let Some(row) = server.next_row().await? {
            let cells = chunks::cells(&self.columns, row);
            hashes.clear();
            hashes.extend(cells.iter().map(hash));
            let identifying = cells.iter().zip(&hashes).filter(|(cell, _)| cell.column.is_key || !has_key);
            let key = combine(identifying.map(|(_, hash)| *hash));
            if key & ((1 << selection.bits) - 1) == selection.suffix {
                visit((key >> selection.bits) as usize % (1 << BUCKET_BITS), key, &hashes, &cells);
            }
        }
        Ok(())
    }

    fn has_key(&self) -> bool {
        let keys = self.chunk.table.columns.iter().filter(|column| column.is_key).count();
        keys > 0 && keys == self.columns.iter().filter(|column| column.is_key).count()
    }

    fn explain(
        &self,
        mut theirs: BTreeMap<u64, KeptRow>,
        mut ours: BTreeMap<u64, KeptRow>,
        room: usize,
    ) -> Vec<String> {
        for (hash, row) in &mut theirs {
            if let Some(twin) = ours.get_mut(hash) {
                let common = row.copies.min(twin.copies);
                (row.copies, twin.copies) = (row.copies - common, twin.copies - common);
            }
        }
        let mut extra: Vec<KeptRow> = ours.into_values().filter(|row| row.copies > 0).collect();
        let (table, mut findings) = (&self.chunk.table.name, Vec::new());
        let times =
            |row: &KeptRow| if row.copies > 1 { format!(" ({} times)", row.copies) } else { String::new() };
        for row in theirs.into_values().filter(|row| row.copies > 0).take(room) {
            let Some(twin) = self.counterpart(&row, &extra).map(|index| extra.swap_remove(index)) else {
                findings.push(format!(
                    "the row {} of {table} is missing on the target{}",
                    row.name,
                    times(&row)
                ));
                continue;
            };
            for (index, (left, right)) in row.values.iter().zip(&twin.values).enumerate() {
                let column = self.columns[index];
                let advice = match row.has_unstorable[index] {
                    true => self.chunk.table.advice_on_unstorable(column),
                    false => String::new(),
                };
                findings.extend((left.0 != right.0).then(|| {
                    format!(
                        "column {} of the row {} of {table} is {} on the source, but {} on the target{advice}",
                        column.name, row.name, left.1, right.1
                    )
                }));
            }
        }
        // While rows of the source are unexplained, these may be their counterparts.
        for row in extra.iter().take(room.saturating_sub(findings.len())) {
            findings.push(format!("the row {} of {table} exists only on the target{}", row.name, times(row)));
        }
        findings.truncate(room);
        findings
    }

    /// Without a key, this is the most similar row, if at least half of its values are equal.
    fn counterpart(&self, row: &KeptRow, candidates: &[KeptRow]) -> Option<usize> {
        if self.has_key() {
            return candidates.iter().position(|other| other.key == row.key);
        }
        let equal =
            |other: &KeptRow| row.values.iter().zip(&other.values).filter(|(a, b)| a.0 == b.0).count();
        let (index, count) =
            candidates.iter().take(CANDIDATES_MAX).map(equal).enumerate().max_by_key(|best| best.1)?;
        (count >= row.values.len() / 2).then_some(index)
    }
}

fn combine(hashes: impl Iterator<Item = u64>) -> u64 {
    hashes.fold(0, |seed, hash| xxh3_64_with_seed(&hash.to_le_bytes(), seed))
}

/// Servers print equal numbers and documents in different ways.
fn hash(cell: &Cell<'_>) -> u64 {
    let Some(bytes) = cell.value else { return xxh3_64_with_seed(b"NULL", u64::MAX) };
    let canonical = match cell.transfer {
        Transfer::Real => {
            let number = std::str::from_utf8(bytes).ok().and_then(|text| text.parse::<f64>().ok());
            number.map(|number| xxh3_64(&(number + 0.0).to_le_bytes()))
        }
        Transfer::Json => json::canonical(bytes, cell.detail).map(|document| xxh3_64(&document)),
        Transfer::Text | Transfer::Bytes | Transfer::Number | Transfer::Member => None,
    };
    canonical.unwrap_or_else(|| xxh3_64_with_seed(bytes, cell.detail.map_or(0, xxh3_64)))
}
