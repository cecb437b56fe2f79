//! Numbers for the existing rows of a table that gets an AUTO_INCREMENT column.

use tidewater_catalog::{ColumnChange, JobKind, TableInfo};
use tidewater_codec::{Key, PhysicalTableId};
use tidewater_table::change_log;
use tidewater_txn::Transaction;
use tidewater_types::{ConvertContext, Datum, FieldType, SqlMode, convert_from};

use crate::error::DdlError;

/// The number before the first one that a rebuild assigns, as set by `AUTO_INCREMENT = n`.
pub(crate) fn numbering_base(job: &JobKind) -> u64 {
    let JobKind::RebuildTable { changes, .. } = job else { return 0 };
    let next = changes.iter().rev().find_map(|change| match change {
        JobKind::RebaseAutoIncrement { next } => Some(*next),
        _ => None,
    });
    next.unwrap_or(0).saturating_sub(1)
}

/// Replaces NULL and 0 in a column that becomes AUTO_INCREMENT, as if the rows were inserted in their stored order.
/// The counter commits with each batch, so a resumed job assigns no number twice.
pub(super) struct Numbering {
    offset: usize,
    from: FieldType,
    to: FieldType,
    keeps_zero: bool,
    last: u64,
}

impl Numbering {
    /// `None` unless an existing column becomes AUTO_INCREMENT.
    pub(super) fn new(old: &TableInfo, new: &TableInfo, rules: &ColumnChange, base: u64) -> Option<Self> {
        let column = new.auto_increment_column()?;
        let source = old.column_by_id(column.id).filter(|source| !source.is_auto_increment())?;
        Some(Self {
            offset: source.offset,
            from: source.field_type.clone(),
            to: column.field_type.clone(),
            keeps_zero: rules.sql_mode.contains(SqlMode::NO_AUTO_VALUE_ON_ZERO),
            last: base,
        })
    }

    /// Numbers a batch of rows of the old table.
    pub(super) async fn assign(
        mut self,
        txn: &mut Transaction,
        log: PhysicalTableId,
        rows: &mut [Vec<Datum>],
    ) -> Result<(), DdlError> {
        self.last = self.last.max(last_number(txn, log).await?);
        let context = ConvertContext::new(SqlMode::STRICT_ALL_TABLES);
        for row in rows {
            let value = &mut row[self.offset];
            let number = match convert_from(value, Some(&self.from), &self.to, &context) {
                _ if value.is_null() => None,
                Ok(Datum::Int(number @ 0..)) => Some(number.unsigned_abs()),
                Ok(Datum::UInt(number)) => Some(number),
                Ok(Datum::Float(number)) if number >= 0.0 => Some(number.ceil() as u64),
                Ok(Datum::Double(number)) if number >= 0.0 => Some(number.ceil() as u64),
                // Negative numbers stay, and the copy reports invalid values.
                _ => continue,
            };
            match number.filter(|number| *number > 0 || self.keeps_zero) {
                Some(number) => self.last = self.last.max(number),
                None => {
                    self.last = self.last.saturating_add(1);
                    *value = Datum::UInt(self.last);
                }
            }
        }
        Ok(txn.put(counter_key(log), self.last.to_be_bytes().to_vec())?)
    }
}

/// The highest number that the rebuild with this log has seen or assigned.
pub(crate) async fn last_number(txn: &Transaction, log: PhysicalTableId) -> Result<u64, DdlError> {
    let stored = txn.get(&counter_key(log)).await?;
    Ok(stored.and_then(|bytes| bytes.first_chunk().copied()).map_or(0, u64::from_be_bytes))
}

/// No row has the empty key, so its note is free. It is deleted with the log.
fn counter_key(log: PhysicalTableId) -> Key {
    change_log::copy_note(log, &Key::new(Vec::new()))
}
