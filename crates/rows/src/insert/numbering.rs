//! The AUTO_INCREMENT and AUTO_RANDOM values of the rows that one statement inserts.

use std::ops::Range;
use std::sync::Arc;

use tidewater_ddl::auto_increment_max;
use tidewater_planner::WriteTable;
use tidewater_table::{AutoId, AutoIdKind, TableError};
use tidewater_types::{Datum, ErrorCode, SqlError, SqlMode, TypeCode};

use super::reservation::{Demand, Reservation};
use crate::error::DmlError;
use crate::row::RowMaker;
use crate::session::WriteSession;

const NOT_EXPLICITLY: &str = "Explicit insertion on auto_random column is disabled. \
                              Try to set @@allow_auto_random_explicit_insert = true.";

pub(super) struct Numbering {
    /// `None` if the table has no such column.
    counter: Option<Arc<AutoId>>,
    pub(super) reservation: Reservation,
    /// The remaining values of `SET insert_id`, which precede those of the counter.
    forced: Range<u64>,
    increment: u64,
    offset: u64,
    zero_is_a_value: bool,
    refuses_explicit: bool,
    /// Chooses the shard of AUTO_RANDOM values and of sharded row IDs.
    pub(super) start_ts: u64,
    /// Whether the counter was exhausted, and has yielded its last value again.
    pub(super) has_repeated: bool,
}

impl Numbering {
    pub(super) fn new(
        session: &mut dyn WriteSession,
        table: &WriteTable,
        maker: &RowMaker,
    ) -> Result<Self, DmlError> {
        let info = &table.source.info;
        let counter = maker
            .auto_increment()
            .map(|_| session.counter_of(&table.source, AutoIdKind::of_column(info)))
            .transpose()?;
        let start_ts = session.transaction().map_or(0, |open| open.txn.start_ts().into_inner());
        let vars = session.vars();
        let zero_is_a_value = vars.hot.sql_mode.contains(SqlMode::NO_AUTO_VALUE_ON_ZERO);
        Ok(Self {
            counter,
            reservation: Reservation::new(vars.hot.auto_increment_increment),
            forced: 0..0,
            increment: vars.hot.auto_increment_increment,
            offset: vars.hot.auto_increment_offset,
            zero_is_a_value,
            // Dumps set this mode, and bring their keys.
            refuses_explicit: info.auto_random().is_some()
                && !zero_is_a_value
                && vars.by_name("allow_auto_random_explicit_insert") != "ON",
            start_ts,
            has_repeated: false,
        })
    }

    /// Moves the counter past the value that ON DUPLICATE KEY UPDATE has given to a row.
    pub(super) async fn skip_past(&mut self, maker: &RowMaker, row: &[Datum]) -> Result<(), DmlError> {
        if let Some((counter, value)) = self.counter.as_ref().zip(maker.counted_value(row)) {
            counter.rebase(value).await?;
            self.discard_through(value);
        }
        Ok(())
    }

    /// Keeps later generated values above an explicit one.
    fn discard_through(&mut self, explicit: u64) {
        self.reservation.skip_past(explicit);
        if !self.forced.is_empty() && explicit >= self.forced.start {
            self.forced.start = self.successor(explicit);
        }
    }

    /// Makes an unused value available again, provided that it is the last one taken.
    pub(super) fn give_back(&mut self, value: u64) {
        if !self.forced.is_empty() && self.successor(value) == self.forced.start {
            self.forced.start = value;
        } else {
            self.reservation.give_back(value);
        }
    }

    /// Returns the next value of `SET insert_id`, if this statement has taken it over.
    pub(super) fn next_forced(&self) -> Option<u64> {
        (self.forced.end > 0).then_some(self.forced.start)
    }

    /// Returns the next greater value that the increment and the offset allow.
    fn successor(&self, value: u64) -> u64 {
        let step = self.increment.max(1);
        value.saturating_add(step - (value % step + step - self.offset % step) % step)
    }

    /// Takes over `@@insert_id`. As in MySQL, it covers one value for each row of VALUES.
    fn take_insert_id(&mut self, session: &mut dyn WriteSession) {
        let first = session.vars().hot.insert_id;
        if first == 0 {
            return;
        }
        session.set_insert_id(0);
        let length = match self.reservation.demand {
            Demand::Rows(rows) => rows.saturating_mul(self.increment),
            Demand::Exact | Demand::Query => u64::MAX,
        };
        self.forced = first..first.saturating_add(length);
    }

    /// Takes the next value of `SET insert_id`.
    #[cold]
    fn take_forced(&mut self, column: &str, max: u64) -> Result<u64, DmlError> {
        let value = self.forced.start;
        if value > max {
            return Err(SqlError::with(ErrorCode::WarnDataOutOfRange, &[&column, &1]).into());
        }
        self.forced.start = self.successor(value);
        self.reservation.count_rows(1);
        Ok(value)
    }

    /// NULL and 0 take the next value, and other values move the counter. Returns the generated values. `is_only_row`
    /// says that the statement has made just one row so far.
    pub(super) async fn number(
        &mut self,
        session: &mut dyn WriteSession,
        maker: &RowMaker,
        rows: &mut [Vec<Datum>],
        is_only_row: bool,
    ) -> Result<Vec<Option<u64>>, DmlError> {
        let (Some(offset), Some(counter)) = (maker.auto_increment(), self.counter.clone()) else {
            return Ok(Vec::new());
        };
        let mut generated = vec![None; rows.len()];
        let field_type = &maker.table.columns[offset].field_type;
        let random = maker.table.auto_random();
        let (max, shard) = random.map_or((auto_increment_max(field_type), 0), |bits| {
            (bits.counter_max(), bits.shard_of(self.start_ts))
        });
        // An exhausted counter yields the largest value of the column again, as InnoDB's does for a single row.
        let may_repeat = is_only_row
            && field_type.is_integer()
            && self.increment <= 1
            && random.is_none()
            && (maker.table.auto_inc_id as u64..u64::MAX).contains(&max);
        let zero_is_a_value = self.zero_is_a_value;
        let wants_value = |value: &Datum| match value {
            Datum::Null => true,
            Datum::Int(0) | Datum::UInt(0) => !zero_is_a_value,
            Datum::Double(value) => *value == 0.0 && !zero_is_a_value,
            Datum::Float(value) => *value == 0.0 && !zero_is_a_value,
            _ => false,
        };
        let mut position = 0;
        while position < rows.len() {
            if !wants_value(&rows[position][offset]) {
                if self.refuses_explicit {
                    return Err(SqlError::with(ErrorCode::InvalidAutoRandom, &[&NOT_EXPLICITLY]).into());
                }
                // One update of the counter covers all adjacent explicit values.
                let run = rows[position..].iter().take_while(|row| !wants_value(&row[offset])).count();
                let explicit =
                    rows[position..position + run].iter().filter_map(|row| maker.counted_value(row)).max();
                if let Some(explicit) = explicit {
                    counter.rebase(explicit).await?;
                    self.discard_through(explicit);
                }
                self.reservation.count_rows(run as u64);
                position += run;
                continue;
            }
            // Neighbours are numbered together: their values are consecutive, as MySQL promises.
            let run = rows[position..].iter().take_while(|row| wants_value(&row[offset])).count();
            let end = position + run;
            if random.is_none() && self.reservation.is_empty() {
                self.take_insert_id(session);
            }
            let mut last_forced = None;
            while position < end && !self.forced.is_empty() {
                let value = self.take_forced(maker.table.columns[offset].name.as_str(), max)?;
                assign_generated(maker, &mut rows[position], value);
                (generated[position], last_forced) = (Some(value), Some(value));
                position += 1;
            }
            if let Some(value) = last_forced {
                counter.rebase(value).await?;
            }
            while position < end {
                if self.reservation.is_empty() {
                    self.reserve(&counter, (end - position) as u64, max, may_repeat).await?;
                }
                let value = shard + self.reservation.take();
                assign_generated(maker, &mut rows[position], value);
                generated[position] = Some(value);
                position += 1;
            }
        }
        Ok(generated)
    }

    /// Reserves at least `wanted` values, none above `max`.
    async fn reserve(
        &mut self,
        counter: &AutoId,
        wanted: u64,
        max: u64,
        may_repeat: bool,
    ) -> Result<(), DmlError> {
        let mut count = self.reservation.plan_blocks(wanted);
        let first = loop {
            match counter.next(count, self.increment, self.offset, max).await {
                Err(TableError::AutoIncrementExhausted) if count > wanted => count = wanted,
                Err(TableError::AutoIncrementExhausted) if may_repeat => {
                    self.has_repeated = true;
                    break max;
                }
                first => break first?,
            }
        };
        self.reservation.fill(first, count);
        Ok(())
    }
}

pub(super) fn assign_generated(maker: &RowMaker, row: &mut [Datum], value: u64) {
    let Some(offset) = maker.auto_increment() else { return };
    let field_type = &maker.table.columns[offset].field_type;
    row[offset] = match field_type.code {
        TypeCode::Float => Datum::Float(value as f32),
        TypeCode::Double => Datum::Double(value as f64),
        _ if field_type.is_unsigned() => Datum::UInt(value),
        _ => Datum::Int(value as i64),
    };
}
