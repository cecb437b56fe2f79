//! An interactive SQL client for the MySQL protocol.
//!
//! It reaches the server only through the network, and uses `parser` only for keywords and to recognize passwords.
//!
//! # Invariants
//! * **Statements are sent byte for byte**, so dumps with binary data load unchanged.
//! * **Data cannot control the terminal**: control characters from the server are printed as escapes.
//! * **A statement that contains a password never enters the history.**
//! * **A statement is never repeated** after a lost connection.
//! * **A script cannot run programs or write files**, except with `--system-command`.
//! * **Settings for `mysql` never choose the server**, unless the user asks for them.
//!
//! # Tour
//! `options` merges the command line with option files, URLs and the environment, and `login` connects. [`run`] takes
//! lines from the `editor` or a script. `splitter` turns them into statements and commands, `client` sends the
//! statements, and `output` prints their results to the `screen`. [`import`] and [`export`] use the same client.
//!
//! ```no_run
//! use clap::Parser;
//!
//! tidewater_shell::run(&tidewater_shell::Options::parse_from(["shell", "-e", "SELECT 1"]))?;
//! # Ok::<(), tidewater_shell::ShellError>(())
//! ```

mod client;
mod completion;
mod editor;
mod error;
mod export;
mod help;
mod history;
mod import;
mod login;
mod options;
mod output;
mod preferences;
mod screen;
mod shell;
mod splitter;
mod status;
mod tokens;

pub use error::ShellError;
pub use export::{ExportOptions, export};
pub use import::{ImportOptions, import};
pub use options::Options;
pub use shell::run;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// For the programs of Tidewater. Not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::completion::FUNCTIONS;
    pub use crate::options::arguments::program_arguments;
}
