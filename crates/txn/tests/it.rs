//! Transactions against stores: a small fake one, and the real one over its memory engine, both cut into tiny regions.

#[path = "it/async_commit.rs"]
mod async_commit;
#[path = "it/bank.rs"]
mod bank;
#[path = "it/bounded_reads.rs"]
mod bounded_reads;
#[path = "it/branches.rs"]
mod branches;
#[path = "it/cluster.rs"]
mod cluster;
#[path = "it/fake_raw.rs"]
mod fake_raw;
#[path = "it/fake_store.rs"]
mod fake_store;
#[path = "it/faults.rs"]
mod faults;
#[path = "it/garbage.rs"]
mod garbage;
#[path = "it/gate.rs"]
mod gate;
#[path = "it/guarded.rs"]
mod guarded;
#[path = "it/large_commits.rs"]
mod large_commits;
#[path = "it/large_locks.rs"]
mod large_locks;
#[path = "it/late_commits.rs"]
mod late_commits;
#[path = "it/locking.rs"]
mod locking;
#[path = "it/ownership.rs"]
mod ownership;
#[path = "it/prepared.rs"]
mod prepared;
#[path = "it/range_locks.rs"]
mod range_locks;
#[path = "it/raw.rs"]
mod raw;
#[path = "it/reading.rs"]
mod reading;
#[path = "it/shared_locks.rs"]
mod shared_locks;
#[path = "it/simulation.rs"]
mod simulation;
#[path = "it/stalls.rs"]
mod stalls;
#[path = "it/stores.rs"]
mod stores;
#[path = "it/visibility.rs"]
mod visibility;
#[path = "it/writing.rs"]
mod writing;
