//! Items that only other Tidewater crates use. They are not part of the stable API.

use std::sync::OnceLock;

/// The peer method that returns the memory report of a store or PD member, as JSON.
pub const MEMORY_METHOD: &str = "component_memory";

type Report = fn() -> Vec<u8>;

pub(crate) static MEMORY: OnceLock<(u64, Report)> = OnceLock::new();

/// Sets the memory limit that the metrics show, and the response to [`MEMORY_METHOD`]. Only the first call has an
/// effect.
pub fn watch_memory(limit_bytes: u64, report: Report) {
    MEMORY.get_or_init(|| (limit_bytes, report));
}
