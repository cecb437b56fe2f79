//! The planted bugs that scenarios must find.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_catalog::TableInfo;
use tidewater_codec::{Key, feed};
use tidewater_kv::Node;
use tidewater_proto::internal::branch::MARKER;
use tidewater_proto::internal::command::Commit;
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::kvrpcpb::Op;
use tidewater_proto::{StoreRequest, StoreService, coprocessor, metapb};

use crate::range_lock;

/// A bug that a [`Scenario`](crate::Scenario) must find.
///
/// A transaction that loses its range locks commits as if it still held them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScenarioBug {
    /// Range locks are lost when their region splits.
    DropAtSplit,
    /// Range locks are lost when their region gets another leader. This requires replicas.
    DropAtLeaderChange,
    /// A store that is to commit the locks of a large transaction in a range rolls them back.
    RollBackAtResolution,
    /// The change feed of a materialized view omits the first half of each interval.
    SkipViewChanges,
    /// A branch commits a deletion without its marker, so that the parent's row returns.
    OmitDeleteMarkers,
    /// Garbage collection removes the versions that branches have pinned.
    IgnorePins,
    /// A migration commits its rows, but not the new definition of table `t`.
    CommitWithoutDefinition,
}

impl ScenarioBug {
    /// All bugs.
    pub const ALL: &[Self] = &[
        Self::DropAtSplit,
        Self::DropAtLeaderChange,
        Self::RollBackAtResolution,
        Self::SkipViewChanges,
        Self::OmitDeleteMarkers,
        Self::IgnorePins,
        Self::CommitWithoutDefinition,
    ];

    /// Finds a bug by its name, in any letter case.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| format!("{bug:?}").eq_ignore_ascii_case(name))
    }

    /// Returns what the store does instead of writing this value.
    fn instead_of(self, value: &[u8]) -> Option<Op> {
        match self {
            Self::OmitDeleteMarkers if value == MARKER => Some(Op::Del),
            Self::CommitWithoutDefinition => {
                let table: TableInfo = serde_json::from_slice(value).ok()?;
                (table.name.matches("t")).then_some(Op::Lock)
            }
            _ => None,
        }
    }

    fn alter_request(self, request: &mut StoreRequest) {
        range_lock::with_prewrite(request, |prewrite| {
            for mutation in &mut prewrite.mutations {
                if let Some(op) = self.instead_of(&mutation.value) {
                    (mutation.op, mutation.value) = (op.into(), Bytes::new());
                }
            }
        });
        match (self, request) {
            (Self::RollBackAtResolution, StoreRequest::ResolveLock(request)) if request.keys.is_empty() => {
                request.commit_version = 0;
            }
            (Self::SkipViewChanges, StoreRequest::Coprocessor(request))
                if request.tp == feed::Request::TYPE =>
            {
                if let Ok(mut changes) = feed::Request::decode(&request.data)
                    && changes.consumer.starts_with(b"materialized-view-")
                {
                    changes.after = changes.after.into_inner().midpoint(request.start_ts).into();
                    request.data = changes.encode().into();
                }
            }
            _ => {}
        }
    }
}

/// Applies a [`ScenarioBug`] to the requests that arrive at the stores. It does nothing until one is planted.
#[derive(Default)]
pub(crate) struct ScenarioMeddler(Mutex<State>);

#[derive(Default)]
struct State {
    bug: Option<ScenarioBug>,
    /// By region ID.
    regions: BTreeMap<u64, Observed>,
    /// The start timestamps of the transactions whose locks were dropped.
    victims: BTreeSet<u64>,
}

/// A region as its leader last served it, and the transactions that have locked ranges in it.
struct Observed {
    store_id: u64,
    region: metapb::Region,
    lockers: BTreeSet<u64>,
}

impl ScenarioMeddler {
    pub(crate) fn plant(&self, bug: Option<ScenarioBug>) {
        self.0.lock().bug = bug;
    }

    /// Does to a typed commit what [`Self::arrival`] does to its message.
    pub(crate) fn alter_commit(&self, commit: &mut Commit) {
        let state = self.0.lock();
        if state.victims.contains(&commit.start_ts) {
            commit.ranges.iter_mut().for_each(Vec::clear);
        }
        for mutation in &mut commit.mutations {
            if let Some(op) = state.bug.and_then(|bug| bug.instead_of(&mutation.value)) {
                (mutation.op, mutation.value) = (op, Bytes::new());
            }
        }
    }

    pub(crate) async fn arrival(&self, request: &mut StoreRequest, node: &Node) {
        let dropped = self.0.lock().arrival(request, node);
        for start_ts in dropped {
            // A store that is shutting down loses its locks in any case.
            let _ = node.call(range_lock::release(start_ts)).await;
        }
    }
}

impl State {
    /// Returns the transactions whose locks the store must drop before it executes the request.
    fn arrival(&mut self, request: &mut StoreRequest, node: &Node) -> BTreeSet<u64> {
        let Some(bug) = self.bug else { return BTreeSet::new() };
        bug.alter_request(request);
        if bug == ScenarioBug::IgnorePins {
            tidewater_kv::internal::ignore_pins(node);
        }
        let dropped = self.observe(bug, node);
        self.victims.extend(&dropped);

        let Some(mut command) = range_lock::decode(request) else { return dropped };
        let (start_ts, store_id) = (command.start_ts, node.store_id());
        let is_victim = self.victims.contains(&start_ts);
        match &mut command.command {
            Some(Command::Lock(lock)) => {
                for observed in self.regions.values_mut().filter(|observed| observed.store_id == store_id) {
                    if lock.ranges.iter().any(|range| overlaps(&observed.region, range)) {
                        observed.lockers.insert(start_ts);
                    }
                }
            }
            // Without claims, the store has nothing to verify.
            Some(Command::Confirm(confirm)) if is_victim => confirm.claims.clear(),
            Some(Command::Commit(commit)) if is_victim => commit.claims.clear(),
            _ => {}
        }
        range_lock::replace(request, &command);
        dropped
    }

    /// Records the regions that a store serves, and returns the lockers of those that triggered the bug.
    fn observe(&mut self, bug: ScenarioBug, node: &Node) -> BTreeSet<u64> {
        let (store_id, mut dropped) = (node.store_id(), BTreeSet::new());
        for region in node.served_regions() {
            let mut lockers = BTreeSet::new();
            if let Some(before) = self.regions.remove(&region.id) {
                let is_triggered = match bug {
                    ScenarioBug::DropAtSplit => has_shrunk(&before.region, &region),
                    ScenarioBug::DropAtLeaderChange => before.store_id != store_id,
                    _ => false,
                };
                match is_triggered {
                    true => dropped.extend(before.lockers),
                    false => lockers = before.lockers,
                }
            }
            self.regions.insert(region.id, Observed { store_id, region, lockers });
        }
        dropped
    }
}

fn has_shrunk(before: &metapb::Region, now: &metapb::Region) -> bool {
    now.start_key > before.start_key || (!now.end_key.is_empty() && is_below(&now.end_key, &before.end_key))
}

fn overlaps(region: &metapb::Region, range: &coprocessor::KeyRange) -> bool {
    let encode = |key: &[u8]| Key::new(key).encode().into_bytes();
    is_below(&encode(&range.start), &region.end_key)
        && (range.end.is_empty() || is_below(&region.start_key, &encode(&range.end)))
}

/// An empty `end` is unbounded.
fn is_below(key: &[u8], end: &[u8]) -> bool {
    end.is_empty() || key < end
}
