//! Writes whose effect does not depend on the order in which a plan finds rows.

use super::calendar;
use super::expression::Scope;
use super::generator::{Class, Domain, Generator, Purpose};
use super::tables::{Column, column_list};

/// Each copy doubles the range of ids, and can double the rows.
const COPIED_ID_MAX: i64 = 600;

impl Generator {
    pub(super) fn write(&mut self, purpose: Purpose) -> String {
        self.purpose = purpose;
        let index = self.below(self.tables.len());
        let name = self.tables[index].name.clone();
        // A generated column that MySQL lacks would keep the write from it.
        let mut scope = Scope::of(&self.tables[index], &name);
        scope.0.retain(|column| purpose == Purpose::UndoneWrite || !column.sql.contains('^'));
        match self.below(10) {
            0..4 => {
                let assignment = self.assignment(index, &scope);
                let second = self.optional(30, |this| format!(", {}", this.assignment(index, &scope)));
                let filter = self.optional(85, |this| format!(" WHERE {}", this.target(index, &scope)));
                // The order decides whether a new key meets an old one.
                let is_keyed = self.tables[index].key.iter().any(|key| {
                    assignment.starts_with(&format!("{key} =")) || second.starts_with(&format!("[, {key} ="))
                });
                let order = if is_keyed || self.chance(10) { " ORDER BY id" } else { "" };
                format!("UPDATE {name} SET {assignment}{second}{filter}{order}")
            }
            4..6 => {
                let target = self.target(index, &scope);
                let is_limited = !target.starts_with("id =") && self.chance(70);
                let order =
                    format!("[ ORDER BY [{}, ]id LIMIT 2]", self.column(&scope, Class::Timestamp).sql);
                format!("DELETE FROM {name} WHERE {target}{}", if is_limited { &order } else { "" })
            }
            6 => format!("REPLACE {}", self.new_row(index)),
            7 => format!("INSERT {}{}", self.pick(&["", "IGNORE "]), self.new_row(index)),
            _ => {
                let row = self.new_row(index);
                format!("INSERT {row} ON DUPLICATE KEY UPDATE {}", self.assignment(index, &scope))
            }
        }
    }

    /// Copies rows between tables. The statement must run only once, since it assigns ids.
    pub(super) fn copy(&mut self) -> Option<String> {
        self.purpose = Purpose::Write;
        let (from, to, offset) = (self.below(self.tables.len()), self.below(self.tables.len()), self.next_id);
        if offset > COPIED_ID_MAX {
            return None;
        }
        self.next_id *= 2;
        let (from, to) = (&self.tables[from], &self.tables[to]);
        let not_null: String = to.key.iter().map(|column| format!(" AND {column} IS NOT NULL")).collect();
        // Adding an interval makes every server copy local times.
        let items = column_list()
            .replacen("id", &format!("id + {offset}"), 1)
            .replace(", ts]", ", ts + INTERVAL 0 SECOND]")
            .replace(", tu]", ", tu + INTERVAL 0 SECOND]");
        Some(format!(
            "INSERT IGNORE INTO {} ({}) SELECT {items} FROM {} WHERE id > 0{not_null} ORDER BY id",
            to.name,
            column_list(),
            from.name
        ))
    }

    fn target(&mut self, table: usize, scope: &Scope) -> String {
        if self.chance(35) {
            return format!("id = {}", self.parameter(Domain::ExistingId(table)));
        }
        self.condition(scope, 1)
    }

    fn new_row(&mut self, table: usize) -> String {
        let is_reused = self.tables[table].key == ["id"] && self.chance(60);
        let id = self.parameter(if is_reused { Domain::ExistingId(table) } else { Domain::NewId(table) });
        let mut sql = format!("INTO {} SET id = {id}", self.tables[table].name);
        for Column { sql: name, class, .. } in self.tables[table].columns.clone() {
            if !self.tables[table].key.contains(&name.as_str()) && self.chance(15) {
                continue;
            }
            let value = match (class, self.below(8)) {
                (Class::Timestamp | Class::DateTime, 0) => self.pick(&["NOW()", "NOW(3)"]).to_owned(),
                (Class::Timestamp | Class::DateTime, 1) => format!("FROM_UNIXTIME({})", self.instant()),
                (Class::Timestamp | Class::DateTime, 2) => {
                    format!("'{}{}'", calendar::datetime(self.instant()), self.pick(&["+00:00", ".75"]))
                }
                (Class::DateTime | Class::Date, 3) => self.literal(Class::Time),
                _ => self.parameter(Domain::Any(class)),
            };
            sql += &format!("[#{name} , {name} = {value}]");
        }
        sql
    }

    fn assignment(&mut self, table: usize, scope: &Scope) -> String {
        let column = self.below(self.tables[table].columns.len());
        let Column { sql: name, class, collation } = self.tables[table].columns[column].clone();
        if self.chance(25) {
            return format!("{name} = {}", self.parameter(Domain::Any(class)));
        }
        let source = match class {
            Class::Timestamp if self.purpose == Purpose::Write => Class::DateTime,
            Class::Timestamp | Class::DateTime => self.pick(&[Class::Timestamp, Class::DateTime]),
            _ => class,
        };
        let value = self.expression(scope, source, collation, 1);
        let value = match class {
            Class::Int | Class::Decimal => format!("{value} MOD 100"),
            Class::Text => format!("LEFT({value}, 8)"),
            Class::Timestamp if source == class => format!("~{value}"),
            _ => value,
        };
        // Without strict mode, NULL in a primary key would become a zero date.
        if self.tables[table].key.contains(&name.as_str()) {
            return format!("{name} = COALESCE({value}, {}.{name})", self.tables[table].name);
        }
        format!("{name} = {value}")
    }
}
