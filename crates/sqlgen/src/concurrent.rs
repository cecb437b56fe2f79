//! Differential tests with several clients.
//!
//! A seed determines a schedule: a list of statements, each for one client. [`Recording::record`] sends them to MySQL
//! one at a time and notes which statements have finished before it sends the next; the others are waiting for locks.
//! [`Recording::replay`] requires the same results and the same waits from another server. A recording is
//! self-contained, so it can be stored and replayed where MySQL is not installed.
//!
//! There are three kinds of schedules:
//! * `ranges` tests range locks. Where InnoDB blocks more than the other server, it checks that the wait was
//!   unnecessary, and continues without that statement.
//! * `schedule` tests row locks beside views, triggers and DDL. Its comparison ends early at error 1412 for a table
//!   that was rebuilt after the snapshot, another choice of deadlock victim, a queue that InnoDB serves by weight
//!   instead of by arrival, or an insert that waits for a gap, which only `ranges` can judge. While DDL waits, only
//!   commits are sent, since MySQL queues new statements behind it.
//! * `applications` tests unique keys, lists of keys, writes that read other tables, stored functions and savepoints.
//!   Once a statement waits, all clients commit, since the servers lock the rows of one statement in different orders.
//!   Its comparison also ends at a wait that may be due to the lock of a neighboring unique key.

mod applications;
mod clients;
mod ranges;
mod recording;
mod schedule;

pub use ranges::{RangeReport, RangeRunner};
pub use recording::{Recording, Replayed};
