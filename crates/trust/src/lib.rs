//! The certificate authority of a cluster, the certificates of its nodes, and join tokens.
//!
//! A certificate identifies a cluster and a node, but no address, so a node can move without a new certificate:
//!
//! ```text
//! authority   O=Tidewater cluster 5f0c..., CN=authority 91ab...
//! node        O=Tidewater cluster 5f0c..., CN=node 07d2...
//! ```
//!
//! The issuer receives only a public key, so a node cannot request a name. An authority is rotated in three steps: all
//! nodes trust both, all nodes receive new certificates, and all nodes drop the old authority.
//!
//! The crate performs no I/O, reads no clock and verifies no signature; `tidewater-rpc` does that in its handshakes.

mod authority;
mod certificate;
mod error;
mod names;
mod token;

/// Used by other Tidewater crates. Not covered by the API promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::authority::{Authority, CLOCK_SKEW_MAX, NODE_HOST_NAME, NODE_LIFETIME, NodeKey};
    pub use crate::certificate::{Bundle, Certificate};
    pub use crate::error::{TokenError, TrustError};
    pub use crate::names::{ClusterId, Fingerprint, NodeId, NodeIdentity};
    pub use crate::token::Token;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
