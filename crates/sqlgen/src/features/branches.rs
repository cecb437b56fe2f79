//! Branches and their parents. Each database has a real copy, on which the second session repeats the statements of the
//! first. The copy of a branch is made from the copy of its parent, so no copy ever reads through a branch.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::{Rng, RngExt};

use super::sessions::Session::{First, Second};
use super::sessions::{DATABASE, Sessions, compare, is_refused};
use super::tables::Tables;
use super::{Event, Step};
use crate::value::{chance, pick};
use crate::{Connection, Difference, Rows};

const ROUNDS: usize = 12;
const PAST: &str = "fuzz_past";
const COLLECTED: u16 = 9006;
/// Separates a moment from the commits around it.
const MOMENT: Duration = Duration::from_millis(20);
/// Versions live for a minute, whatever `tidb_gc_life_time` is.
const LIFETIME: Duration = Duration::from_secs(62);
/// Includes a round of garbage collection, which removes the rows of dropped tables and indexes.
const ROUND: Duration = Duration::from_secs(12);

/// Databases have numbers. A step applies to the current one, and is skipped if it cannot.
#[derive(Clone)]
pub(super) enum BranchStep {
    Statement(String),
    Use(usize),
    /// Fixes the time as of which the next branch is created.
    Remember,
    Clone(usize),
    Reset,
    Detach,
    Drop,
    Collect,
    Compare,
}

pub(super) fn script(random: &mut impl Rng) -> Vec<BranchStep> {
    use BranchStep::{Collect, Compare, Detach, Remember, Reset, Statement, Use};
    let tables = Tables::any(random, 2);
    let mut steps = Vec::from_iter(tables.setup(random).into_iter().map(Statement));
    let mut databases = vec![0];
    for round in 0..ROUNDS {
        let current = *pick(random, &databases);
        steps.push(Use(current));
        if round % 4 == 0 {
            if chance(random, 30) {
                steps.extend([Remember, Statement(tables.write(random)), Statement(tables.write(random))]);
            }
            databases.push(round + 1);
            steps.push(BranchStep::Clone(round + 1));
        }
        for _ in 0..random.random_range(3..9) {
            let statements = match random.random_range(0..10) {
                0 => tables.schema_change(random),
                1 => {
                    let begin = (*pick(random, &["BEGIN PESSIMISTIC", "BEGIN OPTIMISTIC"])).to_owned();
                    let end = (*pick(random, &["COMMIT", "ROLLBACK"])).to_owned();
                    vec![begin, tables.write(random), tables.write(random), tables.query(random), end]
                }
                _ => vec![tables.write(random), tables.query(random)],
            };
            steps.extend(statements.into_iter().map(Statement));
        }
        match random.random_range(0..12) {
            0 | 1 => steps.extend([Reset, Compare]),
            2 => steps.extend([Detach, Compare]),
            3 if databases.len() > 2 => {
                databases.retain(|number| *number != current);
                steps.push(BranchStep::Drop);
            }
            _ => {}
        }
        if round % 6 == 5 {
            steps.push(Collect);
            steps.extend(databases.iter().flat_map(|number| [Use(*number), Compare]));
        }
    }
    steps
}

#[derive(Default)]
struct Family {
    /// The existing databases, with the origins of those that are branches.
    databases: BTreeMap<usize, Option<Origin>>,
    current: usize,
    /// The database whose earlier state is in [`PAST`].
    remembered: Option<usize>,
}

struct Origin {
    parent: usize,
    /// The parent's rows at the branch point, by table.
    rows: BTreeMap<String, Rows>,
}

impl Step for BranchStep {
    fn is_check(&self) -> bool {
        matches!(self, Self::Compare) || matches!(self, Self::Statement(sql) if sql.starts_with("SELECT"))
    }

    async fn run_all(steps: &[Self], sessions: &mut Sessions<'_, impl Connection>) -> Result<(), Difference> {
        sessions
            .inspect(First, "SET GLOBAL tidb_gc_run_interval = '10s', GLOBAL tidb_gc_life_time = '10m'")
            .await?;
        sessions.copy(DATABASE, &copy_of(0)).await?;
        let mut family = Family::default();
        family.databases.insert(0, None);
        for step in steps {
            sessions.steps_begun += 1;
            match step {
                Self::Statement(sql) => family.run_on_both(sql, sessions).await?,
                _ => family.run(step, sessions).await?,
            }
        }
        Ok(())
    }
}

impl Family {
    async fn run_on_both(
        &self,
        sql: &str,
        sessions: &mut Sessions<'_, impl Connection>,
    ) -> Result<(), Difference> {
        let found = sessions.attempt(First, sql).await;
        if is_refused(&found) {
            return Ok(());
        }
        let expected = sessions.attempt(Second, sql).await;
        // The log shows each statement once.
        sessions.log.pop();
        // The messages of ANALYZE name the database.
        let comparable = |rows: Rows| if sql.starts_with("ANALYZE") { Rows::new() } else { rows };
        compare(sql, "the copy and the database", expected.map(comparable), found.map(comparable))
    }

    async fn run(
        &mut self,
        step: &BranchStep,
        sessions: &mut Sessions<'_, impl Connection>,
    ) -> Result<(), Difference> {
        for session in [First, Second] {
            sessions.inspect(session, "ROLLBACK").await?;
        }
        let (current, name) = (self.current, name_of(self.current));
        let parent = self.databases[&current].as_ref().map(|origin| origin.parent);
        match (step, parent) {
            (BranchStep::Use(number), _) if self.databases.contains_key(number) => self.current = *number,
            (BranchStep::Remember, _) => {
                sessions.pause(MOMENT).await;
                sessions.require(First, "SET @moment = NOW(6)").await?;
                sessions.pause(MOMENT).await;
                sessions.copy(&copy_of(current), PAST).await?;
                self.remembered = Some(current);
            }
            (BranchStep::Clone(number), _) => {
                let (source, time) = match self.remembered.take() == Some(current) {
                    true => (PAST.to_owned(), " AS OF TIMESTAMP @moment"),
                    false => (copy_of(current), ""),
                };
                sessions
                    .require(First, &format!("CREATE DATABASE {} CLONE {name}{time}", name_of(*number)))
                    .await?;
                self.copy(&source, *number, current, sessions).await?;
                sessions.report.add(Event::Clone, 1);
            }
            (BranchStep::Reset, Some(parent)) if self.databases.contains_key(&parent) => {
                sessions.require(First, &format!("ALTER DATABASE {name} RESET")).await?;
                self.copy(&copy_of(parent), current, parent, sessions).await?;
                sessions.report.add(Event::Reset, 1);
            }
            (BranchStep::Detach, Some(_)) => {
                sessions.require(First, &format!("ALTER DATABASE {name} DETACH")).await?;
                self.databases.insert(current, None);
                sessions.report.add(Event::Detach, 1);
            }
            (BranchStep::Drop, _) => {
                if let Some(other) = self.databases.keys().copied().find(|number| *number != current) {
                    sessions.require(First, &format!("DROP DATABASE {name}")).await?;
                    self.databases.remove(&current);
                    self.current = other;
                }
            }
            (BranchStep::Collect, _) => self.collect(sessions).await?,
            (BranchStep::Compare, _) => {
                let expected = sessions.dump(Second, &copy_of(current)).await?;
                let found = sessions.dump(First, &name).await?;
                compare(&format!("a dump of {name}"), "the copy and the database", Ok(expected), Ok(found))?;
                sessions.check_tables(First, &name).await?;
                self.check_diff(sessions).await?;
            }
            _ => {}
        }
        if self.current != current {
            sessions.require(First, &format!("USE {}", name_of(self.current))).await?;
        }
        sessions.inspect(Second, &format!("USE {}", copy_of(self.current))).await.map(drop)
    }

    async fn copy(
        &mut self,
        source: &str,
        branch: usize,
        parent: usize,
        sessions: &mut Sessions<'_, impl Connection>,
    ) -> Result<(), Difference> {
        sessions.copy(source, &copy_of(branch)).await?;
        let mut rows = BTreeMap::new();
        for table in sessions.tables(Second, source).await? {
            rows.insert(table.clone(), sessions.inspect(Second, &format!("SELECT * FROM {table}")).await?);
        }
        self.databases.insert(branch, Some(Origin { parent, rows }));
        Ok(())
    }

    /// Removes every version that no branch needs.
    async fn collect(&mut self, sessions: &mut Sessions<'_, impl Connection>) -> Result<(), Difference> {
        self.remembered = None;
        sessions.require(First, "SET @moment = NOW(6), GLOBAL tidb_gc_life_time = '1s'").await?;
        sessions.pause(LIFETIME).await;
        for name in self.databases.keys().map(|number| name_of(*number)) {
            for table in sessions.tables(First, &name).await? {
                sessions.require(First, &format!("OPTIMIZE TABLE {name}.{table}")).await?;
            }
        }
        sessions.pause(ROUND).await;
        sessions.require(First, "SET GLOBAL tidb_gc_life_time = '10m'").await?;
        let sql = "SELECT COUNT(*) FROM mysql.user AS OF TIMESTAMP @moment";
        let found = sessions.run_unlogged(First, sql).await;
        sessions.report.add(Event::Collection, usize::from(self.databases.values().any(Option::is_some)));
        compare(sql, "a collected snapshot and one that a branch holds back", Err(COLLECTED), found)
    }

    /// The rows at the branch point and the additions must equal the present rows and the removals.
    async fn check_diff(&self, sessions: &mut Sessions<'_, impl Connection>) -> Result<(), Difference> {
        let (Some(origin), name) = (&self.databases[&self.current], name_of(self.current)) else {
            return Ok(());
        };
        for summary in sessions.inspect(First, &format!("DIFF DATABASE {name}")).await? {
            let [Some(table), Some(definition), ..] = &summary[..] else { continue };
            let Some(mut before) = origin.rows.get(table).filter(|_| definition == "same").cloned() else {
                continue;
            };
            let mut after = sessions.inspect(Second, &format!("SELECT * FROM {table}")).await?;
            let sql = format!("DIFF TABLE {name}.{table}");
            for mut row in sessions.inspect(First, &sql).await? {
                let is_added = matches!(row.remove(0).as_deref(), Some("inserted" | "new"));
                (if is_added { &mut before } else { &mut after }).push(row);
            }
            compare(&sql, "the changes of the copy and the diff", Ok(before), Ok(after))?;
            sessions.report.add(Event::Diff, 1);
        }
        Ok(())
    }
}

fn name_of(database: usize) -> String {
    if database == 0 { DATABASE.to_owned() } else { format!("{DATABASE}_{database}") }
}

fn copy_of(database: usize) -> String {
    format!("{}_copy", name_of(database))
}
