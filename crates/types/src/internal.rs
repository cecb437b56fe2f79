//! Items that only other Tidewater crates use. They are not part of the stable API.

mod shortcuts;

pub use shortcuts::{Shortcut, Shortcuts, UnknownShortcut};
