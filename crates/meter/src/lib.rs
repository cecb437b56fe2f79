//! Attributes CPU time, resource counters and trace spans to the statement that causes them.
//!
//! Floor 0. A session owns a [`Meter`], which is *current* on a thread while a future of [`Meter::run`] is polled.
//! Lower layers [`record`] into the current meter and start [`Span`]s. Spawned tasks [`inherit`] it.
//!
//! # Invariants
//! * **CPU time is charged once**, to the innermost meter, as either SQL or store time.
//! * **An untraced statement allocates nothing here** and writes no memory that other sessions use.
//! * **Without a current meter, recording does nothing.**
//! * **Measurements influence execution only through a [`Governor`]**, so simulation stays deterministic.
//!
//! ```
//! use tidewater_meter::{Meter, record};
//!
//! let meter = Meter::default();
//! futures::executor::block_on(meter.run(async { record(|usage| usage.keys_read += 2) }));
//! assert_eq!(meter.usage().keys_read, 2);
//! ```

mod cpu;
mod events;
mod governor;
mod meter;
mod scope;
mod span;
mod store_cpu;
mod usage;

pub use events::{count_allocation, count_engine_read};
pub use governor::{Governor, Pause, WorkClass, current_governor, pause};
pub use meter::{Meter, RequestTag, Timer, current_tag, record, record_read, record_store_cpu};
pub use scope::{
    Metered, as_store, attribute_to_store, blocking, checkpoint, inherit, poll_start, unmetered,
};
pub use span::{
    Destination, Span, SpanRecord, SpanSink, Trace, current_trace, in_span, install_sink, sample_trace,
};
pub use store_cpu::CpuByStore;
pub use usage::{ReadKind, TableRead, Usage, nanos};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
