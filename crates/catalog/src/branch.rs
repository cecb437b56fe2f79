//! The record that makes a database a branch of another.
//!
//! Reads and garbage collection do not use it. They follow the base of each physical table, which stays valid when the
//! table is renamed into another database.

use serde::{Deserialize, Serialize};
use tidewater_codec::TableId;

use crate::CiName;

/// The origin and the lifetime of a database that `CREATE DATABASE .. CLONE` made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// The format of this record; see [`Self::FORMAT`].
    pub format: u32,
    /// The database that was cloned. It may have been dropped since.
    pub parent: CiName,
    /// The timestamp as of which it was cloned.
    pub point_ts: u64,
    /// When the branch was created or last reset. Its tables have this `update_ts` until they are altered.
    pub create_ts: u64,
    /// When it is dropped, in milliseconds since 1970.
    pub expire_ms: Option<u64>,
    /// 1 for a branch of an ordinary database.
    pub depth: u32,
    /// The tables, views and sequences with which it began.
    pub tables: Vec<(TableId, CiName)>,
}

impl Branch {
    /// The only format so far.
    pub const FORMAT: u32 = 1;
}
