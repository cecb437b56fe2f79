//! An interactive SQL client for the MySQL protocol.
//!
//! It reaches the server only through the network, and uses `parser` only for keywords and to recognize passwords.
//!
//! # Invariants
//! * **Statements are sent byte for byte**, so dumps with binary data load unchanged.
//! * **Data cannot control the terminal**: control characters from the server are printed as escapes.
//! * **A statement that contains a password never enters the history.**
//! * **A statement is never repeated** after a lost connection.
//!
//! # Tour
//! [`run`] takes lines from the `editor` or a script. `splitter` turns them into statements and commands, `client`
//! sends the statements, and `output` prints their results. [`import`] and [`export`] use the same client.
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
mod history;
mod import;
mod options;
mod output;
mod shell;
mod splitter;

pub use error::ShellError;
pub use export::{ExportOptions, export};
pub use import::{ImportOptions, import};
pub use options::Options;
pub use shell::run;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
