//! Truncating or exchanging a hashed partition, which holds other rows here than on the source.

use tidewater_catalog::PartitionMethod;
use tidewater_parser::ast::AlterAction;

use super::Change;
use crate::failure::Failure;
use crate::source::identifier;

pub(super) async fn check(change: &mut Change<'_>) -> Result<(), Failure> {
    let (local, table) = (change.local, change.table);
    let hashed =
        table.partition.as_ref().filter(|info| info.method.is_numbered() && info.definitions.len() > 1);
    let Some(partitions) = hashed else { return Ok(()) };
    let count = partitions.definitions.len();
    let mut tables = vec![change.qualified_name()];
    let mut selects_partitions = false;
    for action in local.actions() {
        match action {
            // An empty list stands for ALL.
            AlterAction::TruncatePartitions(names) => {
                let is_named =
                    |position: usize| names.iter().any(|name| partitions.position(name) == Some(position));
                selects_partitions |= !names.is_empty() && !(0..count).all(is_named);
            }
            AlterAction::ExchangePartition { table: other, .. } => {
                selects_partitions = true;
                tables.push(format!("{}.{}", identifier(local.database_of(other)), identifier(&other.name)));
            }
            _ => {}
        }
    }
    if !selects_partitions || !has_row(change, &tables, "TRUE").await? {
        return Ok(());
    }
    if partitions.method == PartitionMethod::Key {
        return Err(change.refusal("KEY partitioning uses another hash function here"));
    }
    let value = &partitions.expr;
    // MySQL hashes NULL as the lowest BIGINT, and this server as zero.
    if !count.is_power_of_two() && has_row(change, &tables, &format!("({value}) IS NULL")).await? {
        return Err(change.refusal("HASH partitioning places NULL in another partition here"));
    }
    // The catalog does not record LINEAR, which masks the value instead of dividing it.
    if count.is_power_of_two() && !has_row(change, &tables, &format!("({value}) < 0")).await? {
        return Ok(());
    }
    let definition = change.source_definition("the partitioning").await?;
    match definition.rsplit_once("PARTITION BY ").map(|(_, clause)| clause) {
        Some(clause) if clause.starts_with("HASH") && partition_count(clause) == count => Ok(()),
        Some(clause) if clause.starts_with("LINEAR") => Err(change.refusal("LINEAR is ignored here")),
        _ => {
            Err(change.refusal("its partitioning on the source has changed since, and may have been LINEAR"))
        }
    }
}

async fn has_row(change: &mut Change<'_>, tables: &[String], condition: &str) -> Result<bool, Failure> {
    for table in tables {
        if change.probe.has_rows(&format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1")).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The clause either counts the partitions or lists them.
fn partition_count(clause: &str) -> usize {
    let stated =
        clause.split_once("\nPARTITIONS ").and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
    stated.unwrap_or_else(|| clause.matches("PARTITION ").count())
}
