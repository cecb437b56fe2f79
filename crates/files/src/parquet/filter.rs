//! Drops rows before their columns become arrays.
//!
//! A condition on a column with a dictionary is evaluated once for each entry. The selection above the scan evaluates
//! all conditions again, so this applies only those that are cheap to repeat.

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::buffer::BooleanBuffer;
use tidewater_chunk::Chunk;
use tidewater_expr::{ColumnRef, EvalContext, Expr, filter_mask};

use super::batch::Batch;

/// The conditions that read only one column.
pub(super) struct Test {
    column: usize,
    /// They refer to the column as the first.
    conditions: Vec<Expr>,
}

/// Returns the tests for the leading conditions that can neither fail nor warn.
pub(super) fn tests(conditions: &[Expr]) -> Vec<Test> {
    let mut tests = Vec::<Test>::new();
    for condition in conditions.iter().take_while(|own| own.is_harmless()).filter(|own| !own.is_correlated())
    {
        let mut columns = Vec::new();
        let condition = condition.clone().map_columns(&mut |column| {
            columns.push(column.index);
            Expr::Column(ColumnRef { index: 0, ..column })
        });
        columns.dedup();
        let [column] = columns[..] else { continue };
        match tests.iter_mut().find(|test| test.column == column) {
            Some(test) => test.conditions.push(condition),
            None => tests.push(Test { column, conditions: vec![condition] }),
        }
    }
    tests
}

/// Applies tests to the batches of one row group.
pub(super) struct Filter {
    /// For each test, whether each entry of its column's dictionary passes. Empty until it is needed.
    verdicts: Vec<Vec<bool>>,
}

impl Filter {
    pub(super) fn new(tests: &[Test]) -> Self {
        Self { verdicts: vec![Vec::new(); tests.len()] }
    }

    /// Returns the positions of the rows that remain, or `None` if all do.
    pub(super) fn select(
        &mut self,
        tests: &[Test],
        eval: &EvalContext,
        columns: &[Batch],
        count: usize,
    ) -> Option<UInt32Array> {
        let mut rows = tests.first().map(|_| Vec::from_iter(0..count as u32))?;
        for (test, verdicts) in tests.iter().zip(&mut self.verdicts) {
            match &columns[test.column] {
                _ if rows.is_empty() => break,
                Batch::Keys { dictionary, keys, .. } => {
                    if verdicts.is_empty() {
                        verdicts.extend(&test.mask(eval, &dictionary.with_null));
                    }
                    let (verdicts, keys) = (&verdicts[..], &keys[..]);
                    retain(&mut rows, |row| verdicts[keys[row] as usize]);
                }
                Batch::Values(values) if values.data_type().is_primitive() => {
                    let mask = test.mask(eval, values);
                    retain(&mut rows, |row| mask.value(row));
                }
                Batch::Values(_) => {}
            }
        }
        (rows.len() < count).then(|| rows.into())
    }
}

impl Test {
    /// After an error all values pass, and the selection reports it.
    fn mask(&self, eval: &EvalContext, values: &ArrayRef) -> BooleanBuffer {
        let mask = filter_mask(&self.conditions, eval, &Chunk::new(vec![values.clone()], values.len()));
        mask.map_or_else(|_| BooleanBuffer::new_set(values.len()), |mask| mask.into_parts().0)
    }
}

/// Unlike `Vec::retain`, it has no branch that depends on the data.
fn retain(rows: &mut Vec<u32>, passes: impl Fn(usize) -> bool) {
    let (slots, mut kept) = (&mut rows[..], 0);
    for at in 0..slots.len() {
        let row = slots[at];
        slots[kept] = row;
        kept += usize::from(passes(row as usize));
    }
    rows.truncate(kept);
}
