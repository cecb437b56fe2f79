//! What statements ask of sequences.

use tidewater_expr::SequenceCall;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use crate::dml::{DmlError, RowMaker};
use crate::error::{from_txn, no_such_table};
use crate::prepared::Parameter;
use crate::privileges::Rights;
use crate::session::Session;

impl Session {
    /// Sequences stand outside of transactions: a value that was taken is never given back.
    pub(crate) async fn call_sequence(
        &mut self,
        database: &str,
        name: &str,
        call: SequenceCall,
        arguments: &[Parameter],
        view: Option<tidewater_codec::TableId>,
    ) -> Result<Datum, SqlError> {
        let schema = self.env.db.schema();
        let found = schema.table(database, name).and_then(|table| Some((table.id, table.sequence.as_ref()?)));
        let (id, info) = found.ok_or_else(|| no_such_table(database, name))?;
        if matches!(call, SequenceCall::Next | SequenceCall::Set) {
            self.check_within(view, |privileges| {
                privileges.check_table(database, name, Rights::INSERT, "INSERT")
            })?;
            self.check_writable()?;
        } else {
            self.check_within(view, |privileges| {
                privileges.check_table(database, name, Rights::SELECT, "SELECT")
            })?;
        }
        let (sequence, failed) = (self.env.db.services.sequences.get(id, info), |error| from_txn(&error));
        let argument = |position: usize| arguments.get(position)?.value.as_i64();
        let value = match (call, argument(0)) {
            (SequenceCall::Next, _) => {
                let value = sequence.next().await.map_err(failed)?;
                self.sequence_values.insert(
                    id,
                    value.ok_or_else(|| SqlError::with(ErrorCode::SequenceRunOut, &[&database, &name]))?,
                );
                value
            }
            (SequenceCall::Last, _) => self.sequence_values.get(&id).copied(),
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

    /// Gives a column its default, which may be the next value of a sequence.
    pub(crate) async fn assign_default(
        &mut self,
        maker: &RowMaker,
        row: &mut [Datum],
        offset: usize,
    ) -> Result<(), DmlError> {
        let Some((database, name)) = maker.table.columns[offset].default_sequence.as_deref() else {
            return maker.assign_default(row, offset);
        };
        let value =
            Box::pin(self.call_sequence(database.as_str(), name.as_str(), SequenceCall::Next, &[], None))
                .await?;
        maker.assign(row, offset, &value, &FieldType::int())
    }
}
