//! What `caching_sha2_password` remembers.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// How many passwords are remembered; beyond that an arbitrary one is forgotten and must be checked in full again.
const ENTRIES_MAX: usize = 10_000;

/// Double hashes of passwords that were checked in full, by the stored hash that they matched. A changed or discarded
/// password therefore needs no notice to this cache.
#[derive(Default)]
pub struct PasswordCache {
    entries: Mutex<BTreeMap<Vec<u8>, [u8; 32]>>,
}

impl PasswordCache {
    /// Returns the double hash of the password that matched a stored hash.
    pub fn get(&self, stored: &[u8]) -> Option<[u8; 32]> {
        self.entries.lock().get(stored).copied()
    }

    /// Remembers a password that was checked.
    pub fn put(&self, stored: Vec<u8>, double_hash: [u8; 32]) {
        let mut entries = self.entries.lock();
        if entries.len() >= ENTRIES_MAX {
            entries.pop_first();
        }
        entries.insert(stored, double_hash);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_password_is_not_remembered() {
        let cache = PasswordCache::default();
        cache.put(b"one".to_vec(), [1; 32]);
        assert_eq!((cache.get(b"one"), cache.get(b"two")), (Some([1; 32]), None));
    }
}
