//! Chooses the regions of a table from a sample of its keys, before they are written.
//!
//! A store would otherwise read each region again to find where to split it. The files that it ingests during such a
//! read are also compacted once more.

use tidewater_codec::Key;

const SAMPLE_BYTES: usize = 1 << 20;
/// Well below the default size at which a store splits a region.
const SAMPLES_PER_REGION: usize = 80;
/// Stores also limit the keys of a region, by default to one per hundred bytes.
const ENTRY_BYTES_MIN: usize = 100;

#[derive(Default)]
pub(crate) struct Borders {
    samples: Vec<Key>,
    unsampled_bytes: usize,
}

impl Borders {
    /// Counts an entry. The order does not matter.
    #[inline]
    pub(crate) fn observe(&mut self, key: &[u8], bytes: usize) {
        self.unsampled_bytes += bytes.max(ENTRY_BYTES_MIN);
        while self.unsampled_bytes >= SAMPLE_BYTES {
            self.unsampled_bytes -= SAMPLE_BYTES;
            self.samples.push(Key::new(key));
        }
    }

    /// Returns the keys at which regions start, which are none if the table fits in one.
    pub(crate) fn choose(&mut self) -> Vec<Key> {
        let regions = self.samples.len().div_ceil(SAMPLES_PER_REGION);
        if regions < 2 {
            return Vec::new();
        }
        self.samples.sort_unstable();
        self.samples.iter().step_by(self.samples.len().div_ceil(regions)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_tables_are_divided_and_their_regions_are_even() {
        let borders = |entries: u8| {
            let mut borders = Borders::default();
            (0..entries).rev().for_each(|key| borders.observe(&[key], 2 * SAMPLE_BYTES));
            Vec::from_iter(borders.choose().iter().map(|key| key.as_bytes()[0]))
        };
        assert_eq!([0, 40, 90].map(borders), [vec![], vec![], vec![0, 30, 60]]);
    }
}
