//! Loose index scans: `SELECT DISTINCT a` and `SELECT a, MAX(b) .. GROUP BY a` over an index of `(a, b)` need only the
//! ends of each run of equal `a`. The scan seeks over the middle of long runs. The aggregation above it stays as it is,
//! and so does the plan.

use tidewater_codec::{datum, physical_key};
use tidewater_expr::{AggregateCall, AggregateFunction, Expr};
use tidewater_types::TypeCode;

/// Entries between two looks at where the scan is. A seek costs about as much as half of them.
const STEP_ROWS: usize = 64;
/// After a long run, the next ones are presumed to be long too, and the scan looks after each of this many entries.
const QUICK_LOOKS: u32 = 64;

/// What an aggregation right above an index scan needs of it.
pub(super) struct LooseScan {
    /// Entries that agree in so many columns are a run.
    run_columns: usize,
    /// Whether the least and the greatest value of the column behind these count.
    pub(super) needs_ends: bool,
    /// The beginning of the key at the last look, if the rest of its run is not needed.
    run: Vec<u8>,
    quick_looks_left: u32,
}

impl LooseScan {
    /// `None` if every entry counts. `positions` tell which column of the index each input is.
    pub(super) fn below(
        group_by: &[Expr],
        aggregates: &[AggregateCall],
        positions: &[Option<usize>],
    ) -> Option<Self> {
        let position = |expr: &Expr| match expr {
            Expr::Column(column) => positions.get(column.index).copied().flatten(),
            _ => None,
        };
        let (mut run_columns, mut last_extreme) = (0, None);
        for key in group_by {
            run_columns = run_columns.max(position(key)? + 1);
        }
        let key_columns = run_columns;
        for call in aggregates {
            let [arg] = &call.args[..] else { return None };
            // The index has these in another order than that of their values.
            let is_ordered =
                !matches!(arg.field_type_ref().code, TypeCode::Enum | TypeCode::Set | TypeCode::Timestamp);
            match (call.function, position(arg)?) {
                (AggregateFunction::FirstRow, at) if at < key_columns => {}
                (AggregateFunction::Min | AggregateFunction::Max, at) if is_ordered => {
                    last_extreme = last_extreme.max(Some(at));
                }
                _ => return None,
            }
        }
        let needs_ends = last_extreme.is_some_and(|at| at >= key_columns);
        Some(Self {
            run_columns: run_columns.max(last_extreme.unwrap_or(0)),
            needs_ends,
            run: Vec::new(),
            quick_looks_left: 0,
        })
    }

    /// The number of entries until the next look.
    pub(super) fn step_rows(&self) -> usize {
        if self.quick_looks_left > 0 { 1 } else { STEP_ROWS }
    }

    /// Looks at the last key that was given. Gives the beginning of its run, if the last look met the same one.
    pub(super) fn long_run<'k>(&mut self, key: &'k [u8]) -> Option<&'k [u8]> {
        let is_quick = self.quick_looks_left > 0;
        self.quick_looks_left -= u32::from(is_quick);
        let run = self.run_of(key)?;
        if self.run == run {
            if !is_quick {
                self.quick_looks_left = QUICK_LOOKS;
            }
            return Some(run);
        }
        run.clone_into(&mut self.run);
        None
    }

    fn run_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let (_, _, mut rest) = physical_key::decode_index_key(key).ok()?;
        for _ in 0..self.run_columns {
            datum::skip_key_datum(&mut rest).ok()?;
        }
        // NULL comes first and is no least value. Its flag is 0.
        let has_least = !self.needs_ends || rest.first().is_some_and(|flag| *flag != 0);
        has_least.then(|| &key[..key.len() - rest.len()])
    }
}
