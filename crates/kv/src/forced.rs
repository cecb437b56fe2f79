//! Forced recovery: the stopped survivors of a cluster continue without the stores that held the majority of a region.
//!
//! ```text
//!  each survivor ── survey ──► StoreReport ──┐
//!                                            ├── plan ──► Plan ── apply ──► each survivor ── announce ──► PD
//!  each survivor ── survey ──► StoreReport ──┘
//! ```
//!
//! # Invariants
//! * **A survey writes nothing**, and the planner is a pure function of the reports.
//! * **A rebuilt range gets new regions.** Their IDs and version are far above any that the cluster has used, so no
//!   message, replica or PD record of an old group can affect them.
//! * **No old replica survives in a rebuilt range**, and no replica outside one is changed.
//! * **A store with a partly applied plan does not start.** It stores the plan first, and applying it again finishes.

mod announce;
mod apply;
mod plan;
mod replay;
mod report;

use tidewater_raft::DeviceError;

use crate::EngineError;

pub(crate) use announce::announce;
pub use apply::{apply, check_unchanged, pending_plan};
pub use plan::{Loss, NewRegion, Plan, Survivor, plan};
pub use report::{KeyRange, ReplicaReport, StoreReport, copy_logged_writes, survey};

/// Why a forced recovery cannot proceed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ForcedError {
    /// The store cannot be read or written.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The Raft log cannot be read or written.
    #[error(transparent)]
    Log(#[from] DeviceError),
    /// The stores, reports and plan do not belong together.
    #[error("{0}")]
    Refused(String),
}
