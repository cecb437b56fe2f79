//! Scripts that run the same statements under changing time zones, clocks and variables.
//!
//! A script creates tables, and then runs batches of queries and writes on two connections. Each statement of a batch
//! runs several times, so that its plan is cached, while `SET` statements change its environment. A batch ends by
//! reading and checking every table. The server under test must answer as MySQL does, and as it does itself without
//! caches and rewrites.
//!
//! # Results that are not compared
//! * SQL does not define which of several equal strings represents a group, so such strings are never returned. A
//!   condition that distinguishes them must only keep or remove whole groups.
//! * Around a clock change, MySQL compares `TIMESTAMP` values as instants if it uses an index, and as local times
//!   otherwise. Such comparisons are sent to MySQL only in zones with a fixed offset.
//! * When MySQL copies a `TIMESTAMP`, also to a temporary table, it moves the second pass of a repeated hour to the
//!   first. The same restriction applies to such statements, and MySQL runs `ALTER TABLE` in UTC.
//! * In Tidewater, an equality with a `TIMESTAMP` matches instants in a join or an index, and local times otherwise.
//!   If it can involve a repeated time, it is compared with neither server in a zone that changes its offset.
//! * MySQL evaluates a generated column with the variables of the current connection, which corrupts its indexes.
//!   Columns that depend on variables are not created there.
//! * A write that is invalid for several reasons can fail with any of them, so only its success is compared.

mod calendar;
mod expression;
mod generator;
mod query;
mod runner;
mod script;
mod shrink;
mod tables;
mod template;
mod write;

pub use calendar::zones;
pub use runner::{EnvironmentReport, EnvironmentRunner, Finding, Role, Servers};
pub use script::{REWRITES, Script};
