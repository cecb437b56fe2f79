//! The syntax tree: MySQL's statements and expressions as small enums, and nothing that MySQL does not know.
//!
//! * Every node is a plain value: `Clone`, `Debug`, `PartialEq`.
//! * `Display` restores SQL text that parses to the same tree (names in backquotes, strings escaped).
//! * Names keep the case they were written in; comparing them is the binder's business ([`Ident::eq_ignore_case`]).
//! * A [`SourceText`] never takes part in comparisons: two trees are equal when they mean the same.

mod account;
mod admin;
mod backup;
mod binding;
mod binlog;
mod branch;
mod command;
mod config;
mod data_type;
mod ddl;
mod deep;
mod dml;
mod expr;
mod file;
mod flashback;
mod handler;
mod import;
mod materialized_view;
mod name;
mod placement;
mod plugin;
mod program;
mod query;
mod replica;
mod resource_group;
mod sequence;
mod statement;
mod walk;
mod xa;

pub use account::*;
pub use admin::*;
pub use backup::*;
pub use binding::*;
pub use binlog::*;
pub use branch::*;
pub use command::*;
pub use config::*;
pub use data_type::*;
pub use ddl::*;
pub use dml::*;
pub use expr::*;
pub use file::*;
pub use flashback::*;
pub use handler::*;
pub use import::{Import, ShowImport};
pub use materialized_view::*;
pub use name::*;
pub use placement::*;
pub use plugin::*;
pub use program::*;
pub use query::*;
pub use replica::*;
pub use resource_group::*;
pub use sequence::*;
pub use statement::*;
pub use xa::*;
