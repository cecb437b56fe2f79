//! Differential tests with several clients.
//!
//! A seed determines a schedule: a list of statements, each for one client. [`Recording::record`] sends them to MySQL
//! one at a time and notes which statements have finished before it sends the next; the others are waiting for locks.
//! [`Recording::replay`] requires the same results and the same waits from another server. A recording is
//! self-contained, so it can be stored and replayed where MySQL is not installed.
//!
//! The comparison ends early at an intended difference: a wait for a gap lock, error 1412 for a table that was rebuilt
//! after the snapshot, another choice of deadlock victim, or a queue that InnoDB serves by weight instead of by
//! arrival. While DDL waits, only commits are sent, since MySQL queues new statements behind it.

mod clients;
mod recording;
mod schedule;

pub use recording::{Recording, Replayed};
