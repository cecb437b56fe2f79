//! Decides whether transactions may be open at the same time, without a model of locks or indexes.
//!
//! Locks guarantee that open transactions are independent: each returns and changes the same rows whether or not
//! another one commits first. The oracle tests this on one connection to MySQL, by running each transaction on the
//! committed rows, alone and after each other one. `FOR UPDATE` is followed by a write to the rows that it returned, so
//! that two locks on one row conflict too.
//!
//! `SKIP LOCKED` protects only the rows that it returned. `READ COMMITTED` protects only the rows that it changed or
//! locked, but a read or `DELETE` waits for earlier writes. Once another write has committed, its statements cannot be
//! repeated, and the transaction is not judged.

use std::collections::BTreeSet;

use super::divergence::{is_equivalent, skips_locked};
use super::generator::{COLUMNS, as_text};
use super::transactions::Transaction;
use crate::concurrent::schedule::Step;
use crate::{Connection, Outcome, Rows};

/// Rows of all tables, as the name of the table and a row constructor.
pub(super) type Contents = BTreeSet<(String, String)>;

pub(super) struct Oracle<'a, C> {
    pub connection: &'a mut C,
    pub tables: &'a [&'a str],
}

/// What one statement returned and changed.
#[derive(PartialEq)]
struct Effect {
    outcome: Outcome,
    removed: Contents,
    added: Contents,
}

impl<C: Connection> Oracle<'_, C> {
    pub async fn contents(&mut self) -> Result<Contents, String> {
        let mut contents = Contents::new();
        for &table in self.tables {
            for row in self.run(&format!("SELECT * FROM {table}")).await? {
                let values: Vec<_> = row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect();
                contents.insert((table.to_owned(), format!("({})", values.join(", "))));
            }
        }
        Ok(contents)
    }

    /// Describes a conflict among the transactions, if there is one.
    pub async fn conflict(
        &mut self,
        committed: &Contents,
        transactions: &[Transaction],
    ) -> Result<Option<String>, String> {
        self.run("BEGIN").await?;
        self.load(committed).await?;
        self.run("SAVEPOINT committed_rows").await?;
        let conflict = self.find_conflict(transactions).await?;
        self.run("ROLLBACK").await?;
        Ok(conflict)
    }

    async fn load(&mut self, contents: &Contents) -> Result<(), String> {
        self.run("SET foreign_key_checks = 0").await?;
        for table in self.tables {
            self.run(&format!("DELETE FROM {table}")).await?;
        }
        for (table, row) in contents {
            self.run(&format!("INSERT INTO {table} VALUES {row}")).await?;
        }
        self.run("SET foreign_key_checks = 1").await.map(drop)
    }

    async fn find_conflict(&mut self, transactions: &[Transaction]) -> Result<Option<String>, String> {
        let mut judged = Vec::new();
        for (client, transaction) in transactions.iter().enumerate() {
            if transaction.statements.is_empty() || !transaction.is_repeatable() {
                continue;
            }
            self.reset().await?;
            for (step, outcome) in &transaction.statements {
                let repeated = self.repeat(step, outcome).await;
                if !is_equivalent(&repeated, outcome) && transaction.locks_ranges() {
                    return Ok(Some(format!("Client {client} alone gets {repeated:?} from: {}", step.sql)));
                }
            }
            self.reset().await?;
            judged.push((client, transaction, self.effects(transaction).await?));
        }
        for (client, transaction, alone) in &judged {
            for (other, first, others) in judged.iter().filter(|(other, ..)| other != client) {
                let is_shared = |row: &&_| others.iter().any(|effect| effect.removed.contains(*row));
                if let Some((table, row)) = alone.iter().flat_map(|effect| &effect.removed).find(is_shared) {
                    return Ok(Some(format!(
                        "Clients {client} and {other} both change or lock {table} {row}"
                    )));
                }
                if !transaction.is_protected(transaction.statements.len() - 1) {
                    continue;
                }
                self.reset().await?;
                self.effects(first).await?;
                let second = self.effects(transaction).await?;
                let differing = alone.iter().zip(&second).position(|(alone, second)| alone != second);
                if let Some(index) = differing.filter(|index| transaction.is_protected(*index)) {
                    let sql = &transaction.statements[index].0.sql;
                    return Ok(Some(format!(
                        "Client {other} affects this statement of client {client}: {sql}"
                    )));
                }
            }
        }
        Ok(None)
    }

    async fn effects(&mut self, transaction: &Transaction) -> Result<Vec<Effect>, String> {
        let (mut effects, mut before) = (Vec::new(), self.contents().await?);
        for (step, observed) in &transaction.statements {
            let outcome = self.repeat(step, observed).await;
            if let Ok(rows) = &outcome
                && step.sql.contains(" FOR UPDATE")
            {
                for sql in marks(&as_text(step).sql, rows) {
                    self.run(&sql).await?;
                }
            }
            let after = self.contents().await?;
            effects.push(Effect { outcome, removed: &before - &after, added: &after - &before });
            before = after;
        }
        Ok(effects)
    }

    async fn repeat(&mut self, step: &Step, observed: &Outcome) -> Outcome {
        let sql = match (observed, &selected_tables(&step.sql)[..]) {
            (Ok(rows), [table]) if skips_locked(step) => format!("SELECT * FROM {table} {}", by_id(rows, 0)),
            _ => as_text(step).sql,
        };
        let mut rows = self.connection.run(&sql).await?;
        rows.sort();
        Ok(rows)
    }

    async fn reset(&mut self) -> Result<(), String> {
        self.run("ROLLBACK TO SAVEPOINT committed_rows").await.map(drop)
    }

    async fn run(&mut self, sql: &str) -> Result<Rows, String> {
        self.connection.run(sql).await.map_err(|code| format!("{sql}: error {code} on MySQL"))
    }
}

/// The writes that stand for the exclusive locks of a query that returned `rows`. No condition reads their column.
fn marks(query: &str, rows: &Rows) -> Vec<String> {
    let mark = |table: &str, filter: &str| format!("UPDATE {table} SET n = n + 1000 {filter}");
    let words: Vec<_> = query.split(" FOR UPDATE").next().unwrap_or(query).splitn(5, ' ').collect();
    match words[..] {
        [_, "COUNT(*)", _, table, filter] if filter.starts_with("WHERE") => vec![mark(table, filter)],
        [_, "MAX(id)" | "MIN(id)", _, table, ..] => vec![mark(table, &by_id(rows, 0))],
        _ => {
            let tables = selected_tables(query).into_iter().enumerate();
            tables.map(|(index, table)| mark(table, &by_id(rows, index * COLUMNS))).collect()
        }
    }
}

/// The tables of a select list such as `t.*, u.*`.
fn selected_tables(query: &str) -> Vec<&str> {
    query.split([' ', ',']).filter_map(|word| word.strip_suffix(".*")).collect()
}

fn by_id(rows: &Rows, column: usize) -> String {
    let ids: Vec<_> = rows.iter().filter_map(|row| row[column].as_deref()).chain(["NULL"]).collect();
    format!("WHERE id IN ({})", ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::marks;

    #[test]
    fn exclusive_locks_become_writes() {
        let rows = vec![(1..=8).map(|value| Some(value.to_string())).collect()];
        let marked = |query| marks(query, &rows).join("; ").replace(" SET n = n + 1000", "");
        assert_eq!(
            marked("SELECT u.*, t.* FROM u JOIN t ON t.id = u.a FOR UPDATE"),
            "UPDATE u WHERE id IN (1, NULL); UPDATE t WHERE id IN (5, NULL)"
        );
        assert_eq!(marked("SELECT MAX(id) FROM t FOR UPDATE NOWAIT"), "UPDATE t WHERE id IN (1, NULL)");
        assert_eq!(marked("SELECT COUNT(*) FROM t WHERE a > 5 FOR UPDATE NOWAIT"), "UPDATE t WHERE a > 5");
    }
}
