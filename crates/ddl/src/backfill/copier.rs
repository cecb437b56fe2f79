//! The rows of a table in its next form, for a rebuild.

use std::sync::Arc;

use tidewater_catalog::{CheckInfo, CiName, ColumnChange, ColumnInfo, DefaultValue, TableInfo};
use tidewater_table::internal::{check_converted_values, check_new_keys};
use tidewater_table::{RowConverter, TableLayout};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlMode, TypeFlags, Warning};

use super::{check_indexed, layout_with, refused};
use crate::alter::{depends, unsafe_default, varies};
use crate::define::{is_hidden_key, parse_expression, refuse};
use crate::error::DdlError;
use crate::reorg::{changes_values, recomputes, replaces_values, zoned_values};

/// Converts rows, and refuses those that break a CHECK constraint. It computes what it needs as generated columns: the
/// defaults that new columns take from the row, and behind all columns one for each constraint.
pub(super) struct Copier {
    converter: RowConverter,
    computing: TableLayout,
    checks: Vec<CiName>,
    /// The result of [`recomputed`].
    recomputed: Vec<usize>,
    sql_mode: SqlMode,
    /// A default needs the session or random numbers, which a job does not have.
    has_varying_default: bool,
}

impl Copier {
    /// Columns with the same id in both descriptions are the same.
    pub(super) fn new(old: &TableInfo, planned: &TableInfo, rules: &ColumnChange) -> Result<Self, DdlError> {
        let (mut computing, mut defaults, mut has_varying_default) = (planned.clone(), Vec::new(), false);
        for column in computing.columns.iter_mut().filter(|column| old.column_by_id(column.id).is_none()) {
            if let DefaultValue::Expression(text) = column.default()
                && column.origin_default.is_none()
                && column.origin_default_bytes.is_none()
            {
                has_varying_default |= parse_expression(text).is_some_and(|expr| varies(&expr));
                defaults.push(column.offset);
                (column.generated_expr, column.generated_stored) = (text.to_owned(), true);
                column.generated_zone = Some(rules.time_zone.clone());
            }
        }
        let is_same = |name: &CiName| {
            planned.column(name.lower()).is_some_and(|column| {
                let before = old.column_by_id(column.id);
                !column.is_generated()
                    && before
                        .is_some_and(|before| before.name == *name && before.field_type == column.field_type)
            })
        };
        // Writers have seen to the others, each in its own time zone.
        let is_open = |check: &CheckInfo| !old.checks.contains(check) || !check.columns.iter().all(is_same);
        let enforced = || planned.checks.iter().filter(|check| check.enforced && is_open(check));
        for (number, check) in enforced().enumerate() {
            let column = computing.add_column(format!("_Check$_{number}").as_str(), FieldType::int());
            (column.generated_expr, column.generated_stored) = (format!("({}) IS FALSE", check.expr), true);
            column.generated_zone = Some(rules.time_zone.clone());
        }
        Ok(Self {
            recomputed: recomputed(old, &computing, rules),
            converter: RowConverter::new(old, &computing, rules).keeping(kept(old, planned, rules)),
            computing: layout_with(&Arc::new(computing), &|all| all.set_time(&defaults, rules.now_micros))?,
            sql_mode: rules.sql_mode,
            has_varying_default,
            checks: enforced().map(|check| check.name.clone()).collect(),
        })
    }

    /// `number` counts the rows from 1.
    pub(super) fn copy(
        &mut self,
        old: &TableLayout,
        row: &[Datum],
        number: u64,
    ) -> Result<Vec<Datum>, DdlError> {
        if self.has_varying_default {
            return Err(unsafe_default());
        }
        let converted = self.converter.convert(old, &self.computing, row, number);
        let mut row = converted.map_err(|error| refused(error, number))?;
        check_converted_values(&self.converter, &self.computing, &row, &self.recomputed)
            .map_err(DdlError::Rejected)?;
        check_indexed(&self.computing, &row, |_| true)?;
        let is_new = |column: &ColumnInfo| old.info.column_by_id(column.id).is_none();
        check_new_keys(&self.computing, &row, self.sql_mode, is_new).map_err(DdlError::Rejected)?;
        let broken = row.split_off(row.len() - self.checks.len());
        match broken.iter().position(|is_broken| *is_broken == Datum::Int(1)) {
            Some(at) => Err(refuse(ErrorCode::CheckConstraintViolated, &[&self.checks[at]])),
            None => Ok(row),
        }
    }

    pub(super) fn into_warnings(self) -> Vec<Warning> {
        self.converter.into_warnings()
    }
}

/// The offsets of the generated columns whose expression or input is new. The others stay as the `sql_mode` of their
/// writers has admitted them, and expression indexes are checked separately.
fn recomputed(old: &TableInfo, new: &TableInfo, rules: &ColumnChange) -> Vec<usize> {
    let changed = affected(old, new, &|before, column| {
        recomputes(before, column) || replaces_values(&before.field_type, &column.field_type, Some(rules))
    });
    let visible = changed.iter().filter(|column| column.is_generated() && !is_hidden_key(column));
    visible.map(|column| column.offset).collect()
}

/// The offsets of the generated columns that need not be computed under the rules of the statement: stored ones that
/// writers have computed in their own time zones from the same inputs, and virtual ones if no values change at all.
fn kept(old: &TableInfo, new: &TableInfo, rules: &ColumnChange) -> Vec<usize> {
    let padding = |own: &FieldType| own.flags.contains(TypeFlags::ZEROFILL).then_some(own.length);
    let changed = affected(old, new, &|before, column| {
        let (from, to) = (&before.field_type, &column.field_type);
        let is_rebound =
            |input: &ColumnInfo| old.column(input.name.lower()).is_none_or(|was| was.id != input.id);
        new.columns.iter().any(|input| depends(column, &input.name) && is_rebound(input))
            || recomputes(before, column)
            || replaces_values(from, to, Some(rules))
            || changes_values(to, from)
            || padding(from) != padding(to)
    });
    let mut kept = zoned_values(new);
    kept.retain(|&at| new.columns[at].generated_stored && changed.iter().all(|column| column.offset != at));
    if changed.iter().all(|column| old.column_by_id(column.id).is_none()) {
        let was_virtual = |column: &&ColumnInfo| {
            !column.hidden && old.column_by_id(column.id).is_some_and(ColumnInfo::is_virtual_generated)
        };
        kept.extend(new.columns.iter().filter(was_virtual).map(|column| column.offset));
    }
    kept
}

/// The columns that are new or `differ` from their old description, and those computed from them.
fn affected<'a>(
    old: &TableInfo,
    new: &'a TableInfo,
    differ: &dyn Fn(&ColumnInfo, &ColumnInfo) -> bool,
) -> Vec<&'a ColumnInfo> {
    let is_new =
        |column: &&ColumnInfo| old.column_by_id(column.id).is_none_or(|before| differ(before, column));
    let mut changed: Vec<&ColumnInfo> = new.columns.iter().filter(is_new).collect();
    // Generated columns read only those generated ones that precede them.
    for column in new.columns.iter().filter(|column| !is_new(column)) {
        if changed.iter().any(|input| depends(column, &input.name)) {
            changed.push(column);
        }
    }
    changed
}
