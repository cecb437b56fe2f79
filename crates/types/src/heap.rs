//! Large futures that are made where they stay.

use std::pin::Pin;

/// Makes a future in a box of its own.
///
/// `Box::pin(work())` makes it on the stack and copies all of it, though little is initialised yet: for a statement
/// that is several times the processor's first cache. Without optimisation each such future also keeps its room in the
/// caller's frame, and some statements run others.
#[inline(never)]
pub fn on_heap<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), make()))
}
