//! A summary of the tables that have entries, so that removing the range of another table needs no scan.

/// The start of an engine key up to the end of its table id.
const PREFIX_BYTES: usize = 11;
/// A prime, because the prefix has constant bytes.
const BITS: usize = 4093;
/// A range of more tables is assumed to contain entries.
const TABLES_TESTED_MAX: u128 = 256;

/// May contain tables that were never added.
#[derive(Clone)]
pub(super) struct TableSet([u64; BITS.div_ceil(64)]);

impl Default for TableSet {
    fn default() -> Self {
        Self([0; _])
    }
}

impl TableSet {
    pub(super) fn add(&mut self, key: &[u8]) {
        let (word, mask) = position(prefix(key));
        self.0[word] |= mask;
    }

    /// Whether a key that was added may lie between these bounds.
    pub(super) fn may_overlap(&self, lower: &[u8], upper: &[u8]) -> bool {
        let (first, last) = (prefix(lower), prefix(upper));
        last.abs_diff(first) > TABLES_TESTED_MAX
            || (first..=last).map(position).any(|(word, mask)| self.0[word] & mask != 0)
    }
}

/// A number that never decreases with the key.
fn prefix(key: &[u8]) -> u128 {
    (0..PREFIX_BYTES).fold(0, |number, at| number << 8 | u128::from(key.get(at).copied().unwrap_or(0)))
}

fn position(prefix: u128) -> (usize, u64) {
    let bit = (prefix % BITS as u128) as usize;
    (bit / 64, 1 << (bit % 64))
}

#[cfg(test)]
mod tests {
    use tidewater_codec::{Handle, PhysicalTableId, physical_key};

    use super::*;
    use crate::mvcc::{DataKey, data_range};

    #[test]
    fn only_the_ranges_of_other_tables_are_excluded() {
        let overlaps = |tables: &TableSet, ids: [i64; 2]| {
            let [first, last] = ids.map(|id| physical_key::table_range(PhysicalTableId(id)));
            let (lower, upper) = data_range(first.start.as_bytes(), last.end.as_bytes());
            tables.may_overlap(&lower, &upper)
        };
        for id in 1..600 {
            let (mut tables, key) =
                (TableSet::default(), physical_key::row_key(PhysicalTableId(id), &Handle::Int(id)));
            tables.add(DataKey::from_raw(key.as_bytes()).as_bytes());
            assert!(overlaps(&tables, [id, id]) && tables.may_overlap(b"z", b"{"), "{id}");
            assert!(id % 256 == 254 || !overlaps(&tables, [id + 1, id + 1]), "{id}");
            assert!(overlaps(&tables, [id - 1, id + 9]), "{id}");
            assert!(id % 256 > 240 || !overlaps(&tables, [id + 1, id + 9]), "{id}");
        }
    }
}
