//! The parts of Apache Arrow that Tidewater uses, under the paths of the `arrow` crate.
//!
//! The workspace imports this crate as `arrow`. The `arrow` crate itself has no features that leave out its unused
//! kernels, which are slow to compile.

pub use arrow_array::ffi_stream;
pub use arrow_buffer::buffer;
pub use arrow_ipc as ipc;

/// Arrays, their builders and downcasts.
pub mod array {
    pub use arrow_array::builder::*;
    pub use arrow_array::cast::*;
    pub use arrow_array::*;
    pub use arrow_data::ArrayData;
}

/// Kernels that select or combine values without interpreting them.
pub mod compute {
    pub use arrow_select::concat::*;
    pub use arrow_select::filter::*;
    pub use arrow_select::interleave::*;
    pub use arrow_select::nullif::*;
    pub use arrow_select::take::*;
}

/// Data types and schemas.
pub mod datatypes {
    pub use arrow_array::types::*;
    pub use arrow_buffer::i256;
    pub use arrow_schema::{DataType, Field, Schema, SchemaRef, TimeUnit};
}

/// The error of all Arrow functions.
pub mod error {
    pub use arrow_schema::ArrowError;
}

/// Columns of equal length with a schema.
pub mod record_batch {
    pub use arrow_array::{RecordBatch, RecordBatchOptions, RecordBatchReader};
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
