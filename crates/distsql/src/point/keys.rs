//! From the key expressions of a point read to the keys in the store.

use std::collections::BTreeSet;

use smallvec::SmallVec;
use tidewater_catalog::{HandleKind, IndexInfo};
use tidewater_codec::{Handle, IndexId, Key, PhysicalTableId, RowPlace, datum, physical_key};
use tidewater_executor::ExecError;
use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::{PointAccess, TableSource, key_offsets};
use tidewater_types::{Datum, TypeCode};

use crate::error::ReadError;
use crate::key_ranges::stored;

/// What is read first for one key.
pub(super) enum Target {
    Row(RowPlace),
    /// An entry of a unique index.
    Entry(IndexId, Key),
}

/// What is read first for a list of keys.
pub(super) enum Targets {
    Rows(Vec<RowPlace>),
    Entries(IndexId, Vec<Key>),
}

impl Targets {
    /// Keeps the first `count` keys, and returns the others if there are any.
    pub(super) fn split_off(&mut self, count: usize) -> Option<Self> {
        match self {
            Self::Rows(places) => (count < places.len()).then(|| Self::Rows(places.split_off(count))),
            Self::Entries(index, keys) => {
                (count < keys.len()).then(|| Self::Entries(*index, keys.split_off(count)))
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sorting {
    Ascending,
    Descending,
}

pub(super) struct Locator<'p> {
    pub(super) eval: &'p EvalContext,
    pub(super) table: &'p TableSource,
    pub(super) access: &'p PointAccess,
}

impl Locator<'_> {
    /// Returns `None` if no row that is read can have the key.
    pub(super) fn locate(&self, key: &[Expr]) -> Result<Option<Target>, ExecError> {
        let mut values = SmallVec::<[Datum; 4]>::new();
        for (position, expr) in key.iter().enumerate() {
            values.push(self.value(position, expr)?);
        }
        // NULL equals nothing.
        if values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        let handle = match (self.access, values.first()) {
            (PointAccess::Handle, Some(Datum::Int(value))) => Handle::Int(*value),
            (PointAccess::Handle, Some(Datum::UInt(value))) => Handle::Int(*value as i64),
            (PointAccess::Handle, _) => return Ok(None),
            (PointAccess::CommonHandle(index), _) => {
                Handle::Common(self.encode(index, &values, Vec::with_capacity(9 * values.len()))?.into())
            }
            (PointAccess::Index(index), _) => return self.entry(index, &values),
        };
        Ok(self.partition(&values)?.map(|table| Target::Row(RowPlace { table, handle })))
    }

    /// Locates keys, drops repetitions, and sorts the rest if that is asked for.
    pub(super) fn targets(&self, keys: &[Vec<Expr>], sort: Option<Sorting>) -> Result<Targets, ExecError> {
        let (mut places, mut entries) = (Vec::new(), Vec::new());
        for key in keys {
            match self.locate(key)? {
                Some(Target::Row(place)) => places.push(place),
                Some(Target::Entry(_, key)) => entries.push(key),
                None => {}
            }
        }
        match self.access {
            _ if places.len() + entries.len() < 2 => {}
            PointAccess::Handle => {
                order(&mut places, sort, |place| (self.handle_order(&place.handle), place.table))
            }
            PointAccess::CommonHandle(_) => {
                order(&mut places, sort, |place| (place.handle.clone(), place.table))
            }
            PointAccess::Index(_) => order(&mut entries, sort, Key::clone),
        }
        Ok(match self.access {
            PointAccess::Index(index) => Targets::Entries(index.id, entries),
            PointAccess::Handle | PointAccess::CommonHandle(_) => Targets::Rows(places),
        })
    }

    /// The value of one part of a key. NULL if it lies outside the range of its column's sign.
    fn value(&self, position: usize, expr: &Expr) -> Result<Datum, ExecError> {
        let table = &self.table.info;
        let column = match self.access {
            PointAccess::Handle => table.handle_column(),
            PointAccess::CommonHandle(index) | PointAccess::Index(index) => {
                Some(&table.columns[index.columns[position].offset])
            }
        };
        // The keys of these types are unsigned whatever their flags say.
        let is_bits = column.is_some_and(|column| {
            matches!(column.field_type.code, TypeCode::Bit | TypeCode::Enum | TypeCode::Set)
        });
        let is_unsigned = column.is_some_and(|column| column.field_type.is_unsigned());
        let changes_sign = column.is_none_or(|column| column.field_type.is_integer())
            && is_unsigned != expr.field_type_ref().is_unsigned();
        Ok(match expr.eval_datum(self.eval)? {
            Datum::Int(value) if is_bits && expr.field_type_ref().is_unsigned() => Datum::UInt(value as u64),
            Datum::Int(value) if is_bits || (changes_sign && is_unsigned) => {
                u64::try_from(value).map_or(Datum::Null, Datum::UInt)
            }
            Datum::UInt(value) if changes_sign && !is_unsigned => {
                i64::try_from(value).map_or(Datum::Null, Datum::Int)
            }
            value => value,
        })
    }

    fn entry(&self, index: &IndexInfo, key: &[Datum]) -> Result<Option<Target>, ExecError> {
        let table = if index.global { Some(self.table.info.global_place()) } else { self.partition(key)? };
        let Some(table) = table else { return Ok(None) };
        let prefix = physical_key::index_prefix(table, index.id).into_bytes();
        Ok(Some(Target::Entry(index.id, Key::new(self.encode(index, key, prefix)?))))
    }

    /// Where the row with this key may be; `None`: in no partition that is read.
    fn partition(&self, key: &[Datum]) -> Result<Option<PhysicalTableId>, ExecError> {
        if self.table.partitions.is_none() {
            return Ok(Some(self.table.info.whole()));
        }
        let offsets = key_offsets(&self.table.info, self.access).into_iter();
        let known: Vec<(usize, Datum)> = offsets.zip(key.iter().cloned()).collect();
        self.table.physical_table_of(&known, self.eval).map_err(ExecError::leaf)
    }

    /// The bits of an unsigned handle order as unsigned.
    fn handle_order(&self, handle: &Handle) -> i128 {
        let is_unsigned = matches!(
            self.table.info.handle(),
            HandleKind::IntColumn(column) if column.field_type.is_unsigned()
        );
        match handle {
            Handle::Int(value) if is_unsigned => i128::from(*value as u64),
            Handle::Int(value) => i128::from(*value),
            Handle::Common(_) => 0,
        }
    }

    fn encode(&self, index: &IndexInfo, key: &[Datum], mut bytes: Vec<u8>) -> Result<Vec<u8>, ReadError> {
        for (value, part) in key.iter().zip(&index.columns) {
            let field_type = &self.table.info.columns[part.offset].field_type;
            let value = stored(value, field_type, &self.eval.time_zone);
            datum::encode_key_datum(&value, field_type, &mut bytes)?;
        }
        Ok(bytes)
    }
}

#[inline(never)]
fn order<T, K: Ord>(items: &mut Vec<T>, sort: Option<Sorting>, key: impl Fn(&T) -> K) {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(key(item)));
    match sort {
        None => {}
        Some(Sorting::Ascending) => items.sort_by_cached_key(|item| key(item)),
        Some(Sorting::Descending) => items.sort_by_cached_key(|item| std::cmp::Reverse(key(item))),
    }
}
