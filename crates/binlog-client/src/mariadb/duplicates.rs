//! Deletes the rows that `ALTER IGNORE TABLE` has deleted on the source, which the log does not have.
//!
//! MariaDB copies the table in the order of its primary key, and keeps the first row of each value of a unique key.

use super::Step;
use super::column::Column;
use super::key::{Key, KeyKind, Part};
use super::table::Table;
use super::tokens::quote;

const ROW_ID: &str = "_tidb_rowid";

/// `name` is the local name of `table`. `keys` are the new unique keys, with `None` for one on changed columns, whose
/// duplicates make the statement itself fail. `may_delete` is false if deleting rows would have other effects.
pub(super) fn steps(name: &str, table: &Table, keys: &[Option<Key>], may_delete: bool) -> Vec<Step> {
    let mut steps = Vec::new();
    for key in keys.iter().flatten() {
        let values: Vec<_> = key.parts.iter().map(Part::value).collect();
        let has_values =
            values.iter().map(|value| format!("{value} IS NOT NULL")).collect::<Vec<_>>().join(" AND ");
        let (values, rows) = (values.join(", "), format!("{name} WHERE {has_values}"));
        // With several keys, whether a row stays depends on which earlier rows have stayed.
        if let Some((id, group)) = choice(table, key, &values).filter(|_| may_delete && keys.len() == 1) {
            let ranked = format!(
                "SELECT {id}, ROW_NUMBER() OVER (PARTITION BY {group} ORDER BY {id}) AS `#` FROM {rows}"
            );
            steps.push(Step::Delete(format!(
                "DELETE FROM {name} WHERE ({id}) IN (SELECT {id} FROM ({ranked}) AS ranked WHERE `#` > 1)"
            )));
        }
        steps.push(Step::Require {
            query: format!("SELECT 1 FROM {rows} GROUP BY {values} HAVING COUNT(*) > 1 LIMIT 1"),
            problem: "ALTER IGNORE TABLE has deleted duplicate rows on the source, and the log does not say which; \
                      delete the same rows here, then start the channel again"
                .to_owned(),
        });
    }
    steps
}

/// Returns the columns that identify and order the rows, and the values by which only the first row is kept.
fn choice(table: &Table, key: &Key, values: &str) -> Option<(String, String)> {
    let Some(primary) = table.keys.iter().find(|key| key.kind == KeyKind::Primary) else {
        // If the key becomes the clustered index, some releases of MariaDB keep none of the duplicates.
        let is_nullable = |part: &Part| table.column(&part.column).is_some_and(Column::is_nullable);
        if key.kind == KeyKind::Primary || !key.parts.iter().any(is_nullable) {
            return None;
        }
        // The source's order is unknown, but it does not matter among identical rows.
        let exact = table.columns.iter().map(|column| match column.is_string() {
            true => format!("CAST({} AS BINARY)", quote(&column.name)),
            false => quote(&column.name),
        });
        return Some((ROW_ID.to_owned(), exact.collect::<Vec<_>>().join(", ")));
    };
    let has_same_order = |part: &Part| {
        !part.is_descending
            && part.prefix.is_none()
            && table.column(&part.column).is_some_and(|column| column.text_type.is_none())
    };
    let id = primary.parts.iter().map(Part::value).collect::<Vec<_>>().join(", ");
    (table.partitioning.is_empty() && primary.parts.iter().all(has_same_order))
        .then(|| (id, values.to_owned()))
}
