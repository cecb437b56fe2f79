//! The row events of a large transaction, in a temporary file that has no name.
//!
//! The transaction is applied only once it has been read to its end. A conflict can therefore be retried, and a
//! rollback to a savepoint only shortens the file.

use std::io;

use tidewater_binlog_client::RowsEvent;
use tidewater_binlog_client::internal::{pack_rows, unpack_rows};
use tidewater_disk::internal::encryption::TemporaryFile;
use tidewater_statement::Services;
use tidewater_types::SqlError;

use crate::failure::fatal;

/// A row event and its place in the transaction.
pub(crate) struct Step {
    pub(crate) number: u64,
    pub(crate) rows: RowsEvent,
    pub(crate) count: usize,
    pub(crate) cost: usize,
}

#[derive(Debug)]
pub(crate) struct Spool {
    file: TemporaryFile,
    /// Each segment is written in a new generation, because a rollback reuses the end of the file.
    generation: u64,
    bytes_max: u64,
    segments: Vec<Segment>,
}

/// The steps that are read at once. The file has their numbers, counts and costs, and then their events.
#[derive(Debug)]
struct Segment {
    start: u64,
    generation: u64,
    len: usize,
    step_count: usize,
    last_step: u64,
    row_count: u64,
}

impl Spool {
    pub(crate) fn create(services: &Services) -> Result<Self, SqlError> {
        let (directory, bytes_max) =
            services.variables.spilling().unwrap_or_else(|| (std::env::temp_dir().into(), u64::MAX));
        let file = tempfile::tempfile_in(directory).and_then(TemporaryFile::new).map_err(failure)?;
        Ok(Self { file, generation: 0, bytes_max, segments: Vec::new() })
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    pub(crate) fn row_count(&self) -> u64 {
        self.segments.iter().map(|segment| segment.row_count).sum()
    }

    /// Appends steps, in segments that end once they cost `segment_cost`.
    pub(crate) fn append(&mut self, mut steps: &[Step], segment_cost: usize) -> Result<(), SqlError> {
        while !steps.is_empty() {
            let mut total = 0;
            let last = steps.iter().position(|step| {
                total += step.cost;
                total >= segment_cost
            });
            let (segment, rest) = steps.split_at(last.map_or(steps.len(), |last| last + 1));
            self.write(segment)?;
            steps = rest;
        }
        Ok(())
    }

    pub(crate) fn read(&self, segment: usize) -> Result<Vec<Step>, SqlError> {
        let Segment { start, generation, len, step_count, .. } = self.segments[segment];
        let mut bytes = vec![0; len];
        self.file.read_exact_at(&mut bytes, start, generation).map_err(failure)?;
        let (numbers, events) = bytes.split_at(3 * size_of::<u64>() * step_count);
        let events = unpack_rows(events).map_err(fatal)?;
        if events.len() != step_count {
            return Err(failure(io::ErrorKind::InvalidData.into()));
        }
        let numbers = numbers.as_chunks::<8>().0.as_chunks::<3>().0;
        let step = |(numbers, rows): (&[[u8; 8]; 3], RowsEvent)| {
            let [number, count, cost] = numbers.map(u64::from_le_bytes);
            Step { number, rows, count: count as usize, cost: cost as usize }
        };
        Ok(numbers.iter().zip(events).map(step).collect())
    }

    /// Discards the steps after `last_step`.
    pub(crate) fn truncate(&mut self, last_step: u64) -> Result<(), SqlError> {
        let first = self.segments.partition_point(|segment| segment.last_step <= last_step);
        if first == self.segments.len() {
            return Ok(());
        }
        let mut kept = self.read(first)?;
        kept.retain(|step| step.number <= last_step);
        self.segments.truncate(first);
        self.append(&kept, usize::MAX)
    }

    fn write(&mut self, steps: &[Step]) -> Result<(), SqlError> {
        let numbers = steps.iter().flat_map(|step| [step.number, step.count as u64, step.cost as u64]);
        let mut bytes: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        pack_rows(&mut steps.iter().map(|step| &step.rows), &mut bytes);
        let start = self.segments.last().map_or(0, |last| last.start + last.len as u64);
        if start + bytes.len() as u64 > self.bytes_max {
            return Err(fatal("the transaction's row events exceed tidewater_tmp_storage_quota"));
        }
        self.generation += 1;
        self.file.write_all_at(&bytes, start, self.generation).map_err(failure)?;
        self.segments.push(Segment {
            start,
            generation: self.generation,
            len: bytes.len(),
            step_count: steps.len(),
            last_step: steps.last().map_or(0, |step| step.number),
            row_count: steps.iter().map(|step| step.count as u64).sum(),
        });
        Ok(())
    }
}

fn failure(error: io::Error) -> SqlError {
    fatal(format!("cannot keep the transaction's row events in tmpdir: {error}"))
}
