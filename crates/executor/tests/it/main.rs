//! Operators against naive row-wise models, and golden results for NULL, collation and limits.

mod aggregates;
mod apply;
mod exchange;
mod joins;
mod limits;
mod runtime_filters;
mod sorts;
mod spill;
mod support;
mod time_slice;
mod windows;
