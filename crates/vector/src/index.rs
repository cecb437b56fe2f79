//! Searching a finished index.

use std::io;

use arrow_buffer::BooleanBuffer;
use tidewater_types::vector::Metric;

use crate::Search;
use crate::graph::{self, CONNECTIVITY, FORMAT_VERSION, NULL_NODE};

/// USearch needs a context for each concurrent search. Further searches fall back to a scan.
const CONCURRENT_SEARCHES_MAX: usize = 256;
/// Cosine distances in the graph use rounded norms.
const COSINE_ERROR_MAX: f32 = 1e-6;
/// An estimate of USearch's lookup tables, per node.
const NODE_OVERHEAD_BYTES: usize = 48;

/// An index that any number of threads can search.
pub struct Index {
    /// Points into `bytes`, so it must be dropped first.
    graph: usearch::Index,
    bytes: Vec<u8>,
    metric: Metric,
    rows: usize,
    members: Vec<[u32; 2]>,
}

impl Index {
    /// Opens the result of [`IndexBuilder::finish`](crate::IndexBuilder::finish). The graph's links are trusted, so
    /// the caller must protect stored bytes with a checksum.
    pub fn load(bytes: Vec<u8>) -> io::Result<Self> {
        let (header, rest) =
            bytes.as_chunks::<4>().0.split_first_chunk().ok_or_else(|| invalid("no header"))?;
        let [FORMAT_VERSION, metric, dimensions, rows, members] = header.map(u32::from_le_bytes) else {
            return Err(invalid("unknown format version"));
        };
        let metric =
            u8::try_from(metric).ok().and_then(Metric::from_code).ok_or_else(|| invalid("unknown metric"))?;
        let members = rest.as_chunks::<2>().0.get(..members as usize).ok_or_else(|| invalid("truncated"))?;
        let stored = &bytes[size_of_val(header) + size_of_val(members)..];
        if !stored.as_ptr().cast::<f32>().is_aligned() {
            return Err(io::Error::other("the buffer of a vector index is not aligned"));
        }
        let members = members.iter().map(|pair| pair.map(u32::from_le_bytes)).collect();
        let mut graph = graph::empty(metric, dimensions as usize)?;
        graph.reserve_capacity_and_threads(1, CONCURRENT_SEARCHES_MAX).map_err(io::Error::other)?;
        // SAFETY: the allocation of `bytes` is never changed and outlives the graph.
        unsafe { graph.view_from_buffer(stored) }.map_err(|error| invalid(error.what()))?;
        graph::set_metric(&mut graph, metric);
        Ok(Self { graph, bytes, metric, rows: rows as usize, members })
    }

    /// The approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.members[..]) + self.graph.size() * NODE_OVERHEAD_BYTES
    }

    /// Returns the approximately nearest allowed rows, in ascending order. `allowed` has one bit per row.
    ///
    /// The result includes ties, and all allowed rows whose distance is NULL, since these sort first. `None` means that
    /// the caller must scan the allowed rows: that is cheaper, the query does not fit, or too few rows were reached.
    pub fn search(&self, search: &Search<'_>, allowed: &BooleanBuffer) -> Option<Vec<u32>> {
        let width = search.width.max(search.limit.saturating_mul(2));
        if allowed.len() != self.rows || self.is_scan_cheaper(allowed.count_set_bits(), width) {
            return None;
        }
        let query = graph::point(self.metric, search.query)?;
        let allowed_rows = |node: u32| {
            self.rows_of(node).filter(|row| (*row as usize) < self.rows && allowed.value(*row as usize))
        };
        let is_allowed = |node| allowed_rows(node as u32).next().is_some();
        let nearest = self.graph.filtered_search(&query, width, is_allowed).ok()?;
        let mut rows: Vec<u32> = allowed_rows(NULL_NODE).collect();
        let (mut last, tolerance) =
            (None, if self.metric == Metric::Cosine { COSINE_ERROR_MAX } else { 0.0 });
        for (node, distance) in nearest.keys.into_iter().zip(nearest.distances) {
            let is_tie = last.is_some_and(|last: f32| distance <= last + tolerance);
            if rows.len() >= search.limit && !is_tie {
                break;
            }
            // The graph cannot order distances beyond single precision.
            if distance.abs() == f32::MAX {
                return None;
            }
            if rows.len() < search.limit {
                last = Some(distance);
            }
            rows.extend(allowed_rows(node as u32));
        }
        rows.sort_unstable();
        (rows.len() >= search.limit).then_some(rows)
    }

    /// The vector of a row, unless its distances are NULL or an earlier row has the same vector.
    pub fn vector(&self, row: u32) -> Option<Vec<f32>> {
        let mut point = vec![0.0; self.graph.dimensions()];
        let found = self.graph.get(u64::from(row), &mut point).ok()?;
        point.pop_if(|_| self.metric == Metric::Cosine);
        (found == 1).then_some(point)
    }

    /// A search measures the neighbors of about `width` nodes, divided by the share of the rows that are allowed.
    fn is_scan_cheaper(&self, allowed: usize, width: usize) -> bool {
        allowed.saturating_mul(allowed) <= width.saturating_mul(2 * CONNECTIVITY).saturating_mul(self.rows)
    }

    fn rows_of(&self, node: u32) -> impl Iterator<Item = u32> {
        let members = &self.members[self.members.partition_point(|[owner, _]| *owner < node)..];
        let members = members.iter().take_while(move |[owner, _]| *owner == node).map(|[_, row]| *row);
        (node != NULL_NODE).then_some(node).into_iter().chain(members)
    }
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid vector index: {reason}"))
}

#[cfg(test)]
mod tests;
