//! Divides the rate of each group among the SQL nodes.
//!
//! A node on which a limited group is active writes its demand to its own record, and reads those of the others. All
//! nodes compute the same max-min fair division, so there is no coordinator. Until a node has reported demand for a
//! group, or if it cannot, it uses an equal part of the rate. An idle node writes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidewater_resource::fair_share;
use tidewater_statement::Services;
use tidewater_statement::error::from_ddl;
use tidewater_types::SqlError;
use tokio::time::{Instant, timeout};

use crate::errors::invalid;
use crate::group::Group;

/// After this time, the other nodes take over the share of a node that has stopped reporting.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);
/// A node that uses this part of its share probably wants more.
const SATURATION: f64 = 0.95;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Demand {
    PerSecond(f64),
    More,
}

/// A node's demand for each group that it uses.
type Report = BTreeMap<String, Demand>;

#[derive(Default)]
pub(crate) struct Shares {
    /// The number of live nodes, and when it was read.
    nodes: Option<(usize, Instant)>,
    /// The last reading of each bucket.
    supplied: BTreeMap<String, (Instant, f64)>,
    own: Report,
    others: Vec<Report>,
}

impl Shares {
    pub(crate) fn share_of(&self, group: &str, rate: f64) -> f64 {
        if !self.own.contains_key(group) {
            return rate / self.nodes.map_or(1, |(count, _)| count.max(1)) as f64;
        }
        let demands = self.others.iter().filter_map(|report| report.get(group)).map(|demand| match demand {
            Demand::PerSecond(units) => *units,
            Demand::More => f64::INFINITY,
        });
        fair_share(rate, demands.collect())
    }

    pub(crate) async fn count_nodes(&mut self, services: &Services) -> Result<(), SqlError> {
        self.nodes = Some((services.ddl.nodes().await.map_err(from_ddl)?.len(), Instant::now()));
        Ok(())
    }

    /// Reports this node's demand and sets the rates of its buckets.
    pub(crate) async fn exchange(
        &mut self,
        services: &Services,
        groups: &BTreeMap<String, Arc<Group>>,
    ) -> Result<(), SqlError> {
        self.supplied.retain(|name, _| groups.contains_key(name));
        let report =
            groups.values().filter_map(|group| Some((group.name.clone(), self.measure(group)?))).collect();
        let result = timeout(REPORT_LIFETIME, self.send(services, report)).await;
        for group in groups.values().filter(|group| group.bucket.rate().is_some()) {
            let rate = group.definition.load().effective_rate();
            group.bucket.set_rate(rate.map(|rate| self.share_of(&group.name, rate)));
        }
        result.unwrap_or_else(|_| Err(invalid("Timed out reporting the demand of resource groups")))
    }

    async fn send(&mut self, services: &Services, report: Report) -> Result<(), SqlError> {
        // It stays empty if this fails.
        let previous = std::mem::take(&mut self.own);
        if self.nodes.is_none_or(|(_, read)| read.elapsed() > REPORT_LIFETIME) {
            self.count_nodes(services).await?;
        }
        if report.is_empty() && previous.is_empty() {
            return Ok(());
        }
        let node = services.ddl.number();
        let others = services
            .ddl
            .with_meta(|meta| Box::pin(meta.exchange_resource_demand(node, report.clone(), REPORT_LIFETIME)));
        self.others = others.await.map_err(from_ddl)?;
        self.own = report;
        Ok(())
    }

    /// Measures the tokens supplied, not those consumed, because a large charge is paid over several rounds.
    fn measure(&mut self, group: &Group) -> Option<Demand> {
        let (share, now, supplied) = (group.bucket.rate()?, Instant::now(), group.bucket.supplied());
        let earlier = self.supplied.insert(group.name.clone(), (now, supplied));
        let used = earlier.map_or(0.0, |(then, before)| (supplied - before) / (now - then).as_secs_f64());
        if used >= share * SATURATION || group.bucket.charge(0.0).is_some() {
            return Some(Demand::More);
        }
        (used > 0.0).then_some(Demand::PerSecond(used))
    }
}
