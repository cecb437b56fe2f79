//! Wire messages, compatible with the public `kvproto` and `tipb` protocols, and the two service seams that carry them.
//!
//! Floor 0: everything that talks to a store or to the placement driver uses these types, in one process and over
//! sockets alike.
//!
//! # Invariants
//! * **No logic.** Messages, typed commands and their encoding, service traits, transport errors and cluster versions.
//! * **Generated code is never edited**: `build.rs` compiles `proto/*.proto` with `protox`, no `protoc` needed.
//! * Field numbers are the public protocol's; fields numbered 1000 and above are ours and skipped by strangers.
//! * All `bytes` fields are [`bytes::Bytes`]: cloning one is a reference count.
//!
//! # Tour
//! [`metapb`] and [`errorpb`] describe regions and what can be wrong with them; [`kvrpcpb`] holds the transaction
//! commands; [`tikvpb`] joins them into the closed enums [`StoreRequest`] and [`StoreResponse`]; [`coprocessor`] and
//! [`tipb`] carry plan fragments; [`pdpb`] is the placement driver, [`etcdserverpb`] and [`meta_storagepb`] its keys.
//! [`StoreService`], [`StoreConnector`], [`PdService`] and [`KeyValues`] are the seams; [`PdPeer`] and
//! [`PdPeerConnector`] those between the members of a placement driver, and [`SqlPeerService`] between SQL nodes.
//! [`diagnosticspb`] describes lock waits, key traffic and spans.
//!
//! ```
//! use prost::Message;
//! use tidewater_proto::{StoreRequest, kvrpcpb};
//!
//! let get = kvrpcpb::GetRequest { key: "k".into(), version: 7, ..Default::default() };
//! let wire = get.encode_to_vec();
//! assert_eq!(wire, [0x12, 1, b'k', 0x18, 7]);
//! let request = StoreRequest::Get(kvrpcpb::GetRequest::decode(&wire[..])?);
//! assert!(matches!(request, StoreRequest::Get(get) if get.version == 7));
//! # Ok::<(), prost::DecodeError>(())
//! ```

mod cluster_version;
mod diagnostics;
mod direct;
mod generation;
#[doc(hidden)]
pub mod internal;
mod key_values;
mod load;
mod lock_hint;
mod pd;
mod peer;
mod range_locks;
mod sql_peer;
mod store;
mod survey;

#[allow(missing_docs, clippy::all, reason = "generated from proto/*.proto")]
mod packages {
    include!(concat!(env!("OUT_DIR"), "/packages.rs"));
}

/// The `request_source` of a GC request that only asks a store to compact its replica of the region.
pub const COMPACTION_SOURCE: &str = "internal_compaction";

pub use diagnostics::RequestCost;
#[expect(deprecated, reason = "it stays for programs that use it")]
pub use direct::DirectStore;
pub use direct::{KeyLock, Keys, Visitor};
pub use key_values::{KeyValueError, KeyValues, KeyWatch};
pub use lock_hint::{AMEND_LOCKS_SOURCE, LockHint, STRICT_PREWRITE_SOURCE};
pub use packages::{
    coprocessor, deadlock, diagnosticspb, errorpb, etcdserverpb, keyspacepb, kvrpcpb, meta_storagepb, metapb,
    pdpb, pdpeerpb, raftpb, regionmovepb, regionpb, sqlpeerpb, tikvpb, tipb,
};
pub use pd::{PdError, PdService};
pub use peer::{PdPeer, PdPeerConnector};
pub use sql_peer::{PeerError, PeerStream, SqlPeerConnector, SqlPeerService};
pub use store::{
    COMMAND_NAMES, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, command_index,
    context_of,
};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
