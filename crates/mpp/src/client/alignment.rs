//! Divides the inputs of a fragment at the same values of a key, so that a table joins and groups on the first column
//! of its primary key without an exchange.
//!
//! Within a fragment, two inputs meet only in a union, in a broadcast join, or in a join that needs equal keys in one
//! task. The inputs that meet in the last way form an [`AlignedInputs`] if one of them is a scan. Its largest scan is
//! placed as usual. The other scans are cut at the same values, and exchanges route by these values instead of a hash.
//!
//! Keys are compared as the `i64` of their 64 bits. Any cuts give correct results, provided that all inputs use them.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use tidewater_codec::{Key, PhysicalTableId, datum, physical_key};
use tidewater_plan::{ExchangeType, PhysicalPlan, PlanFragment, ScanMethod, TableReader};
use tidewater_proto::coprocessor::KeyRange;
use tidewater_types::{Datum, FieldType};

/// Inputs whose rows with equal keys must be in the same task.
#[derive(Default)]
pub(super) struct AlignedInputs {
    pub(super) scans: Vec<AlignedScan>,
    /// The IDs of exchange receivers.
    pub(super) receivers: Vec<u32>,
    /// Whether an operator may rely on having whole groups.
    is_grouped: bool,
}

pub(super) struct AlignedScan {
    pub(super) number: usize,
    pub(super) rows: f64,
    pub(super) format: KeyFormat,
}

/// A row key is `head`, the value XOR `flip` in big-endian order, and any further columns.
pub(super) struct KeyFormat {
    head: Vec<u8>,
    flip: i64,
}

/// The first value of each interval and its store, in ascending order from `i64::MIN`.
#[derive(Clone)]
pub(super) struct Cuts(pub(super) Vec<(i64, u64)>);

impl AlignedInputs {
    /// Scans are numbered in the order of the fragments and their nodes.
    pub(super) fn find(fragments: &[PlanFragment<'_>]) -> Vec<Self> {
        let (mut found, mut number) = (Vec::new(), 0);
        for fragment in fragments {
            let (mut stack, known) = (Vec::<Self>::new(), found.len());
            for node in &fragment.nodes {
                let mut own = Self::default();
                if let Some(exchange) = node.as_exchange() {
                    own.receivers
                        .extend(matches!(exchange.kind, ExchangeType::Hash(_)).then_some(exchange.base.id));
                } else if let PhysicalPlan::TableReader(reader) = node {
                    let rows = reader.scan.base.rows;
                    own.scans.extend(KeyFormat::of(reader).map(|format| AlignedScan {
                        number,
                        rows,
                        format,
                    }));
                    number += 1;
                } else {
                    let inputs = stack.split_off(stack.len() - node.children().len());
                    match node {
                        PhysicalPlan::UnionAll(_) => found.extend(inputs),
                        _ => own = Self::above(node, inputs),
                    }
                }
                stack.push(own);
            }
            found.extend(stack);
            if fragment.is_single() {
                found.truncate(known);
            }
        }
        found.retain(|own| !own.scans.is_empty() && (own.is_grouped || own.is_joined()));
        found
    }

    pub(super) fn is_joined(&self) -> bool {
        self.scans.len() + self.receivers.len() > 1
    }

    fn above(node: &PhysicalPlan, inputs: Vec<Self>) -> Self {
        let is_grouped = match node {
            PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => !node.group_by.is_empty(),
            _ => matches!(node, PhysicalPlan::Window(_)),
        };
        let mut all = Self { is_grouped, ..Self::default() };
        for input in inputs {
            all.scans.extend(input.scans);
            all.receivers.extend(input.receivers);
            all.is_grouped |= input.is_grouped;
        }
        all
    }
}

impl KeyFormat {
    fn of(reader: &TableReader) -> Option<Self> {
        let table = Some(&reader.table.info).filter(|_| reader.scan.method() == ScanMethod::ColumnsByKey)?;
        let column = &table.columns[reader.table.dividing_column()?];
        let zero = match table.handle_column() {
            Some(_) => i64::MIN.to_be_bytes().to_vec(),
            None => encoded_zero(&column.field_type),
        };
        Some(Self::new(table.whole(), &zero))
    }

    /// `zero` is the encoded value 0.
    fn new(table: PhysicalTableId, zero: &[u8]) -> Self {
        let (flag, bits) = zero.split_last_chunk().expect("an integer has eight bytes");
        Self {
            head: [physical_key::row_prefix(table).as_bytes(), flag].concat(),
            flip: i64::from_be_bytes(*bits),
        }
    }

    fn key(&self, value: i64) -> Key {
        Key::new([&self.head[..], &(value ^ self.flip).to_be_bytes()].concat())
    }

    fn value(&self, key: &[u8]) -> i64 {
        let rest = key.strip_prefix(&self.head[..]).unwrap_or_default();
        i64::from_be_bytes(std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0))) ^ self.flip
    }
}

fn encoded_zero(field_type: &FieldType) -> Vec<u8> {
    let mut zero = Vec::new();
    datum::encode_key_datum(&Datum::Int(0), field_type, &mut zero).expect("an integer can be a key");
    zero
}

impl Cuts {
    /// The cuts nearest to a division of a scan, which has at least one range.
    pub(super) fn near(format: &KeyFormat, shares: &BTreeMap<u64, Vec<KeyRange>>) -> Self {
        let starts =
            shares.iter().flat_map(|(store_id, ranges)| ranges.iter().map(|own| (&own.start, *store_id)));
        // Of the ranges that start within one value, the last one extends beyond it.
        let mut by_value = BTreeMap::new();
        for (start, store_id) in BTreeMap::from_iter(starts) {
            by_value.insert(format.value(start), store_id);
        }
        let mut cuts = Vec::from_iter(by_value);
        cuts.dedup_by_key(|(_, store_id)| *store_id);
        cuts[0].0 = i64::MIN;
        Self(cuts)
    }

    /// Returns each store's part of ascending, disjoint ranges.
    pub(super) fn divide(&self, format: &KeyFormat, ranges: &[Range<Key>]) -> BTreeMap<u64, Vec<KeyRange>> {
        let mut spans = Vec::new();
        for (at, (first, store_id)) in self.0.iter().enumerate() {
            let last = self.0.get(at + 1).map_or(i64::MAX, |(next, _)| next - 1);
            let (start, end) = (format.key(*first), format.key(last));
            if start <= end {
                spans.push((start, end.prefix_next(), *store_id));
            } else {
                // Unsigned keys wrap around between -1 and 0.
                spans.push((start, format.key(-1).prefix_next(), *store_id));
                spans.push((format.key(0), end.prefix_next(), *store_id));
            }
        }
        spans.sort();
        let mut shares = BTreeMap::<u64, Vec<KeyRange>>::new();
        for (start, end, store_id) in &spans {
            let rest = &ranges[ranges.partition_point(|range| range.end <= *start)..];
            for range in rest.iter().take_while(|range| range.start < *end) {
                let [start, end] = [start.max(&range.start), end.min(&range.end)]
                    .map(|key| Bytes::copy_from_slice(key.as_bytes()));
                shares.entry(*store_id).or_default().extend((start < end).then_some(KeyRange { start, end }));
            }
        }
        shares
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: PhysicalTableId = PhysicalTableId(7);

    fn formats() -> [KeyFormat; 3] {
        let zeros = [
            i64::MIN.to_be_bytes().to_vec(),
            encoded_zero(&FieldType::int()),
            encoded_zero(&FieldType::uint()),
        ];
        zeros.map(|zero| KeyFormat::new(TABLE, &zero))
    }

    #[test]
    fn a_value_has_the_same_store_in_every_key_format() {
        let cuts = Cuts(vec![(i64::MIN, 1), (-5, 2), (256, 3), (257, 1)]);
        for format in formats() {
            let shares = cuts.divide(&format, &[physical_key::row_range(TABLE)]);
            let expected =
                [(i64::MIN, 1), (-6, 1), (-5, 2), (-1, 2), (0, 2), (255, 2), (256, 3), (i64::MAX, 1)];
            for ((value, store_id), rest) in expected.into_iter().flat_map(|own| [(own, ""), (own, "more")]) {
                let key = [format.key(value).as_bytes(), rest.as_bytes()].concat();
                let holders = shares.iter().flat_map(|(id, ranges)| {
                    ranges.iter().filter(|range| range.start <= key && key < range.end).map(|_| *id)
                });
                assert_eq!(Vec::from_iter(holders), [store_id], "{value}");
            }
        }
    }

    #[test]
    fn a_cut_within_a_value_moves_to_its_start() {
        for format in formats() {
            let from = |value, rest: &str| {
                let start = [format.key(value).as_bytes(), rest.as_bytes()].concat().into();
                vec![KeyRange { start, end: Bytes::new() }]
            };
            let shares = BTreeMap::from([(1, from(3, "")), (3, from(9, "a")), (2, from(9, "b"))]);
            assert_eq!(Cuts::near(&format, &shares).0, [(i64::MIN, 1), (9, 2)]);
        }
    }
}
