//! How TiKV turns a stored pair into columns, after `table_scan_executor.rs` and `index_scan_executor.rs`.

use tidewater_proto::tipb::{ColumnInfo, FieldType, IndexScan, TableScan};

use super::Checked;
use super::datum::{self, Datum, Value, is_unsigned, needs_restored_data};
use super::store::require;

const PHYSICAL_TABLE_ID: i64 = -3;
/// `t`, the table's ID, and `_r` or `_i`.
const PREFIX_BYTES: usize = 11;
const NULL: [u8; 1] = [0];

pub(super) struct Scan {
    leaf: Leaf,
    ids: Vec<i64>,
    pub(super) schema: Vec<FieldType>,
    pub(super) desc: bool,
    /// A range from a key to its prefix successor is a get of that key.
    pub(super) accepts_points: bool,
    pub(super) key_only: bool,
}

enum Leaf {
    Table(TableScan),
    Index(IndexScan),
}

/// The columns of a value in row format 2; `None` is NULL.
struct Row<'v>(Vec<(i64, Option<&'v [u8]>)>);

impl Scan {
    pub(super) fn table(scan: TableScan) -> Self {
        let schema = schema(&scan.columns);
        let is_in_key = |(column, ty): (&ColumnInfo, &FieldType)| {
            let id = &column.column_id;
            column.pk_handle
                || (scan.primary_column_ids.contains(id)
                    && !scan.primary_prefix_column_ids.contains(id)
                    && !needs_restored_data(ty))
        };
        Self {
            ids: scan.columns.iter().map(|column| column.column_id).collect(),
            desc: scan.desc,
            accepts_points: scan.primary_column_ids.is_empty(),
            key_only: scan.columns.iter().zip(&schema).all(is_in_key),
            schema,
            leaf: Leaf::Table(scan),
        }
    }

    pub(super) fn index(scan: IndexScan) -> Self {
        Self {
            ids: scan.columns.iter().map(|column| column.column_id).collect(),
            schema: schema(&scan.columns),
            desc: scan.desc,
            accepts_points: scan.unique == Some(true),
            key_only: false,
            leaf: Leaf::Index(scan),
        }
    }

    pub(super) fn decode(&self, key: &[u8], value: &[u8]) -> Checked<Vec<Datum>> {
        match (&self.leaf, key.get(9..PREFIX_BYTES)) {
            (Leaf::Table(scan), Some(b"_r")) => self.row(scan, key, value),
            (Leaf::Index(scan), Some(b"_i")) => self.entry(scan, key, value),
            _ => Err(format!("a key of the wrong kind: {key:?}")),
        }
    }

    fn row(&self, scan: &TableScan, key: &[u8], value: &[u8]) -> Checked<Vec<Datum>> {
        let row = if matches!(value, [] | [0]) { Row(Vec::new()) } else { Row::parse(value)? };
        let mut handle = &key[PREFIX_BYTES..];
        let in_key = scan.primary_column_ids.iter().map(|id| Ok((*id, datum::split(&mut handle)?)));
        let in_key = in_key.collect::<Checked<Vec<_>>>()?;
        let column = |(index, (column, ty)): (usize, (&ColumnInfo, &FieldType))| {
            let id = column.column_id;
            // Of two columns with one ID, only the last is filled.
            let is_filled = !self.ids[index + 1..].contains(&id);
            if column.pk_handle {
                return int_handle(&key[PREFIX_BYTES..], 1 << 63, ty);
            }
            match (row.get(id), in_key.iter().find(|(other, _)| *other == id), &column.default_val) {
                _ if is_filled && id == PHYSICAL_TABLE_ID => Ok([&[3], &key[1..9]].concat()),
                (Some(Some(stored)), ..) if is_filled => datum::from_row(stored, ty),
                (Some(None), ..) if is_filled => Ok(NULL.to_vec()),
                (_, Some((_, datum)), _) if is_filled => Ok(datum.clone()),
                (.., Some(default)) if !default.is_empty() => Ok(default.to_vec()),
                _ if ty.flag & 1 == 0 => Ok(NULL.to_vec()),
                _ => Err(format!("missing data for the NOT NULL column {id}")),
            }
        };
        scan.columns.iter().zip(&self.schema).enumerate().map(column).collect()
    }

    fn entry(&self, scan: &IndexScan, key: &[u8], value: &[u8]) -> Checked<Vec<Datum>> {
        let has_table_id = self.ids.last() == Some(&PHYSICAL_TABLE_ID);
        let end = self.ids.len() - usize::from(has_table_id);
        let (is_int, common) = (scan.columns[end - 1].pk_handle, scan.primary_column_ids.len());
        require(!is_int || common == 0, "both an integer and a common handle")?;
        let own = end - usize::from(is_int) - common;

        // A short value is nothing but a tail.
        let (mut parts, tail, is_clustered) = match value {
            _ if value.len() <= 9 => (&value[..0], value, false),
            _ => {
                let is_clustered = value[0] <= 1 && value[1..3] == [125, 1];
                let (parts, tail) = value.split_at(value.len() - usize::from(value[0]));
                (&parts[if is_clustered { 3 } else { 1 }..], tail, is_clustered)
            }
        };
        let mut handle = None;
        if let [127, high, low, rest @ ..] = parts {
            let (bytes, rest) = rest.split_at(usize::from(u16::from_be_bytes([*high, *low])));
            (handle, parts) = (Some(bytes), rest);
        }
        let mut table_id = &key[1..9];
        if let [126, rest @ ..] = parts {
            (table_id, parts) = rest.split_at(8);
        }
        let restored = (!parts.is_empty()).then(|| Row::parse(parts)).transpose()?;

        let mut rest = &key[PREFIX_BYTES + 8..];
        let mut columns = (0..own).map(|_| datum::split(&mut rest)).collect::<Checked<Vec<_>>>()?;
        if is_int {
            let is_in_value = if value.len() <= 9 { rest.is_empty() } else { tail.len() >= 8 };
            columns.push(match rest {
                _ if is_in_value => int_handle(tail, 0, &self.schema[own])?,
                [3, bits @ ..] => int_handle(bits, 1 << 63, &self.schema[own])?,
                [4, bits @ ..] => int_handle(bits, 0, &self.schema[own])?,
                _ => return Err(format!("an unexpected handle in {key:?}")),
            });
        }
        let mut handle = handle.unwrap_or(rest);
        for _ in 0..common {
            columns.push(datum::split(&mut handle)?);
        }
        if let Some(restored) = restored {
            let count = if is_clustered { own + common } else { own };
            for ((column, id), ty) in columns.iter_mut().zip(&self.ids).zip(&self.schema).take(count) {
                restored.restore(column, *id, ty, is_clustered)?;
            }
        }
        columns.extend(has_table_id.then(|| [&[3], table_id].concat()));
        Ok(columns)
    }
}

fn schema(columns: &[ColumnInfo]) -> Vec<FieldType> {
    let of = |column: &ColumnInfo| FieldType {
        tp: column.tp,
        flag: column.flag as u32,
        flen: column.column_len,
        decimal: column.decimal,
        collate: column.collation,
        elems: column.elems.clone(),
        charset: String::new(),
    };
    columns.iter().map(of).collect()
}

fn int_handle(bytes: &[u8], flipped: u64, ty: &FieldType) -> Checked<Datum> {
    let bits = u64::from_be_bytes(*bytes.first_chunk().ok_or("a handle is truncated")?) ^ flipped;
    Ok(datum::integer(if is_unsigned(ty) { 4 } else { 3 }, bits.into()))
}

impl<'v> Row<'v> {
    fn parse(value: &'v [u8]) -> Checked<Self> {
        require(value.len() >= 6 && value[0] == 128, "a value is not in row format 2")?;
        let number = |at: usize, width: usize| {
            value[at..at + width].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
        };
        let (id_width, end_width) = if value[1] & 1 == 0 { (1, 2) } else { (4, 4) };
        let (present, all) = (number(2, 2), number(2, 2) + number(4, 2));
        let ends = 6 + all * id_width;
        let data = ends + present * end_width;
        let end = |count: usize| {
            data + if count == 0 { 0 } else { number(ends + (count - 1) * end_width, end_width) }
        };
        let column = |index: usize| {
            let id = number(6 + index * id_width, id_width) as i64;
            (id, (index < present).then(|| &value[end(index)..end(index + 1)]))
        };
        Ok(Self((0..all).map(column).collect()))
    }

    fn get(&self, id: i64) -> Option<Option<&'v [u8]>> {
        self.0.iter().find(|(other, _)| *other == id).map(|(_, stored)| *stored)
    }

    /// Replaces a datum from the key of an index entry with the original value.
    fn restore(&self, column: &mut Datum, id: i64, ty: &FieldType, is_clustered: bool) -> Checked<()> {
        if is_clustered && (!needs_restored_data(ty) || *column == NULL) {
            return Ok(());
        }
        *column = match self.get(id) {
            Some(None) if !is_clustered => NULL.to_vec(),
            None | Some(None) => return Err(format!("unexpected missing column {id}")),
            Some(Some(spaces)) if is_clustered && datum::collation(ty)?.id() == 46 => {
                let Value::Bytes(mut text) = datum::decode(column, ty)? else {
                    unreachable!("it is a string")
                };
                text.resize(text.len() + datum::little_endian(spaces, false)? as usize, b' ');
                datum::from_row(&text, ty)?
            }
            Some(Some(stored)) => datum::from_row(stored, ty)?,
        };
        Ok(())
    }
}
