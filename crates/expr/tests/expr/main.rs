//! The integration tests, in one binary.

mod aggregates;
mod cases;
mod dependencies;
mod fulltext;
mod long_columns;
mod notation;
mod properties;
mod pushdown;
mod signatures;
mod waiting;
