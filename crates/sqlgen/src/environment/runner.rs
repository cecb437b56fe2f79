//! Runs a script on each server, and compares the results.

use std::fmt;

use super::script::{Kind, PRELUDE, SESSIONS, Script, Step};
use super::shrink::shrink;
use super::template::Statement;
use crate::{Connection, Difference, Outcome, Rows};

const CACHES_OFF: &str = "SET tidewater_cache_repeated_statements = OFF, tidb_enable_prepared_plan_cache = OFF, \
                          tidb_mem_quota_apply_cache = 0";
/// With this optimization, MySQL also splits groups of equal strings.
const MYSQL_SETTINGS: &str = "SET optimizer_switch = 'derived_condition_pushdown=off'";

/// The part that a server has in a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// The Tidewater server under test.
    Subject,
    /// A Tidewater server on which scripts turn off caches and rewrites.
    Baseline,
    /// MySQL 8.4, with the [`zones`](super::zones) loaded.
    Mysql,
}

/// The servers of a comparison.
pub trait Servers {
    /// A connection, which is closed when it is dropped.
    type Connection: Connection;

    /// Opens a connection with the privilege to create databases.
    fn connect(&self, role: Role) -> impl Future<Output = Result<Self::Connection, String>>;

    /// Whether there is a server for [`Role::Mysql`].
    fn has_mysql(&self) -> bool;
}

/// Runs scripts, each in a new database, and shrinks their differences.
pub struct EnvironmentRunner<S> {
    servers: S,
    database_prefix: String,
    runs: u64,
    report: EnvironmentReport,
}

/// What the scripts of a runner have exercised, not counting the attempts to shrink them.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct EnvironmentReport {
    /// Queries that were compared.
    pub queries: usize,
    /// Those that returned rows.
    pub queries_with_rows: usize,
    /// Those that used a cached plan on the subject.
    pub cached_plans: usize,
    /// Those that were also compared with MySQL.
    pub compared_with_mysql: usize,
    /// Settings, writes and schema changes that were compared.
    pub changes: usize,
    /// Queries and changes that failed on the subject.
    pub errors: usize,
}

/// A script whose last statement has a wrong result.
#[derive(Debug)]
#[non_exhaustive]
pub struct Finding {
    /// The script.
    pub script: Script,
    /// The results of its last statement.
    pub difference: Difference,
    /// The server that differs from the subject, or on which a required statement failed.
    pub role: Role,
}

/// The result of a step on one server.
struct Answer {
    outcome: Outcome,
    is_cached: bool,
}

/// One answer for each step, unless it is not for the server.
type Answers = Vec<Option<Answer>>;

impl<S: Servers> EnvironmentRunner<S> {
    /// The runner creates and drops databases whose names begin with `database_prefix`.
    pub fn new(servers: S, database_prefix: &str) -> Self {
        Self {
            servers,
            database_prefix: database_prefix.to_owned(),
            runs: 0,
            report: EnvironmentReport::default(),
        }
    }

    /// The totals so far.
    pub fn report(&self) -> &EnvironmentReport {
        &self.report
    }

    /// Returns the first difference of each statement, up to the step after which the servers hold different data.
    /// An error means that a server could not be used at all.
    pub async fn run(&mut self, script: &Script) -> Result<Vec<Finding>, String> {
        let mut roles = vec![Role::Subject, Role::Baseline];
        roles.extend(self.servers.has_mysql().then_some(Role::Mysql));
        let answers = self.play(&script.steps, &roles).await?;
        let (mut findings, mut wrong) = (Vec::new(), Vec::new());
        for (at, step) in script.steps.iter().enumerate() {
            self.report.count(
                step,
                answers[0][at].as_ref(),
                answers.get(2).is_some_and(|mysql| mysql[at].is_some()),
            );
            let Some((role, difference)) = compare(step, at, &roles, &answers) else { continue };
            if !wrong.contains(&&step.template) {
                wrong.push(&step.template);
                findings.push(Finding {
                    script: Script { steps: script.steps[..=at].to_vec() },
                    difference,
                    role,
                });
            }
            if !matches!(step.kind, Kind::Query | Kind::OrderedQuery) {
                break;
            }
        }
        Ok(findings)
    }

    /// Removes statements, rows and parts of expressions for as long as the same kind of difference remains.
    pub async fn shrink(&mut self, finding: Finding) -> Result<Finding, String> {
        let Finding { script, mut difference, role } = finding;
        let errors = |difference: &Difference| {
            [&difference.first, &difference.second].map(|own| own.as_ref().err().copied())
        };
        let (expected_errors, mut roles) = (errors(&difference), vec![Role::Subject, role]);
        roles.dedup();
        let steps = shrink(script.steps, async |steps: &[Step]| {
            let answers = self.play(steps, &roles).await?;
            let (last, mut found) = (steps.len() - 1, None);
            for (at, step) in steps.iter().enumerate() {
                found = compare(step, at, &roles, &answers);
                if found.is_some() && at < last && step.kind == Kind::Change {
                    return Ok(false);
                }
            }
            let Some((_, found)) = found.filter(|(_, found)| errors(found) == expected_errors) else {
                return Ok(false);
            };
            difference = found;
            Ok::<_, String>(true)
        })
        .await?;
        Ok(Finding { script: Script { steps }, difference, role })
    }

    async fn play(&mut self, steps: &[Step], roles: &[Role]) -> Result<Vec<Answers>, String> {
        // Under a new name, a statement finds no plan that an earlier run has cached.
        self.runs += 1;
        let plays = roles.iter().map(|&role| {
            play(&self.servers, role, format!("{}_{}_{}", self.database_prefix, self.runs, role as u8), steps)
        });
        futures::future::join_all(plays).await.into_iter().collect()
    }
}

async fn play(
    servers: &impl Servers,
    role: Role,
    database: String,
    steps: &[Step],
) -> Result<Answers, String> {
    let mut sessions = Vec::new();
    for number in 0..SESSIONS {
        let mut session = servers.connect(role).await?;
        let (create, enter) = (format!("CREATE DATABASE {database}"), format!("USE {database}"));
        let own = match role {
            Role::Subject => None,
            Role::Baseline => Some(CACHES_OFF),
            Role::Mysql => Some(MYSQL_SETTINGS),
        };
        let first = (number == 0).then_some(create.as_str());
        for sql in first.into_iter().chain([enter.as_str()]).chain(PRELUDE.iter().copied()).chain(own) {
            require(&mut session, role, sql).await?;
        }
        sessions.push(session);
    }
    let mut answers = Answers::new();
    for step in steps {
        answers.push(execute(&mut sessions[step.session], role, step).await?);
    }
    require(&mut sessions[0], role, &format!("DROP DATABASE {database}")).await?;
    Ok(answers)
}

async fn execute(session: &mut impl Connection, role: Role, step: &Step) -> Result<Option<Answer>, String> {
    let (statement, write) =
        (Statement::new(&step.template), step.undone_write.as_deref().map(Statement::new));
    let statements = || write.iter().chain([&statement]);
    let is_skipped = match (step.kind, role) {
        (Kind::Subject, _) => role != Role::Subject,
        (Kind::Baseline, _) => role != Role::Baseline,
        (_, Role::Mysql) if !statements().all(Statement::is_for_mysql) => true,
        _ if statements().any(|statement| statement.needs_fixed_offset(role)) => {
            is_true(session, role, "SELECT @@time_zone LIKE '%/%'").await?
        }
        _ => false,
    };
    if is_skipped {
        return Ok(None);
    }
    if let Some(write) = &write {
        require(session, role, "BEGIN").await?;
        // Whether it succeeded shows in the rows that the query returns.
        let _ = session.run(&write.with_literals(&step.values)).await;
    }
    let is_in_utc = role == Role::Mysql && step.template.starts_with("ALTER");
    if is_in_utc {
        require(session, role, "SET @zone = @@time_zone, time_zone = '+00:00'").await?;
    }
    let mut outcome = if step.is_prepared && role == Role::Subject {
        let (text, parameters) = statement.with_parameters(&step.values);
        session.run_prepared(&text, &parameters).await
    } else {
        session.run(&statement.with_literals(&step.values)).await
    };
    let is_query = matches!(step.kind, Kind::Query | Kind::OrderedQuery);
    let is_cached =
        is_query && role == Role::Subject && is_true(session, role, "SELECT @@last_plan_from_cache").await?;
    if is_in_utc {
        require(session, role, "SET time_zone = @zone").await?;
    }
    if write.is_some() {
        require(session, role, "ROLLBACK").await?;
    }
    if let Ok(rows) = &mut outcome
        && step.kind != Kind::OrderedQuery
    {
        rows.sort();
    }
    Ok(Some(Answer { outcome, is_cached }))
}

async fn require(session: &mut impl Connection, role: Role, sql: &str) -> Result<Rows, String> {
    session.run(sql).await.map_err(|code| format!("error {code} on the server {role:?}: {sql}"))
}

async fn is_true(session: &mut impl Connection, role: Role, query: &str) -> Result<bool, String> {
    Ok(require(session, role, query).await? == [[Some("1".to_owned())]])
}

/// The first role is the subject.
fn compare(step: &Step, at: usize, roles: &[Role], answers: &[Answers]) -> Option<(Role, Difference)> {
    let subject = answers[0][at].as_ref().map(|answer| &answer.outcome);
    roles.iter().zip(answers).find_map(|(&role, answers)| {
        let own = &answers[at].as_ref()?.outcome;
        let between =
            if role == Role::Mysql { "the subject and MySQL" } else { "the subject and the baseline" };
        let (between, first) = match step.kind {
            Kind::Subject | Kind::Baseline if own.is_ok() => return None,
            Kind::Subject | Kind::Baseline => ("the expected success and the outcome", Ok(Rows::new())),
            Kind::Change if subject?.is_ok() == own.is_ok() => return None,
            _ if subject? == own => return None,
            _ => (between, subject?.clone()),
        };
        let statement = Statement::new(&step.template).with_literals(&step.values);
        Some((role, Difference { statement, between, first, second: own.clone() }))
    })
}

impl EnvironmentReport {
    /// Whether equal results mean anything: few statements failed, many found rows, and some used cached plans.
    pub fn is_conclusive(&self) -> bool {
        10 * self.errors < self.queries + self.changes
            && 2 * self.queries_with_rows > self.queries
            && 50 * self.cached_plans > self.queries
    }

    fn count(&mut self, step: &Step, subject: Option<&Answer>, has_mysql: bool) {
        let Some(Answer { outcome, is_cached }) = subject else { return };
        self.errors += usize::from(outcome.is_err());
        self.changes += usize::from(step.kind == Kind::Change);
        if matches!(step.kind, Kind::Query | Kind::OrderedQuery) {
            self.queries += 1;
            self.queries_with_rows += usize::from(outcome.as_ref().is_ok_and(|rows| !rows.is_empty()));
            self.cached_plans += usize::from(*is_cached);
            self.compared_with_mysql += usize::from(has_mysql);
        }
    }
}

impl fmt::Display for EnvironmentReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { queries, queries_with_rows, cached_plans, compared_with_mysql, changes, errors } = self;
        write!(
            f,
            "{queries} queries ({queries_with_rows} with rows, {cached_plans} from cached plans, \
             {compared_with_mysql} compared with MySQL), {changes} changes, {errors} errors"
        )
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { between, first, second, .. } = &self.difference;
        write!(f, "{}-- The last result differs between {between}:", self.script)?;
        for outcome in [first, second] {
            match outcome {
                Ok(rows) => {
                    let row = |row: &Vec<Option<String>>| {
                        row.iter()
                            .map(|value| value.as_deref().unwrap_or("NULL"))
                            .collect::<Vec<_>>()
                            .join(", ")
                    };
                    write!(f, "\n--   {:?}", rows.iter().map(row).collect::<Vec<_>>())?;
                }
                Err(code) => write!(f, "\n--   error {code}")?,
            }
        }
        Ok(())
    }
}
