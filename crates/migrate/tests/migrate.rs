//! Tests that need no MySQL server. `cargo xtask replication` has those that do.

#[path = "migrate/definitions.rs"]
mod definitions;
#[path = "migrate/json.rs"]
mod json;
#[path = "migrate/options.rs"]
mod options;
#[path = "migrate/rehearse.rs"]
mod rehearse;
#[path = "migrate/rights.rs"]
mod rights;
#[path = "migrate/settings.rs"]
mod settings;
#[path = "migrate/switch.rs"]
mod switch;
