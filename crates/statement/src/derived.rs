//! Values that are computed once for a plan, and kept for its later executions.

use std::any::{Any, TypeId};
use std::sync::OnceLock;

/// Enough for most plans.
const SLOTS: usize = 8;

type Value = dyn Any + Send + Sync;

/// Holds at most one value of each type. Only a few types are ever stored, so a list is the fastest map. Its keys are
/// adjacent, because each statement searches it several times, usually after it has left the processor's caches.
#[derive(Default)]
pub(crate) struct Derived {
    /// Filled in order.
    slots: [OnceLock<(TypeId, Box<Value>)>; SLOTS],
    rest: OnceLock<Box<Self>>,
}

impl Derived {
    /// No lock is held while `make` runs, so it may ask for other types. Concurrent callers may each run it, and all
    /// get the same value.
    #[inline]
    pub(crate) fn get_or_init<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let id = TypeId::of::<T>();
        let value = self.find(id).unwrap_or_else(|| self.insert(id, Box::new(make())));
        value.downcast_ref().expect("a value is stored with its type")
    }

    fn find(&self, id: TypeId) -> Option<&Value> {
        for slot in &self.slots {
            let (stored, value) = slot.get()?;
            if *stored == id {
                return Some(&**value);
            }
        }
        self.rest.get()?.find(id)
    }

    #[cold]
    fn insert(&self, id: TypeId, value: Box<Value>) -> &Value {
        let (mut new, mut list) = (Some((id, value)), self);
        loop {
            for slot in &list.slots {
                let (stored, value) =
                    slot.get_or_init(|| new.take().expect("the search ends at the new value"));
                if *stored == id {
                    return &**value;
                }
            }
            list = list.rest.get_or_init(Box::default);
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
    fn types_beyond_the_slots_are_kept() {
        fn of<const N: usize>(derived: &Derived, value: usize) -> usize {
            derived.get_or_init(|| [value; N])[0]
        }
        let derived = Derived::default();
        let types: [fn(&Derived, usize) -> usize; SLOTS + 2] =
            [of::<1>, of::<2>, of::<3>, of::<4>, of::<5>, of::<6>, of::<7>, of::<8>, of::<9>, of::<10>];
        for added in [0, 100] {
            assert!(types.iter().enumerate().all(|(number, get)| get(&derived, number + added) == number));
        }
    }

    #[test]
    fn the_first_value_of_a_type_is_kept() {
        let derived = Derived::default();
        assert_eq!(*derived.get_or_init(|| derived.get_or_init(|| 1_u8) + 1), 1);
    }
}
