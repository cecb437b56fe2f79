//! Enumerates the keys that a range of [`Keys::Handles`](crate::Keys::Handles) can hold.

/// `t`, the table ID and `_r`.
const PREFIX_LEN: usize = 1 + 8 + 2;
/// The length of a row key with an integer handle.
pub const INT_ROW_KEY_LEN: usize = PREFIX_LEN + 8;

/// The key of a row with an integer handle.
pub type IntRowKey = [u8; INT_ROW_KEY_LEN];

/// Returns the possible keys in ascending order, or `None` if there are more than `count_max` or a bound is not the
/// key of a row. The end may also be the successor of such a key.
#[inline]
pub fn keys_between(
    start: &[u8],
    end: &[u8],
    count_max: usize,
) -> Option<impl ExactSizeIterator<Item = IntRowKey> + use<>> {
    let mut key = IntRowKey::try_from(start).ok()?;
    let (end, suffix) = end.split_first_chunk::<INT_ROW_KEY_LEN>()?;
    let handle = |key: &IntRowKey| key.last_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    let first = handle(&key)?;
    let count = handle(end)?.checked_sub(first)?.checked_add(u64::from(!suffix.is_empty()))?;
    let count = usize::try_from(count).ok().filter(|count| *count <= count_max)?;
    (key[..PREFIX_LEN] == end[..PREFIX_LEN]).then(|| {
        (0..count).map(move |offset| {
            key[PREFIX_LEN..].copy_from_slice(&(first + offset as u64).to_be_bytes());
            key
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(table: u8, handle: u64) -> Vec<u8> {
        [&[table; PREFIX_LEN][..], &handle.to_be_bytes()].concat()
    }

    fn listed(start: &[u8], end: &[u8]) -> Option<Vec<Vec<u8>>> {
        Some(keys_between(start, end, 3)?.map(Vec::from).collect())
    }

    #[test]
    fn short_ranges_of_one_table_are_enumerated() {
        let after = |handle| [key(1, handle), vec![0]].concat();
        assert_eq!(listed(&key(1, 255), &key(1, 257)), Some(vec![key(1, 255), key(1, 256)]));
        assert_eq!(listed(&key(1, u64::MAX), &after(u64::MAX)), Some(vec![key(1, u64::MAX)]));
        assert_eq!(listed(&key(1, 5), &key(1, 5)), Some(vec![]));
        for (start, end) in [
            (key(1, 0), after(3)),
            (key(1, 0), after(u64::MAX)),
            (key(1, 5), key(1, 4)),
            (key(1, 5), key(2, 6)),
            (after(5), key(1, 7)),
            (key(1, 5), Vec::new()),
        ] {
            assert_eq!(listed(&start, &end), None, "{start:?} to {end:?}");
        }
    }
}
