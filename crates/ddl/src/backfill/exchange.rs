//! The validation of EXCHANGE PARTITION, while neither table can be written to.

use std::sync::Arc;

use tidewater_catalog::{CheckInfo, CiName, Job, JobKind, TableInfo};
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_table::{Partitioner, TableError};
use tidewater_types::{Datum, ErrorCode, FieldType, TimeZone, TypeCode};

use super::{Batch, Rows, batches, layout, partition_values, place_of, table};
use crate::define::refuse;
use crate::error::{DdlError, outdated};
use crate::worker::Ddl;

/// Rows are read with one more virtual column for each CHECK constraint, which is 1 if the row violates it.
#[derive(Clone)]
struct Validation {
    /// Accepts only the rows of the exchanged partition.
    partitioner: Partitioner,
    /// The storage of the table that becomes the partition.
    incoming: PhysicalTableId,
    /// The number of columns of either table.
    width: usize,
    /// The number of constraints for incoming rows. Those for outgoing rows follow them.
    incoming_checks: usize,
}

/// Checks that the rows of a table belong in the partition whose place they take, and that the rows of both satisfy
/// the CHECK constraints of their new table.
pub(crate) async fn places(ddl: &Ddl, job: &mut Job) -> Result<(), DdlError> {
    let JobKind::ExchangePartition { partition, table_id, .. } = &job.kind else { return Ok(()) };
    let (info, other) = (table(ddl, job.table_id)?, table(ddl, *table_id)?);
    let partitions = info.partition.as_ref().ok_or_else(outdated)?;
    let position = partitions.position(partition.as_str()).ok_or_else(outdated)?;
    let values = partition_values(&info, partitions)?;
    let partitioner = Partitioner::new(&info, values.into(), Some(Arc::from([position])), &TimeZone::utc());
    let (incoming, outgoing) = (new_checks(&other, &info), new_checks(&info, &other));
    let validation = Validation {
        partitioner: partitioner.ok_or_else(outdated)?,
        incoming: other.whole(),
        width: other.columns.len(),
        incoming_checks: incoming.len(),
    };
    let mut ranges = vec![physical_key::row_range(other.whole())];
    if !outgoing.is_empty() {
        ranges.push(physical_key::row_range(partitions.definitions[position].id));
    }
    let mut computing = TableInfo::clone(&other);
    // Rows of either table may hold values of columns that it has dropped.
    computing.max_column_id = other.max_column_id.max(info.max_column_id);
    for (number, check) in incoming.into_iter().chain(outgoing).enumerate() {
        let column = computing.add_column(format!("_Check$_{number}").as_str(), FieldType::int());
        column.generated_expr = format!("({}) IS FALSE", check.expr);
    }
    let rows = Rows { layout: layout(&Arc::new(computing))?, ranges };
    batches(ddl, job, rows, move |batch| {
        let validation = validation.clone();
        Box::pin(async move { validation.check(batch) })
    })
    .await
}

/// The constraints of `to` that writers of `from` do not obey. Those on a TIMESTAMP depend on the time zone, which a
/// job does not know; only the statement verifies them, before the job.
fn new_checks<'t>(from: &TableInfo, to: &'t TableInfo) -> Vec<&'t CheckInfo> {
    let is_obeyed =
        |check: &CheckInfo| from.checks.iter().any(|own| own.is_enforced() && own.expr == check.expr);
    let is_timestamp = |name: &CiName| {
        to.column(name.lower()).is_some_and(|column| column.field_type.code == TypeCode::Timestamp)
    };
    let enforced = to.checks.iter().filter(|check| check.is_enforced());
    enforced.filter(|check| !is_obeyed(check) && !check.columns.iter().any(is_timestamp)).collect()
}

impl Validation {
    fn check(&self, batch: &Batch<'_>) -> Result<(), DdlError> {
        for (key, value) in &batch.rows {
            let place = place_of(key)?;
            let mut row = batch.layout.decode_row(&place.handle, value)?;
            let violations = row.split_off(self.width);
            let (incoming, outgoing) = violations.split_at(self.incoming_checks);
            let fits = if place.table == self.incoming {
                self.is_in_partition(&row)? && !incoming.contains(&Datum::Int(1))
            } else {
                !outgoing.contains(&Datum::Int(1))
            };
            if !fits {
                return Err(refuse(ErrorCode::RowDoesNotMatchPartition, &[]));
            }
        }
        Ok(())
    }

    fn is_in_partition(&self, row: &[Datum]) -> Result<bool, TableError> {
        match self.partitioner.physical_table(row) {
            Err(TableError::NoPartition { .. } | TableError::OutsideOfPartitions) => Ok(false),
            place => place.map(|_| true),
        }
    }
}
