//! Decodes rows and index entries from the engine. This source can serve every scan.

use std::sync::Arc;

use tidewater_chunk::{Chunk, ColumnBuilder};
use tidewater_executor::ExecError;
use tidewater_executor::internal::may_be_long;
use tidewater_expr::EvalContext;

use super::{RangeSource, ScanSource};
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::{EntryDecoder, Outputs};
use crate::coprocessor::scan::{Demand, ScanError};

/// A chunk of long values ends at about this size, however few its rows.
const CHUNK_BYTES: usize = 2 << 20;
/// Rows with long values are read in steps, which begin with this many and grow by this factor.
const STEP_ROWS_FIRST: usize = 2;
const STEP_GROWTH: usize = 4;

pub(in crate::coprocessor) struct RowSource {
    outputs: Arc<Outputs>,
    /// Created by the first read.
    decoder: Option<EntryDecoder>,
    /// The rows to read before the size is checked; `None` if there are no long values.
    step: Option<usize>,
}

impl RowSource {
    pub(in crate::coprocessor) fn new(outputs: Arc<Outputs>) -> Self {
        let has_long_values = (0..outputs.count()).any(|output| may_be_long(outputs.field_type(output)));
        Self { outputs, decoder: None, step: has_long_values.then_some(STEP_ROWS_FIRST) }
    }

    fn decode(&mut self, cursor: &mut RangeSource, rows: usize) -> Result<Option<Chunk>, ScanError> {
        let all = 0..self.outputs.count();
        let decoder = self.decoder.get_or_insert_with(|| self.outputs.decoder(all.clone()));
        if !decoder.needs_keys() {
            cursor.leave_keys_out();
        }
        let mut builders = self.outputs.builders(all, rows);
        let (mut count, mut bytes, mut buffer) = (0, 0, Vec::new());
        let overlay = cursor.view().overlay.clone().filter(|_| self.outputs.has_table_id());
        loop {
            let wanted = self.step.unwrap_or(rows).min(rows - count);
            let read = cursor.read(wanted, |key, value| {
                bytes += value.len();
                let key = overlay.as_ref().map_or(key, |overlay| overlay.branch_key(key, &mut buffer));
                decoder.decode(key, value, &mut builders)
            })?;
            count += read;
            let Some(step) = self.step.as_mut().filter(|_| read == wanted && read > 0) else { break };
            *step = (CHUNK_BYTES / (bytes / count + 1)).clamp(1, *step * STEP_GROWTH);
            if count == rows || bytes >= CHUNK_BYTES {
                break;
            }
        }
        decoder.finish(&mut builders)?;
        Ok((count > 0).then(|| Chunk::new(builders.into_iter().map(ColumnBuilder::finish).collect(), count)))
    }
}

impl ScanSource for RowSource {
    fn read(
        &mut self,
        cursor: &mut RangeSource,
        rows: usize,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Option<Vec<Batch>>, ExecError> {
        if cursor.is_finished() || cursor.is_stopped() {
            return Ok(None);
        }
        let Some(chunk) = self.decode(cursor, rows).map_err(ExecError::storage)? else { return Ok(None) };
        Ok(Some(demand.filter.apply(vec![Batch::of_chunk(chunk)], eval)?))
    }
}
