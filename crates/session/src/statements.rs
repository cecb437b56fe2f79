//! Statements that need no plan, one family per file.

pub(crate) mod accounts;
mod admin;
mod analyze;
mod charsets;
mod check;
mod explain;
mod extended_stats;
mod handler;
mod kill;
mod load_stats;
mod prepare;
mod regions;
mod repair_index;
mod scatter;
mod schema;
mod set;
mod show;
mod stats_locks;
mod transactions;
mod tuning;

pub(crate) use crate::system_sql::{hex_literal, quoted};
pub(crate) use admin::maintenance_of;
pub(crate) use handler::OpenHandler;
pub(crate) use load_stats::append_stats;
pub(crate) use show::{rows_of, run_show};
