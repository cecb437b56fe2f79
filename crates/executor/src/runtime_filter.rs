//! Runtime filters: a join or a top-N tells the operators below it which values of a column it can use.
//!
//! Filters travel down through [`Operator::push_filter`] and are applied by the leaves. They are hints: the producer
//! returns the same result whether they are applied to all rows, some, or none.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use tidewater_plan::Distribution;
use tidewater_types::TypeCode;

use crate::aggregate_states::AggregatePlan;
use crate::key_filter::KeyFilter;
use crate::keys::KeyKind;
use crate::operator::Operator;
use crate::sort_key::SortBound;

/// A filter that its producer may tighten while the query runs. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RuntimeFilter(Arc<Mutex<Option<Test>>>);

#[derive(Clone, Debug)]
enum Test {
    Keys(KeyFilter),
    /// Has no encoded form, so only a scan in the same pipeline can apply it.
    Bound(SortBound),
}

impl RuntimeFilter {
    /// Wraps a filter that is already complete.
    pub fn new(filter: KeyFilter) -> Self {
        Self(Arc::new(Mutex::new(Some(Test::Keys(filter)))))
    }

    /// The filter for an integer or temporal column. Returns `None` while there is none.
    pub fn current(&self) -> Option<KeyFilter> {
        match &*self.0.lock() {
            Some(Test::Keys(keys)) => Some(keys.clone()),
            Some(Test::Bound(_)) | None => None,
        }
    }

    /// Whether it can reject any row yet.
    pub fn is_set(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Returns the rows that pass, for a column of any type.
    pub fn mask(&self, column: &ArrayRef) -> BooleanBuffer {
        let test = self.0.lock().clone();
        let mask = test.and_then(|test| match test {
            Test::Keys(keys) => Some(keys.mask(column)),
            Test::Bound(bound) => bound.mask(column),
        });
        mask.unwrap_or_else(|| BooleanBuffer::new_set(column.len()))
    }

    /// `filter` must reject everything that the current one rejects.
    pub(crate) fn tighten(&self, filter: KeyFilter) {
        *self.0.lock() = Some(Test::Keys(filter));
    }

    /// Like [`Self::tighten`], for a column that [`KeyFilter`] does not support.
    pub(crate) fn tighten_to(&self, bound: SortBound) {
        *self.0.lock() = Some(Test::Bound(bound));
    }
}

/// Returns the position of the column if the expression is a column of a type that filters support.
pub(crate) fn filterable_column(expr: &Expr) -> Option<usize> {
    let Expr::Column(column) = expr else { return None };
    // Stores keep timestamps in another time zone than operators see.
    let is_supported = KeyKind::of(&column.field_type) == KeyKind::Word
        && !matches!(column.field_type.code, TypeCode::Timestamp | TypeCode::Null);
    is_supported.then_some(column.index)
}

/// Whether rows can be withheld from these expressions without changing a side effect or another row's value.
pub(crate) fn can_skip_rows<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> bool {
    exprs.into_iter().all(|expr| Distribution::allows(expr) && !expr.sets_variable())
}

/// The filters on group keys that an aggregation has passed to its child.
#[derive(Default)]
pub(crate) struct GroupFilters(Vec<(usize, RuntimeFilter)>);

impl GroupFilters {
    pub(crate) fn push(
        &mut self,
        plan: &AggregatePlan,
        child: &mut dyn Operator,
        column: usize,
        filter: &RuntimeFilter,
    ) {
        if let Some(key) = column.checked_sub(plan.schema.len() - plan.group_by.len())
            && let Some(input) = filterable_column(&plan.group_by[key])
            && can_skip_rows(plan.operands())
        {
            child.push_filter(input, filter);
            self.0.push((column, filter.clone()));
        }
    }

    /// Removes the groups that may have lost rows. Their aggregates could raise errors in the operators above.
    pub(crate) fn apply(&self, groups: Chunk) -> Chunk {
        self.0.iter().fold(groups, |groups, (column, filter)| match filter.current() {
            Some(filter) => groups.filter(&filter.mask(groups.column(*column)).into()),
            None => groups,
        })
    }
}
