//! A hash index from keys to group ids that is probed a batch at a time.
//!
//! HOT: once per row of an aggregation. With many groups the time goes to cache misses, so each step of a lookup is a
//! loop over the batch that prefetches for the next step. General-purpose tables do not expose the addresses for that.
//! A bucket is one cache line. It holds 32 bits of each hash, from which the index grows without reading any key.

use std::hash::{BuildHasher, Hash};

use foldhash::fast::FixedState;

use super::UNKNOWN;

const BUCKET_SLOTS: usize = 8;
const ENTRIES_PER_BUCKET_MAX: usize = 6;
/// The lines prefetched for this many rows fit the first-level cache.
const BATCH_ROWS: usize = 128;
const VACANT: u32 = 0;
/// Differs from the seed by which exchanges and spills have partitioned the keys.
const SEED: u64 = 0x6772_6f75_7073;

#[derive(Default)]
pub(super) struct GroupIndex {
    /// None, or a power of two. An entry of a full bucket goes to the next one.
    buckets: Vec<Bucket>,
    len: usize,
}

#[derive(Clone, Copy)]
#[repr(C, align(64))]
struct Bucket {
    tags: [u32; BUCKET_SLOTS],
    groups: [u32; BUCKET_SLOTS],
}

/// Keys by position: those of the groups, or those of some rows.
pub(crate) trait KeyList {
    type Key: Hash + Eq + ?Sized;

    fn key(&self, at: usize) -> &Self::Key;
    /// Stores the key of a group that is newer than all others.
    fn add(&mut self, group: u32, key: &Self::Key);
    /// Ignores [`UNKNOWN`].
    fn prefetch(&self, groups: &[u32]);
}

impl GroupIndex {
    /// Appends the group of each row's key to `group_ids`, calling `new_group` with the first row of each new key.
    pub(super) fn assign<L: KeyList>(
        &mut self,
        known: &mut L,
        keys: &L,
        rows: std::ops::Range<usize>,
        group_ids: &mut Vec<u32>,
        mut new_group: impl FnMut(usize) -> u32,
    ) {
        let mut tags = [VACANT; BATCH_ROWS];
        for start in rows.clone().step_by(BATCH_ROWS) {
            let tags = &mut tags[..BATCH_ROWS.min(rows.end - start)];
            self.reserve(tags.len());
            for (tag, row) in tags.iter_mut().zip(start..) {
                *tag = tag_of(keys.key(row));
                prefetch(&self.buckets, self.home(*tag));
            }
            let first = group_ids.len();
            group_ids.extend(tags.iter().map(|tag| self.buckets[self.home(*tag)].guess(*tag)));
            let ids = &mut group_ids[first..];
            known.prefetch(ids);
            // Sorting the rows into guessed and missed without a branch keeps the following loops predictable.
            let (mut guessed, mut count) = ([0_u8; BATCH_ROWS], 0);
            for (at, id) in ids.iter().enumerate() {
                guessed[count] = at as u8;
                count += usize::from(*id != UNKNOWN);
            }
            for at in guessed[..count].iter().map(|at| usize::from(*at)) {
                if known.key(ids[at] as usize) != keys.key(start + at) {
                    ids[at] = UNKNOWN;
                }
            }
            let (mut missed, mut count) = (guessed, 0);
            for (at, id) in ids.iter().enumerate() {
                missed[count] = at as u8;
                count += usize::from(*id == UNKNOWN);
            }
            for at in missed[..count].iter().map(|at| usize::from(*at)) {
                let key = keys.key(start + at);
                ids[at] = self.probe(tags[at], |group| known.key(group as usize) == key).unwrap_or_else(
                    |vacancy| {
                        let group = new_group(start + at);
                        known.add(group, key);
                        self.fill(vacancy, tags[at], group);
                        group
                    },
                );
            }
        }
    }

    pub(super) fn contains<L: KeyList>(&self, known: &L, key: &L::Key) -> bool {
        self.len > 0 && self.probe(tag_of(key), |group| known.key(group as usize) == key).is_ok()
    }

    /// Whether each of the first `rows` keys is in the index.
    pub(super) fn contains_each<L: KeyList>(&self, known: &L, keys: &L, rows: usize) -> Vec<bool> {
        const AHEAD: usize = 16;
        let tags: Vec<u32> = (0..rows).map(|row| tag_of(keys.key(row))).collect();
        let is_known = |row: usize| {
            prefetch(&self.buckets, self.home(tags[(row + AHEAD).min(rows - 1)]));
            self.len > 0 && self.probe(tags[row], |group| known.key(group as usize) == keys.key(row)).is_ok()
        };
        (0..rows).map(is_known).collect()
    }

    /// Adds a key that is not in the index.
    pub(super) fn insert(&mut self, key: u64, group: u32) {
        self.reserve(1);
        self.place(tag_of(&key), group);
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = u32> {
        self.buckets.iter().flat_map(|bucket| bucket.groups).filter(|group| *group != UNKNOWN)
    }

    pub(super) fn memory_size(&self) -> usize {
        size_of_val(&self.buckets[..])
    }

    /// The high bits choose the bucket, so growing reads and writes the buckets in order.
    #[inline(always)]
    fn home(&self, tag: u32) -> usize {
        ((u64::from(tag) * self.buckets.len() as u64) >> u32::BITS) as usize
    }

    /// Returns the group that passes the test, or the bucket and slot where it belongs.
    #[inline(always)]
    fn probe(&self, tag: u32, is_wanted: impl Fn(u32) -> bool) -> Result<u32, (usize, usize)> {
        let mut at = self.home(tag);
        loop {
            let bucket = &self.buckets[at];
            let mut slots = bucket.slots_with(tag);
            while let Some(group) = bucket.groups.get(slots.trailing_zeros() as usize) {
                if is_wanted(*group) {
                    return Ok(*group);
                }
                slots &= slots - 1;
            }
            if let vacant @ 1.. = bucket.slots_with(VACANT) {
                return Err((at, vacant.trailing_zeros() as usize));
            }
            at = (at + 1) & (self.buckets.len() - 1);
        }
    }

    fn place(&mut self, tag: u32, group: u32) {
        if let Err(vacancy) = self.probe(tag, |_| false) {
            self.fill(vacancy, tag, group);
        }
    }

    #[inline(always)]
    fn fill(&mut self, (at, slot): (usize, usize), tag: u32, group: u32) {
        let bucket = &mut self.buckets[at];
        (bucket.tags[slot], bucket.groups[slot]) = (tag, group);
        self.len += 1;
    }

    fn reserve(&mut self, more: usize) {
        if self.len + more <= self.buckets.len() * ENTRIES_PER_BUCKET_MAX {
            return;
        }
        let count = (self.len + more).div_ceil(ENTRIES_PER_BUCKET_MAX).next_power_of_two();
        let empty = Bucket { tags: [VACANT; BUCKET_SLOTS], groups: [UNKNOWN; BUCKET_SLOTS] };
        let old = std::mem::replace(self, Self { buckets: vec![empty; count], len: 0 });
        // Searching a bucket that was just written would wait for the store.
        let mut used = vec![0_u8; count];
        for bucket in &old.buckets {
            for (tag, group) in bucket.tags.iter().zip(&bucket.groups).take_while(|(tag, _)| **tag != VACANT)
            {
                let mut at = self.home(*tag);
                while usize::from(used[at]) == BUCKET_SLOTS {
                    at = (at + 1) & (count - 1);
                }
                self.fill((at, used[at].into()), *tag, *group);
                used[at] += 1;
            }
        }
    }
}

impl Bucket {
    /// The first group with this tag, or [`UNKNOWN`].
    #[inline(always)]
    fn guess(&self, tag: u32) -> u32 {
        let slots = self.slots_with(tag);
        let first = (slots | 1 << (BUCKET_SLOTS - 1)).trailing_zeros();
        std::hint::select_unpredictable(slots == 0, UNKNOWN, self.groups[first as usize])
    }

    /// One bit for each slot that has this tag.
    #[cfg(target_arch = "x86_64")]
    #[inline(always)]
    fn slots_with(&self, tag: u32) -> u32 {
        use std::arch::x86_64::{
            __m128i, _mm_cmpeq_epi32, _mm_movemask_epi8, _mm_packs_epi16, _mm_packs_epi32, _mm_set1_epi32,
        };
        // SAFETY: every x86-64 processor has SSE2, and any bits are a valid vector.
        unsafe {
            let [low, high] = std::mem::transmute::<[u32; BUCKET_SLOTS], [__m128i; 2]>(self.tags);
            let tag = _mm_set1_epi32(tag as i32);
            let equal = _mm_packs_epi32(_mm_cmpeq_epi32(low, tag), _mm_cmpeq_epi32(high, tag));
            _mm_movemask_epi8(_mm_packs_epi16(equal, equal)) as u32 & 0xff
        }
    }

    #[cfg(not(target_arch = "x86_64"))]
    fn slots_with(&self, tag: u32) -> u32 {
        self.tags.iter().enumerate().fold(0, |slots, (slot, own)| slots | u32::from(*own == tag) << slot)
    }
}

#[inline(always)]
fn tag_of<K: Hash + ?Sized>(key: &K) -> u32 {
    // The high bits of the fast hash are nearly linear in an integer key, which would cluster strided keys.
    (FixedState::with_seed(SEED).hash_one(key).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> u32::BITS) as u32 | 1
}

/// Starts loading an element into the processor's cache. A position beyond the end is harmless.
#[inline(always)]
pub fn prefetch<T>(values: &[T], at: usize) {
    let address = values.as_ptr().wrapping_add(at.min(values.len()));
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 processor has this instruction, and it does not fault.
    unsafe {
        std::arch::x86_64::_mm_prefetch(address.cast(), std::arch::x86_64::_MM_HINT_T0);
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

impl<K: Copy + Hash + Eq> KeyList for Vec<K> {
    type Key = K;

    #[inline(always)]
    fn key(&self, at: usize) -> &K {
        &self[at]
    }

    #[inline(always)]
    fn add(&mut self, group: u32, key: &K) {
        // The group of NULL may have been skipped.
        while self.len() <= group as usize {
            self.push(*key);
        }
    }

    fn prefetch(&self, groups: &[u32]) {
        groups.iter().for_each(|group| prefetch(self, *group as usize));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Twenty keys share each hash, which overflows their bucket.
    #[derive(Clone, Copy, PartialEq, Eq)]
    struct Colliding(u32);

    impl Hash for Colliding {
        fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
            state.write_u32(self.0 / 20);
        }
    }

    #[test]
    fn colliding_keys_keep_their_groups_while_the_index_grows() {
        let keys: Vec<_> = (0..3_000).flat_map(|key| [key, key / 2, key]).map(Colliding).collect();
        let (mut index, mut known, mut ids, mut next) = (GroupIndex::default(), Vec::new(), Vec::new(), 0..);
        assert!(!index.contains(&known, &keys[0]));
        index.assign(&mut known, &keys, 0..keys.len(), &mut ids, |_| next.next().unwrap());
        assert!(keys.iter().map(|key| key.0).eq(ids));
        assert!((0..3_100).all(|key| index.contains(&known, &Colliding(key)) == (key < 3_000)));
    }
}
