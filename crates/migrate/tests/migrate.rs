//! The parts of a migration that need no server. Whole migrations are tested with the program `tidewater`.

#[path = "migrate/options.rs"]
mod options;
#[path = "migrate/rehearse.rs"]
mod rehearse;
