//! Runs the trials of plan evolution in internal sessions.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_tuning::{PlanInput, PlanRunner};
use tidewater_types::{Datum, FieldType, SqlError, on_heap};
use tokio::time::Instant;

use super::Session;
use crate::database::Database;
use crate::prepared::Parameter;
use crate::result::StatementResult;

/// Verifies the bindings that wait for it on this node, and returns a report for each.
pub(crate) fn evolve(db: &Arc<Database>) -> BoxFuture<'_, Result<Vec<String>, SqlError>> {
    Box::pin(async move {
        let (mut planner, mut runner) =
            (Box::new(db.internal_session()?), Runner(Box::new(db.listed_internal_session()?)));
        runner.0.env.vars.set_known("tidb_use_plan_baselines", "OFF");
        let context = planner.env.statement(&planner.transaction, Vec::new());
        let input = PlanInput::new(&*planner, &context.eval, &[]);
        Ok(db.plans.bindings().evolve(&db.services, &input, db.plans.regressions(), &mut runner).await)
    })
}

struct Runner(Box<Session>);

#[async_trait]
impl PlanRunner for Runner {
    async fn time(
        &mut self,
        sql: &str,
        parameters: Vec<(Datum, FieldType)>,
        limit: Option<Duration>,
    ) -> Result<Duration, SqlError> {
        let session = &mut *self.0;
        let limit_ms = limit.map_or(0, |limit| limit.as_millis().min(u32::MAX.into()));
        session.env.vars.set_known("max_execution_time", &limit_ms.to_string());
        let id = on_heap(|| session.prepare(sql)).await?.id;
        let parameters =
            parameters.into_iter().map(|(value, field_type)| Parameter { value, field_type }).collect();
        let started = Instant::now();
        let result = on_heap(|| session.execute_prepared(id, parameters)).await;
        session.close_prepared(id);
        if let StatementResult::Rows(mut rows) = result? {
            while rows.next().await?.is_some() {}
        }
        Ok(started.elapsed())
    }
}
