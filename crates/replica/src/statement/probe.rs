//! Queries on the replica's own data, which decide whether a statement may run.

use tidewater_session::RowApplier;
use tidewater_types::SqlError;

use crate::run::Context;

/// A session with an empty `sql_mode`, in UTC.
pub(super) struct Probe(RowApplier);

impl Probe {
    pub(super) fn new(cx: &Context) -> Result<Self, SqlError> {
        RowApplier::new(&cx.db).map(Self)
    }

    pub(super) async fn has_rows(&mut self, sql: &str) -> Result<bool, SqlError> {
        // A limit on rows or time must not pass for an empty result.
        self.run("SET sql_select_limit = 1, max_execution_time = 0").await?;
        let (_, chunks) = Box::pin(self.0.session().query(sql)).await?;
        Ok(chunks.iter().any(|chunk| !chunk.is_empty()))
    }

    /// Deletes rows that the source has discarded without regard to foreign keys.
    pub(super) async fn delete(&mut self, sql: &str) -> Result<(), SqlError> {
        self.run("SET foreign_key_checks = 0, sql_safe_updates = 0, autocommit = 1").await?;
        self.run(sql).await
    }

    pub(super) async fn run(&mut self, sql: &str) -> Result<(), SqlError> {
        Box::pin(self.0.session().query(sql)).await.map(drop)
    }
}
