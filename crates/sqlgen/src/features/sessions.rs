//! The two sessions of a script, and what they do with whole databases.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use super::{Event, FeatureReport};
use crate::compare::note;
use crate::{Connection, Difference, Outcome, Rows, Source, Sql};

pub(super) const DATABASE: &str = "fuzz";
const NOT_SUPPORTED: u16 = 1235;
/// A write that violates several constraints can fail with any of these errors.
const VIOLATIONS: [u16; 7] = [1062, 1048, 1264, 1406, 1451, 1452, 3819];
/// Longer values are replaced by a hash, so that a difference can be printed.
const VALUE_BYTES_MAX: usize = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Session {
    First,
    Second,
}

pub(super) struct Sessions<'a, C> {
    connections: &'a mut [C; 2],
    pub(super) report: &'a mut FeatureReport,
    /// The statements of the steps, without those that only inspect or copy a database.
    pub(super) log: Vec<String>,
    pub(super) steps_begun: usize,
}

impl<'a, C: Connection> Sessions<'a, C> {
    pub(super) fn new(connections: &'a mut [C; 2], report: &'a mut FeatureReport) -> Self {
        Self { connections, report, log: Vec::new(), steps_begun: 0 }
    }

    /// Leaves both sessions in an empty database, with default settings.
    pub(super) async fn reset(&mut self) -> Result<(), Difference> {
        let settings = "SET time_zone = '+00:00', div_precision_increment = DEFAULT, foreign_key_checks = ON, \
                        tidewater_transactional_ddl = OFF, lock_wait_timeout = 60, max_execution_time = 60000";
        for session in [Session::First, Session::Second] {
            self.inspect(session, "ROLLBACK").await?;
            self.inspect(session, settings).await?;
        }
        for name in self.names(Session::First, &format!("SHOW DATABASES LIKE '{DATABASE}%'")).await? {
            self.inspect(Session::First, &format!("DROP DATABASE {name}")).await?;
        }
        self.inspect(Session::First, &format!("CREATE DATABASE {DATABASE}")).await?;
        for session in [Session::First, Session::Second] {
            self.inspect(session, &format!("USE {DATABASE}")).await?;
        }
        Ok(())
    }

    /// Runs a random statement, which may fail. The outcome of a write is its number of affected rows.
    pub(super) async fn attempt(&mut self, session: Session, sql: &str) -> Outcome {
        let mut outcome = self.run(session, sql).await;
        let event = match outcome {
            Ok(_) => Event::Succeeded,
            Err(NOT_SUPPORTED) => Event::Refused,
            Err(_) => Event::Failed,
        };
        self.report.add(event, 1);
        if outcome.is_ok()
            && ["INSERT", "REPLACE", "UPDATE", "DELETE"].iter().any(|verb| sql.starts_with(verb))
        {
            outcome = self.run_unlogged(session, "SELECT ROW_COUNT()").await;
        }
        outcome.map_err(|code| if VIOLATIONS.contains(&code) { VIOLATIONS[0] } else { code })
    }

    pub(super) async fn run(&mut self, session: Session, sql: &str) -> Outcome {
        let outcome = self.run_unlogged(session, sql).await;
        let error = outcome.as_ref().err().map(|code| format!(" -- error {code}")).unwrap_or_default();
        self.log.push(format!("/* {session:?} */ {sql};{error}"));
        outcome
    }

    pub(super) async fn run_prepared(&mut self, session: Session, query: &Sql) -> Outcome {
        let (text, values) = query.prepared(Source::Tables);
        self.log.push(format!("/* {session:?} */ {text}; -- prepared, with {values:?}"));
        self.connections[session as usize].run_prepared(&text, &values).await.map(abbreviate)
    }

    pub(super) async fn run_unlogged(&mut self, session: Session, sql: &str) -> Outcome {
        self.connections[session as usize].run(sql).await.map(abbreviate)
    }

    /// Runs a statement that must succeed.
    pub(super) async fn require(&mut self, session: Session, sql: &str) -> Result<Rows, Difference> {
        self.run(session, sql).await.map_err(|code| unexpected(sql, code))
    }

    /// Runs a statement that must succeed, without logging it.
    pub(super) async fn inspect(&mut self, session: Session, sql: &str) -> Result<Rows, Difference> {
        self.run_unlogged(session, sql).await.map_err(|code| unexpected(sql, code))
    }

    /// Returns the first column of a query.
    pub(super) async fn names(&mut self, session: Session, sql: &str) -> Result<Vec<String>, Difference> {
        Ok(self.inspect(session, sql).await?.into_iter().filter_map(|row| row.into_iter().next()?).collect())
    }

    pub(super) async fn tables(
        &mut self,
        session: Session,
        database: &str,
    ) -> Result<Vec<String>, Difference> {
        self.names(session, &format!("SHOW TABLES FROM {database}")).await
    }

    pub(super) async fn pause(&mut self, duration: Duration) {
        self.log.push(format!("DO SLEEP({});", duration.as_secs_f64()));
        tokio::time::sleep(duration).await;
    }

    /// Returns the definitions, triggers and rows of a database, in a form that does not depend on its name.
    pub(super) async fn dump(&mut self, session: Session, database: &str) -> Result<Rows, Difference> {
        let mut dump = self.triggers(session, database).await?;
        for table in self.tables(session, database).await? {
            let mut rows = self.inspect(session, &format!("SELECT * FROM {database}.{table}")).await?;
            let definition = self.definition(session, database, &table).await?;
            rows.extend(definition.lines().enumerate().map(|(at, line)| vec![Some(format!("{at}: {line}"))]));
            dump.extend(rows.into_iter().map(|row| [vec![Some(table.clone())], row].concat()));
        }
        Ok(dump)
    }

    /// Compares each table with its indexes.
    pub(super) async fn check_tables(&mut self, session: Session, database: &str) -> Result<(), Difference> {
        for table in self.tables(session, database).await? {
            self.inspect(session, &format!("ADMIN CHECK TABLE {database}.{table}")).await?;
        }
        Ok(())
    }

    /// Replaces a database by a copy of another, and makes it the default of the second session.
    pub(super) async fn copy(&mut self, source: &str, target: &str) -> Result<(), Difference> {
        let session = Session::Second;
        self.log.push(format!("-- {target} becomes a real copy of {source}"));
        let mut statements = vec![
            format!("DROP DATABASE IF EXISTS {target}"),
            format!("CREATE DATABASE {target}"),
            format!("USE {target}"),
            "SET foreign_key_checks = OFF".to_owned(),
        ];
        for table in self.tables(session, source).await? {
            let stored = format!("SHOW COLUMNS FROM {source}.{table} WHERE Extra NOT LIKE '% GENERATED%'");
            let columns = self.names(session, &stored).await?.join(", ");
            statements.push(self.definition(session, source, &table).await?);
            statements
                .push(format!("INSERT INTO {table} ({columns}) SELECT {columns} FROM {source}.{table}"));
        }
        let triggers = self.triggers(session, source).await?;
        statements.extend(triggers.into_iter().flatten().flatten());
        statements.push("SET foreign_key_checks = ON".to_owned());
        for statement in statements {
            self.inspect(session, &statement).await?;
        }
        Ok(())
    }

    async fn definition(
        &mut self,
        session: Session,
        database: &str,
        table: &str,
    ) -> Result<String, Difference> {
        let rows = self.inspect(session, &format!("SHOW CREATE TABLE {database}.{table}")).await?;
        Ok(rows.into_iter().flatten().nth(1).flatten().unwrap_or_default())
    }

    async fn triggers(&mut self, session: Session, database: &str) -> Result<Rows, Difference> {
        let sql = format!(
            "SELECT CONCAT_WS(' ', 'CREATE TRIGGER', trigger_name, action_timing, event_manipulation, 'ON', \
             event_object_table, 'FOR EACH ROW', action_statement) FROM information_schema.triggers \
             WHERE trigger_schema = '{database}'"
        );
        self.inspect(session, &sql).await
    }
}

pub(super) fn is_refused(outcome: &Outcome) -> bool {
    *outcome == Err(NOT_SUPPORTED)
}

/// Compares rows as a multiset.
pub(super) fn compare(
    statement: &str,
    between: &'static str,
    first: Outcome,
    second: Outcome,
) -> Result<(), Difference> {
    let mut found = Vec::new();
    note(&mut found, statement, between, first, second);
    found.pop().map_or(Ok(()), Err)
}

fn unexpected(statement: &str, code: u16) -> Difference {
    let between = "the expected success and the outcome";
    Difference { statement: statement.to_owned(), between, first: Ok(Rows::new()), second: Err(code) }
}

fn abbreviate(mut rows: Rows) -> Rows {
    for value in rows.iter_mut().flatten().flatten().filter(|value| value.len() > VALUE_BYTES_MAX) {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        *value = format!("{} bytes with hash {:x}", value.len(), hasher.finish());
    }
    rows
}
