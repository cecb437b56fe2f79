//! Planned queries on several stores in one thread, with time paused.

mod cluster;
mod failures;
mod queries;
