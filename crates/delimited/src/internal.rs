//! Items for other Tidewater crates. They are not part of the stable API.

pub use crate::files::sync_parent;
