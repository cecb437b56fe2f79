//! Spares MIN and MAX the blocks whose zone maps cannot improve the result.
//!
//! The scan first returns rows of the most promising block for each aggregate. It may return them again later, which
//! changes neither function. Unlike the bounds in a zone map, these rows are visible and pass the filter.

use std::sync::Arc;

use tidewater_columnar::{Rows, Zone};
use tidewater_expr::{AggregateCall, AggregateFunction, EvalContext, Expr};
use tidewater_plan::CopOp;
use tidewater_types::EvalType;

use super::RangeSource;
use super::top_rows::{Ranking, first_step};
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::Demand;

/// An aggregation directly above a scan that has no groups, and only MIN and MAX of columns.
pub(in crate::coprocessor) struct Extremes {
    /// Each with the best rank that the scan has returned.
    wanted: Vec<(Ranking, Option<i128>)>,
    is_sampled: bool,
}

impl Extremes {
    pub(in crate::coprocessor) fn of(steps: &[CopOp]) -> Option<Self> {
        use AggregateFunction::{Max, Min};
        let CopOp::Aggregation { group_by, aggregates, .. } = first_step(steps)? else { return None };
        let wanted = |call: &AggregateCall| {
            let (Min | Max, [Expr::Column(column)]) = (call.function, &call.args[..]) else { return None };
            let has_zones = column.field_type.is_integer()
                || matches!(
                    column.field_type.eval_type(),
                    EvalType::Decimal | EvalType::DateTime | EvalType::Duration
                );
            has_zones.then_some((Ranking { column: column.index, is_descending: call.function == Max }, None))
        };
        let wanted: Vec<_> = aggregates.iter().map(wanted).collect::<Option<_>>()?;
        (group_by.is_empty() && !wanted.is_empty()).then_some(Self { wanted, is_sampled: false })
    }

    /// On the first call, returns rows that the scan must pass on. Does not move the cursor.
    pub(in crate::coprocessor) fn sample(
        cursor: &mut RangeSource,
        outputs: &Arc<Outputs>,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Option<Vec<Batch>> {
        let Self { mut wanted, .. } = demand.extremes.take_if(|own| !own.is_sampled)?;
        let mut rows = Vec::new();
        for (ranking, known) in &mut wanted {
            let batches = ranking
                .best_block(cursor, outputs, 1)
                .and_then(|start| Ranking::read(cursor, start, outputs, demand, eval));
            for batch in batches.unwrap_or_default() {
                if let Some((rank, at)) = ranking.ranks(&batch).min_by_key(|(rank, _)| *rank) {
                    *known = Some(rank.min(known.unwrap_or(rank)));
                    rows.push(Batch { rows: Rows::Listed(vec![batch.rows.positions()[at]]), ..batch });
                }
            }
        }
        demand.extremes = Some(Self { wanted, is_sampled: true });
        Some(rows)
    }

    /// Whether no value in these zones is better than the sample.
    pub(super) fn excludes(&self, zone_of: &dyn Fn(usize) -> Zone) -> bool {
        self.wanted.iter().all(|(ranking, known)| {
            known.zip(ranking.best_in(zone_of(ranking.column))).is_some_and(|(known, best)| known <= best)
        })
    }
}
