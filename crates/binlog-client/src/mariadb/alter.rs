//! `ALTER TABLE`, `CREATE INDEX` and `DROP INDEX`.
//!
//! MariaDB adjusts the constraints, hashes and expressions that depend on a changed column, whereas Tidewater refuses
//! the change. The clauses are therefore applied to a model of the table, and whatever differs is defined again.

use tidewater_types::Charset;

use super::check::{Check, column_label, type_label};
use super::column::{Column, Declared};
use super::expression::{columns, declared_charset, rename_columns};
use super::key::{Key, KeyKind};
use super::table::{self, Element, Table};
use super::tokens::{Cursor, TableName, Token, fragment, is_same, items, join, quote, render};
use super::value::TextType;
use super::{Existing, Refusal, Result, Step, Translator, duplicates, expected, unsupported};

const DROP_PRIMARY_KEY: &str = "DROP PRIMARY KEY";
const RENAME_TO: &str = "RENAME TO ";

/// The effect of a statement on one table. As in MariaDB, `IF [NOT] EXISTS` refers to the table before the statement.
struct Change<'a> {
    name: &'a TableName,
    before: &'a Table,
    /// Starts without the keys and constraints that the statement drops.
    after: Table,
    /// The old names of changed columns.
    fates: Vec<(String, Fate)>,
    /// New elements, and the new definitions of columns.
    added: Vec<Element>,
    is_converted: bool,
    clauses: Vec<String>,
    /// The clauses of a second statement.
    afterwards: Vec<String>,
    /// Conditions that no row may meet, and the problem if one does.
    forbidden: Vec<(String, String)>,
}

enum Fate {
    Dropped,
    Renamed(String),
    Redefined(String),
}

/// What a statement does with the rows that violate a new unique key.
#[derive(Clone, Copy, PartialEq)]
enum Duplicates {
    Fail,
    Delete,
}

impl Translator<'_> {
    pub(super) fn alter_table(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let modifiers = Cursor::new(cursor.until(&["TABLE"]));
        let duplicates = if modifiers.has(&["IGNORE"]) { Duplicates::Delete } else { Duplicates::Fail };
        cursor.eat("TABLE");
        // MariaDB logs the statement only if the table exists.
        cursor.eat("IF EXISTS");
        let name = cursor.table_name(self.database)?;
        cursor.skip_wait();
        self.alter(&name, cursor.rest, duplicates)
    }

    pub(super) fn create_index(&mut self, mut cursor: Cursor<'_>, existing: Existing) -> Result<()> {
        let head = cursor.until(&["ON"]);
        cursor.eat("ON");
        let table = cursor.table_name(self.database)?;
        let mut clauses = Vec::new();
        if existing == Existing::Replace {
            let mut index = Cursor::new(head);
            index.until(&["INDEX"]);
            index.eat("INDEX");
            clauses = fragment(&format!("DROP INDEX IF EXISTS {},", quote(&index.name()?)));
        }
        self.alter(&table, &[&clauses, &fragment("ADD"), head, cursor.rest].concat(), Duplicates::Fail)
    }

    pub(super) fn drop_index(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let index = cursor.until(&["ON"]);
        cursor.eat("ON");
        let table = cursor.table_name(self.database)?;
        self.alter(&table, &[&fragment("DROP INDEX"), index].concat(), Duplicates::Fail)
    }

    fn alter(&mut self, name: &TableName, clauses: &[Token], duplicates: Duplicates) -> Result<()> {
        let local = self.catalog.table(&name.database, &name.name);
        let before = match &local {
            Some(local) => Table::read(&local.definition, self.sql_mode)?,
            None if self.catalog.is_replicated(&name.database, &name.name) => {
                return Err(Refusal(format!(
                    "table {}.{} does not exist",
                    quote(&name.database),
                    quote(&name.name)
                )));
            }
            None => Table::empty(Charset::Utf8mb4),
        };
        let mut change = Change::new(name, &before);
        let options = items(clauses).filter(|item| !item[0].is_any(&["ADD", "MODIFY", "CHANGE", "ALTER"]));
        change.after.charset = options.filter_map(declared_charset).last().unwrap_or(before.charset);
        let clauses = self.rewrite(clauses, change.after.charset)?;
        let (clauses, tail) = split_tail(&clauses);
        for clause in items(clauses) {
            change.read_clause(Cursor::new(clause))?;
        }
        self.note_types(&change.added);
        change.forbid_numbering();
        change.adjust_dependents();
        let keys = change.after.add(&change.added);
        change.clauses.extend(keys.iter().map(|key| format!("ADD {key}")));
        let kept = change.undisturbed_checks();
        self.complete_checks(name, &mut change.after, &kept, &before.checks);
        change.replace_checks(kept);

        if let Some(local) = &local {
            let table = format!("{}.{}", quote(&local.database), quote(&name.name));
            for (condition, problem) in std::mem::take(&mut change.forbidden) {
                let query = format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1");
                self.output.steps.push(Step::Require { query, problem });
            }
            if duplicates == Duplicates::Delete {
                let changes_order =
                    !tail.is_empty() || change.clauses.iter().any(|clause| clause == DROP_PRIMARY_KEY);
                let is_plain = !local.has_triggers && !changes_order;
                self.output.steps.extend(duplicates::steps(
                    &table,
                    &before,
                    &change.new_unique_keys(),
                    is_plain,
                ));
            }
        }
        let is_ordering = Cursor::new(tail).is("ORDER BY");
        let tail = partition_clause(tail, &before)?;
        if is_ordering {
            change.clauses.push(tail.clone());
        }
        let clauses = join(&[&change.clauses.join(", "), if is_ordering { "" } else { &tail }]);
        if !clauses.is_empty() {
            self.run(format!("ALTER TABLE {} {clauses}", name.sql));
        }
        if !change.afterwards.is_empty() {
            let table = new_name(&change.clauses).unwrap_or(&name.sql);
            self.run(format!("ALTER TABLE {table} {}", change.afterwards.join(", ")));
        }
        Ok(())
    }
}

impl<'a> Change<'a> {
    fn new(name: &'a TableName, before: &'a Table) -> Self {
        let (fates, added, clauses, afterwards, forbidden) = Default::default();
        Self {
            name,
            before,
            after: before.clone(),
            fates,
            added,
            is_converted: false,
            clauses,
            afterwards,
            forbidden,
        }
    }

    fn read_clause(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        if cursor.eat("ADD") {
            cursor.eat("COLUMN");
            let mut list = cursor;
            let is_optional = list.eat("IF NOT EXISTS");
            let Some(list) = list.group() else { return self.add(cursor, false) };
            items(list).try_for_each(|item| self.add(Cursor::new(item), is_optional))
        } else if cursor.eat("DROP") {
            self.drop(cursor)
        } else if cursor.is_any(&["MODIFY", "CHANGE"]) {
            self.redefine(cursor)
        } else if cursor.eat("ALTER") {
            self.set_attribute(cursor)
        } else if cursor.eat("RENAME") {
            self.rename(cursor)
        } else {
            self.is_converted |= cursor.is("CONVERT TO");
            // These say only how the source was to work.
            if !cursor.is_any(&["ALGORITHM", "LOCK"]) {
                self.clauses
                    .extend(Some(render(&table::options(cursor.rest)?)).filter(|text| !text.is_empty()));
            }
            Ok(())
        }
    }

    fn add(&mut self, cursor: Cursor<'_>, is_optional: bool) -> Result<()> {
        let (element, has_condition) = Element::parse(cursor, self.after.charset)?;
        if (is_optional || has_condition) && self.exists(&element) {
            // MariaDB considers the UNIQUE attribute of a skipped column separately.
            if let Element::Column(declared) = &element
                && declared.is_unique
            {
                let key = Element::Key(Key::on_column(KeyKind::Unique, &declared.column.name));
                self.added.extend((!self.exists(&key)).then_some(key));
            }
            return Ok(());
        }
        if let Element::Column(declared) = &element {
            let (column, name) = (&declared.column, quote(&declared.column.name));
            let mut default = String::new();
            if let Some(zero) =
                column.text_type.filter(|_| declared.lacks_value).and_then(|own| own.print(&[]))
            {
                default = format!("DEFAULT '{zero}'");
                self.afterwards.push(format!("ALTER COLUMN {name} DROP DEFAULT"));
            }
            let json_check = format!("json_valid({name})");
            if declared.lacks_value
                && declared.check.as_ref().is_some_and(|check| render(check) == json_check)
            {
                let problem = format!(
                    "MariaDB has filled the new JSON column {name} with empty strings, which its check rejects"
                );
                self.forbidden.push(("TRUE".to_owned(), problem));
            }
            self.clauses.push(join(&["ADD COLUMN", &column.sql(), &default, &declared.position]));
        }
        self.added.push(element);
        Ok(())
    }

    fn exists(&self, element: &Element) -> bool {
        let mut earlier = self.added.iter();
        match element {
            Element::Column(new) => {
                let name = &new.column.name;
                self.before.column(name).is_some()
                    || earlier.any(
                        |other| matches!(other, Element::Column(other) if is_same(&other.column.name, name)),
                    )
            }
            Element::Key(new) => {
                self.before.key(&new.name).is_some()
                    || earlier
                        .any(|other| matches!(other, Element::Key(other) if is_same(&other.name, &new.name)))
            }
            Element::ForeignKey(new) => {
                new.name.as_ref().is_some_and(|name| self.before.has_foreign_key(name))
            }
            Element::Check(name, _) => {
                name.as_ref().is_some_and(|name| self.find_check(self.before, name).is_some())
            }
        }
    }

    fn find_check(&self, table: &Table, name: &str) -> Option<usize> {
        let exact = table.checks.iter().position(|check| check.has_label(name));
        exact.or_else(|| table.checks.iter().position(|check| check.is_named(name, &self.name.name)))
    }

    fn drop(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        if cursor.is("SYSTEM VERSIONING") {
            return unsupported("system versioning");
        } else if cursor.is_any(&["PERIOD FOR", "PERIOD IF"]) {
            return unsupported("application-time periods");
        }
        let kinds = ["PRIMARY KEY", "FOREIGN KEY", "INDEX", "KEY", "CONSTRAINT", "COLUMN"];
        let mut kind = kinds.into_iter().find(|kind| cursor.eat(kind)).unwrap_or("COLUMN");
        let is_optional = cursor.eat("IF EXISTS");
        let name = if kind == "PRIMARY KEY" { "PRIMARY".to_owned() } else { cursor.column_name()? };
        if kind == "CONSTRAINT" {
            if let Some(at) = self.find_check(&self.after, &name) {
                self.after.checks.remove(at);
                return Ok(());
            } else if self.after.has_foreign_key(&name) {
                kind = "FOREIGN KEY";
            } else if self.after.key(&name).is_some_and(|key| key.is_unique() && !key.is_hashed()) {
                // MariaDB does not count a key with a hash as a constraint.
                kind = "INDEX";
            }
        }
        let exists = match kind {
            "CONSTRAINT" => false,
            "COLUMN" => self.before.column(&name).is_some() && self.fate(&name).is_none(),
            "FOREIGN KEY" => self.after.has_foreign_key(&name),
            _ => self.after.key(&name).is_some(),
        };
        if is_optional && !exists {
            return Ok(());
        }
        match kind {
            "CONSTRAINT" => {}
            "COLUMN" => self.fates.push((name.clone(), Fate::Dropped)),
            "FOREIGN KEY" => {
                self.after
                    .foreign_keys
                    .retain(|key| !key.name.as_ref().is_some_and(|own| is_same(own, &name)));
            }
            _ => self.after.keys.retain(|key| !is_same(&key.name, &name)),
        }
        let is_primary = matches!(kind, "PRIMARY KEY" | "INDEX" | "KEY") && is_same(&name, "PRIMARY");
        let clause =
            if is_primary { DROP_PRIMARY_KEY.to_owned() } else { format!("DROP {kind} {}", quote(&name)) };
        self.clauses.push(clause);
        Ok(())
    }

    /// `MODIFY` and `CHANGE`.
    fn redefine(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let renames = cursor.advance().is_some_and(|verb| verb.is("CHANGE"));
        cursor.eat("COLUMN");
        let is_optional = cursor.eat("IF EXISTS");
        let old_name = renames.then(|| cursor.column_name()).transpose()?;
        let declared = Declared::parse(cursor, self.after.charset)?;
        let old_name = old_name.unwrap_or_else(|| declared.column.name.clone());
        match self.before.column(&old_name) {
            Some(old) => self.forbidden.extend(inexact_conversions(old, &declared.column)),
            None if is_optional => return Ok(()),
            None => {}
        }
        let verb =
            if renames { format!("CHANGE COLUMN {}", quote(&old_name)) } else { "MODIFY COLUMN".to_owned() };
        self.clauses.push(join(&[&verb, &declared.column.sql(), &declared.position]));
        self.fates.push((old_name, Fate::Redefined(declared.column.name.clone())));
        self.added.push(Element::Column(Box::new(declared)));
        Ok(())
    }

    /// `ALTER COLUMN` and `ALTER INDEX`.
    fn set_attribute(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let is_index = cursor.eat_any(&["INDEX", "KEY"]);
        cursor.eat("COLUMN");
        let is_optional = cursor.eat("IF EXISTS");
        let name = cursor.column_name()?;
        let column = self.before.column(&name);
        if is_optional && (if is_index { self.before.key(&name).is_none() } else { column.is_none() }) {
            return Ok(());
        }
        let (kind, attribute) = match column {
            _ if is_index => ("INDEX", if cursor.is("NOT") { "VISIBLE" } else { "INVISIBLE" }.to_owned()),
            Some(column) if cursor.eat("SET DEFAULT") => {
                ("COLUMN", format!("SET DEFAULT {}", render(&column.default(cursor.rest))))
            }
            // A nullable column without a default has the default NULL in MariaDB, but none here.
            Some(column) if cursor.is("DROP DEFAULT") && column.is_nullable() => {
                ("COLUMN", "SET DEFAULT NULL".to_owned())
            }
            _ => ("COLUMN", render(cursor.rest)),
        };
        self.clauses.push(format!("ALTER {kind} {} {attribute}", quote(&name)));
        Ok(())
    }

    fn rename(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let is_column = cursor.eat("COLUMN");
        if !is_column && !cursor.eat_any(&["INDEX", "KEY"]) {
            _ = cursor.eat_any(&["TO", "AS"]) || cursor.eat_symbol("=");
            self.clauses.push(format!("{RENAME_TO}{}", cursor.table_name("")?.sql));
            return Ok(());
        }
        let is_optional = cursor.eat("IF EXISTS");
        let from = cursor.name()?;
        let to = if cursor.eat("TO") { cursor.name()? } else { return Err(expected("TO")) };
        let exists =
            if is_column { self.before.column(&from).is_some() } else { self.before.key(&from).is_some() };
        if exists || !is_optional {
            let kind = if is_column { "COLUMN" } else { "INDEX" };
            self.clauses.push(format!("RENAME {kind} {} TO {}", quote(&from), quote(&to)));
            self.fates.extend(is_column.then_some((from, Fate::Renamed(to))));
        }
        Ok(())
    }

    /// A new `AUTO_INCREMENT` column numbers the rows in the order of the primary key.
    fn forbid_numbering(&mut self) {
        let primary = self.before.key("PRIMARY").into_iter().flat_map(|key| &key.parts);
        let own =
            primary.filter_map(|part| self.before.column(&part.column)).find_map(|column| column.text_type);
        let adds_counter = !self.before.columns.iter().any(Column::is_counter)
            && self
                .added
                .iter()
                .any(|element| matches!(element, Element::Column(new) if new.column.is_counter()));
        if let Some(own) = own.filter(|_| adds_counter) {
            let problem = format!(
                "MariaDB has numbered the rows in the order of its type {}, which differs here",
                own.name()
            );
            self.forbidden.push(("TRUE".to_owned(), problem));
        }
    }

    fn fate(&self, column: &str) -> Option<&Fate> {
        self.fates.iter().find(|(old, _)| is_same(old, column)).map(|(_, fate)| fate)
    }

    fn is_dropped(&self, column: &str) -> bool {
        matches!(self.fate(column), Some(Fate::Dropped))
    }

    fn column_name(&self, old: &str) -> String {
        match self.fate(old) {
            Some(Fate::Renamed(new) | Fate::Redefined(new)) => new.clone(),
            _ => old.to_owned(),
        }
    }

    /// Makes the remaining columns, keys and constraints follow the changes to columns.
    fn adjust_dependents(&mut self) {
        self.after.columns = self.before.columns.iter().filter_map(|old| self.adjust_column(old)).collect();
        let declared = self.added.iter().filter_map(|element| match element {
            Element::Column(declared) => Some(declared.column.clone()),
            _ => None,
        });
        let all: Vec<Column> = self.after.columns.iter().cloned().chain(declared).collect();
        if self.is_converted {
            // CONVERT TO does not apply to these types in MariaDB.
            let typed = all.iter().filter(|column| column.text_type.is_some());
            self.afterwards.extend(typed.map(|column| format!("MODIFY COLUMN {}", column.sql())));
        }
        let keys = std::mem::take(&mut self.after.keys);
        self.after.keys = keys.iter().filter_map(|old| self.adjust_key(old, &all)).collect();
        let checks = std::mem::take(&mut self.after.checks);
        self.after.checks = checks.into_iter().filter_map(|old| self.adjust_check(old)).collect();
        let mut foreign_keys = std::mem::take(&mut self.after.foreign_keys);
        for column in foreign_keys.iter_mut().flat_map(|key| &mut key.columns) {
            *column = self.column_name(column);
        }
        self.after.foreign_keys = foreign_keys;
    }

    fn adjust_column(&mut self, old: &Column) -> Option<Column> {
        if matches!(self.fate(&old.name), Some(Fate::Dropped | Fate::Redefined(_))) {
            return None;
        }
        let mut column = Column { name: self.column_name(&old.name), ..old.clone() };
        rename_columns(&mut column.definition, &|name| self.column_name(name));
        if columns(&column.definition) != columns(&old.definition) {
            let renaming = format!("RENAME COLUMN {} TO {}", quote(&old.name), quote(&column.name));
            self.clauses.retain(|clause| !is_same(clause, &renaming));
            self.clauses.push(format!("CHANGE COLUMN {} {}", quote(&old.name), column.sql()));
        }
        if self.is_converted && column.charset != Charset::Binary && column.text_type.is_none() {
            column.charset = self.after.charset;
        }
        Some(column)
    }

    fn adjust_key(&mut self, old: &Key, all: &[Column]) -> Option<Key> {
        let mut key = old.clone();
        let is_affected = self.is_converted || old.parts.iter().any(|part| self.fate(&part.column).is_some());
        if !is_affected {
            return Some(key);
        }
        // A column that is dropped and added again stays in its keys.
        key.parts.retain(|part| {
            !self.is_dropped(&part.column) || all.iter().any(|column| is_same(&column.name, &part.column))
        });
        key.parts.iter_mut().for_each(|part| part.column = self.column_name(&part.column));
        let unfitted = key.parts.clone();
        key.fit(all, self.after.key_bytes);
        if old.is_hashed() || key.parts != unfitted {
            self.clauses.push(format!("DROP INDEX {}", quote(&old.name)));
            self.clauses.extend((!key.parts.is_empty()).then(|| format!("ADD {}", key.sql())));
        }
        (!key.parts.is_empty()).then_some(key)
    }

    fn adjust_check(&self, mut check: Check) -> Option<Check> {
        let owner = self.fates.iter().find(|(old, _)| check.has_label(&column_label(old)));
        match owner {
            Some((_, Fate::Renamed(new))) => check.relabel(&column_label(new)),
            Some(_) => return None,
            None => {}
        }
        if self.fates.iter().any(|(old, _)| check.has_label(&type_label(old)))
            || columns(&check.condition).iter().any(|column| self.is_dropped(column))
        {
            return None;
        }
        rename_columns(&mut check.condition, &|name| self.column_name(name));
        Some(check)
    }

    /// Returns the constraints that can stay in place, because each of their columns does.
    fn undisturbed_checks(&self) -> Vec<Check> {
        let stays = |column: &String| !self.is_dropped(column) && self.column_name(column) == *column;
        self.before
            .checks
            .iter()
            .filter(|check| columns(&check.condition).iter().all(stays))
            .cloned()
            .collect()
    }

    fn replace_checks(&mut self, mut kept: Vec<Check>) {
        kept.retain(|old| self.after.checks.iter().any(|new| new.name == old.name && new.is_equivalent(old)));
        let is_changed = |check: &&Check| !kept.iter().any(|old| old.name == check.name);
        for check in self.before.checks.iter().filter(is_changed) {
            self.clauses.push(format!("DROP CHECK {}", quote(check.name.as_deref().unwrap_or_default())));
        }
        for check in self.after.checks.iter().filter(is_changed) {
            self.clauses.push(format!("ADD {}", check.sql()));
        }
    }

    /// Returns each new unique key, or `None` for one whose values the statement may change.
    fn new_unique_keys(&self) -> Vec<Option<Key>> {
        let keys = self.added.iter().filter_map(|element| match element {
            Element::Key(key) => key.is_unique().then(|| key.clone()),
            Element::Column(declared) if declared.is_unique || declared.is_primary => {
                Some(Key::on_column(KeyKind::Unique, &declared.column.name))
            }
            _ => None,
        });
        let is_unchanged = |name: &str| self.before.column(name).is_some() && self.fate(name).is_none();
        keys.map(|key| {
            Some(key)
                .filter(|key| !self.is_converted && key.parts.iter().all(|part| is_unchanged(&part.column)))
        })
        .collect()
    }
}

/// Returns the name that the clauses give the table.
fn new_name(clauses: &[String]) -> Option<&str> {
    clauses.iter().rev().find_map(|clause| clause.strip_prefix(RENAME_TO))
}

/// Separates the last clause if it has commas of its own, or needs none before it.
fn split_tail(clauses: &[Token]) -> (&[Token], &[Token]) {
    let starts_tail = |at: &usize| {
        let cursor = Cursor::new(&clauses[*at..]);
        cursor.is_any(&["PARTITION BY", "REMOVE PARTITIONING", "ORDER BY", "CONVERT TABLE"])
            || ((*at == 0 || clauses[*at - 1].is_symbol(","))
                && cursor.rest.get(1).is_some_and(|second| second.is("PARTITION"))
                && !Cursor::new(&cursor.rest[1..]).is("PARTITION BY"))
    };
    clauses.split_at((0..clauses.len()).find(starts_tail).unwrap_or(clauses.len()))
}

fn partition_clause(tokens: &[Token], table: &Table) -> Result<String> {
    let mut cursor = Cursor::new(tokens);
    if cursor.is_any(&["CONVERT PARTITION", "CONVERT TABLE"]) {
        return unsupported("conversion between partitions and tables");
    }
    let tokens = table::options(tokens)?;
    if cursor.eat("ADD PARTITION IF NOT EXISTS") {
        let names = |tokens: &[Token]| -> Vec<String> {
            let list = tokens.last().and_then(Token::group).unwrap_or_default();
            items(list)
                .filter(|item| item[0].is("PARTITION"))
                .filter_map(|item| item.get(1)?.value())
                .collect()
        };
        let existing = names(&table.partitioning);
        // MariaDB adds none if one exists.
        if names(&tokens).iter().any(|new| existing.iter().any(|old| is_same(old, new))) {
            return Ok(String::new());
        }
    }
    Ok(render(&tokens))
}

/// Returns the condition for the values that MariaDB changes in a conversion to or from one of its own types.
fn inexact_conversions(old: &Column, new: &Column) -> Option<(String, String)> {
    let is_text = |column: &Column| column.is_string() && column.charset != Charset::Binary;
    let name = quote(&old.name);
    let (own, normal) = match (old.text_type, new.text_type) {
        (None, None) => return None,
        (from, to) if from == to || (to.is_none() && is_text(new)) => return None,
        (None, Some(own)) if is_text(old) => {
            let normal = match own {
                TextType::Uuid => {
                    format!("IF(is_uuid({name}) AND char_length({name}) = 36, lower({name}), NULL)")
                }
                TextType::Inet6 => format!("IF(is_ipv6({name}), inet6_ntoa(inet6_aton({name})), NULL)"),
                TextType::Inet4 => format!("IF(is_ipv4({name}), inet_ntoa(inet_aton({name})), NULL)"),
            };
            (own, normal)
        }
        (Some(own), _) | (_, Some(own)) => (own, "NULL".to_owned()),
    };
    let problem = format!(
        "MariaDB has rewritten values of column {name} in a conversion to or from {}, which cannot be replicated",
        own.name()
    );
    Some((format!("NOT (CAST({name} AS BINARY) <=> CAST({normal} AS BINARY))"), problem))
}
