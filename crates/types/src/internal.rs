//! Items that only other Tidewater crates use. They are not part of the stable API.

mod shortcuts;
mod thread_safety;

pub use crate::internal_send_and_sync as send_and_sync;
pub use crate::time_zone::instants::{
    Passes, SECOND_PASS_BIT, local_part, marks_passes, order_key, passes, portable_name, reported_name,
    timestamp_at, without_pass_marks,
};

pub use shortcuts::{Shortcut, Shortcuts, UnknownShortcut};
