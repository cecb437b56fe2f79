//! Limits how many regions of a single-copy cluster move per store and minute (`store-limit`).
//!
//! Each such move invalidates the route that clients have cached, because no old peer remains to redirect them.

use std::collections::BTreeMap;

use super::operator::{Operator, OperatorKind, Step};
use crate::ScheduleConfig;

const MINUTE_MICROS: i64 = 60_000_000;

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When each store's recent moves would end if they were evenly spaced.
    done_micros: BTreeMap<u64, i64>,
}

impl Pace {
    /// Whether an operator may start. If so, it is counted.
    pub(super) fn admit(&mut self, config: &ScheduleConfig, operator: &Operator, now_micros: i64) -> bool {
        if config.replicated || !matches!(operator.kind, OperatorKind::Region | OperatorKind::Merge) {
            return true;
        }
        operator.steps.iter().all(|step| match *step {
            Step::TransferLeader { from_store, to_store } => {
                self.take(config, [from_store, to_store], now_micros)
            }
            _ => true,
        })
    }

    /// Allows a burst of as many moves as may run concurrently.
    fn take(&mut self, config: &ScheduleConfig, stores: [u64; 2], now_micros: i64) -> bool {
        let Some(step) = MINUTE_MICROS.checked_div(config.moves_per_store_minute_max.into()) else {
            return false;
        };
        let burst = step.saturating_mul(i64::try_from(config.moves_max).unwrap_or(i64::MAX));
        self.done_micros.retain(|_, done| *done > now_micros);
        let backlog = |store| self.done_micros.get(&store).map_or(0, |done| done - now_micros);
        if config.moves_max == 0 || stores.into_iter().any(|store| backlog(store) > burst - step) {
            return false;
        }
        for store in stores {
            *self.done_micros.entry(store).or_insert(now_micros) += step;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_are_evenly_spaced_after_a_burst() {
        for (limit, expected) in [(6, &[0, 1, 10, 20][..]), (0, &[])] {
            let config =
                ScheduleConfig { moves_per_store_minute_max: limit, moves_max: 2, ..Default::default() };
            let mut pace = Pace::default();
            let seconds: Vec<_> =
                (0..30).filter(|second| pace.take(&config, [1, 2], second * 1_000_000)).collect();
            assert_eq!(seconds, expected);
        }
    }
}
