//! CREATE and ALTER SEQUENCE, and sequences as defaults.

use tidewater_catalog::{CiName, DbInfo, SequenceInfo, TableInfo};
use tidewater_codec::TableId;
use tidewater_parser::ast::{Expr, SequenceDefinition, SequenceOption, TableOption};
use tidewater_types::{ErrorCode, deeper};

use super::{check_identifier, refuse};
use crate::error::DdlError;

const CACHE_DEFAULT: i64 = 1000;

/// The sequence that a statement makes, or makes of `old`. Its id is the caller's to fill in.
pub fn build_sequence(
    database: &DbInfo,
    definition: &SequenceDefinition,
    old: Option<&TableInfo>,
) -> Result<TableInfo, DdlError> {
    check_identifier(&definition.name.name)?;
    let mut table = old.cloned().unwrap_or_else(|| TableInfo::new(TableId(0), definition.name.name.as_str()));
    let old = old.and_then(|old| old.sequence.as_ref());
    let (mut start, mut min, mut max) =
        (old.map(|old| old.start), old.map(|old| old.min), old.map(|old| old.max));
    let (mut increment, mut cache, mut cycle) =
        old.map_or((1, Some(CACHE_DEFAULT), false), |old| (old.increment, old.cache, old.cycle));
    let mut restart = None;
    for option in &definition.options {
        match option {
            SequenceOption::Increment(step) => increment = *step,
            SequenceOption::Start(value) => start = Some(*value),
            SequenceOption::Min(value) => min = *value,
            SequenceOption::Max(value) => max = *value,
            SequenceOption::Cache(count) => cache = *count,
            SequenceOption::Cycle(cycles) => cycle = *cycles,
            SequenceOption::Restart(value) => restart = Some(*value),
            SequenceOption::Table(TableOption::Engine(_)) => {}
            SequenceOption::Table(TableOption::Comment(comment)) if old.is_none() => {
                table.comment.clone_from(comment)
            }
            SequenceOption::Table(other) => {
                return Err(refuse(ErrorCode::SequenceUnsupportedTableOption, &[other]));
            }
        }
    }
    let min = min.unwrap_or(if increment > 0 { 1 } else { i64::MIN + 1 });
    let max = max.unwrap_or(if increment > 0 { i64::MAX - 1 } else { -1 });
    let start = start.unwrap_or(if increment > 0 { min } else { max });
    let restart = restart.map(|value| value.unwrap_or(start));
    let are_inside = [start].iter().chain(&restart).all(|value| (min..=max).contains(value));
    if increment == 0
        || min >= max
        || min == i64::MIN
        || max == i64::MAX
        || !are_inside
        || cache.is_some_and(|count| count <= 0)
    {
        return Err(refuse(ErrorCode::SequenceInvalidData, &[&database.name, &table.name]));
    }
    let restarts = old.map_or(0, |old| old.restarts) + u64::from(restart.is_some());
    let first = restart.or(old.map(|old| old.first)).unwrap_or(start);
    table.sequence = Some(SequenceInfo { start, min, max, increment, cache, cycle, restarts, first });
    Ok(table)
}

/// The sequence of `DEFAULT NEXTVAL(sequence)`, with its database.
pub(super) fn sequence_of_default(home: &DbInfo, value: &Expr) -> Option<(CiName, CiName)> {
    let Expr::Function(call) = value else { return None };
    let ("nextval", [Expr::Column(name)]) = (call.name.as_str(), &call.args[..]) else { return None };
    Some((
        name.table.as_deref().map_or_else(|| home.name.clone(), CiName::new),
        CiName::new(name.name.as_str()),
    ))
}

pub(super) fn uses_sequence(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if matches!(call.name.as_str(), "nextval" | "lastval" | "setval"))
        || expr.children().into_iter().any(|child| deeper(|| uses_sequence(child)))
}
