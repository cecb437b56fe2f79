//! The tests of the library, as one binary.

mod changes;
mod cluster;
mod embedded;
mod environment;
mod extensions;
mod random;
