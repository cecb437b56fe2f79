//! Running a case on several servers, and on one of them in several ways.

use std::fmt;

use crate::{Case, Source, Value};

/// Rows of text; `None` is NULL.
pub type Rows = Vec<Vec<Option<String>>>;

/// What a statement gave: its rows (none for a change), or MySQL's error number.
pub type Outcome = Result<Rows, u16>;

/// A session on a server, in a database without tables.
pub trait Connection {
    /// Runs a statement.
    fn run(&mut self, sql: &str) -> impl Future<Output = Outcome>;

    /// Runs a prepared statement with these parameters. The connection may keep it for later calls with the same text.
    fn run_prepared(&mut self, sql: &str, values: &[Value]) -> impl Future<Output = Outcome>;
}

/// A statement that did not give the same in two ways.
#[derive(Debug)]
pub struct Difference {
    /// The statement, as the first way had it.
    pub statement: String,
    /// Which two ways.
    pub between: &'static str,
    /// What the first gave.
    pub first: Outcome,
    /// What the second gave.
    pub second: Outcome,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n  differs between {}", self.statement, self.between)?;
        let (Ok(first), Ok(second)) = (&self.first, &self.second) else {
            return write!(f, "  {:?}\n  {:?}", self.first.as_ref().err(), self.second.as_ref().err());
        };
        let only = |rows: &Rows, other: &Rows| {
            rows.iter()
                .filter(|row| !other.contains(row))
                .take(3)
                .map(|row| format!("{row:?}"))
                .collect::<Vec<_>>()
        };
        writeln!(f, "  {} rows, only there: {}", first.len(), only(first, second).join(" "))?;
        write!(f, "  {} rows, only there: {}", second.len(), only(second, first).join(" "))
    }
}

/// Runs the case on all servers. The first is asked in every way: with and without indexes, plain and prepared; the
/// others have to give what it gives. Its tables are checked with `ADMIN CHECK TABLE` before the queries.
pub async fn differences<C: Connection>(case: &Case, servers: &mut [C]) -> Vec<Difference> {
    let mut found = Vec::new();
    for statement in case.setup().chain(case.changes()).chain(case.copies()) {
        // Whether it succeeds is part of the comparison.
        let _ = compare_servers(&statement, servers, &mut found).await;
    }
    for table in 0..case.table_count() {
        let _ = compare_servers(&format!("SELECT * FROM t{table}"), servers, &mut found).await;
        let statement = format!("ADMIN CHECK TABLE t{table}");
        if let Some(ours) = servers.first_mut() {
            let (first, second) = (ours.run(&statement).await, Ok(Rows::new()));
            note(&mut found, &statement, "a table and its indexes", first, second);
        }
    }
    for query in case.queries() {
        let text = query.text(Source::Tables);
        let expected = compare_servers(&text, servers, &mut found).await;
        let Some(ours) = servers.first_mut() else { break };
        let copies = ours.run(&query.text(Source::Copies)).await;
        note(&mut found, &text, "tables with indexes and without", expected.clone(), copies);
        let (prepared, values) = query.prepared(Source::Tables);
        let prepared = ours.run_prepared(&prepared, &values).await;
        note(&mut found, &text, "values in the text and as parameters", expected, prepared);
    }
    found
}

/// Gives what the first server said.
async fn compare_servers<C: Connection>(
    statement: &str,
    servers: &mut [C],
    found: &mut Vec<Difference>,
) -> Outcome {
    let mut outcomes = Vec::new();
    for server in servers {
        outcomes.push(server.run(statement).await);
    }
    let mut outcomes = outcomes.into_iter();
    let first = outcomes.next().unwrap_or(Ok(Rows::new()));
    for other in outcomes {
        note(found, statement, "servers", first.clone(), other);
    }
    first
}

/// Rows count as a multiset: their order is the server's choice.
pub(crate) fn note(
    found: &mut Vec<Difference>,
    statement: &str,
    between: &'static str,
    mut first: Outcome,
    mut second: Outcome,
) {
    for rows in [&mut first, &mut second].into_iter().flatten() {
        rows.sort();
    }
    if first != second {
        found.push(Difference { statement: statement.to_owned(), between, first, second });
    }
}
