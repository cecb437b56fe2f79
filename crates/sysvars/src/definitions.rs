//! The table of system variables: name, scope, type, default, and whether setting it does anything.
//!
//! The lines stand in files by what becomes of them; [`definitions`] is all of them in order of their names. A variable
//! that is in [`working`] must be read by code, which a test checks; to give another one a meaning, move its line
//! there.

mod engines;
mod mysql;
mod replica;
mod tidb;
mod working;

use std::sync::LazyLock;

use super::{Definition, Effect, Kind, Scope};

const ISOLATION: &[&str] = &["READ-UNCOMMITTED", "READ-COMMITTED", "REPEATABLE-READ", "SERIALIZABLE"];
const YEAR: i64 = 31_536_000;
const I32: i64 = i32::MAX as i64;
const U32: i64 = u32::MAX as i64;
const BIG: i64 = i64::MAX;

/// A variable that code reads.
const fn var(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::Works }
}

/// A variable that is never read: the server behaves as if it had its default.
const fn idle(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::None }
}

/// A variable about something that is not there, or that leaves the choice to the server: whatever it is set to holds.
const fn moot(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::Moot }
}

/// The switch of a feature that exists and cannot be turned off.
const fn always(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::AlwaysOn }
}

/// The switch of a feature that does not exist.
const fn absent(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::Absent }
}

/// A global setting of MySQL whose value the server determines.
const fn reported(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::Reported }
}

/// A security setting that the server does not enforce.
const fn refused(name: &'static str, scope: Scope, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope, kind, default, effect: Effect::Refused }
}

/// A fact that cannot be set.
const fn fixed(name: &'static str, kind: Kind, default: &'static str) -> Definition {
    Definition { name, scope: Scope::ReadOnly, kind, default, effect: Effect::Moot }
}

/// All system variables, in order of their names.
pub(super) fn definitions() -> &'static [Definition] {
    static ALL: LazyLock<Vec<Definition>> = LazyLock::new(|| {
        let mut all =
            [working::WORKING, replica::REPLICA, mysql::MYSQL, engines::ENGINES, tidb::TIDB].concat();
        all.sort_by_key(|definition| definition.name);
        all
    });
    &ALL
}

/// Variables that are one under two names.
pub(super) const ALIASES: &[(&str, &str)] = &[
    ("tx_isolation", "transaction_isolation"),
    ("tx_read_only", "transaction_read_only"),
    ("identity", "last_insert_id"),
    ("tidb_prepared_plan_cache_size", "tidb_session_plan_cache_size"),
    ("idle_transaction_timeout", "tidb_idle_transaction_timeout"),
    ("slave_exec_mode", "replica_exec_mode"),
    ("slave_net_timeout", "replica_net_timeout"),
    ("slave_parallel_workers", "replica_parallel_workers"),
    ("slave_transaction_retries", "replica_transaction_retries"),
    ("sql_slave_skip_counter", "sql_replica_skip_counter"),
];

/// Variables that SHOW VARIABLES does not list.
pub(super) const HIDDEN: &[&str] = &[
    // Tools that find it expect InnoDB's status variables too.
    "innodb_version",
    "tidb_enable_extended_stats",
    "tidb_enable_index_merge_join",
    "tidb_enable_local_txn",
    "tidb_enable_mutation_checker",
    "tidb_enable_paging",
    "tidb_enable_point_get_cache",
    "tidb_read_consistency",
    "tidb_txn_assertion_level",
    "tx_read_ts",
];
