//! The parts of a migration that need no server. Whole migrations are tested with the program `tidewater`.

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
