//! Moves a running MySQL, MariaDB or Tidewater database to a Tidewater server, as a client of both.
//!
//! # Invariants
//! * **The source is only read.** Its sessions are read-only, and the state of the migration is kept on the target.
//! * **Only what this migration has created is ever dropped**, and nothing after the switch.
//! * **All completely copied tables are at the position of the replication channel.** A resumed copy first advances
//!   them to its new snapshot, so no change is applied twice.
//!
//! # Tour
//! `migration` has the steps in order. `inventory` reads the source's definitions, `check` and `schema` find what the
//! target cannot take, `copy` and `verify` read a `snapshot` in `chunks`, and `channel` controls the replication.

mod accounts;
mod channel;
mod check;
mod chunks;
mod copy;
mod error;
mod inventory;
mod migration;
mod options;
mod rehearse;
mod schema;
mod server;
mod snapshot;
mod state;
mod switch;
mod verify;

pub use error::MigrateError;
pub use options::Options;

/// Items for the program `tidewater` and for tests. They are not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::rehearse::{exit_status, rehearse};
}

/// Runs or resumes a migration, and reports on standard output. It must not be called within an async runtime.
pub fn run(options: &Options) -> Result<(), MigrateError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if !options.rehearsal.rehearse.is_empty() {
        return runtime.block_on(Box::pin(rehearse::rehearse(options, &mut std::io::stdout())));
    }
    runtime.block_on(Box::pin(migration::run(options)))
}
