//! Variables of replication from a MySQL or MariaDB source.

use super::Kind::{Enum, Int, Text};
use super::Scope::Global;
use super::{BIG, Definition, U32, YEAR, var};

pub(super) const REPLICA: &[Definition] = &[
    var("gtid_slave_pos", Global, Text, ""),
    var("replica_exec_mode", Global, Enum(&["STRICT", "IDEMPOTENT"]), "STRICT"),
    var("replica_net_timeout", Global, Int(1, YEAR), "60"),
    var("replica_parallel_workers", Global, Int(0, 1024), "4"),
    var("replica_transaction_retries", Global, Int(0, BIG), "10"),
    var("slave_exec_mode", Global, Enum(&["STRICT", "IDEMPOTENT"]), "STRICT"),
    var("slave_net_timeout", Global, Int(1, YEAR), "60"),
    var("slave_parallel_workers", Global, Int(0, 1024), "4"),
    var("slave_transaction_retries", Global, Int(0, BIG), "10"),
    var("sql_replica_skip_counter", Global, Int(0, U32), "0"),
    var("sql_slave_skip_counter", Global, Int(0, U32), "0"),
];
