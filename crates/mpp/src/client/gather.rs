//! The operator that returns the rows of an MPP subtree.
//!
//! Until it has returned a row, a failed query is dispatched again without the store at fault, and finally runs on the
//! SQL node. Afterwards a retry would repeat rows, so the statement fails.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_distsql::{ReadContext, ReadError, StoreProtocol};
use tidewater_executor::{BoxedOperator, ChunkSource, ExecError, KillFlag, Operator, RuntimeFilter};
use tidewater_plan::{PhysicalPlan, PlanFragment, StoreExchange};
use tidewater_types::{ErrorCode, FieldType};
use tokio::time::{Instant, timeout};

use super::attempt::Attempt;
use super::{MppStatement, reports};
use crate::error::MppError;
use crate::inbox::Inbox;
use crate::leaves::{self, Inputs};

const RETRIES_MAX: usize = 2;
const KILL_CHECK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Gather {
    statement: MppStatement,
    ctx: ReadContext,
    plan: PhysicalPlan,
    schema: Vec<FieldType>,
    filters: Vec<(usize, RuntimeFilter)>,
    state: State,
    failed_stores: BTreeSet<u64>,
    retries: usize,
    has_returned_rows: bool,
}

enum State {
    Undispatched,
    OnStores(Box<(Attempt, Inbox)>),
    Local(BoxedOperator),
    Done,
}

impl Gather {
    pub(super) fn new(statement: &MppStatement, ctx: &ReadContext, plan: &PhysicalPlan) -> Self {
        Self {
            statement: statement.clone(),
            ctx: ctx.clone(),
            plan: plan.clone(),
            schema: plan.field_types(),
            filters: Vec::new(),
            state: State::Undispatched,
            failed_stores: statement.client.stores_failed_within(statement.store_fail_ttl),
            retries: 0,
            has_returned_rows: false,
        }
    }

    async fn dispatch(&mut self) -> Result<(), ExecError> {
        if self.ctx.protocol != StoreProtocol::default() || self.ctx.client.config().keyspace.is_some() {
            return self.recover(MppError::Refused("the stores do not support MPP".to_owned())).await;
        }
        let fragments = PlanFragment::cut(exchange(&self.plan));
        let start = Attempt::start(&self.statement, &self.ctx, &fragments, &self.failed_stores);
        match unless_killed(&self.ctx.exec.kill, start).await? {
            Ok(Some((attempt, mut inbox))) => {
                inbox.start(&self.filters);
                self.state = State::OnStores(Box::new((attempt, inbox)));
                Ok(())
            }
            Ok(None) => self.run_locally().await,
            Err(error) => self.recover(error).await,
        }
    }

    async fn recover(&mut self, error: MppError) -> Result<(), ExecError> {
        if let State::OnStores(running) = std::mem::replace(&mut self.state, State::Done) {
            running.0.fail(&error);
        }
        if let MppError::Lost { store_id, .. } = error {
            self.failed_stores.insert(store_id);
            self.statement.client.0.failures.lock().insert(store_id, Instant::now());
            self.ctx.client.avoid_store(store_id);
        }
        match error {
            MppError::Sql(error) => Err(error.into()),
            _ if self.has_returned_rows => Err(error.into()),
            MppError::Lost { .. } if self.retries < RETRIES_MAX => {
                tracing::warn!(connection = self.statement.connection_id, %error, "retrying an MPP query");
                metrics::counter!("tidewater_mpp_retries_total").increment(1);
                (self.state, self.retries) = (State::Undispatched, self.retries + 1);
                Ok(())
            }
            MppError::Lost { .. } | MppError::Refused(_) => {
                metrics::counter!("tidewater_mpp_fallbacks_total").increment(1);
                self.ctx.exec.eval.warn(
                    ErrorCode::UnknownError.number(),
                    format!("The MPP plan ran on the SQL node: {error}"),
                );
                self.statement
                    .state
                    .fallbacks
                    .lock()
                    .insert(exchange(&self.plan).sender_id(), error.to_string());
                self.run_locally().await
            }
        }
    }

    async fn run_locally(&mut self) -> Result<(), ExecError> {
        let builder = leaves::builder(
            self.ctx.clone(),
            Inputs::new(),
            self.statement.workers,
            self.statement.stats.clone(),
        );
        let mut operator = builder.build(exchange(&self.plan).child)?;
        self.filters.iter().for_each(|(column, filter)| operator.push_filter(*column, filter));
        operator.open().await?;
        self.state = State::Local(operator);
        Ok(())
    }
}

#[async_trait]
impl Operator for Gather {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.filters.push((column, filter.clone()));
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        let chunk = loop {
            match &mut self.state {
                State::Undispatched => Box::pin(self.dispatch()).await?,
                State::OnStores(running) => {
                    match unless_killed(&self.ctx.exec.kill, running.1.receive()).await? {
                        Ok(chunk) => break chunk,
                        Err(error) => self.recover(error.into()).await?,
                    }
                }
                State::Local(operator) => return operator.next().await,
                State::Done => return Ok(None),
            }
        };
        // Only this node knows whether its claim on the snapshot's versions has held.
        self.ctx.snapshot.check_kept().await.map_err(ReadError::from)?;
        match chunk {
            Some(_) => self.has_returned_rows = true,
            None => self.close().await,
        }
        Ok(chunk)
    }

    async fn close(&mut self) {
        match std::mem::replace(&mut self.state, State::Done) {
            State::OnStores(running) => {
                let (attempt, inbox) = *running;
                drop(inbox);
                if let Ok(summary) = unless_killed(&self.ctx.exec.kill, attempt.finish()).await {
                    reports::apply(
                        &self.statement,
                        &self.ctx,
                        &PlanFragment::cut(exchange(&self.plan)),
                        summary,
                    );
                }
            }
            State::Local(mut operator) => operator.close().await,
            State::Undispatched | State::Done => {}
        }
    }
}

fn exchange(plan: &PhysicalPlan) -> StoreExchange<'_> {
    plan.as_exchange().expect("a gather is built only for an exchange")
}

/// The flag cannot wake a task, so it is polled.
async fn unless_killed<T>(kill: &KillFlag, work: impl Future<Output = T>) -> Result<T, ExecError> {
    let mut work = std::pin::pin!(work);
    loop {
        kill.check()?;
        if let Ok(output) = timeout(KILL_CHECK_INTERVAL, &mut work).await {
            return Ok(output);
        }
    }
}
