//! What statements ask of sequences.

use std::collections::BTreeMap;

use tidewater_catalog::SequenceInfo;
use tidewater_codec::TableId;
use tidewater_expr::SequenceCall;
use tidewater_table::Sequence;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use crate::error::from_txn;

/// The LASTVAL of each sequence in one session.
#[derive(Clone, Default)]
pub(crate) struct SequenceValues(BTreeMap<TableId, i64>);

impl SequenceValues {
    /// Sequences stand outside of transactions: a value that was taken is never given back.
    pub(crate) async fn call(
        &mut self,
        sequence: &Sequence,
        (database, name): (&str, &str),
        (id, info): (TableId, &SequenceInfo),
        call: SequenceCall,
        arguments: &[(Datum, FieldType)],
    ) -> Result<Datum, SqlError> {
        let failed = |error| from_txn(&error);
        let argument = |position: usize| arguments.get(position)?.0.as_i64();
        let value = match (call, argument(0)) {
            (SequenceCall::Next, _) => {
                let value = sequence.next().await.map_err(failed)?;
                self.0.insert(
                    id,
                    value.ok_or_else(|| SqlError::with(ErrorCode::SequenceRunOut, &[&database, &name]))?,
                );
                value
            }
            (SequenceCall::Last, _) => self.0.get(&id).copied(),
            (SequenceCall::Unreserved, _) => Some(sequence.unreserved().await.map_err(failed)?),
            (SequenceCall::Set, None) => None,
            (SequenceCall::Set, Some(value)) => {
                // MariaDB's third argument: the value itself is still to be given.
                let spared = if argument(1) == Some(0) { info.increment.signum() } else { 0 };
                sequence.pass(i128::from(value) - i128::from(spared)).await.map_err(failed)?.then_some(value)
            }
        };
        Ok(value.map_or(Datum::Null, Datum::Int))
    }
}
