//! The integration tests, in one binary.

mod aggregates;
mod cases;
mod dependencies;
mod long_columns;
mod notation;
mod properties;
mod pushdown;
mod signatures;
mod waiting;
