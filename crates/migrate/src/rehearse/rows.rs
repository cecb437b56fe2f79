//! Summarizes a result in bounded memory, and compares two summaries.

use std::collections::BTreeMap;

use tidewater_binlog_client::Row;
use tidewater_types::Collation;
use xxhash_rust::xxh3::xxh3_128;

use super::shape::Shape;

const KEPT_BYTES_MAX: usize = 32 << 20;
/// The rows of a larger result are divided by hash, so that a second run can keep a part in which it differs.
const BUCKETS: usize = 1024;
const TOLERANCE: f64 = 1e-9;
const SHOWN_ROWS_MAX: usize = 3;
const SHOWN_COLUMNS_MAX: usize = 24;
const SHOWN_VALUE_BYTES: usize = 80;

type Values = Vec<Option<Vec<u8>>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retention {
    All,
    Bucket(usize),
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnKind {
    Float,
    Text,
    Other,
}

pub(super) struct Rows {
    pub names: Vec<String>,
    pub count: u64,
    pub value_bytes_max: usize,
    pub exact: Hashes,
    /// Without floating-point values.
    pub without_floats: Hashes,
    /// Also without the case, accents and trailing spaces of text, and for a concatenation without its order.
    pub loose: Hashes,
    kinds: Vec<ColumnKind>,
    shape: Shape,
    buckets: Vec<u128>,
    retention: Retention,
    kept: Vec<Kept>,
    kept_bytes: usize,
    buffer: Vec<u8>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Hashes {
    pub sequence: u128,
    pub multiset: u128,
}

struct Kept {
    values: Values,
    exact: u128,
    without_floats: u128,
}

/// Whether the order of rows counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Significant,
    Ignored,
}

impl Hashes {
    pub(super) fn equals(&self, other: &Self, order: Order) -> bool {
        self.multiset == other.multiset && (order == Order::Ignored || self.sequence == other.sequence)
    }

    fn add(&mut self, row: u128) {
        self.sequence = xxh3_128([self.sequence.to_le_bytes(), row.to_le_bytes()].as_flattened());
        self.multiset = self.multiset.wrapping_add(row);
    }
}

impl Rows {
    /// `types` are those of the client protocol.
    pub(super) fn new(names: Vec<String>, types: &[u8], shape: &Shape, retention: Retention) -> Self {
        let kind = |code: &u8| match code {
            4 | 5 => ColumnKind::Float,
            15 | 245 | 249..=254 => ColumnKind::Text,
            _ => ColumnKind::Other,
        };
        Self {
            names,
            count: 0,
            value_bytes_max: 0,
            exact: Hashes::default(),
            without_floats: Hashes::default(),
            loose: Hashes::default(),
            kinds: types.iter().map(kind).collect(),
            shape: *shape,
            buckets: vec![0; BUCKETS],
            retention,
            kept: Vec::new(),
            kept_bytes: 0,
            buffer: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, row: &Row<'_>) {
        self.count += 1;
        let exact = self.hash(row, |_, value, out| out.extend_from_slice(value));
        let without_floats = match self.has_floats() {
            true => self.hash(row, |kind, value, out| {
                out.extend_from_slice(if kind == ColumnKind::Float { &[] } else { value });
            }),
            false => exact,
        };
        let Shape { has_order, has_groups, concatenates, .. } = self.shape;
        if has_order || has_groups || concatenates {
            let loose = self.hash(row, |kind, value, out| match str::from_utf8(value) {
                _ if kind == ColumnKind::Float => {}
                Ok(text) if kind == ColumnKind::Text => {
                    let weight = |character| Collation::Utf8mb4GeneralCi.weight(character);
                    let weights = text.trim_end_matches(' ').chars().map(weight);
                    if concatenates {
                        let hashes = weights.map(|weight| xxh3_128(&weight.to_le_bytes()));
                        out.extend(hashes.fold(0, u128::wrapping_add).to_le_bytes());
                    } else {
                        out.extend(weights.flat_map(u32::to_le_bytes));
                    }
                }
                _ => out.extend_from_slice(value),
            });
            self.loose.add(loose);
        }
        self.exact.add(exact);
        self.without_floats.add(without_floats);
        let bucket = (without_floats % BUCKETS as u128) as usize;
        self.buckets[bucket] = self.buckets[bucket].wrapping_add(exact);
        let lengths = row.iter().map(|value| value.map_or(0, <[u8]>::len));
        self.value_bytes_max = lengths.clone().fold(self.value_bytes_max, usize::max);
        if self.retention == Retention::All || self.retention == Retention::Bucket(bucket) {
            self.kept_bytes += 2 * size_of::<Kept>() + lengths.map(|length| length + 48).sum::<usize>();
            if self.kept_bytes > KEPT_BYTES_MAX {
                (self.retention, self.kept) = (Retention::Nothing, Vec::new());
            } else {
                let values = row.iter().map(|value| value.map(<[u8]>::to_vec)).collect();
                self.kept.push(Kept { values, exact, without_floats });
            }
        }
    }

    fn hash(&mut self, row: &Row<'_>, write: impl Fn(ColumnKind, &[u8], &mut Vec<u8>)) -> u128 {
        self.buffer.clear();
        for (value, kind) in row.iter().zip(&self.kinds) {
            let start = self.buffer.len();
            let length = value.map_or(usize::MAX, |value| {
                write(*kind, value, &mut self.buffer);
                self.buffer.len() - start
            });
            self.buffer.extend(length.to_le_bytes());
        }
        xxh3_128(&self.buffer)
    }

    pub(super) fn has_floats(&self) -> bool {
        self.kinds.contains(&ColumnKind::Float)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.retention == Retention::All
    }

    /// Returns what a second run must keep to show a difference.
    pub(super) fn retention_for_difference(&self, other: &Self) -> Retention {
        let bucket = self.buckets.iter().zip(&other.buckets).position(|(own, other)| own != other);
        match bucket {
            Some(bucket) if !self.is_complete() || !other.is_complete() => Retention::Bucket(bucket),
            _ => Retention::All,
        }
    }

    /// Whether the results differ only in the rounding of floating-point values. Rows that were not kept are not
    /// checked.
    pub(super) fn is_close_to(&self, other: &Self, order: Order) -> bool {
        if !self.has_floats() || !self.without_floats.equals(&other.without_floats, order) {
            return false;
        }
        let (mut own, mut others) = (self.floats(), other.floats());
        if order == Order::Ignored {
            for rows in [&mut own, &mut others] {
                // With less precision, rounding rarely changes which rows are paired.
                rows.sort_by_cached_key(|(hash, floats)| {
                    (*hash, floats.iter().map(|float| (*float as f32).to_bits()).collect::<Vec<_>>())
                });
            }
        }
        let tolerance = if self.shape.computes { TOLERANCE } else { 0.0 };
        let scale_min = if self.shape.sums { 1.0 } else { 0.0 };
        let is_close =
            |(a, b): (&f64, &f64)| (a - b).abs() <= tolerance * a.abs().max(b.abs()).max(scale_min);
        own.iter().zip(&others).all(|((_, own), (_, other))| own.iter().zip(other).all(is_close))
    }

    fn floats(&self) -> Vec<(u128, Vec<f64>)> {
        let parse = |value: &Vec<u8>| String::from_utf8_lossy(value).parse().unwrap_or(f64::NAN);
        let floats = |row: &Kept| {
            let values = row.values.iter().zip(&self.kinds).filter(|(_, kind)| **kind == ColumnKind::Float);
            (row.without_floats, values.filter_map(|(value, _)| value.as_ref().map(parse)).collect())
        };
        self.kept.iter().map(floats).collect()
    }
}

/// Returns lines that show where the results of the source and the target differ.
pub(super) fn difference(source: &Rows, target: &Rows) -> Vec<String> {
    if source.retention != target.retention || source.retention == Retention::Nothing {
        return vec!["The results are too large to show the rows that differ.".to_owned()];
    }
    let (own, other) = (unmatched(source, target), unmatched(target, source));
    if own.is_empty() && other.is_empty() {
        let mut pairs = source.kept.iter().zip(&target.kept).zip(1..).filter(|_| source.is_complete());
        let Some(((own, other), number)) = pairs.find(|((own, other), _)| own.exact != other.exact) else {
            return Vec::new();
        };
        return vec![
            format!("Row {number} on the source: {}", show(&source.names, own, None)),
            format!("Row {number} on the target: {}", show(&target.names, other, None)),
        ];
    }
    let mut lines = Vec::new();
    if !source.is_complete() {
        lines.push("The results are large, so only a part was searched for examples.".to_owned());
    }
    for (role, names, rows, others) in
        [("source", &source.names, &own, &other), ("target", &target.names, &other, &own)]
    {
        for row in rows.iter().take(SHOWN_ROWS_MAX) {
            let equal_values =
                |it: &&&Kept| it.values.iter().zip(&row.values).filter(|(a, b)| a == b).count();
            let nearest = others.iter().take(1000).rev().max_by_key(equal_values);
            lines.push(format!("Only on the {role}: {}", show(names, row, nearest.copied())));
        }
    }
    lines
}

fn unmatched<'a>(rows: &'a Rows, other: &Rows) -> Vec<&'a Kept> {
    let mut available: BTreeMap<u128, usize> = BTreeMap::new();
    for row in &other.kept {
        *available.entry(row.exact).or_default() += 1;
    }
    let mut take =
        |row: &Kept| available.get_mut(&row.exact).filter(|count| **count > 0).map(|count| *count -= 1);
    rows.kept.iter().filter(|row| take(row).is_none()).collect()
}

/// Shows the first columns, and those that differ from the counterpart. A long value is shown where it differs.
fn show(names: &[String], row: &Kept, counterpart: Option<&Kept>) -> String {
    let mut columns = Vec::new();
    for (index, (name, value)) in names.iter().zip(&row.values).enumerate() {
        let other = counterpart.and_then(|row| row.values.get(index)).filter(|other| *other != value);
        if columns.len() < SHOWN_COLUMNS_MAX && (index < SHOWN_COLUMNS_MAX / 3 || other.is_some()) {
            let text = match (value, other) {
                (None, _) => "NULL".to_owned(),
                (Some(value), Some(Some(other))) => {
                    excerpt(value, value.iter().zip(other).take_while(|(a, b)| a == b).count())
                }
                (Some(value), _) => excerpt(value, 0),
            };
            columns.push(format!("{name:.40} = {text}"));
        }
    }
    let omission = if columns.len() < names.len() { ", ..." } else { "" };
    format!("({}{omission})", columns.join(", "))
}

fn excerpt(value: &[u8], focus: usize) -> String {
    let start = if focus < SHOWN_VALUE_BYTES { 0 } else { focus - SHOWN_VALUE_BYTES / 2 };
    let end = value.len().min(start + SHOWN_VALUE_BYTES);
    let (before, after) = (if start > 0 { "..." } else { "" }, if end < value.len() { "..." } else { "" });
    if str::from_utf8(value).is_ok() {
        format!("{before}'{}'{after}", String::from_utf8_lossy(&value[start..end]))
    } else {
        format!("{before}'{}'{after}", value[start..end].escape_ascii())
    }
}
