//! Selection inside a scan, before the columns are decoded.
//!
//! A scan takes over the leading conditions of the selection above it that can neither fail nor warn, and the runtime
//! filters of joins and top-Ns. Their order is therefore free: it follows their cost and the share of rows that they
//! have rejected so far. Comparisons with constants run on packed codes or are decided by a segment's bounds, and a
//! condition on a dictionary or a small range of numbers is evaluated once for each possible value.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow::array::{Array, BooleanBufferBuilder};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use tidewater_chunk::{Chunk, arrow_type};
use tidewater_columnar::{Column, Packed, Rows, Zone, gather, integers};
use tidewater_executor::RuntimeFilter;
use tidewater_expr::{ColumnRef, EvalContext, Expr, ExprError, filter_mask};
use tidewater_types::internal::passes;
use tidewater_types::{Datum, EvalType, TypeCode};

use super::batch::{Batch, materialize};

/// A runtime filter that passes nearly all rows of a batch is skipped for this many batches.
const PAUSE_BATCHES: u32 = 15;
/// Fewer rows say too little about a runtime filter.
const JUDGED_ROWS_MIN: usize = 256;
const ROWS_PER_DOMAIN_VALUE_MIN: usize = 4;

#[derive(Default)]
pub(super) struct ScanFilter {
    tests: Vec<Test>,
}

struct Test {
    kind: Kind,
    /// The outputs of the scan that it reads.
    inputs: Vec<usize>,
    /// False for conditions on dates, since the values between two dates are not all valid.
    accepts_any_value: bool,
    /// The relative cost per row in the current segment.
    cost: f64,
    seen: usize,
    passed: usize,
    paused: u32,
}

enum Kind {
    /// The conditions refer to positions in [`Test::inputs`]. `range` is equivalent to them.
    Conditions {
        conditions: Vec<Expr>,
        range: Option<RangeInclusive<i128>>,
    },
    Keys(RuntimeFilter),
}

impl ScanFilter {
    pub(super) fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    pub(super) fn add_keys(&mut self, column: usize, keys: RuntimeFilter) {
        self.add(Kind::Keys(keys), vec![column]);
    }

    /// Removes the conditions that the scan evaluates.
    pub(super) fn take_over(&mut self, conditions: &mut Vec<Expr>, eval: &EvalContext) {
        let count = conditions.iter().take_while(|condition| condition.is_harmless()).count();
        conditions.drain(..count).for_each(|condition| self.add_condition(condition, eval));
    }

    fn add_condition(&mut self, condition: Expr, eval: &EvalContext) {
        let mut inputs = Vec::new();
        let condition = condition.map_columns(&mut |column| {
            let index = inputs.iter().position(|input| *input == column.index).unwrap_or(inputs.len());
            inputs.extend((index == inputs.len()).then_some(column.index));
            Expr::Column(ColumnRef { index, ..column })
        });
        let range = range_of(&condition, eval);
        if let Some(range) = &range
            && let Some(test) = self.tests.iter_mut().rfind(|test| test.inputs == inputs)
            && let Kind::Conditions { conditions, range: Some(known) } = &mut test.kind
        {
            *known = *known.start().max(range.start())..=*known.end().min(range.end());
            return conditions.push(condition);
        }
        self.add(Kind::Conditions { conditions: vec![condition], range }, inputs);
    }

    fn add(&mut self, kind: Kind, inputs: Vec<usize>) {
        let has_date = |condition: &Expr| condition.contains(&|expr| expr.field_type_ref().is_time());
        let accepts_any_value =
            !matches!(&kind, Kind::Conditions { conditions, .. } if conditions.iter().any(has_date));
        self.tests.push(Test { kind, inputs, accepts_any_value, cost: 0.0, seen: 2, passed: 1, paused: 0 });
    }

    pub(super) fn reads(&self, output: usize) -> bool {
        self.tests.iter().any(|test| test.inputs.contains(&output))
    }

    /// Whether the zones of the outputs rule out all rows.
    pub(super) fn excludes(&self, zone_of: &dyn Fn(usize) -> Zone) -> bool {
        self.tests.iter().any(|test| matches!(test.inputs[..], [input] if test.excludes(zone_of(input))))
    }

    /// The rows of one or more batches that pass.
    pub(super) fn apply(
        &mut self,
        mut batches: Vec<Batch>,
        eval: &EvalContext,
    ) -> Result<Vec<Batch>, ExprError> {
        if self.is_empty() {
            return Ok(batches);
        }
        // The scattered rows of a lookup are brought together first: a filter has a fixed cost per batch.
        let batch = match &batches[..] {
            [only] if only.rows.as_run().is_some() => batches.swap_remove(0),
            _ => Batch::of_chunk(materialize(&batches, &[])),
        };
        let run = batch.rows.as_run().expect("a chunk is one run");
        batches.clear();
        batches.extend(self.select(&batch.columns, run, None, eval)?.map(|rows| Batch { rows, ..batch }));
        Ok(batches)
    }

    /// The rows of `run` that pass, if there are any. With `kept`, only its set bits are considered.
    pub(super) fn select(
        &mut self,
        columns: &[Arc<Column>],
        run: Range<usize>,
        mut kept: Option<BooleanBuffer>,
        eval: &EvalContext,
    ) -> Result<Option<Rows>, ExprError> {
        if self.excludes(&|output| columns[output].zone()) {
            return Ok(None);
        }
        self.tests.iter_mut().for_each(|test| test.cost = test.cost_in(columns, run.len()));
        self.tests.sort_by(|one, other| one.rank().total_cmp(&other.rank()));
        let mut count = kept.as_ref().map_or(run.len(), BooleanBuffer::count_set_bits);
        for test in &mut self.tests {
            if matches!(&test.kind, Kind::Keys(keys) if !keys.is_set()) {
                continue;
            }
            if test.paused > 0 {
                test.paused -= 1;
                continue;
            }
            let mask = match &kept {
                None => test.on_run(columns, run.clone(), eval)?,
                Some(kept) if test.is_cheaper_on_all(count, run.len()) => {
                    kept & &test.on_run(columns, run.clone(), eval)?
                }
                Some(kept) => test.on_kept(columns, kept, run.start, eval)?,
            };
            let passed = mask.count_set_bits();
            test.record(count, passed);
            if passed == 0 {
                return Ok(None);
            }
            (kept, count) = (Some(mask), passed);
        }
        Ok(Some(
            kept.filter(|_| count < run.len())
                .map_or(Rows::run(run.clone()), |kept| Rows::of_mask(&kept, run.start)),
        ))
    }
}

impl Test {
    fn excludes(&self, zone: Zone) -> bool {
        let Some((min, max)) = zone.bounds else { return false };
        match &self.kind {
            Kind::Keys(keys) => keys.current().is_some_and(|keys| {
                !(keys.overlaps(min, max) || (keys.keeps_nulls() && zone.null_count > 0))
            }),
            Kind::Conditions { range, .. } => {
                range.as_ref().is_some_and(|own| max < *own.start() || *own.end() < min)
            }
        }
    }

    fn only_input<'c>(&self, columns: &'c [Arc<Column>]) -> Option<&'c Column> {
        if let [input] = self.inputs[..] { Some(&*columns[input]) } else { None }
    }

    /// The values that pass, if they are a range and no NULL of this column passes.
    fn range_in(&self, column: &Column) -> Option<RangeInclusive<i128>> {
        match &self.kind {
            Kind::Conditions { range, .. } => range.clone(),
            Kind::Keys(keys) => {
                let keys = keys.current().filter(|keys| !keys.keeps_nulls() || column.nulls().is_none())?;
                keys.as_range().map(|(min, max)| min..=max)
            }
        }
    }

    fn uses_domain(&self, packed: &Packed, rows: usize) -> bool {
        self.accepts_any_value
            && packed.domain_size().is_some_and(|size| size * ROWS_PER_DOMAIN_VALUE_MIN <= rows)
    }

    fn cost_in(&self, columns: &[Arc<Column>], rows: usize) -> f64 {
        let of_input = |input: &usize| match &*columns[*input] {
            Column::Packed(_) => 4.0,
            Column::Plain(array) if array.data_type().is_primitive() => 2.0,
            Column::Plain(_) | Column::Dictionary(_) => 40.0,
        };
        match self.only_input(columns) {
            Some(column @ Column::Packed(_)) if self.range_in(column).is_some() => 1.0,
            Some(Column::Packed(packed)) if self.uses_domain(packed, rows) => 1.5,
            Some(Column::Dictionary(own)) => 1.5 + 40.0 * (own.values().len() as f64 / rows as f64).min(1.0),
            _ => self.inputs.iter().map(of_input).sum(),
        }
    }

    /// The cost per rejected row.
    fn rank(&self) -> f64 {
        self.cost * self.seen as f64 / (self.seen - self.passed) as f64
    }

    /// Picking out the remaining rows has a cost of its own.
    fn is_cheaper_on_all(&self, remaining: usize, all: usize) -> bool {
        self.cost < 2.0 || all as f64 * self.cost < remaining as f64 * (1.5 * self.cost + 10.0)
    }

    fn record(&mut self, seen: usize, passed: usize) {
        (self.seen, self.passed) = (self.seen + seen, self.passed + passed);
        if matches!(self.kind, Kind::Keys(_)) && seen >= JUDGED_ROWS_MIN && passed * 10 > seen * 9 {
            self.paused = PAUSE_BATCHES;
        }
    }

    fn on_run(
        &self,
        columns: &[Arc<Column>],
        run: Range<usize>,
        eval: &EvalContext,
    ) -> Result<BooleanBuffer, ExprError> {
        if let Some(column @ Column::Packed(packed)) = self.only_input(columns) {
            if let Some(range) = self.range_in(column) {
                return Ok(packed.within(&range, run));
            }
            if self.uses_domain(packed, run.len())
                && let Some(domain) = packed.domain()
            {
                let count = domain.len();
                return Ok(packed.among(&self.evaluate(&Chunk::new(vec![domain], count), eval)?, run));
            }
        }
        match self.only_input(columns) {
            Some(Column::Dictionary(own)) if own.values().len() < run.len() => {
                let values = Chunk::new(vec![Arc::clone(own.values())], own.values().len());
                Ok(own.among(&self.evaluate(&values, eval)?, run))
            }
            _ => self.evaluate(&self.decode(columns, &Rows::run(run)), eval),
        }
    }

    fn on_kept(
        &self,
        columns: &[Arc<Column>],
        kept: &BooleanBuffer,
        first: usize,
        eval: &EvalContext,
    ) -> Result<BooleanBuffer, ExprError> {
        let rows = Rows::of_mask(kept, first);
        let (passed, positions) = (self.evaluate(&self.decode(columns, &rows), eval)?, rows.positions());
        let mut mask = BooleanBufferBuilder::new(kept.len());
        mask.append_n(kept.len(), false);
        passed.set_indices().for_each(|at| mask.set_bit(positions[at] as usize - first, true));
        Ok(mask.finish())
    }

    fn decode(&self, columns: &[Arc<Column>], rows: &Rows) -> Chunk {
        Chunk::new(
            self.inputs.iter().map(|input| gather(&[(&*columns[*input], rows)])).collect(),
            rows.count(),
        )
    }

    fn evaluate(&self, inputs: &Chunk, eval: &EvalContext) -> Result<BooleanBuffer, ExprError> {
        Ok(match &self.kind {
            Kind::Conditions { conditions, .. } => filter_mask(conditions, eval, inputs)?.into_parts().0,
            Kind::Keys(keys) => keys.mask(inputs.column(0)),
        })
    }
}

/// The stored values that satisfy a comparison of a column with a constant.
fn range_of(condition: &Expr, eval: &EvalContext) -> Option<RangeInclusive<i128>> {
    let Expr::Function(call) = condition else { return None };
    let (column, constant, is_flipped) = match &call.args[..] {
        [Expr::Column(column), constant @ Expr::Literal { .. }] => (column, constant, false),
        [constant @ Expr::Literal { .. }, Expr::Column(column)] => (column, constant, true),
        _ => return None,
    };
    let (own, other) = (&column.field_type, constant.field_type_ref());
    // A TIMESTAMP of the second pass through a repeated hour has a mark, which a range would not ignore.
    if (own.code == TypeCode::Timestamp || other.code == TypeCode::Timestamp)
        && let Expr::Literal { value: Datum::Time(time), .. } = constant
        && passes(&eval.time_zone, *time).is_some()
    {
        return None;
    }
    let is_comparable = match own.eval_type() {
        EvalType::Int => own.is_integer() && other.is_integer(),
        kind @ (EvalType::Decimal | EvalType::DateTime | EvalType::Duration) => kind == other.eval_type(),
        EvalType::Real | EvalType::String | EvalType::Json => false,
    };
    let array = is_comparable.then(|| constant.eval(eval, &Chunk::rows_only(1)))?.ok()?;
    let mut value = *integers(array.as_ref()).filter(|_| array.is_valid(0))?.first()?;
    // The constant must survive the conversion to an array, which rounds to the declared scale.
    if !matches!(constant, Expr::Literal { value, .. } if *value == tidewater_chunk::datum_at(array.as_ref(), 0, other))
    {
        return None;
    }
    if let (DataType::Decimal128(_, scale), DataType::Decimal128(_, given)) =
        (arrow_type(own), array.data_type())
    {
        value = value.checked_mul(10_i128.checked_pow(u32::try_from(scale - given).ok()?)?)?;
    }
    Some(match (call.function.name, is_flipped) {
        ("eq", _) => value..=value,
        ("le", false) | ("ge", true) => i128::MIN..=value,
        ("lt", false) | ("gt", true) => i128::MIN..=value.checked_sub(1)?,
        ("ge", false) | ("le", true) => value..=i128::MAX,
        ("gt", false) | ("lt", true) => value.checked_add(1)?..=i128::MAX,
        _ => return None,
    })
}
