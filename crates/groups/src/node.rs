//! A SQL node's copy of the groups, and its periodic work.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use futures::future::BoxFuture;
use tidewater_meter::Meter;
use tidewater_resource::{Scheduler, TokenBucket};
use tidewater_statement::Services;
use tidewater_statement::error::from_ddl;
use tidewater_types::SqlError;

use crate::catalog::Catalog;
use crate::definition::{Background, TaskType};
use crate::errors::{DISABLED, UNKNOWN_GROUP};
use crate::governor::Governed;
use crate::group::Group;
use crate::runaway::RunawayLog;
use crate::shares::Shares;
use crate::watch::Watch;
use crate::{BACKGROUND_GROUP, DEFAULT_GROUP};

/// The resource groups of a SQL node. It has none until the first [`Self::reload`].
#[derive(Default)]
pub struct ResourceGroups {
    is_active: AtomicBool,
    services: OnceLock<Weak<Services>>,
    pub(crate) groups: ArcSwap<BTreeMap<String, Arc<Group>>>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) background: ArcSwapOption<Background>,
    /// Seconds of CPU time, for `UTILIZATION_LIMIT`.
    pub(crate) background_cpu: TokenBucket,
    pub(crate) runaways: RunawayLog,
    /// Held while definitions or rates change, so that older ones never replace newer ones.
    shares: tokio::sync::Mutex<Shares>,
}

impl ResourceGroups {
    /// The interval of [`Self::round`].
    pub const INTERVAL: Duration = Duration::from_millis(250);

    /// Whether resource control is enabled and anything has been configured.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Loads the stored groups and applies `tidb_enable_resource_control`.
    pub fn reload<'a>(&'a self, services: &'a Arc<Services>) -> BoxFuture<'a, Result<(), SqlError>> {
        self.services.get_or_init(|| Arc::downgrade(services));
        Box::pin(async move { self.load(services, &mut *self.shares.lock().await).await })
    }

    async fn load(&self, services: &Services, shares: &mut Shares) -> Result<(), SqlError> {
        let (catalog, now_micros) = (Catalog::load(services).await?, services.clock.now_micros());
        let is_active = catalog.is_in_use() && check_enabled(services).is_ok();
        if is_active {
            shares.count_nodes(services).await?;
        }
        let background = catalog.group(DEFAULT_GROUP)?.background.clone().filter(|_| is_active);
        let percent = background.as_ref().and_then(|background| background.cpu_percent);
        self.background_cpu.set_rate(percent.map(|percent| self.scheduler.cores() * percent as f64 / 100.0));
        self.background.store(background.map(Arc::new));

        let (mut dropped, mut groups) = (BTreeMap::clone(&self.groups.load()), BTreeMap::new());
        for (name, definition) in catalog.groups {
            let group = dropped.remove(&name).unwrap_or_else(|| Arc::new(Group::new(&name)));
            let rate = definition.effective_rate().filter(|_| is_active);
            group.bucket.set_rate(rate.map(|rate| shares.share_of(&name, rate)));
            group.definition.store(Arc::new(definition));
            let mut watches = group.watches.write();
            watches.retain(|watch| watch.id.is_none());
            for watch in
                catalog.watches.iter().filter(|watch| watch.group == name && watch.is_live(now_micros))
            {
                watches.insert(watch.clone());
            }
            drop(watches);
            groups.insert(name, group);
        }
        for group in dropped.values() {
            group.bucket.set_rate(None);
            group.publish();
        }
        self.groups.store(Arc::new(groups));
        self.is_active.store(is_active, Ordering::Relaxed);
        Ok(())
    }

    /// Publishes usage, adjusts this node's share of each rate, and stores new watches.
    pub fn round<'a>(&'a self, services: &'a Services) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let mut shares = self.shares.lock().await;
            if !self.is_active() {
                return Ok(());
            }
            let (groups, now_micros) = (self.groups.load_full(), services.clock.now_micros());
            for group in groups.values() {
                group.publish();
                group.watches.write().retain(|watch| watch.is_live(now_micros));
            }
            if services.ddl.is_one_of_several() {
                shares.exchange(services, &groups).await?;
            }
            drop(shares);
            self.store_watches().await
        })
    }

    /// Lifts all rates, so that no waiting job delays a shutdown.
    pub fn stop(&self) {
        self.is_active.store(false, Ordering::Relaxed);
        self.background_cpu.set_rate(None);
        self.groups.load().values().for_each(|group| group.bucket.set_rate(None));
    }

    /// Returns the meter under which a background job runs, if resource control is active.
    pub fn background_meter(self: &Arc<Self>, task: TaskType) -> Option<Meter> {
        let (group, meter) = (self.find(BACKGROUND_GROUP).filter(|_| self.is_active())?, Meter::default());
        meter.govern(Arc::new(Governed::new(self, group, Some(task))));
        Some(meter)
    }

    /// Fails unless an account or session can be assigned to this group.
    pub fn check_assignable(&self, services: &Services, name: &str) -> Result<(), SqlError> {
        if name != DEFAULT_GROUP {
            check_enabled(services)?;
        }
        self.known(name).map(drop)
    }

    pub(crate) fn find(&self, name: &str) -> Option<Arc<Group>> {
        self.groups.load().get(name).cloned()
    }

    pub(crate) fn known(&self, name: &str) -> Result<Arc<Group>, SqlError> {
        self.find(name).ok_or_else(|| UNKNOWN_GROUP.with(&[&name]))
    }

    pub(crate) fn watches(&self, is_wanted: impl Fn(&Watch) -> bool) -> Vec<Watch> {
        let mut watches = Vec::new();
        for group in self.groups.load().values() {
            watches.extend(group.watches.read().iter().filter(|watch| is_wanted(watch)).cloned());
        }
        watches
    }

    /// Stores the watches for runaway queries that this node has identified, which sends them to the other nodes.
    pub(crate) async fn store_watches(&self) -> Result<(), SqlError> {
        let mut shares = self.shares.lock().await;
        let new: Arc<[Watch]> = self.watches(|watch| watch.id.is_none()).into();
        let Some(services) = self.services().filter(|_| !new.is_empty()) else { return Ok(()) };
        let (source, added) = (self.address().await?, Arc::clone(&new));
        let add = move |catalog: &mut Catalog| {
            for watch in added.iter() {
                if !catalog.watches.iter().any(|known| known.has_subject_of(watch))
                    && let Err(error) =
                        catalog.add_watch(&Watch { source: Some(source.clone()), ..watch.clone() })
                {
                    tracing::warn!(group = watch.group, %error, "discarded the watch for a runaway query");
                }
            }
            Ok(())
        };
        Catalog::edit(&services, add).await?;
        self.load(&services, &mut shares).await?;
        // Those that the load has not replaced were discarded.
        self.groups
            .load()
            .values()
            .for_each(|group| group.watches.write().retain(|watch| !new.contains(watch)));
        Ok(())
    }

    /// Returns the SQL address of this node, which is empty for an embedded database.
    pub(crate) async fn address(&self) -> Result<String, SqlError> {
        let Some(services) = self.services() else { return Ok(String::new()) };
        let nodes = services.ddl.nodes().await.map_err(from_ddl)?;
        let own = nodes.into_iter().find(|(id, _)| *id == services.ddl.node());
        Ok(own.map(|(_, info)| info.address).unwrap_or_default())
    }

    fn services(&self) -> Option<Arc<Services>> {
        self.services.get()?.upgrade()
    }
}

pub(crate) fn check_enabled(services: &Services) -> Result<(), SqlError> {
    if services.variables.is_on("tidb_enable_resource_control") { Ok(()) } else { Err(DISABLED.with(&[])) }
}
