//! Which tables without statistics are planned with provisional ones.

use std::sync::Arc;

use tidewater_stats::StatsProvider;
use tidewater_types::deeper;

use crate::logical::Logical;

/// Gives provisional statistics to the tables in which the choice of an index decides what is locked. Conditions must
/// have been pushed down.
pub(crate) fn use_provisional_stats(plan: &mut Logical, provider: &dyn StatsProvider) {
    if let Logical::DataSource(source) = plan
        && source.locks_ranges
        && source.table_stats.pseudo
        && source.hints.only.is_none()
        && source.named_keys() > 1
        && let Some(stats) = provider.provisional_stats(source.table.info.id)
    {
        source.stats = Arc::clone(&stats);
        source.table_stats = stats;
        source.has_provisional_stats = true;
    }
    for child in plan.children_mut() {
        deeper(|| use_provisional_stats(child, provider));
    }
}
