//! Resource groups: definitions, admission, cluster-wide rates and runaway queries.
//!
//! Sits above `sysviews` and below `session`. A statement's [`Membership`] attaches a governor to its meter. Lower
//! layers call `tidewater_meter::pause` where they can wait, which charges the group and the CPU scheduler.
//!
//! # Invariants
//! * **Until a group is created or altered, nothing is governed**, and a statement only reads a flag.
//! * **Work is charged once**, to one group, also if it fails.
//! * **KILL ends every wait.** Statements that release locks or change groups never wait for admission.
//! * **Admission does no I/O.** Nodes exchange their demand in the background.

mod catalog;
mod commands;
mod definition;
mod errors;
mod governor;
mod group;
mod membership;
mod node;
mod runaway;
mod shares;
mod tables;
mod watch;

pub use commands::{PlanFingerprint, run_command};
pub use definition::{GroupDefinition, TaskType};
pub use membership::{Membership, Request};
pub use node::ResourceGroups;
pub use tables::tables;

/// The group of sessions that have no other.
const DEFAULT_GROUP: &str = "default";
/// The group of the server's own jobs.
const BACKGROUND_GROUP: &str = "tidewater_background";
