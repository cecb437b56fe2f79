//! Values that are computed once for a plan, and kept for its later executions.

use std::any::Any;
use std::sync::OnceLock;

/// Holds at most one value of each type. Only a few types are ever stored, so a list is the fastest map.
#[derive(Default)]
pub(crate) struct Derived(OnceLock<Box<Link>>);

struct Link {
    value: Box<dyn Any + Send + Sync>,
    rest: Derived,
}

impl Derived {
    /// No lock is held while `make` runs, so it may ask for other types. Concurrent callers may each run it, and all
    /// get the same value.
    #[inline]
    pub(crate) fn get_or_init<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let mut links = std::iter::successors(self.0.get(), |link| link.rest.0.get());
        links.find_map(|link| link.value.downcast_ref()).unwrap_or_else(|| self.insert(make))
    }

    #[cold]
    #[inline(never)]
    fn insert<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let (mut new, mut list) =
            (Some(Box::new(Link { value: Box::new(make()), rest: Self::default() })), self);
        loop {
            let link = list.0.get_or_init(|| new.take().expect("the search ends at the new link"));
            match link.value.downcast_ref() {
                Some(value) => return value,
                None => list = &link.rest,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_is_computed_once_and_may_use_others() {
        let derived = Derived::default();
        assert_eq!(*derived.get_or_init(|| u64::from(*derived.get_or_init(|| 2_u8)) + 1), 3);
        assert_eq!(*derived.get_or_init::<u8>(|| unreachable!()), 2);
        assert_eq!(*derived.get_or_init::<u64>(|| unreachable!()), 3);
    }

    #[test]
    fn the_first_value_of_a_type_is_kept() {
        let derived = Derived::default();
        assert_eq!(*derived.get_or_init(|| derived.get_or_init(|| 1_u8) + 1), 1);
    }
}
