//! The nodes of a cluster: admission by token, certificates, the placement of PD members, and removal.
//!
//! ```text
//!  new node ── token, public key ──▶ Enrollment (on each PD member) ──┐
//!  operator ── tokens, removal, rotation ──▶ Operator ────────────────┼──▶ registry (one key in PD)
//!  each node ── Agent: applies the registry, reports its state ───────┘
//!               on the PD leader, it also advances rotations, removals and changes of PD members
//! ```
//!
//! # Invariants
//! * **The registry changes only by compare-and-swap**, and every step can be repeated. A procedure that was
//!   interrupted is finished by whichever node leads PD.
//! * **A node's ID follows from its key, which is saved before the node asks to join.** A retry is the same node.
//! * **A node reports only what is durable in its directory**, and a rotation waits for the reports of all nodes.
//!   Any two nodes therefore accept each other's certificates at all times.
//! * **A denial is permanent.** Every node keeps a copy of the registry, and restores what PD has lost.
//!
//! All nodes are trusted equally: the authority's private key is stored only on PD members, but any node can read it
//! from PD, as it can read all data.
//!
//! `discovery` hands tokens to nodes that share a secret. The other logic reaches the network only through
//! `link::Link`, and the disk only through `files::Files`. The tests replace both with a model that injects failures.

mod agent;
mod directory;
mod discovery;
mod enrollment;
mod error;
mod files;
mod leader;
mod link;
mod members;
#[cfg(test)]
mod model;
mod operator;
mod records;
mod registry;
mod removal;
mod rotation;
#[cfg(test)]
mod tests;

/// Used by other Tidewater crates. Not covered by the API promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::agent::{Agent, Role};
    pub use crate::directory::{NodeDirectory, token_addresses};
    pub use crate::discovery::{Discovery, Peers};
    pub use crate::enrollment::Enrollment;
    pub use crate::error::{ClusterError, Refusal};
    pub use crate::members::MEMBERS;
    pub use crate::operator::{NodeInfo, Operator, TOKEN_LIFETIME, TOKEN_USES};
    pub use crate::registry::Profile;
    pub use crate::removal::RemovalStep;
    pub use crate::rotation::RotationStep;
    pub use tidewater_trust::internal::NodeId;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
