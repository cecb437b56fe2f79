//! Numbers groups: rows with equal keys get equal ids, in order of first appearance.

mod combinations;
mod index;
mod shortcut;
mod word_keys;

use arrow::array::{ArrayRef, UInt32Array};
use tidewater_chunk::mask_of;

pub(crate) use self::combinations::{CombinationFinder, Combinations, decoded};
use self::index::GroupIndex;
pub(crate) use self::index::KeyList;
pub use self::index::prefetch;
use self::shortcut::ShortKeys;
use self::word_keys::WordKeys;
use crate::keys::{EncodedRows, KeyBatch, KeyKind, KeyLayout, TwoWords};
use crate::take::take_rows;

/// In place of a group's number.
const UNKNOWN: u32 = u32::MAX;

/// The cache of short keys does not pay for fewer rows.
const CACHED_ROWS_MIN: usize = 64;
/// While the cache is empty, this many rows fill it before the others are looked up.
const WARM_UP_ROWS: usize = 32;

/// The table of all groups met so far.
pub(crate) struct GroupTable {
    kinds: Vec<KeyKind>,
    groups: u32,
    keys: Keys,
    rows_seen: usize,
    short: ShortKeys,
    finder: CombinationFinder,
}

/// The known keys, by layout.
enum Keys {
    One(WordKeys),
    Two(GroupIndex, Vec<TwoWords>),
    General(GroupIndex, EncodedRows),
}

impl GroupTable {
    pub(crate) fn new(kinds: Vec<KeyKind>) -> GroupTable {
        let keys = match KeyLayout::of(&kinds) {
            KeyLayout::One => Keys::One(WordKeys::new()),
            KeyLayout::Two => Keys::Two(GroupIndex::default(), Vec::new()),
            KeyLayout::General => Keys::General(GroupIndex::default(), EncodedRows::default()),
        };
        GroupTable {
            kinds,
            groups: 0,
            keys,
            rows_seen: 0,
            short: ShortKeys::default(),
            finder: CombinationFinder::default(),
        }
    }

    pub(crate) fn kinds(&self) -> &[KeyKind] {
        &self.kinds
    }

    /// Lets the table spend this much memory on speed when it next grows.
    pub(crate) fn offer_memory(&mut self, bytes: u64) {
        if let Keys::One(keys) = &mut self.keys {
            keys.spare_bytes = bytes;
        }
    }

    /// Whether keys are looked up in an array, without hashing.
    pub(crate) fn is_dense(&self) -> bool {
        matches!(&self.keys, Keys::One(keys) if keys.is_dense())
    }

    /// Number of groups.
    pub(crate) fn len(&self) -> usize {
        self.groups as usize
    }

    /// Gives every row its group id; `first_rows` receives the rows that opened a new group, in order.
    pub(crate) fn assign(
        &mut self,
        columns: &[ArrayRef],
        rows: usize,
        group_ids: &mut Vec<u32>,
        first_rows: &mut Vec<u32>,
    ) {
        let Some(found) = (!self.is_dense()).then(|| self.finder.find(columns, rows)).flatten() else {
            return self.assign_each(columns, rows, group_ids, first_rows);
        };
        self.assign_each(&found.values(columns), found.firsts.len(), group_ids, first_rows);
        first_rows.iter_mut().for_each(|row| *row = found.firsts.value(*row as usize));
        *group_ids = found.spread(group_ids);
    }

    fn assign_each(
        &mut self,
        columns: &[ArrayRef],
        rows: usize,
        group_ids: &mut Vec<u32>,
        first_rows: &mut Vec<u32>,
    ) {
        group_ids.clear();
        first_rows.clear();
        let is_first = self.rows_seen == 0;
        self.rows_seen += rows;
        let is_cached = self.rows_seen >= CACHED_ROWS_MIN && matches!(self.keys, Keys::General(..));
        let Some(keys) = is_cached.then(|| self.short.pack(columns, rows)).flatten() else {
            return self.look_up(columns, rows, group_ids, first_rows);
        };
        for rows_max in is_first.then_some(WARM_UP_ROWS).into_iter().chain([rows]) {
            *group_ids = self.short.find(&keys);
            if !group_ids.contains(&UNKNOWN) {
                return;
            }
            let missed: Vec<u32> =
                mask_of(group_ids, |id| id == UNKNOWN).set_indices_u32().take(rows_max).collect();
            let (missed, mut ids, mut firsts) = (UInt32Array::from(missed), Vec::new(), Vec::new());
            let columns: Vec<_> = columns.iter().map(|column| take_rows(column, &missed)).collect();
            self.look_up(&columns, missed.len(), &mut ids, &mut firsts);
            first_rows.extend(firsts.into_iter().map(|at| missed.value(at as usize)));
            for (row, id) in missed.values().iter().zip(ids) {
                group_ids[*row as usize] = id;
                self.short.note(&keys, *row as usize, id);
            }
        }
    }

    fn look_up(
        &mut self,
        columns: &[ArrayRef],
        rows: usize,
        group_ids: &mut Vec<u32>,
        first_rows: &mut Vec<u32>,
    ) {
        let batch = self.encode(columns, rows);
        let groups = &mut self.groups;
        let new_group = |row: usize| {
            let id = *groups;
            *groups += 1;
            first_rows.push(row as u32);
            id
        };
        match (&mut self.keys, batch) {
            (Keys::One(keys), KeyBatch::One { words, nulls }) => {
                keys.assign(words, nulls.as_ref(), group_ids, new_group)
            }
            (Keys::Two(index, known), KeyBatch::Two { words }) => {
                index.assign(known, &words, 0..rows, group_ids, new_group)
            }
            (Keys::General(index, known), KeyBatch::General { rows: keys, .. }) => {
                index.assign(known, &keys, 0..rows, group_ids, new_group)
            }
            _ => unreachable!("table and batch are laid out by the same kinds"),
        }
    }

    /// Which rows belong to a known group.
    pub(crate) fn contains(&self, columns: &[ArrayRef], rows: usize) -> Vec<bool> {
        let batch = self.encode(columns, rows);
        match (&self.keys, &batch) {
            (Keys::One(keys), KeyBatch::One { words, .. }) => {
                (0..rows).map(|row| keys.contains((!batch.has_null(row)).then_some(words[row]))).collect()
            }
            (Keys::Two(index, known), KeyBatch::Two { words }) => index.contains_each(known, words, rows),
            (Keys::General(index, known), KeyBatch::General { rows: keys, .. }) => {
                index.contains_each(known, keys, rows)
            }
            _ => unreachable!("table and batch are laid out by the same kinds"),
        }
    }

    pub(crate) fn encode(&self, columns: &[ArrayRef], rows: usize) -> KeyBatch {
        KeyBatch::encode(&self.kinds, columns, rows)
    }

    /// Bytes held.
    pub(crate) fn memory_size(&self) -> usize {
        match &self.keys {
            Keys::One(keys) => keys.memory_size(),
            Keys::Two(index, known) => index.memory_size() + known.capacity() * size_of::<TwoWords>(),
            Keys::General(index, rows) => index.memory_size() + rows.memory_size() + self.short.memory_size(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use tidewater_chunk::ChunkBuilder;
    use tidewater_types::{Collation, Datum, FieldType};

    use super::*;

    /// Rows with equal keys, and only these, share a group, through whichever shortcut they are found.
    fn check(types: &[FieldType], batches: &[Vec<Vec<Datum>>]) {
        let kinds: Vec<_> = types.iter().map(KeyKind::of).collect();
        let (mut table, mut known) = (GroupTable::new(kinds.clone()), Vec::<Vec<u8>>::new());
        let (mut ids, mut first_rows) = (Vec::new(), Vec::new());
        for rows in batches {
            table.offer_memory(rows.len() as u64 % 2 * 100_000);
            let mut chunk = ChunkBuilder::new(types, rows.len());
            rows.iter().for_each(|row| chunk.push_row(row));
            let chunk = chunk.finish().slice(1, rows.len() - 1);
            table.assign(chunk.columns(), chunk.num_rows(), &mut ids, &mut first_rows);
            let keys = EncodedRows::equality(&kinds, chunk.columns(), chunk.num_rows());
            let (mut expected, mut expected_first) = (Vec::new(), Vec::new());
            for row in 0..chunk.num_rows() {
                expected.push(known.iter().position(|key| key == keys.row(row)).unwrap_or_else(|| {
                    known.push(keys.row(row).to_vec());
                    expected_first.push(row as u32);
                    known.len() - 1
                }) as u32);
            }
            assert_eq!((&ids, &first_rows), (&expected, &expected_first));
            assert!(!table.contains(chunk.columns(), chunk.num_rows()).contains(&false));
        }
    }

    fn batches(row: impl Strategy<Value = Vec<Datum>>) -> impl Strategy<Value = Vec<Vec<Vec<Datum>>>> {
        vec(vec(row, 1..80), 1..6)
    }

    fn integer() -> impl Strategy<Value = Datum> {
        prop_oneof![
            200 => (-5..5i64).prop_map(Datum::Int),
            5 => (-400..400i64).prop_map(Datum::Int),
            1 => Just(Datum::Null),
            1 => prop::sample::select(vec![100, i64::MIN, i64::MAX]).prop_map(Datum::Int),
        ]
    }

    fn text() -> impl Strategy<Value = Datum> {
        prop_oneof![
            200 => "[aA \0]{0,2}".prop_map(|text| Datum::from(&*text)),
            10 => Just(Datum::Null),
            1 => "a{6,8}b?|a{14,16}b?".prop_map(|text| Datum::from(&*text)),
        ]
    }

    proptest! {
            #[test]
            fn shortcuts_find_the_groups_of_the_table(
                integers in batches(vec(integer(), 1)),
                twos in batches(vec(integer(), 2)),
                threes in batches(vec(integer(), 3)),
                texts in batches(vec(text(), 1)),
                pairs in batches(vec(text(), 2)),
                mixed in batches((integer(), text()).prop_map(|(number, text)| vec![number, text])),
            ) {
                let text = FieldType::varchar(20).with_collation(Collation::Utf8mb4GeneralCi);
    check(&[FieldType::int()], &integers);
    check(&[FieldType::int(), FieldType::int()], &twos);
    check(&[FieldType::int(), FieldType::int(), FieldType::int()], &threes);
    check(&[FieldType::decimal(30, 2)], &integers);
                check(std::slice::from_ref(&text), &texts);
                check(&[text.clone(), FieldType::binary_string()], &pairs);
                check(&[FieldType::int(), text], &mixed);
            }
        }
}
