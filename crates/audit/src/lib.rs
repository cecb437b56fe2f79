//! The audit log. It sits above `session` and uses only its [`Extensions`].
//!
//! # Invariants
//! * **Passwords are masked**, and the error messages of statements, which can quote them, are omitted.
//! * **No setting of a session changes what is recorded**, and no filter hides a change to the log's own settings.
//! * **Loss is never silent.** Statements wait for a slow disk. Records that cannot be written are counted, and the
//!   count is logged when writing resumes.
//! * **A statement's thread never touches the file.**
//!
//! # Tour
//! `log` implements the hooks. It finds an event's `class`, applies the filters of `settings`, formats a `record` and
//! hands it to the `writer`, whose thread appends it to the `file`.

mod class;
mod file;
mod log;
mod record;
mod settings;
#[cfg(test)]
mod tests;
mod writer;

use std::path::Path;
use std::sync::Arc;

use tidewater_session::Extensions;
use tidewater_session::extensions::PluginInfo;

/// The name of the plugin.
pub const NAME: &str = "audit";

const PRIVILEGE: &str = "AUDIT_ADMIN";

/// Adds the audit log and its variables. The database fails to open if the file cannot be written.
pub fn register(extensions: &mut Extensions, path: &Path) {
    let log = Arc::new(log::AuditLog::new(path, settings::Variables::register(extensions)));
    let mut info = PluginInfo::new(NAME, "Audit", "1");
    info.description = "Logins, DDL, account changes and table access as JSON lines".to_owned();
    info.privilege = Some(PRIVILEGE);
    info.license = env!("CARGO_PKG_LICENSE").to_owned();
    extensions.add_plugin(info, log.clone()).add_service(log.clone());
    extensions.add_connection_hook(log.clone()).add_observer(log);
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
