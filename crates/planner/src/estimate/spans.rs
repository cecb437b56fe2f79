//! The ranges of values that columns cover.

use tidewater_expr::{ColumnRef, Expr};
use tidewater_stats::ColumnStats;

use super::Estimator;

/// A key is partly used if it has this many times the values of the column that refers to it.
const UNUSED_FACTOR_MIN: f64 = 4.0;

impl Estimator<'_> {
    /// Notes that `column` has the values of `expr`, though not as often.
    pub(super) fn inherit_span(&mut self, expr: &Expr, column: &ColumnRef) {
        if let Expr::Column(own) = expr
            && let Some(origin) = self.origins.get(&own.unique_id).or(self.spans.get(&own.unique_id)).cloned()
        {
            self.spans.insert(column.unique_id, origin);
        }
    }

    fn stored(&self, id: u64) -> Option<&ColumnStats> {
        self.origins.get(&id).or(self.spans.get(&id)).and_then(|(table, column)| table.columns.get(column))
    }

    /// Whether the ranges of all these columns are known to overlap.
    pub(super) fn spans_overlap(&self, columns: &[&ColumnRef]) -> bool {
        let spans = columns.iter().map(|own| self.stored(own.unique_id)?.span()).collect::<Option<Vec<_>>>();
        spans.is_some_and(|all| all.iter().map(|own| own[0]).max() < all.iter().map(|own| own[1]).min())
    }

    /// Whether `reference` has far fewer values than `key`.
    pub(crate) fn uses_part_of(&self, reference: u64, key: u64) -> bool {
        let both = self.stored(reference).zip(self.stored(key));
        both.is_some_and(|(reference, key)| reference.ndv * UNUSED_FACTOR_MIN <= key.ndv)
    }

    /// The share of the table of `key` and `column` that `column` spans where `key` is in the range of `reference`.
    pub(crate) fn share_spanned(&self, column: u64, key: u64, reference: u64) -> Option<f64> {
        Some(self.stored(column)?.share_spanned_by(self.stored(key)?, self.stored(reference)?.span()?))
    }
}
