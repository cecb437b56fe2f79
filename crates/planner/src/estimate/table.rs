//! How many rows of one table fulfil conditions, by its histograms.

use std::borrow::Cow;
use std::collections::BTreeMap;

use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::ScanColumn;
use tidewater_stats::{PSEUDO_BETWEEN_RATE, Restriction, TableStats};
use tidewater_types::deeper;

use super::{Estimator, any_of, as_stored};
use crate::expr_tools::{as_call, visit};
use crate::logical::DataSource;
use crate::ranges::{RangeColumn, derive, is_open_like};

/// Of an IN list with more values than this, so many stand for all.
const LISTED_MAX: usize = 1024;
/// With more ranges in a column, conditions are not combined partition by partition.
const BY_PARTITION_MAX: usize = 64;

/// The share of a table's rows that fulfil conditions: column by column with the histograms, corrected where the
/// columns go together; what no histogram can tell by rule of thumb.
pub(crate) fn source_selectivity(source: &DataSource, conditions: &[Expr], estimator: &Estimator<'_>) -> f64 {
    let rows = source.stats.row_count;
    if rows <= 0.0 {
        return 0.0;
    }
    let facts: Vec<Facts> = conditions.iter().map(|own| Facts::of(own, estimator.eval())).collect();
    let ranges = ColumnRanges::of(source, conditions, &facts, estimator.eval());
    // Columns that go together within a partition need not do so across partitions.
    let mut share = match source.stats.summed_partitions().filter(|_| ranges.are_several_and_short()) {
        Some(parts) => parts.map(|part| ranges.share(source, part) * part.row_count).sum::<f64>() / rows,
        None => ranges.share(source, &source.stats),
    };
    for (position, condition) in conditions.iter().enumerate() {
        if ranges.used[position] {
            continue;
        }
        share *= match as_call(condition) {
            Some(("not", [inner])) if is_open_like(inner) => 0.9,
            Some(("not", [list])) if list.as_call("in").is_some() && !facts[position].is_deferred => {
                (1.0 - source_selectivity(source, std::slice::from_ref(list), estimator)).max(1.0 / rows)
            }
            // Equality with a parameter or an outer column.
            Some(("eq", _)) => estimator.selectivity(condition),
            Some(("lt" | "le" | "gt" | "ge", _)) if facts[position].is_deferred => {
                (1.0 / PSEUDO_BETWEEN_RATE).sqrt()
            }
            Some(("fulltext_match", _)) => FOUND_SHARE,
            _ => alternatives_selectivity(source, condition, estimator),
        };
    }
    share.clamp(0.0, 1.0)
}

/// What the conditions of a table leave of its columns, without long lists.
pub(crate) fn restrictions<'s>(source: &'s DataSource, eval: &EvalContext) -> Vec<Restriction<'s>> {
    let facts: Vec<Facts> = source.conditions.iter().map(|own| Facts::of(own, eval)).collect();
    let ranges = ColumnRanges::of(source, &source.conditions, &facts, eval);
    ranges
        .columns
        .into_iter()
        .zip(ranges.scales)
        .filter_map(|(own, scale)| (scale == 1.0).then_some(own))
        .collect()
}

/// What conditions on single columns leave of these.
struct ColumnRanges<'s> {
    columns: Vec<Restriction<'s>>,
    /// For each column, how many ranges each of its ranges stands for.
    scales: Vec<f64>,
    /// For each condition, whether it went into ranges.
    used: Vec<bool>,
}

impl<'s> ColumnRanges<'s> {
    fn of(source: &'s DataSource, conditions: &[Expr], facts: &[Facts], eval: &EvalContext) -> Self {
        let mut found = Self { columns: Vec::new(), scales: Vec::new(), used: vec![false; conditions.len()] };
        let mut by_column: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for (position, fact) in facts.iter().enumerate() {
            if let (Some(column), false) =
                (fact.column, fact.is_deferred || is_open_like(&conditions[position]))
            {
                by_column.entry(column).or_default().push(position);
            }
        }
        for (scan, column) in source.all_columns.iter() {
            let ScanColumn::Column(offset) = scan else { continue };
            let Some(own) = by_column.remove(&column.unique_id) else { continue };
            let range_column = RangeColumn {
                unique_id: column.unique_id,
                field_type: column.field_type.clone(),
                length: -1,
            };
            let (selected, scale) = match thinned_list(&conditions[own[0]]).filter(|_| own.len() == 1) {
                Some((shorter, scale)) => (vec![shorter], scale),
                None => (own.iter().map(|position| conditions[*position].clone()).collect(), 1.0),
            };
            let derived = derive(std::slice::from_ref(&range_column), &selected, eval);
            if !derived.used.contains(&true) {
                continue;
            }
            for (position, is_used) in own.iter().zip(&derived.used) {
                found.used[*position] |= is_used;
            }
            let ranges =
                as_stored(Cow::Owned(derived.ranges), std::slice::from_ref(&column.field_type), eval);
            found.columns.push((
                source.table.info.columns[*offset].id,
                ranges.into_owned(),
                &column.field_type,
            ));
            found.scales.push(scale);
        }
        found
    }

    fn are_several_and_short(&self) -> bool {
        self.columns.len() > 1 && self.columns.iter().all(|(_, ranges, _)| ranges.len() <= BY_PARTITION_MAX)
    }

    /// The share of the rows that `stats` describe which lies in the ranges of all columns.
    fn share(&self, source: &DataSource, stats: &TableStats) -> f64 {
        let handle = source.table.info.handle_column().map(|handle| handle.id);
        let (grouped, mut share) = stats.group_share(&self.columns).unwrap_or((&[], 1.0));
        let mut least = share;
        for ((id, ranges, field_type), scale) in self.columns.iter().zip(&self.scales) {
            let found = stats.column_rows(*id, ranges, field_type, handle == Some(*id));
            // Statistics are a sample of the past: only a contradiction is known to have no row.
            let found = if ranges.is_empty() && *scale == 1.0 { 0.0 } else { (found * scale).max(1.0) };
            let kept = (found / stats.row_count).min(1.0);
            share *= if grouped.contains(id) { 1.0 } else { kept };
            least = least.min(kept);
        }
        let correlation = match grouped {
            [] => stats.correlation(&self.columns),
            // The first column of the group stands for it.
            [_, others @ ..] => {
                let columns = self.columns.iter().filter(|(id, ..)| !others.contains(id));
                stats.correlation(&columns.cloned().collect::<Vec<_>>())
            }
        };
        (share * correlation).min(least)
    }
}

/// A long IN list with every n-th of its values, and n.
fn thinned_list(condition: &Expr) -> Option<(Expr, f64)> {
    let call = condition.as_call("in").filter(|call| call.args.len() > 2 * LISTED_MAX)?;
    let step = call.args.len() / LISTED_MAX;
    // The first argument is what is looked for.
    let args = call.args.iter().step_by(step).cloned().collect();
    Some((crate::expr_tools::call("in", args, &EvalContext::default()).ok()?, step as f64))
}

/// What one look at a condition tells.
struct Facts {
    /// The column it reads, if that is one.
    column: Option<u64>,
    /// It depends on an outer row or an unbound parameter. A generic plan is estimated for its first values.
    is_deferred: bool,
}

impl Facts {
    fn of(condition: &Expr, eval: &EvalContext) -> Self {
        let (mut column, mut is_one, mut is_deferred) = (None, true, false);
        visit(condition, &mut |expr| match expr {
            Expr::Column(own) => {
                is_one &= column.is_none_or(|other| other == own.unique_id);
                column = Some(own.unique_id);
            }
            _ => is_deferred |= crate::expr_tools::is_unknown(expr, eval),
        });
        Facts { column: column.filter(|_| is_one), is_deferred }
    }
}

/// An OR over several columns: each alternative by the histograms.
fn alternatives_selectivity(source: &DataSource, condition: &Expr, estimator: &Estimator<'_>) -> f64 {
    if !matches!(as_call(condition), Some(("or", _))) {
        return estimator.selectivity(condition);
    }
    any_of(&condition.operands("or"), |alternative| {
        let parts: Vec<Expr> = alternative.operands("and").into_iter().cloned().collect();
        deeper(|| source_selectivity(source, &parts, estimator))
    })
}

/// The share of rows that a full-text search is taken to find; there are no statistics of words.
pub(crate) const FOUND_SHARE: f64 = 0.01;
