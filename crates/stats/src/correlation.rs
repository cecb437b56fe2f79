//! Conditions on several columns together.
//!
//! Each column keeps, for the same few rows, the *cell* that its value lies in: NULL, a frequent value, or a bucket. So
//! any set of columns can be asked how often their ranges meet in a row, without statistics declared for that set.

use std::cmp::Ordering;

use tidewater_codec::ColumnId;
use tidewater_types::FieldType;

use crate::sample::NULL;
use crate::{ColumnStats, KeyRange, TableStats};

/// Rows whose cells are kept.
pub(crate) const CELL_ROWS_MAX: usize = 2048;
/// A column with more ranges counts as independent.
const RANGES_MAX: usize = 64;
/// Rows that lie late in an order count if chance would put them there less often than this.
const CHANCE_MAX: f64 = 0.001;
/// Fewer rows do not show which values of a column go with a range of another.
const SPAN_ROWS_MIN: usize = 12;

/// A column, the ranges that conditions leave of it, and its type.
pub type Restriction<'t> = (ColumnId, Vec<KeyRange>, &'t FieldType);

impl ColumnStats {
    /// Returns the key bytes of the lowest and the highest value.
    pub fn span(&self) -> Option<[&[u8]; 2]> {
        let buckets = &self.histogram.buckets;
        let ends =
            buckets.first().map(|own| &own.lower).into_iter().chain(buckets.last().map(|own| &own.upper));
        let values = ends.chain(self.top_n.iter().map(|top| &top.value)).map(Vec::as_slice);
        Some([values.clone().min()?, values.max()?])
    }

    /// Takes the rows in which `key`, a column of the same table, is within `span`, and returns the share of the table
    /// that lies between their lowest and highest value of this column. It is near 1 for independent columns, and 1
    /// where the sample cannot tell.
    pub fn share_spanned_by(&self, key: &ColumnStats, span: [&[u8]; 2]) -> f64 {
        let is_selected = key.cells_within(span);
        let rows = self
            .cells()
            .zip(key.cells())
            .filter(|(own, key)| *own > 0 && is_selected.get(*key) == Some(&true));
        let bounds: Vec<_> = rows.map(|(own, _)| self.bounds(own)).collect();
        let own = bounds.iter().copied().reduce(|all, own| [all[0].min(own[0]), all[1].max(own[1])]);
        let Some(own) = own.filter(|_| bounds.len() >= SPAN_ROWS_MIN) else { return 1.0 };
        let is_inside = self.cells_within(own);
        let inside = self.cells().filter(|cell| is_inside.get(*cell) == Some(&true)).count();
        inside.max(1) as f64 / self.cells().filter(|cell| *cell > 0).count() as f64
    }

    /// For each cell, whether it begins within the span.
    fn cells_within(&self, [low, high]: [&[u8]; 2]) -> Vec<bool> {
        let cells = 0..=self.top_n.len() + self.histogram.buckets.len();
        cells.map(|cell| (low..=high).contains(&self.bounds(cell)[0])).collect()
    }

    /// The cell of a value's key bytes, as it is stored.
    pub(crate) fn cell(&self, value: Option<&[u8]>) -> [u8; 2] {
        let cell = value.map_or(0, |value| {
            let in_histogram = || {
                self.top_n.len() + self.histogram.buckets.partition_point(|bucket| bucket.upper[..] < *value)
            };
            1 + self.top_n.iter().position(|top| top.value == value).unwrap_or_else(in_histogram)
        });
        u16::try_from(cell).unwrap_or(u16::MAX).to_le_bytes()
    }

    /// The cell of each kept row.
    fn cells(&self) -> impl Iterator<Item = usize> {
        self.cells.as_chunks().0.iter().map(|cell| usize::from(u16::from_le_bytes(*cell)))
    }

    /// The lowest and the highest value of a cell.
    fn bounds(&self, cell: usize) -> [&[u8]; 2] {
        let Some(cell) = cell.checked_sub(1) else { return [NULL; 2] };
        match self.top_n.get(cell) {
            Some(top) => [&top.value; 2],
            None => self
                .histogram
                .buckets
                .get(cell - self.top_n.len())
                .map_or([NULL; 2], |own| [&own.lower, &own.upper]),
        }
    }

    /// For each cell, whether one of the ranges reaches into it.
    fn cells_met(&self, ranges: &[KeyRange], field_type: &FieldType) -> Option<Vec<bool>> {
        let (buckets, first_bucket) = (&self.histogram.buckets, 1 + self.top_n.len());
        let mut met = vec![false; first_bucket + buckets.len()];
        for range in ranges {
            let (start, end) = range.encode(std::slice::from_ref(field_type)).ok()?;
            let is_below_end = |value: &[u8]| end.as_ref().is_none_or(|end| *value < end[..]);
            let mut has_value = false;
            for (cell, value) in
                [&[0][..]].into_iter().chain(self.top_n.iter().map(|top| &top.value[..])).enumerate()
            {
                if start[..] <= *value && is_below_end(value) {
                    (met[cell], has_value) = (true, true);
                }
            }
            if !(has_value && range.is_point()) {
                let reached = buckets.partition_point(|bucket| bucket.upper < start)
                    ..buckets.partition_point(|bucket| is_below_end(&bucket.lower));
                reached.for_each(|bucket| met[first_bucket + bucket] = true);
            }
        }
        Some(met)
    }
}

impl TableStats {
    /// How many times as many rows lie in the ranges of all these columns as would if the columns were independent; 1
    /// where the sample cannot tell.
    pub fn correlation(&self, columns: &[Restriction<'_>]) -> f64 {
        if columns.len() < 2 {
            return 1.0;
        }
        let (in_all, rows, share) = self.kept_rows_in(columns);
        let (found, expected) =
            (in_all[..rows].iter().filter(|is_in| **is_in).count() as f64, share * rows as f64);
        // Chance makes up to three standard deviations.
        if (found - expected).abs() > 3.0 * expected.sqrt() + 1.0 { found.max(0.5) / expected } else { 1.0 }
    }

    /// The share of the `read` rows that a scan in the order of a column passes before it meets a `wanted` one; 0 if
    /// these are spread evenly. `earlier` is how a value compares with those that the scan meets later.
    pub fn share_passed(
        &self,
        (column, earlier): (ColumnId, Ordering),
        read: &[Restriction<'_>],
        wanted: &[Restriction<'_>],
    ) -> f64 {
        let Some(stats) = self.columns.get(&column).filter(|_| !wanted.is_empty()) else { return 0.0 };
        let (is_read, is_wanted) = (self.kept_rows_in(read).0, self.kept_rows_in(wanted).0);
        // Of each cell the rows that are read, and those of them that are wanted.
        let mut cells = vec![(0, 0); 1 + stats.top_n.len() + stats.histogram.buckets.len()];
        for ((cell, is_read), is_wanted) in stats.cells().zip(is_read).zip(is_wanted) {
            if let Some((read, wanted)) = cells.get_mut(cell).filter(|_| is_read) {
                (*read, *wanted) = (*read + 1, *wanted + i32::from(is_wanted));
            }
        }
        let (begin, end) = if earlier.is_lt() { (0, 1) } else { (1, 0) };
        let met = (0..cells.len()).filter(|cell| cells[*cell].1 > 0).map(|cell| stats.bounds(cell)[begin]);
        let Some(first) = (if earlier.is_lt() { met.min() } else { met.max() }) else { return 0.0 };
        let passed = (0..cells.len()).filter(|cell| stats.bounds(*cell)[end].cmp(first) == earlier);
        let passed: i32 = passed.map(|cell| cells[cell].0).sum();
        let share = f64::from(passed) / f64::from(cells.iter().map(|(read, _)| read).sum::<i32>());
        if (1.0 - share).powi(cells.iter().map(|(_, wanted)| wanted).sum()) < CHANCE_MAX {
            share
        } else {
            0.0
        }
    }

    /// Which kept rows lie in all ranges, how many are kept, and the share that would if the columns were independent.
    fn kept_rows_in(&self, columns: &[Restriction<'_>]) -> ([bool; CELL_ROWS_MAX], usize, f64) {
        let (mut in_all, mut rows, mut share) = ([true; CELL_ROWS_MAX], 0, 1.0);
        for (id, ranges, field_type) in columns.iter().filter(|(_, ranges, _)| ranges.len() <= RANGES_MAX) {
            let Some(stats) = self.columns.get(id).filter(|stats| stats.cells.len() >= 2) else { continue };
            let Some(met) = stats.cells_met(ranges, field_type) else { continue };
            let mut count = 0;
            for (in_all, cell) in in_all.iter_mut().zip(stats.cells()) {
                let is_met = met.get(cell) == Some(&true);
                *in_all &= is_met;
                count += u32::from(is_met);
            }
            rows = CELL_ROWS_MAX.min(stats.cells.len() / 2);
            share *= f64::from(count) / rows as f64;
        }
        (in_all, rows, share)
    }
}
