//! Transactions with DDL. The first session runs them, and the second repeats what they commit on a copy, with online
//! DDL and without a transaction. Every statement must have the same outcome, and a rollback must restore the database.

use rand::{Rng, RngExt};

use super::sessions::Session::{First, Second};
use super::sessions::{DATABASE, Sessions, compare, is_refused};
use super::tables::Tables;
use super::{Event, Step};
use crate::value::chance;
use crate::{Connection, Difference, Outcome, Rows};

const COPY: &str = "fuzz_copy";
const MIGRATIONS: usize = 6;

#[derive(Clone)]
pub(super) enum MigrationStep {
    Statement(String),
    Begin,
    Savepoint,
    /// To the latest savepoint, or with `1` to the one before it.
    RollBackTo(usize),
    Commit,
    RollBack,
}

pub(super) fn script(random: &mut impl Rng) -> Vec<MigrationStep> {
    use MigrationStep::*;
    let tables = Tables::any(random, 2);
    let mut steps = Vec::from_iter(tables.setup(random).into_iter().map(Statement));
    for number in 0..MIGRATIONS {
        steps.push(Begin);
        for _ in 0..random.random_range(4..14) {
            match random.random_range(0..12) {
                0..=3 => steps.extend(tables.schema_change(random).into_iter().map(Statement)),
                4..=7 => steps.push(Statement(tables.write(random))),
                8 | 9 => steps.push(Statement(tables.query(random))),
                10 => steps.push(Savepoint),
                _ => steps.push(RollBackTo(usize::from(chance(random, 30)))),
            }
        }
        steps.push(if number % 2 == 0 { RollBack } else { Commit });
        steps.extend([tables.write(random), tables.query(random)].map(Statement));
    }
    steps.extend([Begin, Commit]);
    steps
}

/// An open transaction.
struct Migration {
    /// What has not been rolled back.
    statements: Vec<(String, Outcome)>,
    /// The beginning and each savepoint: the number of statements before it, and the database at that time.
    marks: Vec<(usize, Rows)>,
}

impl Migration {
    /// Removes the statements after a mark, and counts their DDL.
    fn take_after(&mut self, mark: usize) -> (Vec<(String, Outcome)>, usize) {
        self.marks.truncate(mark + 1);
        let statements = self.statements.split_off(self.marks[mark].0);
        let is_ddl =
            |sql: &str| ["ALTER", "CREATE", "DROP", "RENAME", "TRUNCATE"].iter().any(|v| sql.starts_with(v));
        let count = statements.iter().filter(|(sql, outcome)| outcome.is_ok() && is_ddl(sql)).count();
        (statements, count)
    }
}

impl Step for MigrationStep {
    fn is_check(&self) -> bool {
        matches!(self, Self::Statement(sql) if sql.starts_with("SELECT"))
    }

    async fn run_all(steps: &[Self], sessions: &mut Sessions<'_, impl Connection>) -> Result<(), Difference> {
        sessions.require(First, "SET tidewater_transactional_ddl = ON").await?;
        sessions.copy(DATABASE, COPY).await?;
        let mut open = None;
        for step in steps {
            sessions.steps_begun += 1;
            step.run(&mut open, sessions).await?;
        }
        Ok(())
    }
}

impl MigrationStep {
    async fn run(
        &self,
        open: &mut Option<Migration>,
        sessions: &mut Sessions<'_, impl Connection>,
    ) -> Result<(), Difference> {
        match (self, open.as_mut()) {
            (Self::Statement(sql), migration) => {
                let outcome = sessions.attempt(First, sql).await;
                match migration {
                    _ if is_refused(&outcome) => {}
                    Some(migration) => migration.statements.push((sql.clone(), outcome)),
                    None => repeat(sessions, sql, outcome).await?,
                }
            }
            (Self::Begin, None) => {
                let marks = vec![(0, sessions.dump(First, DATABASE).await?)];
                sessions.require(First, "BEGIN").await?;
                *open = Some(Migration { statements: Vec::new(), marks });
            }
            (Self::Savepoint, Some(migration)) => {
                sessions.require(First, &format!("SAVEPOINT s{}", migration.marks.len())).await?;
                migration.marks.push((migration.statements.len(), sessions.dump(First, DATABASE).await?));
            }
            (Self::RollBackTo(skipped), Some(migration)) if migration.marks.len() > skipped + 1 => {
                let mark = migration.marks.len() - skipped - 1;
                sessions.require(First, &format!("ROLLBACK TO s{mark}")).await?;
                sessions.report.add(Event::RolledBackDdl, migration.take_after(mark).1);
                let (expected, found) =
                    (migration.marks[mark].1.clone(), sessions.dump(First, DATABASE).await?);
                compare("ROLLBACK TO", "the savepoint and the state after it", Ok(expected), Ok(found))?;
            }
            (Self::Commit, Some(migration)) => {
                sessions.require(First, "COMMIT").await?;
                let (statements, count) = migration.take_after(0);
                sessions.report.add(Event::CommittedDdl, count);
                for (sql, outcome) in statements {
                    repeat(sessions, &sql, outcome).await?;
                }
                let expected = sessions.dump(Second, COPY).await?;
                check(sessions, "the copy and the committed migration", expected).await?;
                *open = None;
            }
            (Self::RollBack, Some(migration)) => {
                sessions.require(First, "ROLLBACK").await?;
                sessions.report.add(Event::RolledBackDdl, migration.take_after(0).1);
                check(sessions, "the states before and after a rollback", migration.marks[0].1.clone())
                    .await?;
                *open = None;
            }
            _ => {}
        }
        Ok(())
    }
}

async fn repeat(
    sessions: &mut Sessions<'_, impl Connection>,
    sql: &str,
    outcome: Outcome,
) -> Result<(), Difference> {
    let expected = sessions.attempt(Second, sql).await;
    compare(sql, "the copy and the migrated database", expected, outcome)
}

/// The second session shows that neither a private schema nor a lock has outlived the transaction.
async fn check(
    sessions: &mut Sessions<'_, impl Connection>,
    between: &'static str,
    expected: Rows,
) -> Result<(), Difference> {
    for session in [First, Second] {
        let found = sessions.dump(session, DATABASE).await?;
        compare(&format!("a dump by {session:?}"), between, Ok(expected.clone()), Ok(found))?;
    }
    sessions.check_tables(Second, DATABASE).await
}
