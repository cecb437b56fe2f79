//! Statements that create, rename and drop databases and tables.

use std::collections::BTreeMap;

use tidewater_types::Charset;

use super::check::Check;
use super::column::Column;
use super::expression::declared_charset;
use super::key::engine_limit;
use super::table::{self, Element, Table};
use super::tokens::{Cursor, TableName, Token, items, join, quote, render};
use super::{Existing, Result, Translator, expected, unsupported};

const DATABASE_OPTIONS: &[&str] = &["DEFAULT", "CHARACTER", "CHAR", "CHARSET", "COLLATE", "COMMENT"];

impl Translator<'_> {
    pub(super) fn create_table(&mut self, mut cursor: Cursor<'_>, existing: Existing) -> Result<()> {
        let is_optional = cursor.eat("IF NOT EXISTS");
        let name = cursor.table_name(self.database)?;
        let replaced = self.local_table(&name)?;
        if is_optional && replaced.is_some() {
            return Ok(());
        }
        if existing == Existing::Replace {
            self.run(format!("DROP TABLE IF EXISTS {}", name.sql));
        }
        let released = replaced.map(|table| table.checks).unwrap_or_default();
        let whole = cursor;
        let list = cursor.group().unwrap_or_default();
        for mut model in [Cursor::new(list), cursor] {
            if model.eat("LIKE") {
                return self.create_like(&name, &model.table_name(self.database)?, &released);
            }
        }
        if list.is_empty() || Cursor::new(list).is_any(&["SELECT", "WITH"]) {
            // With binlog_format = ROW, MariaDB logs the columns instead of the query.
            self.run(format!("CREATE TABLE {} {}", name.sql, render(whole.rest)));
            return Ok(());
        }
        let charset = declared_charset(cursor.rest).or_else(|| self.catalog.charset(&name.database));
        let mut table = Table::empty(charset.unwrap_or(Charset::Utf8mb4));
        table.key_bytes = engine_limit(cursor.rest);
        let options = table::options(&self.rewrite(cursor.rest, table.charset)?)?;
        let list = self.rewrite(list, table.charset)?;
        let parse = |item| Element::parse(Cursor::new(item), table.charset).map(|(element, _)| element);
        let elements = items(&list).map(parse).collect::<Result<Vec<_>>>()?;
        self.note_types(&elements);
        let keys = table.add(&elements);
        self.complete_checks(&name, &mut table, &[], &released);
        let columns = table.columns.iter().map(Column::sql);
        let lines: Vec<_> = columns.chain(keys).chain(table.checks.iter().map(Check::sql)).collect();
        self.run(join(&[
            &format!("CREATE TABLE {} (\n  {}\n)", name.sql, lines.join(",\n  ")),
            &render(&options),
        ]));
        Ok(())
    }

    /// MariaDB copies the names of `CHECK` constraints, whereas Tidewater numbers them.
    fn create_like(&mut self, name: &TableName, model: &TableName, released: &[Check]) -> Result<()> {
        self.run(format!("CREATE TABLE {} LIKE {}", name.sql, model.sql));
        let Some(mut table) = self.local_table(model)?.filter(|table| !table.checks.is_empty()) else {
            return Ok(());
        };
        let numbered = (1..=table.checks.len()).map(|number| quote(&format!("{}_chk_{number}", name.name)));
        let drops = numbered.map(|name| format!("DROP CHECK {name}"));
        table.foreign_keys.clear();
        self.complete_checks(name, &mut table, &[], released);
        let clauses: Vec<_> =
            drops.chain(table.checks.iter().map(|check| format!("ADD {}", check.sql()))).collect();
        self.run(format!("ALTER TABLE {} {}", name.sql, clauses.join(", ")));
        Ok(())
    }

    pub(super) fn rename_tables(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let is_optional = cursor.eat("IF EXISTS");
        // Whether a table exists after the earlier pairs.
        let (mut changed, mut pairs) = (BTreeMap::new(), Vec::new());
        for item in items(cursor.rest) {
            let mut pair = Cursor::new(item);
            let from = pair.table_name(self.database)?;
            pair.skip_wait();
            if !pair.eat("TO") {
                return Err(expected("TO"));
            }
            let to = pair.table_name(self.database)?;
            let may_exist = !self.catalog.is_replicated(&from.database, &from.name)
                || self.catalog.table(&from.database, &from.name).is_some();
            if changed.insert((from.database, from.name), false).unwrap_or(may_exist) || !is_optional {
                changed.insert((to.database, to.name), true);
                pairs.push(format!("{} TO {}", from.sql, to.sql));
            }
        }
        if !pairs.is_empty() {
            self.run(format!("RENAME TABLE {}", pairs.join(", ")));
        }
        Ok(())
    }

    pub(super) fn create_database(&mut self, mut cursor: Cursor<'_>, existing: Existing) -> Result<()> {
        let condition = if cursor.eat("IF NOT EXISTS") { "IF NOT EXISTS" } else { "" };
        let name = quote(&cursor.name()?);
        let options = self.database_options(cursor, Charset::Utf8mb4)?;
        if existing == Existing::Replace {
            self.run(format!("DROP DATABASE IF EXISTS {name}"));
        }
        self.run(join(&["CREATE DATABASE", condition, &name, &options]));
        Ok(())
    }

    pub(super) fn alter_database(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let is_comment = cursor.is("COMMENT") && !Cursor::new(&cursor.rest[1..]).is_any(DATABASE_OPTIONS);
        let is_named = !is_comment && (cursor.is("COMMENT") || !cursor.is_any(DATABASE_OPTIONS));
        let name = if is_named { cursor.name()? } else { self.database.to_owned() };
        if cursor.is("UPGRADE") {
            return unsupported("UPGRADE DATA DIRECTORY NAME");
        }
        let options =
            self.database_options(cursor, self.catalog.charset(&name).unwrap_or(Charset::Utf8mb4))?;
        if !options.is_empty() {
            self.run(format!("ALTER DATABASE {} {options}", quote(&name)));
        }
        Ok(())
    }

    fn database_options(&mut self, mut cursor: Cursor<'_>, charset: Charset) -> Result<String> {
        let mut options = cursor.until(&["COMMENT"]).to_vec();
        while cursor.eat("COMMENT") {
            cursor.eat_symbol("=");
            cursor.advance();
            self.note("the comment of the database is not kept".to_owned());
            options.extend_from_slice(cursor.until(&["COMMENT"]));
        }
        Ok(render(&self.rewrite(&options, declared_charset(&options).unwrap_or(charset))?))
    }
}

/// Returns `DROP TABLE` or `TRUNCATE` without its time limit.
pub(super) fn without_wait(statement: &[Token]) -> String {
    let mut cursor = Cursor::new(statement);
    cursor.eat_any(&["DROP TABLE", "DROP TABLES", "TRUNCATE TABLE", "TRUNCATE"]);
    cursor.eat("IF EXISTS");
    while cursor.table_name("").is_ok() && cursor.eat_symbol(",") {}
    let head = cursor.since(Cursor::new(statement));
    cursor.skip_wait();
    join(&[&render(head), &render(cursor.rest)])
}
