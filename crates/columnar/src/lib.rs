//! Encoded columns of key ranges.

mod column;
mod gather;
mod segment;

pub use column::{Column, Dictionary, Packed, integers};
pub use gather::{Rows, gather};
pub use segment::{ColumnName, Segment, SegmentKeys};
