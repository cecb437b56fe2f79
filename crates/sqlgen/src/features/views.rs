//! Materialized views. The first session writes, alters and refreshes. The second runs each query with and without the
//! rewrite, also in transactions that have an older snapshot or writes of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::{Rng, RngExt};

use super::sessions::Session::{self, First, Second};
use super::sessions::{Sessions, compare};
use super::tables::Tables;
use super::view_queries::ViewQuery;
use super::{Event, Step};
use crate::value::{chance, pick};
use crate::{Connection, Difference, Rows, Source};

const VIEWS: usize = 4;
const ROUNDS: usize = 8;
const NO_SUCH_TABLE: u16 = 1146;
/// These change results, so that a view cannot answer.
const SETTINGS: [&str; 2] = ["SET time_zone = '+05:30'", "SET div_precision_increment = 7"];
const USUAL_SETTINGS: &str = "SET time_zone = '+00:00', div_precision_increment = DEFAULT";

#[derive(Clone)]
pub(super) enum ViewStep {
    Statement(Session, String),
    SchemaChange(String),
    Pause(Duration),
    Create {
        number: usize,
        options: &'static str,
        query: ViewQuery,
    },
    /// Refreshes a view and compares it with its query.
    Check(usize),
    Query {
        query: ViewQuery,
        is_prepared: bool,
    },
}

pub(super) fn script(random: &mut impl Rng) -> Vec<ViewStep> {
    use ViewStep::{Check, Create, Pause, Query, SchemaChange, Statement};
    let tables = Tables::any(random, 3).with_prices(random);
    let mut steps = Vec::from_iter(tables.setup(random).into_iter().map(SchemaChange));
    let mut queries = Vec::new();
    for number in 0..VIEWS {
        let (query, options) =
            (ViewQuery::any(random, &tables), *pick(random, &["", "", "", "REFRESH ON DEMAND"]));
        // Each is repeated, so that its plan is cached.
        queries.extend([query.clone(), query.variant(random), query.variant(random)]);
        steps.push(Create { number, options, query });
    }
    let first = |sql: &str| Statement(First, sql.to_owned());
    let second = |sql: &str| Statement(Second, sql.to_owned());
    for round in 0..ROUNDS {
        if round % 3 == 2 {
            steps.extend(tables.schema_change(random).into_iter().map(SchemaChange));
        }
        let in_transaction = chance(random, 30);
        if in_transaction {
            steps.extend([second("BEGIN OPTIMISTIC"), second("SELECT COUNT(*) FROM t0, t1")]);
        }
        for _ in 0..random.random_range(6..14) {
            match random.random_range(0..20) {
                0..=3 => steps.push(first(&tables.write(random))),
                4 | 5 => {
                    steps.push(first("BEGIN"));
                    steps.extend((0..4).map(|_| first(&tables.write(random))));
                    steps.push(first(pick::<&str>(random, &["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"])));
                }
                6 | 7 => steps.push(Pause(Duration::from_millis(random.random_range(1..1_500)))),
                8 if in_transaction => steps.push(second(&tables.write(random))),
                9 => steps.extend([
                    second(pick::<&str>(random, &SETTINGS)),
                    Query { query: pick(random, &queries).clone(), is_prepared: false },
                    second(USUAL_SETTINGS),
                ]),
                _ => steps
                    .push(Query { query: pick(random, &queries).clone(), is_prepared: chance(random, 40) }),
            }
        }
        steps.extend((0..VIEWS).map(Check));
    }
    // This comes last, because any later refresh could meet a value that is too long for its view.
    steps.extend(tables.widen_texts().into_iter().map(SchemaChange));
    steps.extend((0..VIEWS).map(Check));
    steps
}

struct View {
    create: String,
    query: ViewQuery,
    /// Whether a table has been altered since the last check, which allows a complete refresh or a failure.
    is_altered: bool,
    /// At the last check: the rows, and the number of complete refreshes.
    checked: Option<(Rows, Rows)>,
}

impl Step for ViewStep {
    fn is_check(&self) -> bool {
        matches!(self, Self::Check(_) | Self::Query { .. })
    }

    async fn run_all(steps: &[Self], sessions: &mut Sessions<'_, impl Connection>) -> Result<(), Difference> {
        sessions.require(First, "SET tidewater_materialized_view_rewrite = OFF").await?;
        let mut views = BTreeMap::new();
        for step in steps {
            sessions.steps_begun += 1;
            // These steps could wait for an open transaction.
            if matches!(step, Self::SchemaChange(_) | Self::Create { .. } | Self::Check(_)) {
                sessions.inspect(First, "COMMIT").await?;
                sessions.inspect(Second, "ROLLBACK").await?;
            }
            match step {
                Self::Statement(session, sql) => drop(sessions.attempt(*session, sql).await),
                Self::SchemaChange(sql) => {
                    let is_altered = sessions.attempt(First, sql).await.is_ok();
                    views.values_mut().for_each(|view: &mut View| view.is_altered |= is_altered);
                }
                Self::Pause(duration) => sessions.pause(*duration).await,
                Self::Create { number, options, query } => {
                    let text = query.sql().text(Source::Tables);
                    let create = format!("CREATE MATERIALIZED VIEW m{number} {options} AS {text}");
                    if sessions.run_unlogged(First, &text).await.is_ok() {
                        sessions.require(First, &create).await?;
                        views.insert(
                            *number,
                            View { create, query: query.clone(), is_altered: false, checked: None },
                        );
                    }
                }
                Self::Check(number) => {
                    if let Some(view) = views.get_mut(number) {
                        view.check(&format!("m{number}"), sessions).await?;
                    }
                }
                Self::Query { query, is_prepared } => check_rewrite(query, *is_prepared, sessions).await?,
            }
        }
        Ok(())
    }
}

impl View {
    async fn check(
        &mut self,
        name: &str,
        sessions: &mut Sessions<'_, impl Connection>,
    ) -> Result<(), Difference> {
        let expected = sessions.run_unlogged(First, &self.query.sql().text(Source::Tables)).await;
        if expected == Err(NO_SUCH_TABLE) {
            return Ok(());
        }
        let (refresh, is_altered) =
            (format!("REFRESH MATERIALIZED VIEW {name}"), std::mem::take(&mut self.is_altered));
        if !is_altered {
            sessions.require(First, &refresh).await?;
        } else if sessions.attempt(First, &refresh).await.is_err() {
            sessions.require(First, &format!("DROP MATERIALIZED VIEW {name}")).await?;
            sessions.require(First, &self.create).await?;
        }
        let select = format!("SELECT * FROM {name}");
        let mut rows = fold(&self.query, sessions.require(First, &select).await?);
        let expected = expected.map(|rows| fold(&self.query, rows));
        compare(&select, "the query and its view", expected, Ok(rows.clone()))?;
        if let Some(sql) = self.query.stale_spellings(name) {
            let found = sessions.run_unlogged(First, &sql).await;
            compare(&sql, "the spellings in the tables and in the view", Ok(Rows::new()), found)?;
        }
        sessions.require(First, &format!("ADMIN CHECK MATERIALIZED VIEW {name}")).await?;

        let sql = format!(
            "SELECT complete_refreshes FROM information_schema.materialized_views \
             WHERE table_schema = DATABASE() AND table_name = '{name}' AND refresh_method = 'FAST'"
        );
        let complete = sessions.inspect(First, &sql).await?;
        rows.sort();
        match self.checked.as_ref().filter(|_| !is_altered && !complete.is_empty()) {
            Some((_, before)) if *before != complete => sessions.report.add(Event::CompleteRefresh, 1),
            Some((before, _)) if *before != rows => sessions.report.add(Event::IncrementalRefresh, 1),
            _ => {}
        }
        self.checked = Some((rows, complete));
        Ok(())
    }
}

async fn check_rewrite(
    query: &ViewQuery,
    is_prepared: bool,
    sessions: &mut Sessions<'_, impl Connection>,
) -> Result<(), Difference> {
    let (sql, before) = (query.sql(), counters(sessions).await?);
    let text = sql.text(Source::Tables);
    sessions.inspect(Second, "SET tidewater_materialized_view_rewrite = OFF").await?;
    let expected = sessions.run_unlogged(Second, &text).await;
    let between = "the counters before and after a query without the rewrite";
    compare(&text, between, Ok(before.clone()), Ok(counters(sessions).await?))?;

    sessions.require(Second, "SET tidewater_materialized_view_rewrite = FORCE").await?;
    let found = match is_prepared {
        true => sessions.run_prepared(Second, &sql).await,
        false => sessions.run(Second, &text).await,
    };
    let [expected, found] = [expected, found].map(|outcome| outcome.map(|rows| fold(query, rows)));
    compare(&text, "the plain and the rewritten query", expected, found)?;

    let after = counters(sessions).await?;
    let has_risen = |name: &str| {
        after
            .iter()
            .any(|row| !before.contains(row) && row[0].as_ref().is_some_and(|own| own.ends_with(name)))
    };
    sessions.report.add(if has_risen("rewrites") { Event::Rewrite } else { Event::PlainQuery }, 1);
    sessions.report.add(Event::RewriteWithPendingChanges, usize::from(has_risen("changes_added")));
    Ok(())
}

async fn counters(sessions: &mut Sessions<'_, impl Connection>) -> Result<Rows, Difference> {
    sessions.inspect(Second, "SHOW SESSION STATUS LIKE 'Materialized_view%'").await
}

/// SQL does not define which of several equal strings represents a group or is its minimum.
fn fold(query: &ViewQuery, mut rows: Rows) -> Rows {
    for value in rows.iter_mut().flatten().flatten().filter(|_| query.is_grouped()) {
        *value = value.trim_end().to_lowercase().replace('é', "e");
    }
    rows
}
