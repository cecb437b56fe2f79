//! The tasks of one query on one store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_codec::{Key, StartTs, TimeStamp};
use tidewater_distsql::{CopReader, CopStats, FetchOrder, FetchPlan, Fragment, ReadContext};
use tidewater_executor::{
    BoxedOperator, ExchangeReceiver, ExchangeSender, ExecContext, KillFlag, NodeStats, OperatorRows, Workers,
};
use tidewater_meter::{RequestTag, nanos};
use tidewater_proto::tipb;
use tidewater_txn::TxnClient;
use tidewater_types::{FieldType, WarningLevel};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::admission::Ticket;
use super::task::Task;
use crate::decode::{self, Input};
use crate::error::MppError;
use crate::inbox::{Inbox, Link, Upstream};
use crate::leaves::{self, Inputs};
use crate::outbox::Outbox;
use crate::wire::plan::{Node, Operator, Scan};
use crate::wire::{self, Dispatch, OperatorReport, StreamId};

/// How long a query lives without word from its SQL node.
const LEASE: Duration = Duration::from_secs(15);
const FRAGMENTS_MAX: usize = 256;
const STORES_MAX: usize = 1024;
const WORKERS_MAX: usize = 256;

type Work = BoxFuture<'static, ()>;

/// Dropping it cancels the tasks.
pub(super) struct Query {
    id: u64,
    read: ReadContext,
    /// By the position of the fragment.
    tasks: BTreeMap<u32, Arc<Task>>,
    running: JoinSet<()>,
    /// For EXPLAIN ANALYZE. Other statements only count rows.
    stats: Option<NodeStats>,
    rows: OperatorRows,
    node_ids: Vec<u32>,
    renewed_at: Instant,
    _ticket: Arc<Ticket>,
}

impl Query {
    /// Returns the query with the work of its tasks, which the caller spawns.
    pub(super) fn new(
        client: &TxnClient,
        id: u64,
        dispatch: &Dispatch,
        ticket: Arc<Ticket>,
    ) -> Result<(Self, Vec<Work>), MppError> {
        if dispatch.fragments.len() > FRAGMENTS_MAX || dispatch.stores.len() > STORES_MAX {
            return Err(MppError::invalid(format_args!(
                "more than {FRAGMENTS_MAX} fragments or {STORES_MAX} stores"
            )));
        }
        let store_id = dispatch
            .stores
            .get(dispatch.position as usize)
            .ok_or_else(|| MppError::invalid("unknown store"))?;
        let snapshot =
            client.snapshot(StartTs(TimeStamp::new(dispatch.read_ts))).with_preferred_store(*store_id);
        let snapshot =
            if dispatch.may_read_row_stores { snapshot } else { snapshot.without_columnar_fallback() };
        let mut exec = ExecContext::new(dispatch.eval.to_context()?, ticket.memory.clone(), KillFlag::new());
        exec.spill.clone_from(&ticket.spill);
        let mut read = ReadContext::new(exec, client.clone(), snapshot);
        (read.scan_concurrency, read.cop_stats) =
            (bounded(dispatch.scan_concurrency), Some(CopStats::default()));
        let mut query = Self {
            id,
            read,
            tasks: BTreeMap::new(),
            running: JoinSet::new(),
            stats: dispatch.is_analyzed.then(NodeStats::default),
            rows: OperatorRows::default(),
            node_ids: dispatch
                .fragments
                .iter()
                .flat_map(|fragment| &fragment.nodes)
                .map(|node| node.id)
                .collect(),
            renewed_at: Instant::now(),
            _ticket: ticket,
        };
        let mut work = Vec::new();
        // Senders come first, so that receivers find their outboxes.
        for (position, fragment) in dispatch.fragments.iter().enumerate().rev() {
            if fragment.stores.contains(store_id) {
                work.push(query.add_task(dispatch, position)?);
            }
        }
        Ok((query, work))
    }

    fn add_task(&mut self, dispatch: &Dispatch, position: usize) -> Result<Work, MppError> {
        let wire::plan::Fragment { sender, nodes, .. } = &dispatch.fragments[position];
        let plan = decode::decode(nodes)?;
        let hash_keys =
            sender.hash_keys.as_ref().map(|keys| Input(plan.schema()).exprs(&keys.exprs)).transpose()?;
        let mut read = self.read.clone();
        read.exec.memory = read.exec.memory.child("task");
        let mut inputs = Inputs::new();
        for (number, node) in (0..).zip(nodes) {
            let input = match &node.operator {
                Some(Operator::Scan(scan)) => reader(&read, dispatch, scan, types(node)?)?,
                Some(Operator::ExchangeReceiver(())) => {
                    let inbox =
                        Inbox::new(&read.exec, types(node)?, self.upstreams(dispatch, position, node.id)?);
                    Box::new(ExchangeReceiver::new(types(node)?, Box::new(inbox)))
                }
                _ => continue,
            };
            inputs.insert(number, input);
        }
        let outbox = Outbox::new(
            &read.exec,
            plan.field_types(),
            if sender.is_gathered { 1 } else { dispatch.stores.len() },
        );
        if let Some(parent) = receiving_fragment(dispatch, sender).filter(|_| sender.is_broadcast()) {
            let idle = (0..).zip(&dispatch.stores).filter(|(_, id)| !parent.stores.contains(id));
            idle.for_each(|(receiver, _)| outbox.close(receiver));
        }
        let intervals = Vec::from_iter(sender.intervals.iter().map(|own| (own.first, own.receiver as usize)));
        let exchange = match hash_keys {
            None => ExchangeSender::broadcast(&read.exec, outbox.sinks()),
            Some(keys) if intervals.is_empty() => ExchangeSender::by_hash(&read.exec, keys, outbox.sinks()),
            Some(keys) => ExchangeSender::by_interval(&read.exec, keys, intervals, outbox.sinks())?,
        };
        let task = Task::new(
            &read.exec,
            outbox,
            sender,
            RequestTag::new(dispatch.fingerprint, dispatch.connection_id),
        );
        self.tasks.insert(position as u32, Arc::clone(&task));
        let [joins, aggregates, sorts] =
            [dispatch.join_workers, dispatch.aggregate_workers, dispatch.sort_workers].map(bounded);
        let mut builder =
            leaves::builder(read, inputs, Workers { joins, aggregates, sorts }, self.stats.clone());
        builder.count_rows(self.rows.clone());
        Ok(Box::pin(task.run(move || builder.build(&plan), exchange, joins)))
    }

    /// Returns the streams into a receiver of the fragment at `parent`. Only later fragments qualify, which rules out
    /// cycles.
    fn upstreams(
        &self,
        dispatch: &Dispatch,
        parent: usize,
        receiver_id: u32,
    ) -> Result<Vec<Upstream>, MppError> {
        let mut later = (0..).zip(&dispatch.fragments).skip(parent + 1);
        let found = later.find(|(_, fragment)| fragment.sender.receiver_id == receiver_id);
        let (fragment, _) = found.ok_or_else(|| MppError::invalid("a receiver has no sender"))?;
        let own_store = dispatch.stores[dispatch.position as usize];
        let upstream = |store_id: &u64| {
            let link = match self.tasks.get(&fragment).filter(|_| *store_id == own_store) {
                Some(task) => Link::SameStore(Arc::clone(&task.outbox)),
                None => Link::Remote(self.read.client.clone()),
            };
            Upstream::new(link, *store_id, self.id, StreamId { fragment, receiver: dispatch.position })
        };
        Ok(dispatch.stores_of(fragment).iter().map(upstream).collect())
    }

    pub(super) fn spawn(&mut self, runtime: &Handle, work: Work) {
        self.running.spawn_on(work, runtime);
    }

    pub(super) fn task(&self, fragment: u32) -> Option<Arc<Task>> {
        self.tasks.get(&fragment).cloned()
    }

    pub(super) fn lease_left(&self) -> Option<Duration> {
        LEASE.checked_sub(self.renewed_at.elapsed()).filter(|left| !left.is_zero())
    }

    pub(super) fn renew(&mut self) -> wire::Report {
        self.renewed_at = Instant::now();
        self.progress()
    }

    fn progress(&self) -> wire::Report {
        wire::Report {
            tasks: self.tasks.iter().map(|(fragment, task)| task.report(*fragment)).collect(),
            ..Default::default()
        }
    }

    pub(super) fn finish(self) -> wire::Report {
        let mut report = self.progress();
        report.operators = self.node_ids.iter().filter_map(|id| self.operator_report(*id)).collect();
        report.scan_steps = self.read.cop_stats.iter().flat_map(CopStats::summaries).collect();
        for warning in self.read.exec.eval.warnings.take() {
            let list =
                if warning.level == WarningLevel::Note { &mut report.notes } else { &mut report.warnings };
            list.push(tipb::Error { code: warning.code.into(), msg: warning.message });
        }
        report
    }

    fn operator_report(&self, id: u32) -> Option<OperatorReport> {
        let stats = self.stats.as_ref().and_then(|stats| stats.lock().get(&id).cloned()).unwrap_or_default();
        Some(OperatorReport {
            id,
            rows: self.rows.get(id)?,
            loops: stats.loops(),
            time_ns: nanos(stats.time()),
            memory_bytes_max: stats.memory_max(),
            disk_bytes_max: stats.disk_max(),
        })
    }
}

impl Drop for Query {
    fn drop(&mut self) {
        // The streams end first, so that no receiver takes the interruption for a KILL of its statement.
        for task in self.tasks.values() {
            task.outbox.finish(Err(MppError::lost_here("the query was cancelled")));
        }
        self.read.exec.kill.kill_query();
    }
}

fn reader(
    read: &ReadContext,
    dispatch: &Dispatch,
    scan: &Scan,
    types: Vec<FieldType>,
) -> Result<BoxedOperator, MppError> {
    let own =
        dispatch.ranges.get(scan.number as usize).ok_or_else(|| MppError::invalid("a scan has no ranges"))?;
    let plan = FetchPlan {
        dag: Fragment {
            data: scan.request.clone(),
            types: types.as_slice().into(),
            rows_only: false,
            is_worth_keeping: false,
        },
        ranges: own.ranges.iter().map(|range| Key::new(&range.start[..])..Key::new(&range.end[..])).collect(),
        order: if scan.keep_order { FetchOrder::Ascending } else { FetchOrder::Any },
        rows_wanted: scan.rows_wanted,
    };
    let filtered = scan.filtered.iter().map(|column| usize::try_from(*column).ok()).collect();
    Ok(Box::new(CopReader::columnar(read, types, plan, filtered)))
}

fn receiving_fragment<'d>(
    dispatch: &'d Dispatch,
    sender: &wire::plan::ExchangeSender,
) -> Option<&'d wire::plan::Fragment> {
    let receives = |node: &Node| {
        node.id == sender.receiver_id && matches!(node.operator, Some(Operator::ExchangeReceiver(())))
    };
    dispatch.fragments.iter().find(|fragment| fragment.nodes.iter().any(receives))
}

fn types(node: &Node) -> Result<Vec<FieldType>, MppError> {
    Ok(decode::schema(node)?.iter().map(|column| column.field_type.clone()).collect())
}

fn bounded(workers: u32) -> usize {
    (workers as usize).clamp(1, WORKERS_MAX)
}
