//! The hash table of a join's build side: open addressing over the distinct keys, and a chain for the rows of each.
//!
//! HOT: a large table is bound by cache misses. So a whole chunk's slots are fetched in a loop without branches, in
//! which the processor overlaps the misses, and a slot holds half of its key's hash, so that other keys are passed
//! without a look at them. Integer keys from a small range are not hashed ([`DenseIndex`]).

mod dense;

use self::dense::DenseIndex;
use crate::buffer::{ChunkBuffer, HeldRows};
use crate::error::ExecError;
use crate::keys::KeyBatch;
use crate::kill::KillFlag;

/// End of a chain, and "no row".
pub(crate) const NO_ROW: u32 = u32::MAX;

/// Rows that go into the table between two looks at the kill flag.
const ROWS_BETWEEN_CHECKS: usize = 16 * 1024;

/// Build rows by key. Chains run in row order, so matches come in build order.
pub(crate) struct JoinTable {
    /// All build rows, including those whose key is NULL.
    pub(crate) rows: HeldRows,
    keys: KeyBatch,
    index: Index,
    /// The next row with the same key; empty as long as no two rows have one.
    next: Vec<u32>,
}

/// Finds the first row with a key.
enum Index {
    /// A power of two of slots, of which at least a third are vacant.
    Hashed(Vec<Slot>),
    /// The first row for each position.
    Dense(DenseIndex, Vec<u32>),
}

#[derive(Clone, Copy)]
struct Slot {
    /// The upper half of the key's hash.
    tag: u32,
    /// The first row with the key.
    row: u32,
}

impl JoinTable {
    /// Indexes `rows` by `keys` and charges `memory` for the index. A row with a NULL key is in no chain.
    pub(crate) fn build(
        rows: HeldRows,
        keys: KeyBatch,
        memory: &mut ChunkBuffer,
        kill: &KillFlag,
    ) -> Result<JoinTable, ExecError> {
        let (count, mut next) = (rows.num_rows(), Vec::new());
        let mut link = |first: &mut u32, row: usize| {
            if *first != NO_ROW {
                if next.is_empty() {
                    next = vec![NO_ROW; count];
                }
                next[row] = *first;
            }
            *first = row as u32;
        };
        // Backwards, because each row is put before the chain it joins.
        let batches = (0..count)
            .step_by(ROWS_BETWEEN_CHECKS)
            .rev()
            .map(|start| start..count.min(start + ROWS_BETWEEN_CHECKS));
        let index = if let KeyBatch::One { words, nulls } = &keys
            && let Some(dense) = DenseIndex::of(words, nulls.as_ref())
        {
            memory.charge(dense.memory_size() + (dense.position_count() + count) * size_of::<u32>())?;
            let mut firsts = vec![NO_ROW; dense.position_count()];
            for batch in batches {
                kill.check()?;
                for (position, row) in dense.positions(&words[batch.clone()]).into_iter().zip(batch).rev() {
                    if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                        link(&mut firsts[position as usize], row);
                    }
                }
            }
            Index::Dense(dense, firsts)
        } else {
            memory.charge(count * size_of::<u32>() + slot_count(count) * size_of::<Slot>())?;
            let (mut slots, mut hashes) = (vec![Slot { tag: 0, row: NO_ROW }; slot_count(count)], Vec::new());
            for batch in batches {
                kill.check()?;
                keys.hashes_of(batch.clone(), &mut hashes);
                for (hash, row) in hashes.iter().zip(batch).rev().filter(|(_, row)| !keys.has_null(*row)) {
                    let at = find(&slots, *hash, |other| keys.equals(other, &keys, row));
                    slots[at].tag = tag(*hash);
                    link(&mut slots[at].row, row);
                }
            }
            Index::Hashed(slots)
        };
        Ok(JoinTable { rows, keys, index, next })
    }

    /// For each key the first build row that has it, or [`NO_ROW`].
    pub(crate) fn first_matches(&self, probe: &KeyBatch) -> Vec<u32> {
        let mut matches = match (&self.index, &self.keys, probe) {
            (Index::Dense(dense, firsts), _, KeyBatch::One { words, .. }) => {
                let firsts = &firsts[..];
                dense.positions(words).into_iter().map(|position| firsts[position as usize]).collect()
            }
            (Index::Dense(..), ..) => unreachable!("the same kinds give the same layout"),
            (Index::Hashed(slots), KeyBatch::One { words: build, .. }, KeyBatch::One { words, .. }) => {
                look_up(slots, probe, |candidate, row| build[candidate] == words[row])
            }
            // A pair with a NULL differs from all pairs in the table.
            (Index::Hashed(slots), KeyBatch::Two { words: build }, KeyBatch::Two { words }) => {
                look_up(slots, probe, |candidate, row| build[candidate] == words[row])
            }
            (Index::Hashed(slots), build, _) => {
                look_up(slots, probe, |candidate, row| build.equals(candidate, probe, row))
            }
        };
        if let Some(valid) = probe.nulls() {
            (!valid.inner()).set_indices().for_each(|row| matches[row] = NO_ROW);
        }
        matches
    }

    /// Whether no two rows have the same key.
    pub(crate) fn is_unique(&self) -> bool {
        self.next.is_empty()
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
}

fn look_up(slots: &[Slot], probe: &KeyBatch, equals: impl Fn(usize, usize) -> bool) -> Vec<u32> {
    let (mut hashes, mask) = (Vec::new(), slots.len() - 1);
    probe.hashes(&mut hashes);
    let mut matches: Vec<u32> = hashes.iter().map(|hash| slots[*hash as usize & mask].row).collect();
    for (row, (found, hash)) in matches.iter_mut().zip(hashes).enumerate() {
        if *found != NO_ROW {
            *found = slots[find(slots, hash, |candidate| equals(candidate, row))].row;
        }
    }
    matches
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
