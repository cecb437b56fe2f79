//! The tests of the library, as one binary.

mod embedded;
mod random;
