//! Moves a running MySQL, MariaDB or Tidewater database to a Tidewater server, as a client of both.
//!
//! # Invariants
//! * **The source is only read**, unless `--way-back` asks to make it a replica. The state is kept on the target.
//! * **The switch follows a comparison** of definitions, accounts, settings and rows, made after the last change.
//! * **Only what this migration has created is ever dropped**, and nothing after the switch.
//! * **All completely copied tables are at the position of the replication channel.** A resumed copy first advances
//!   them to its new snapshot, so no change is applied twice.
//!
//! # Tour
//! `migration` has the steps in order. `inventory` reads the source's definitions, `check` and `schema` find what the
//! target cannot take, `copy` reads a `snapshot` in `chunks`, and `channel` controls the replication. `verify` compares
//! `definitions`, `accounts`, `settings` and `rows`. `switch` repeats that, and prepares the `way_back`.

mod accounts;
mod channel;
mod check;
mod chunks;
mod constants;
mod copy;
mod definitions;
mod error;
mod inventory;
mod json;
mod migration;
mod options;
mod rehearse;
mod rows;
mod schema;
mod server;
mod settings;
mod snapshot;
mod state;
mod switch;
mod tokens;
mod verify;
mod way_back;

pub use error::MigrateError;
pub use options::Options;

/// Items for the program `tidewater` and for tests. They are not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::accounts::rights::rights_in;
    pub use crate::definitions::differences_of as definition_differences;
    pub use crate::json::{canonical as canonical_json, replacements as json_replacements};
    pub use crate::rehearse::{exit_status, rehearse};
    pub use crate::settings::{Variables, differences as setting_differences};
}

/// Runs or resumes a migration, and reports on standard output. It must not be called within an async runtime.
pub fn run(options: &Options) -> Result<(), MigrateError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if !options.rehearsal.rehearse.is_empty() {
        return runtime.block_on(Box::pin(rehearse::rehearse(options, &mut std::io::stdout())));
    }
    runtime.block_on(Box::pin(migration::run(options)))
}
