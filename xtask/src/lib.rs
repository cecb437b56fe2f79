//! What the chores share with the measuring programs of `xtask/measure`: running commands, system packages, RocksDB,
//! counting tests.

pub mod command;
pub mod plugins;
pub mod rocksdb;
pub mod system;
pub mod totals;
