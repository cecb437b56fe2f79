//! Items shared by Tidewater's crates. They are not part of the public API.

pub mod memory;
