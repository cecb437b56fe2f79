//! Foreign keys of replicated tables whose parents are not replicated.
//!
//! MySQL does not log the rows that a foreign key action changes, and here no parent row changes to cause the action.

use std::collections::BTreeSet;

use tidewater_catalog::{ForeignKeyInfo, InfoSchema};
use tidewater_types::SqlError;

use crate::failure::{Failure, fatal};
use crate::filter::Filter;
use crate::progress::FilteredChange;
use crate::run::Context;
use crate::source::{ask, literal};

/// Fails if the change may have reached a replicated table through a foreign key.
pub(crate) fn check_cascades(
    filter: &Filter,
    schema: &InfoSchema,
    change: &FilteredChange,
) -> Result<(), SqlError> {
    let FilteredChange { database, table, deletes } = change;
    for (home, child, key) in schema.references_to(&database.as_str().into(), &table.as_str().into()) {
        let action = if *deletes { key.on_delete } else { key.on_update };
        if changes_rows(action)
            && filter.is_same(key.ref_schema.as_str(), database)
            && filter.is_same(key.ref_table.as_str(), table)
            && filter.includes_table(home.as_str(), child.name.as_str())
        {
            return Err(fatal(format!(
                "a change to {database}.{table}, which is filtered out, may have cascaded to {home}.{} through the \
                 foreign key '{}'; replicate both tables or neither",
                child.name, key.name
            )));
        }
    }
    Ok(())
}

/// The foreign keys with filtered parents that the source has been asked about.
#[derive(Default)]
pub(crate) struct CheckedKeys {
    /// The parent's name in lower case, and the question.
    asked: BTreeSet<(String, String)>,
    is_complete: bool,
}

impl CheckedKeys {
    /// A statement may have added a key, or changed a parent that it names.
    pub(crate) fn forget(&mut self, statement: &[u8]) {
        let text = String::from_utf8_lossy(statement).to_lowercase();
        self.asked.retain(|(parent, _)| !text.contains(parent));
        self.is_complete = false;
    }

    /// Fails if a parent can change without a log event under the name that [`check_cascades`] knows.
    pub(crate) async fn check(&mut self, cx: &Context) -> Result<(), Failure> {
        if self.is_complete {
            return Ok(());
        }
        let (filter, schema) = (cx.filter(), cx.db.info_schema());
        for (home, child, key) in keys_without_parent(filter, &schema) {
            let (database, parent) = (key.ref_schema.as_str(), key.ref_table.as_str());
            let problem = match is_moved(filter, database) {
                true => Some("REPLICATE_REWRITE_DB moves to another database"),
                false => self.ask(cx, parent, question(filter, home, child, key)).await?,
            };
            if let Some(problem) = problem {
                let message = format!(
                    "The foreign key '{}' of {home}.{child} would miss changes of {database}.{parent}, which \
                     {problem}. Replicate both tables or neither, or change the key here.",
                    key.name
                );
                return Err(fatal(message).into());
            }
        }
        self.is_complete = true;
        Ok(())
    }

    async fn ask(
        &mut self,
        cx: &Context,
        parent: &str,
        question: String,
    ) -> Result<Option<&'static str>, Failure> {
        if !self.asked.insert((parent.to_lowercase(), question.clone())) {
            return Ok(None);
        }
        let answer = ask(cx, &question)
            .await?
            .map_err(|error| fatal(format!("Cannot read the source's foreign keys: {error}")))?;
        Ok(answer.concat().iter().find_map(|finding| match finding.as_str() {
            "changed" => Some("is filtered out and is itself changed by a foreign key"),
            "renamed" => Some("is filtered out and has been renamed"),
            _ => None,
        }))
    }
}

/// Returns the keys that change rows of a replicated table and whose parent is not replicated, each with the database
/// and the name of its table.
fn keys_without_parent<'s>(
    filter: &Filter,
    schema: &'s InfoSchema,
) -> Vec<(&'s str, &'s str, &'s ForeignKeyInfo)> {
    let is_replicated =
        |database, table| !is_moved(filter, database) && filter.includes_table(database, table);
    let mut keys = Vec::new();
    for home in schema.databases() {
        for table in schema.tables(home.name.lower()) {
            keys.extend(table.foreign_keys.iter().map(|key| (home.name.as_str(), table.name.as_str(), key)));
        }
    }
    keys.retain(|(home, child, key)| {
        (changes_rows(key.on_delete) || changes_rows(key.on_update))
            && is_replicated(*home, *child)
            && !is_replicated(key.ref_schema.as_str(), key.ref_table.as_str())
    });
    keys
}

/// Whether the source's database of this name goes elsewhere, and nothing comes to the local one.
fn is_moved(filter: &Filter, database: &str) -> bool {
    filter.rewrite(database) != database && filter.source_name(database) == database
}

/// A query for the keys of the parent whose actions can trigger those of `key`, and for another name of the parent.
///
/// An action of the parent on itself follows a logged change of the same kind, except that `SET NULL` turns
/// a delete into an update.
fn question(filter: &Filter, home: &str, child: &str, key: &ForeignKeyInfo) -> String {
    let [home, database] = [home, key.ref_schema.as_str()].map(|name| literal(filter.source_name(name)));
    let [child, parent, name] = [child, key.ref_table.as_str(), key.name.as_str()].map(literal);
    let columns =
        key.ref_columns.iter().map(|column| literal(column.as_str())).collect::<Vec<_>>().join(", ");
    let [deletes, updates] = [key.on_delete, key.on_update].map(changes_rows);
    format!(
        "SELECT 'changed' FROM information_schema.referential_constraints r \
         JOIN information_schema.key_column_usage k ON k.constraint_name = r.constraint_name \
         WHERE r.constraint_schema = {database} AND r.table_name = {parent} \
         AND k.table_schema = {database} AND k.table_name = {parent} \
         AND ((r.unique_constraint_schema, r.referenced_table_name) <> ({database}, {parent}) \
         OR r.delete_rule = 'SET NULL') \
         AND ({deletes} AND r.delete_rule = 'CASCADE' OR {updates} AND k.column_name IN ({columns}) \
         AND (r.delete_rule = 'SET NULL' OR r.update_rule IN ('CASCADE', 'SET NULL'))) \
         UNION SELECT 'renamed' FROM information_schema.referential_constraints \
         WHERE constraint_schema = {home} AND table_name = {child} AND constraint_name = {name} \
         AND (LOWER(unique_constraint_schema), LOWER(referenced_table_name)) <> (LOWER({database}), LOWER({parent}))"
    )
}

fn changes_rows(action: u8) -> bool {
    [ForeignKeyInfo::CASCADE, ForeignKeyInfo::SET_NULL].contains(&action)
}
