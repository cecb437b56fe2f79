//! A new AUTO_INCREMENT column numbers the rows in the order in which the engine stores them. Only the order of
//! InnoDB's primary key is also the order here.

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{AlterAction, ColumnOption};
use tidewater_types::{Collation, SqlMode};

use super::{Change, engine};
use crate::failure::Failure;
use crate::source::identifier;

pub(super) async fn check(change: &mut Change<'_>) -> Result<(), Failure> {
    let (local, table) = (change.local, change.table);
    let columns = local.columns();
    let Some(&(column, old_name)) =
        columns.iter().find(|(column, _)| column.options.contains(&ColumnOption::AutoIncrement))
    else {
        return Ok(());
    };
    let old = old_name.and_then(|name| table.column(name));
    let gets_number = match old.map(|old| (old, identifier(old.name.as_str()))) {
        Some((old, _)) if old.is_auto_increment() => return Ok(()),
        Some((_, name)) if local.sql_mode.contains(SqlMode::NO_AUTO_VALUE_ON_ZERO) => {
            format!("{name} IS NULL")
        }
        Some((_, name)) => format!("{name} IS NULL OR ABS({name}) < 1"),
        None => "TRUE".to_owned(),
    };
    if !change.has_row(&gets_number).await? {
        return Ok(());
    }
    let numbered = format!("the numbers in column '{}' depend on", column.name.as_str());
    if change.query.auto_increment.is_some_and(|steps| steps != (1, 1)) {
        return Err(change.refusal(&format!("{numbered} auto_increment_increment and auto_increment_offset")));
    }
    if table.auto_increment_column().is_some() {
        return Err(change.refusal(&format!("{numbered} the counter of the previous AUTO_INCREMENT column")));
    }
    let second_row = format!("SELECT 1 FROM {} LIMIT 1, 1", change.qualified_name());
    if !change.probe.has_rows(&second_row).await? {
        return Ok(());
    }
    let reorders = engine(local).is_some()
        || local.actions().iter().any(|action| matches!(action, AlterAction::OrderBy(_)));
    // Keys above the range of BIGINT are stored before the others.
    let wraps = match table.handle_column().filter(|_| table.has_wrapping_handle()) {
        Some(key) => change.has_row(&format!("{} > {}", identifier(key.name.as_str()), i64::MAX)).await?,
        None => false,
    };
    if reorders
        || wraps
        || !is_in_key_order(table)
        || !has_same_order(&change.source_definition("the engine").await?)
    {
        return Err(change.refusal(&format!("{numbered} the order in which the source stores the rows")));
    }
    Ok(())
}

fn is_in_key_order(table: &TableInfo) -> bool {
    table.is_clustered()
        && table.partition.is_none()
        && table.primary_index().is_none_or(|key| key.descending.is_empty())
}

/// Whether the source's table is InnoDB's, and has no descending primary key and no collation that is substituted here.
fn has_same_order(definition: &str) -> bool {
    let is_exact = |rest: &str| {
        let name = rest.trim_start_matches([' ', '=']).split([' ', ',', '\n']).next().unwrap_or_default();
        Collation::from_name(name).is_some() && Collation::replacement_note(name).is_none()
    };
    definition.contains("\n) ENGINE=InnoDB")
        && !definition.lines().any(|line| line.starts_with("  PRIMARY KEY") && line.contains("` DESC"))
        && definition.split(" COLLATE").skip(1).all(is_exact)
}
