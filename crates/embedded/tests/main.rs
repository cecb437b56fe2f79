//! The tests of the library, as one binary.

mod changes;
mod cluster;
mod embedded;
mod extensions;
mod random;
