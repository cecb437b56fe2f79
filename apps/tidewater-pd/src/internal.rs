//! Items that only Tidewater's programs use. They are not part of the stable API.

pub use crate::serve_member;
pub use crate::survey::{Survey, survey};
