//! Corrects the estimates for a table of which a join uses only a range of keys.
//!
//! A calendar of 200 years is joined with 5 years of sales. One year is a 200th of the calendar, but a fifth of the
//! sales. A condition on a column that follows the key is therefore taken to select from the range in use.

use std::collections::{BTreeMap, BTreeSet};

use super::Set;
use super::chain::Chain;
use super::graph::Graph;
use crate::estimate::Estimator;
use crate::expr_tools::collect_columns;
use crate::logical::Logical;

/// A column that spans more of its table does not follow the key.
const SPANNED_SHARE_MAX: f64 = 0.3;

/// A factor for the rows of the sets that have all leaves of `restricted` and any of `referring`.
pub(super) struct UsedKeys {
    restricted: Set,
    referring: Set,
    factor: f64,
}

impl UsedKeys {
    pub(super) fn of(chain: &Chain, graph: &Graph, estimator: &Estimator<'_>) -> Vec<Self> {
        let mut found = BTreeMap::new();
        for (class, (leaf, key)) in chain.classes.iter().flat_map(|all| all.iter().map(move |own| (all, own)))
        {
            let (Logical::DataSource(source), key) = (&chain.leaves[*leaf].plan, key.unique_id) else {
                continue;
            };
            let mut references = class
                .iter()
                .filter(|(other, own)| other != leaf && estimator.uses_part_of(own.unique_id, key));
            let referring = references.clone().fold(0, |set: Set, (other, _)| set | 1 << other);
            let Some((_, reference)) = references.next() else { continue };
            let correction = |(restricted, columns): (Set, BTreeSet<u64>)| {
                let own = columns.intersection(&chain.leaves[*leaf].ids).filter(|id| **id != key);
                let shares = own.filter_map(|id| estimator.share_spanned(*id, key, reference.unique_id));
                let share = shares.reduce(f64::min).filter(|share| *share <= SPANNED_SHARE_MAX)?;
                let factor = share.recip().min(source.stats.row_count / graph.rows(restricted));
                (factor > 1.0 && restricted & referring == 0).then_some(Self {
                    restricted,
                    referring,
                    factor,
                })
            };
            found.extend(restrictions(chain, *leaf).into_iter().find_map(correction).map(|own| (*leaf, own)));
        }
        found.into_values().collect()
    }

    pub(super) fn factor(&self, set: Set) -> f64 {
        if self.restricted & !set == 0 && self.referring & set != 0 { self.factor } else { 1.0 }
    }
}

/// The columns in the conditions on a leaf, by the leaves that these need. Its own conditions come first.
fn restrictions(chain: &Chain, leaf: usize) -> BTreeMap<Set, BTreeSet<u64>> {
    let own: Set = 1 << leaf;
    let mut conditions = Vec::from_iter(chain.leaves[leaf].plan.exprs().into_iter().map(|expr| (expr, own)));
    conditions.extend(chain.conditions.iter().map(|(expr, needs)| (expr, *needs)));
    for (at, attachment) in
        (0..).zip(&chain.leaves).filter_map(|(at, leaf)| Some((at, leaf.attachment.as_ref()?)))
    {
        conditions
            .extend(attachment.join.conditions.iter().map(|expr| (expr, attachment.needs | 1u64 << at)));
    }
    let mut all = BTreeMap::new();
    // The selectivity of other comparisons between tables is a guess that does not depend on the range.
    conditions.retain(|(expr, needs)| *needs == own || (needs & own != 0 && expr.as_call("eq").is_some()));
    for (condition, needs) in conditions {
        collect_columns(condition, all.entry(needs).or_default());
    }
    for class in &chain.classes {
        let Some((_, column)) = class.iter().find(|(at, _)| *at == leaf) else { continue };
        for (other, _) in class.iter().filter(|(at, _)| *at != leaf) {
            all.entry(own | 1u64 << other).or_default().insert(column.unique_id);
        }
    }
    all
}
