//! Integration tests: the node through its protocol.

#[path = "it/api.rs"]
mod api;
#[path = "it/bank.rs"]
mod bank;
#[path = "it/cases.rs"]
mod cases;
#[path = "it/clients.rs"]
mod clients;
#[path = "it/commands.rs"]
mod commands;
#[path = "it/crash.rs"]
mod crash;
#[path = "it/garbage.rs"]
mod garbage;
#[path = "it/lock_wait.rs"]
mod lock_wait;
#[path = "it/membership.rs"]
mod membership;
#[path = "it/model.rs"]
mod model;
#[path = "it/raw.rs"]
mod raw;
#[path = "it/raw_model.rs"]
mod raw_model;
#[path = "it/reads.rs"]
mod reads;
#[path = "it/regions.rs"]
mod regions;
#[path = "it/replicas.rs"]
mod replicas;
#[path = "it/row_cache.rs"]
mod row_cache;
#[path = "it/stores.rs"]
mod stores;
#[path = "it/support.rs"]
mod support;
#[path = "it/versions.rs"]
mod versions;
