//! Statements that need no plan, one family per file.

mod account_options;
mod admin;
mod analyze;
mod charsets;
mod check;
mod explain;
mod extended_stats;
mod grants;
mod handler;
mod kill;
mod load_stats;
mod locks;
mod password_history;
mod prepare;
mod regions;
mod repair_index;
mod roles;
mod scatter;
mod schema;
mod set;
mod show;
mod stats_locks;
mod transactions;
mod tuning;
mod use_database;
mod users;

pub(crate) use admin::maintenance_of;
pub(crate) use handler::OpenHandler;
pub(crate) use load_stats::append_stats;
pub(crate) use show::{rows_of, run_show};
pub(crate) use users::{hex_literal, quoted};
