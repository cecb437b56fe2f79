//! The placement rules that put learners on columnar stores, and their progress.

use std::ops::Range;

use tidewater_codec::Key;
use tidewater_proto::{metapb, pdpb};

use super::{COLUMNAR_ENGINES, ENGINE_LABEL};
use crate::resolver::earlier_end;
use crate::{TxnClient, TxnError};

const RULE_GROUP: &str = "columnar";
/// Half of PD's limit; the rest is for placement policies.
const RULES_MAX: usize = 256;
/// PD's limit for one rule.
const LEARNERS_MAX: usize = 9;

/// A key range, its number of learners, and the location labels that separate them.
type Wanted = (Range<Key>, u32, Vec<String>);

impl TxnClient {
    /// Replaces all rules for columnar learners. Each entry is a bounded key range that overlaps no other, a number of
    /// learners, and location labels. The number is capped at that of the columnar stores, so call this regularly.
    pub async fn place_columnar_learners(&self, ranges: &[Wanted]) -> Result<(), TxnError> {
        let count_max = self.columnar_stores().await?.len().min(LEARNERS_MAX) as u32;
        let wanted = ranges.iter().filter(|(_, count, _)| count_max.min(*count) > 0).cloned().collect();
        let rule = |(range, count, location_labels): Wanted| pdpb::Rule {
            id: range.start.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect(),
            start_key: self.cluster.key_form.boundary(range.start.as_bytes()),
            end_key: self.cluster.key_form.boundary(range.end.as_bytes()),
            is_learner: true,
            count: count.min(count_max),
            required: vec![metapb::StoreLabel {
                key: ENGINE_LABEL.into(),
                value: COLUMNAR_ENGINES[0].into(),
            }],
            location_labels,
            ..Default::default()
        };
        let rules = coalesce(wanted, RULES_MAX).into_iter().map(rule).collect();
        let request = pdpb::SetRuleGroupRequest { header: None, group: RULE_GROUP.to_owned(), rules };
        match self.pd().set_rule_group(request).await {
            // TiKV's PD has no such request.
            Err(_) if count_max == 0 => Ok(()),
            result => result.map(drop).map_err(TxnError::Pd),
        }
    }

    /// The columnar stores on which PD places no learners because they are low on disk space.
    pub async fn full_columnar_stores(&self) -> Result<Vec<u64>, TxnError> {
        let mut full = Vec::new();
        for store_id in self.columnar_stores().await? {
            let request = pdpb::GetStoreRequest { store_id, ..Default::default() };
            let stats = self.pd().get_store(request).await.map_err(TxnError::Pd)?.stats;
            full.extend(stats.filter(|stats| stats.is_busy).map(|_| store_id));
        }
        Ok(full)
    }

    /// Splits a range by region and returns the stores that can serve each part from columns: its caught-up columnar
    /// learners, or its leader if the cluster has no columnar stores.
    pub async fn columnar_placement(
        &self,
        range: Range<Key>,
    ) -> Result<Vec<(Range<Key>, Vec<u64>)>, TxnError> {
        let topology = self.cluster.topology().await?;
        let (mut parts, mut from) = (Vec::new(), range.start);
        loop {
            let known = parts.len();
            for region in self.cluster.scan_regions(from.as_bytes()).await? {
                let Some(meta) = &region.region else { break };
                let bounds = self.cluster.key_form.range_of(meta)?;
                let Some((_, end)) = bounds.filter(|(start, _)| start[..] <= *from.as_bytes()) else { break };
                let peers = match topology.stores.is_empty() {
                    true => region.leader.into_iter().collect(),
                    false => topology.caught_up(&region),
                };
                let end = Key::new(earlier_end(&end, range.end.as_bytes()));
                parts.push((
                    std::mem::replace(&mut from, end.clone())..end,
                    peers.iter().map(|peer| peer.store_id).collect(),
                ));
                if from == range.end {
                    return Ok(parts);
                }
            }
            // PD has a gap until both halves of a split have been reported.
            if parts.len() == known {
                parts.push((from..range.end, Vec::new()));
                return Ok(parts);
            }
        }
    }
}

/// Joins the closest ranges until at most `limit` are left. The keys between them get learners too.
fn coalesce(mut ranges: Vec<Wanted>, limit: usize) -> Vec<Wanted> {
    ranges.sort_by(|one, other| one.0.start.cmp(&other.0.start));
    let position = |key: &Key| {
        u128::from_be_bytes(std::array::from_fn(|at| key.as_bytes().get(at).copied().unwrap_or(0)))
    };
    let mut gaps: Vec<_> = (1..ranges.len()).collect();
    gaps.sort_by_key(|&at| position(&ranges[at].0.start).saturating_sub(position(&ranges[at - 1].0.end)));
    gaps.truncate(ranges.len().saturating_sub(limit));
    gaps.sort_unstable();
    for at in gaps.into_iter().rev() {
        let (range, count, _) = ranges.remove(at);
        let previous = &mut ranges[at - 1];
        (previous.0.end, previous.1) = (range.end, previous.1.max(count));
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closest_ranges_share_a_rule() {
        let wanted = |start: &str, end: &str, count| (Key::new(start)..Key::new(end), count, Vec::new());
        let ranges = vec![wanted("a", "b", 1), wanted("m", "n", 1), wanted("o", "p", 2), wanted("q", "r", 1)];
        assert_eq!(coalesce(ranges.clone(), 4), ranges);
        assert_eq!(coalesce(ranges, 2), [wanted("a", "b", 1), wanted("m", "r", 2)]);
    }
}
