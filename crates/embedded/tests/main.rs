//! The tests of the library, as one binary.

mod arrow_tables;
mod changes;
mod cluster;
mod embedded;
mod environment;
mod extensions;
mod features;
mod random;
mod templates;
