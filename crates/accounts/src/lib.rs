//! MySQL accounts, roles and privileges: the grant tables, the statements that change them, and the checks that read
//! them.
//!
//! Sits above `parser`, `catalog` and `sysvars`, and below `session`, which owns transactions.
//!
//! # Invariants
//! * **A statement is a function from one [`Accounts`] snapshot to the next.** If it fails, nothing has changed.
//! * **Storage is reached only through [`SystemSql`]**, with every value bound as a parameter.
//! * **A security clause is enforced or refused**, never ignored.
//! * **No clock is read here.** Time and salts come from the caller. Only `RANDOM PASSWORD` uses the operating
//!   system's random source.
//!
//! # Tour
//! [`Accounts::load`] reads the grant tables, [`Accounts::execute`] runs a statement, and [`Accounts::save`] writes the
//! difference. The caller does all three in one transaction that excludes other account statements. [`Privileges`]
//! answers what one session may do. [`FailedLogins`] and [`ResourceUsage`] hold the counters of one server.
//!
//! # Use
//! ```
#![doc = include_str!("../examples/grant.rs")]
//! ```

mod accounts;
mod authenticator;
mod errors;
mod failed_logins;
mod host;
mod limits;
pub mod password;
mod password_policy;
mod pattern;
mod privileges;
mod roles;
mod show;
mod statements;
mod storage;
mod tls;

pub use accounts::{Account, Accounts};
pub use authenticator::{Authenticator, LoginAttempt, SocketAuthenticator};
pub use failed_logins::FailedLogins;
pub use limits::{ConnectionPermit, ResourceUsage, StatementKind};
pub use pattern::like;
pub use privileges::{PRIVILEGE_HELP, Privileges, Rights, is_virtual_database};
pub use roles::AccountName;
pub use statements::{Context, Outcome};
pub use storage::{ADDED_USER_COLUMNS, SystemSql, table_definitions};
pub use tls::ClientTls;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
