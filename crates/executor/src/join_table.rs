//! The hash table of a join's build side: open addressing over the distinct keys, and a chain for the rows of each.
//!
//! HOT: a large table is bound by cache misses. So a whole chunk's slots are fetched in a loop without branches, in
//! which the processor overlaps the misses, and a slot holds half of its key's hash, so that other keys are passed
//! without a look at them.

use crate::buffer::HeldRows;
use crate::error::ExecError;
use crate::keys::KeyBatch;
use crate::kill::KillFlag;

/// End of a chain, and "no row".
pub(crate) const NO_ROW: u32 = u32::MAX;

/// Rows that go into the table between two looks at the kill flag.
const ROWS_BETWEEN_CHECKS: usize = 64 * 1024;

/// Build rows by key. Chains run in row order, so matches come in build order.
pub(crate) struct JoinTable {
    /// All build rows, including those whose key is NULL.
    pub(crate) rows: HeldRows,
    keys: KeyBatch,
    /// A power of two of them, of which a third at least are vacant.
    slots: Vec<Slot>,
    /// The next row with the same key; empty as long as no two rows have one.
    next: Vec<u32>,
}

#[derive(Clone, Copy)]
struct Slot {
    /// The upper half of the key's hash.
    tag: u32,
    /// The first row with the key.
    row: u32,
}

impl JoinTable {
    /// Indexes `rows` by `keys`, whose hashes are `hashes`; a row for which `keys.has_null` says yes is in no chain.
    pub(crate) fn build(
        rows: HeldRows,
        keys: KeyBatch,
        hashes: &[u64],
        kill: &KillFlag,
    ) -> Result<JoinTable, ExecError> {
        let count = rows.num_rows();
        let (mut slots, mut next) = (vec![Slot { tag: 0, row: NO_ROW }; slot_count(count)], Vec::new());
        // Backwards, because each row is put before the chain it joins.
        for row in (0..count).rev() {
            if row.is_multiple_of(ROWS_BETWEEN_CHECKS) {
                kill.check()?;
            }
            if keys.has_null(row) {
                continue;
            }
            let at = find(&slots, hashes[row], |other| keys.equals(other, &keys, row));
            if slots[at].row != NO_ROW {
                next.resize(count, NO_ROW);
                next[row] = slots[at].row;
            }
            slots[at] = Slot { tag: tag(hashes[row]), row: row as u32 };
        }
        Ok(JoinTable { rows, keys, slots, next })
    }

    /// For each key the first build row that has it, or [`NO_ROW`].
    pub(crate) fn first_matches(&self, probe: &KeyBatch) -> Vec<u32> {
        let mut hashes = Vec::with_capacity(probe.len());
        probe.hashes(&mut hashes);
        match (&self.keys, probe) {
            (KeyBatch::One { words: build, .. }, KeyBatch::One { words, nulls: None }) => {
                self.look_up(&hashes, |candidate, row| build[candidate] == words[row])
            }
            (build, _) => self.look_up(&hashes, |candidate, row| {
                !probe.has_null(row) && build.equals(candidate, probe, row)
            }),
        }
    }

    fn look_up(&self, hashes: &[u64], equals: impl Fn(usize, usize) -> bool) -> Vec<u32> {
        let mask = self.slots.len() - 1;
        let mut matches: Vec<u32> = hashes.iter().map(|hash| self.slots[*hash as usize & mask].row).collect();
        for (row, (found, hash)) in matches.iter_mut().zip(hashes).enumerate() {
            if *found != NO_ROW {
                *found = self.slots[find(&self.slots, *hash, |candidate| equals(candidate, row))].row;
            }
        }
        matches
    }

    /// The next build row with the key of `row`.
    #[inline]
    pub(crate) fn after(&self, row: u32) -> u32 {
        self.next.get(row as usize).copied().unwrap_or(NO_ROW)
    }

    /// True when the build row has a NULL key.
    pub(crate) fn has_null(&self, row: usize) -> bool {
        self.keys.has_null(row)
    }

    /// Bytes that a table of so many rows holds beside rows and keys, with the hashes that it is built from.
    pub(crate) fn memory_size(rows: usize) -> usize {
        rows * (size_of::<u64>() + size_of::<u32>()) + slot_count(rows) * size_of::<Slot>()
    }
}

fn slot_count(rows: usize) -> usize {
    (rows + rows / 2 + 1).next_power_of_two()
}

fn tag(hash: u64) -> u32 {
    (hash >> 32) as u32
}

/// The slot of a key, or the vacant one where it belongs.
#[inline(always)]
fn find(slots: &[Slot], hash: u64, has_key: impl Fn(usize) -> bool) -> usize {
    let mask = slots.len() - 1;
    let mut at = hash as usize & mask;
    loop {
        let slot = slots[at];
        if slot.row == NO_ROW || (slot.tag == tag(hash) && has_key(slot.row as usize)) {
            return at;
        }
        at = (at + 1) & mask;
    }
}
