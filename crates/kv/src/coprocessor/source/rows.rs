//! Decodes rows and index entries from the engine. This source can serve every scan.

use std::sync::Arc;

use tidewater_chunk::{Chunk, ColumnBuilder};
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;

use super::{RangeSource, ScanSource};
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::{EntryDecoder, Outputs};
use crate::coprocessor::scan::{Demand, ScanError};

pub(in crate::coprocessor) struct RowSource {
    outputs: Arc<Outputs>,
    /// Created by the first read.
    decoder: Option<EntryDecoder>,
}

impl RowSource {
    pub(in crate::coprocessor) fn new(outputs: Arc<Outputs>) -> Self {
        Self { outputs, decoder: None }
    }

    fn decode(&mut self, cursor: &mut RangeSource, rows: usize) -> Result<Option<Chunk>, ScanError> {
        let all = 0..self.outputs.count();
        let decoder = self.decoder.get_or_insert_with(|| self.outputs.decoder(all.clone()));
        if !decoder.needs_keys() {
            cursor.leave_keys_out();
        }
        let mut builders = self.outputs.builders(all, rows);
        let count = cursor.read(rows, |key, value| decoder.decode(key, value, &mut builders))?;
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
