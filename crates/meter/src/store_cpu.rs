//! CPU time by store.

/// Bounds the memory of each statement and of each Top SQL entry.
const STORES_MAX: usize = 16;

/// The part of [`Usage::store_cpu_ns`](crate::Usage::store_cpu_ns) that stores have reported in responses.
///
/// It lists at most 16 stores. A further one replaces the store with the least time if it has more.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CpuByStore(Vec<(u64, u64)>);

impl CpuByStore {
    /// Adds to the time of a store.
    pub fn add(&mut self, store_id: u64, nanos: u64) {
        if let Some((_, sum)) = self.0.iter_mut().find(|(id, _)| *id == store_id) {
            *sum += nanos;
        } else if self.0.len() < STORES_MAX {
            self.0.extend((nanos > 0).then_some((store_id, nanos)));
        } else if let Some(least) = self.0.iter_mut().min_by_key(|(_, sum)| *sum)
            && least.1 < nanos
        {
            *least = (store_id, nanos);
        }
    }

    /// Adds the times of `other`.
    #[inline]
    pub fn merge(&mut self, other: &Self) {
        other.iter().for_each(|(store_id, nanos)| self.add(store_id, nanos));
    }

    /// Removes a share of each store's time and returns it. `share` must not exceed its argument.
    #[must_use]
    pub fn split_off(&mut self, share: impl Fn(u64) -> u64) -> Self {
        let mut part = Self::default();
        for (store_id, nanos) in &mut self.0 {
            let taken = share(*nanos);
            *nanos -= taken;
            part.add(*store_id, taken);
        }
        part
    }

    /// Returns each store's ID and nanoseconds.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().copied()
    }

    /// Whether the time of further stores may have been left out.
    #[doc(hidden)]
    pub fn is_full(&self) -> bool {
        self.0.len() == STORES_MAX
    }

    /// Returns the sum over the listed stores.
    pub fn total_nanos(&self) -> u64 {
        self.iter().map(|(_, nanos)| nanos).sum()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}
