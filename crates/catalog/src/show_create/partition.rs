//! The PARTITION BY clause as TiDB prints it, without MySQL's version comment.

use std::fmt::Write;

use super::{escape, placement, quote_identifier};
use crate::{CiName, PartitionDefinition, PartitionInfo, PartitionMethod};

/// The clause on lines of its own.
pub(super) fn clause(info: &PartitionInfo, quote: char) -> String {
    let method = info.method.name();
    let names = |names: &[CiName]| -> String {
        let names: Vec<_> = names.iter().map(|name| quote_identifier(name.as_str(), quote)).collect();
        names.join(",")
    };
    let mut text = match info.method {
        PartitionMethod::Key if info.is_empty_columns => "\nPARTITION BY KEY ()".to_owned(),
        PartitionMethod::Key => format!("\nPARTITION BY KEY ({})", names(&info.columns)),
        _ if info.columns.is_empty() => format!("\nPARTITION BY {method} ({})", info.expr),
        _ => format!("\nPARTITION BY {method} COLUMNS({})", names(&info.columns)),
    };
    if info.method.is_numbered() && has_usual_names(info) {
        let _ = write!(text, " PARTITIONS {}", info.definitions.len());
        return text;
    }
    let definitions: Vec<_> =
        info.definitions.iter().map(|definition| line(info.method, definition, quote)).collect();
    let _ = write!(text, "\n({})", definitions.join(",\n "));
    text
}

/// Whether `PARTITIONS n` makes the same definitions.
fn has_usual_names(info: &PartitionInfo) -> bool {
    info.definitions.iter().enumerate().all(|(number, own)| {
        own.comment.is_empty() && own.placement_policy.is_none() && own.name.as_str() == format!("p{number}")
    })
}

pub(super) fn line(method: PartitionMethod, definition: &PartitionDefinition, quote: char) -> String {
    let mut text = format!("PARTITION {}", quote_identifier(definition.name.as_str(), quote));
    match method {
        PartitionMethod::Hash | PartitionMethod::Key => {}
        PartitionMethod::Range => {
            let _ = write!(text, " VALUES LESS THAN ({})", printable(&definition.less_than));
        }
        PartitionMethod::List if definition.is_default() && definition.in_values.len() == 1 => {
            text.push_str(" DEFAULT");
        }
        PartitionMethod::List => {
            let _ = write!(text, " VALUES IN ({})", partition_lists(definition));
        }
    }
    if !definition.comment.is_empty() {
        let _ = write!(text, " COMMENT '{}'", escape(definition.comment.as_bytes()));
    }
    text + &placement(definition.placement_policy.as_ref(), quote)
}

/// The values of a LIST partition, rows in parentheses.
fn partition_lists(definition: &PartitionDefinition) -> String {
    let rows = definition.in_values.iter().map(|values| match values.as_slice() {
        [_] => printable(values),
        values => format!("({})", printable(values)),
    });
    rows.collect::<Vec<_>>().join(",")
}

fn printable(values: &[String]) -> String {
    let values = values.iter().map(|value| {
        let mut text = String::with_capacity(value.len());
        for character in value.chars() {
            match character {
                '\0' => text.push_str("\\0"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                '\u{1a}' => text.push_str("\\Z"),
                other => text.push(other),
            }
        }
        text
    });
    values.collect::<Vec<_>>().join(",")
}

/// `PARTITION_DESCRIPTION` of `information_schema.partitions`.
pub fn partition_description(method: PartitionMethod, definition: &PartitionDefinition) -> Option<String> {
    match method {
        PartitionMethod::Hash | PartitionMethod::Key => None,
        PartitionMethod::Range => Some(printable(&definition.less_than)),
        PartitionMethod::List => Some(partition_lists(definition)),
    }
}
