//! Items for other Tidewater crates. They are not part of the stable API.

pub use crate::relative::{relative_query, relative_table};
