//! Which schedulers there are, which of them run, and when.

use std::collections::BTreeMap;

use super::balance::{self, Cursors};
use super::builder::PeerIds;
use super::context::{Context, micros};
use super::operator::{Operator, OperatorKind};
use super::{columnar, hot, operators};
use crate::ScheduleConfig;

/// How much less often a scheduler is asked that has found nothing to do.
const IDLE_FACTOR: i64 = 10;

/// What looks for regions that should change, in the order in which they are asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchedulerKind {
    /// Gives regions the peers that the rules ask for; asked when a region reports itself.
    Repair,
    /// Merges small neighbors; asked when a region reports itself.
    Merge,
    /// Takes leaders off stores that somebody named; asked when a region reports itself.
    EvictLeader,
    /// Takes leaders off a store that has become slow; asked when a region reports itself.
    EvictSlowStore,
    /// Evens out how much stores have.
    BalanceRegion,
    /// Evens out how many regions stores lead.
    BalanceLeader,
    /// Evens out the load of hot regions.
    HotRegion,
}

impl SchedulerKind {
    /// All there are.
    pub const ALL: [Self; 7] = [
        Self::Repair,
        Self::Merge,
        Self::EvictLeader,
        Self::EvictSlowStore,
        Self::BalanceRegion,
        Self::BalanceLeader,
        Self::HotRegion,
    ];

    /// PD's name for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair => "replica-checker",
            Self::Merge => "merge-checker",
            Self::BalanceRegion => "balance-region-scheduler",
            Self::BalanceLeader => "balance-leader-scheduler",
            Self::HotRegion => "balance-hot-region-scheduler",
            Self::EvictLeader => "evict-leader-scheduler",
            Self::EvictSlowStore => "evict-slow-store-scheduler",
        }
    }

    /// The scheduler of a name of PD's.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// Any scheduler, including those that the released [`SchedulerKind`] cannot name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SchedulerId {
    /// A scheduler of the stable API.
    Kind(SchedulerKind),
    /// Moves leaders to the nodes that use them; runs when a node reports its load.
    Gather,
}

impl SchedulerId {
    /// All schedulers.
    pub fn all() -> impl Iterator<Item = Self> {
        SchedulerKind::ALL.into_iter().map(Self::Kind).chain([Self::Gather])
    }

    /// Its name in the HTTP API and in the stored records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kind(kind) => kind.name(),
            Self::Gather => "gather-leader-scheduler",
        }
    }

    /// The scheduler with a name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|id| id.name() == name)
    }

    pub(crate) fn kind(self) -> Option<SchedulerKind> {
        if let Self::Kind(kind) = self { Some(kind) } else { None }
    }
}

impl From<SchedulerKind> for SchedulerId {
    fn from(kind: SchedulerKind) -> Self {
        Self::Kind(kind)
    }
}

/// What somebody has set a scheduler to by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rest {
    /// It was removed.
    Removed,
    /// It makes nothing before this time.
    Until(i64),
}

#[derive(Debug, Default)]
struct Scheduler {
    /// It makes nothing before.
    paused_until_micros: i64,
    next_run_micros: i64,
    cursors: Cursors,
}

/// The schedulers that were not removed.
#[derive(Debug)]
pub(crate) struct Schedulers {
    by_kind: BTreeMap<SchedulerId, Scheduler>,
    /// Of a removed one: nobody reads it.
    unused: Cursors,
    next_tick_micros: i64,
}

impl Default for Schedulers {
    fn default() -> Self {
        let by_kind = SchedulerId::all().map(|kind| (kind, Scheduler::default())).collect();
        Self { by_kind, unused: Cursors::new(), next_tick_micros: i64::MIN }
    }
}

impl Schedulers {
    /// Kinds with the time until which they are paused.
    pub(crate) fn all(&self) -> impl Iterator<Item = (SchedulerId, i64)> + '_ {
        self.by_kind.iter().map(|(kind, scheduler)| (*kind, scheduler.paused_until_micros))
    }

    /// Takes in what was set by hand, of all of them.
    pub(crate) fn set(&mut self, resting: &BTreeMap<SchedulerId, Rest>) {
        for kind in SchedulerId::all() {
            match resting.get(&kind) {
                Some(Rest::Removed) => drop(self.by_kind.remove(&kind)),
                Some(Rest::Until(until)) => {
                    self.by_kind.entry(kind).or_default().paused_until_micros = *until;
                }
                None => self.by_kind.entry(kind).or_default().paused_until_micros = 0,
            }
        }
    }

    pub(crate) fn is_active(&self, id: impl Into<SchedulerId>, now_micros: i64) -> bool {
        self.by_kind.get(&id.into()).is_some_and(|scheduler| scheduler.paused_until_micros <= now_micros)
    }

    /// Whether it is time to look around.
    pub(crate) fn begin_tick(&mut self, config: &ScheduleConfig, now_micros: i64) -> bool {
        let is_due = now_micros >= self.next_tick_micros;
        if is_due {
            self.next_tick_micros = now_micros.saturating_add(micros(config.tick));
        }
        is_due
    }

    pub(crate) fn due(&self, now_micros: i64) -> Vec<SchedulerKind> {
        let kinds = self.by_kind.iter().filter(|(_, scheduler)| scheduler.next_run_micros <= now_micros);
        kinds.filter_map(|(id, _)| id.kind()).filter(|kind| self.is_active(*kind, now_micros)).collect()
    }

    pub(crate) fn end_run(
        &mut self,
        config: &ScheduleConfig,
        kind: SchedulerKind,
        is_idle: bool,
        now_micros: i64,
    ) {
        if let Some(scheduler) = self.by_kind.get_mut(&kind.into()) {
            let pause = micros(config.tick).saturating_mul(if is_idle { IDLE_FACTOR } else { 1 });
            scheduler.next_run_micros = now_micros.saturating_add(pause);
        }
    }

    pub(crate) fn cursors(&mut self, kind: SchedulerKind) -> &mut Cursors {
        match self.by_kind.get_mut(&kind.into()) {
            Some(scheduler) => &mut scheduler.cursors,
            None => &mut self.unused,
        }
    }
}

/// The next region that a scheduler wants changed, if its limit lets it want any.
pub(crate) fn ask(
    kind: SchedulerKind,
    ctx: &Context<'_>,
    cursors: &mut Cursors,
    ids: &mut PeerIds,
) -> Option<Operator> {
    let room = |kind| operators::has_room(ctx, kind).then_some(());
    match kind {
        // They are asked when a region reports itself.
        SchedulerKind::Repair
        | SchedulerKind::Merge
        | SchedulerKind::EvictLeader
        | SchedulerKind::EvictSlowStore => None,
        SchedulerKind::BalanceRegion => {
            room(OperatorKind::Region)?;
            balance::region(ctx, cursors, ids).or_else(|| columnar::balance(ctx, ids))
        }
        SchedulerKind::BalanceLeader => {
            room(OperatorKind::Leader)?;
            balance::leader(ctx, cursors)
        }
        SchedulerKind::HotRegion => {
            room(OperatorKind::Hot)?;
            hot::leader(ctx)
        }
    }
}
