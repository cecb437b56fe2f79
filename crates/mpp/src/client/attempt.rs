//! One dispatch of a query, from its admission to its last report.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use tidewater_distsql::ReadContext;
use tidewater_executor::Workers;
use tidewater_executor::internal::quota_room;
use tidewater_plan::PlanFragment;
use tidewater_txn::TxnClient;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::alignment::AlignedInputs;
use super::placement::{Placement, place, stores_of};
use super::{MppClient, MppStatement, TaskRecord};
use crate::encode::encode;
use crate::error::MppError;
use crate::inbox::{Inbox, Link, Upstream};
use crate::store::CALLER;
use crate::wire::{self, Command, Dispatch, Report, StreamId};

const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// A store that takes longer is skipped. Whether the query fails is decided by its streams.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// What the stores reported at the end.
#[derive(Default)]
pub(super) struct Summary {
    pub(super) reports: Vec<Report>,
    pub(super) tasks: Vec<TaskRecord>,
}

/// Dropping it cancels the query.
pub(super) struct Attempt {
    /// Carries the reason if the query failed.
    end: oneshot::Sender<String>,
    supervisor: JoinHandle<Summary>,
}

impl Attempt {
    /// Returns the admitted query and its result, or `None` if it reads no range and so has no stores.
    pub(super) async fn start(
        statement: &MppStatement,
        ctx: &ReadContext,
        fragments: &[PlanFragment<'_>],
        failed: &BTreeSet<u64>,
    ) -> Result<Option<(Self, Inbox)>, MppError> {
        let (mut encoded, scans) = encode(ctx, fragments)?;
        let aligned = AlignedInputs::find(fragments);
        let (placement, cuts) = place(ctx, &statement.client.0.blocks, &scans, &aligned, failed).await?;
        if placement.is_empty() {
            return Ok(None);
        }
        let senders = encoded.iter().map(|fragment| &fragment.sender);
        let broadcasts = senders.filter(|own| own.is_broadcast()).map(|own| own.receiver_id).collect();
        for fragment in &mut encoded {
            fragment.stores = stores_of(fragment, &broadcasts, &placement);
            let cuts = cuts.get(&fragment.sender.receiver_id).into_iter().flat_map(|cuts| &cuts.0);
            fragment.sender.intervals.extend(cuts.map(|(first, store_id)| wire::plan::Interval {
                first: *first,
                receiver: placement.range(..store_id).count() as u32,
            }));
        }
        let query_id = ctx.client.current_timestamp().await?.into_inner();
        let dispatch = Dispatch {
            fragments: encoded,
            stores: placement.keys().copied().collect(),
            ..settings(statement, ctx, query_id)
        };
        let history = &statement.client.0.history;
        history.lock().begin(query_id, records(statement, query_id, fragments, &dispatch));
        metrics::counter!("tidewater_mpp_queries_total").increment(1);
        let (end, ended) = oneshot::channel();
        let supervisor = Supervisor {
            node: statement.client.clone(),
            client: ctx.client.clone(),
            query_id,
            stores: dispatch.stores.clone(),
        };
        let attempt = Self { end, supervisor: tokio::spawn(supervisor.run(ended)) };
        if let Err(error) = admit(ctx, query_id, &dispatch, placement).await {
            attempt.fail(&error);
            return Err(error);
        }
        history.lock().mark_admitted(query_id);
        let upstream = |store_id: &u64| {
            Upstream::new(Link::Remote(ctx.client.clone()), *store_id, query_id, StreamId::default())
        };
        let types = fragments[0].sender.child.field_types();
        Ok(Some((
            attempt,
            Inbox::new(&ctx.exec, types, dispatch.stores_of(0).iter().map(upstream).collect()),
        )))
    }

    pub(super) fn fail(self, error: &MppError) {
        let _ = self.end.send(match error {
            MppError::Sql(error) => format!("error {}", error.code),
            MppError::Lost { .. } | MppError::Refused(_) => error.to_string(),
        });
    }

    /// Stops the tasks that are still running.
    pub(super) async fn finish(self) -> Summary {
        drop(self.end);
        self.supervisor.await.unwrap_or_default()
    }
}

/// Dispatches to one store after the other, in the order of their ids.
async fn admit(
    ctx: &ReadContext,
    query_id: u64,
    dispatch: &Dispatch,
    placement: Placement,
) -> Result<(), MppError> {
    for (position, (store_id, ranges)) in (0..).zip(placement) {
        let command = Command::Dispatch(Box::new(Dispatch { position, ranges, ..dispatch.clone() }));
        CALLER.scope(ctx.exec.clone(), wire::call(&ctx.client, store_id, query_id, command)).await?;
    }
    Ok(())
}

fn settings(statement: &MppStatement, ctx: &ReadContext, query_id: u64) -> Dispatch {
    let Workers { joins, aggregates, sorts } = statement.workers;
    Dispatch {
        read_ts: ctx.snapshot.ts().into_inner(),
        statement_id: *statement.state.id.get_or_init(|| query_id),
        eval: wire::EvalSettings::of(&ctx.exec.eval),
        memory_bytes_max: quota_room(&ctx.exec.memory).saturating_add(ctx.exec.memory.consumed()),
        disk_bytes_max: ctx.exec.spill.as_ref().map(|spill| spill.disk.room()),
        join_workers: joins as u32,
        aggregate_workers: aggregates as u32,
        sort_workers: sorts as u32,
        scan_concurrency: ctx.scan_concurrency as u32,
        is_analyzed: statement.stats.is_some(),
        connection_id: statement.connection_id,
        fingerprint: tidewater_meter::current_tag().unwrap_or_default().fingerprint,
        may_read_row_stores: ctx.snapshot.allows_columnar_fallback(),
        ..Dispatch::default()
    }
}

fn records(
    statement: &MppStatement,
    query_id: u64,
    fragments: &[PlanFragment<'_>],
    dispatch: &Dispatch,
) -> Vec<TaskRecord> {
    let mut records = Vec::new();
    for (fragment, PlanFragment { sender, .. }) in (0..).zip(fragments) {
        records.extend(dispatch.stores_of(fragment).iter().map(|store_id| TaskRecord {
            query_id,
            connection_id: statement.connection_id,
            user: statement.user.clone(),
            fingerprint: dispatch.fingerprint,
            sender_id: sender.sender_id(),
            exchange_type: sender.kind.name(),
            store_id: *store_id,
            state: "queued",
            fragment,
            ..TaskRecord::default()
        }));
    }
    records
}

/// Renews a query even while its client reads nothing, and finishes it even if its statement is dropped.
struct Supervisor {
    node: MppClient,
    client: TxnClient,
    query_id: u64,
    stores: Vec<u64>,
}

impl Supervisor {
    async fn run(self, ended: oneshot::Receiver<String>) -> Summary {
        let started = Instant::now();
        let renew = async {
            loop {
                sleep(RENEW_INTERVAL).await;
                self.ask_all(Command::Renew(())).await;
            }
        };
        let error = tokio::select! {
            biased;
            error = ended => error.ok(),
            never = renew => never,
        };
        metrics::histogram!("tidewater_mpp_query_duration_seconds").record(started.elapsed());
        let reports = self.ask_all(Command::Finish(())).await;
        Summary { reports, tasks: self.node.0.history.lock().end(self.query_id, error.as_deref()) }
    }

    async fn ask_all(&self, command: Command) -> Vec<Report> {
        let calls = self.stores.iter().map(|store_id| self.ask(*store_id, command.clone()));
        join_all(calls).await.into_iter().flatten().collect()
    }

    async fn ask(&self, store_id: u64, command: Command) -> Option<Report> {
        let response = timeout(REPORT_TIMEOUT, wire::call(&self.client, store_id, self.query_id, command))
            .await
            .ok()?
            .ok()?;
        self.node.0.history.lock().update(self.query_id, store_id, &response.report.tasks);
        Some(response.report)
    }
}
