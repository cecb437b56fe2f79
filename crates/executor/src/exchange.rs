//! Exchange: one operator's work on several cores.
//!
//! ```text
//!  input 0 ─ by the hash of its keys ─┬─▶ worker 0: HashJoin ─┐
//!                                     └╮                      ├─▶ rows, in any order
//!  input 1 ─ by the hash of its keys ──┴▶ worker 1: HashJoin ─┘
//! ```
//!
//! Each worker is a task, and so is each input that is sent to them. Rows with equal keys go to the same worker, so
//! that the workers know nothing of each other: a group, or the matches of a row, are whole in one of them. Rows of one
//! input that go to the same worker keep their order.
//!
//! Distributing by keys copies every row, so the workers take whole chunks in turn where the operator allows it: for
//! filters; for sorts, whose rows are merged; for partial aggregations; and for joins, which share one table.
//! Such an exchange starts no tasks if another one reads it: it hands over its operators ([`Operator::share`]), so
//! that a chunk passes through a chain of joins and an aggregation on one core.
//!
//! The first rows are only collected. If the inputs end there, the operator runs on the caller's task as it would
//! without an exchange: a statement with little to do pays for no task.

mod ends;
mod receiver;
mod sender;
mod stable_hash;
mod turns;

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use tidewater_meter::inherit;
use tidewater_plan::FEW_ROWS;
use tidewater_types::FieldType;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::ends::{Opened, Reached, Tracer};
pub use self::receiver::{ChunkSource, ExchangeReceiver};
use self::sender::Routing;
pub use self::sender::{ChunkSink, ExchangeSender};
pub(crate) use self::turns::divide;
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::join_spec::{HashJoinSpec, JoinKey, SideKeys, compile_keys};
use crate::merge::Merge;
use crate::operator::{BoxedOperator, Operator};
use crate::read_ahead::ReadAhead;
use crate::runtime_filter::RuntimeFilter;
use crate::runtime_stats::RuntimeStats;
use crate::sort_key::SortKey;
use crate::time_slice::TimeSliced;

/// Chunks that wait for a busy worker, from each input.
const CHUNKS_AHEAD: usize = 16;

/// Builds a worker's operator over its share of each input.
type WorkerFactory = Box<dyn Fn(&ExecContext, Vec<BoxedOperator>) -> Result<BoxedOperator, ExecError> + Send>;

/// A factory over as many inputs as the exchange has.
fn factory<const INPUTS: usize>(
    worker: impl Fn(&ExecContext, [BoxedOperator; INPUTS]) -> Result<BoxedOperator, ExecError> + Send + 'static,
) -> WorkerFactory {
    Box::new(move |ctx, inputs| {
        let inputs =
            inputs.try_into().map_err(|_| ExecError::InvalidPlan { reason: "an input is missing" })?;
        worker(ctx, inputs)
    })
}

/// Gives what the operators of all workers give: in any order, or merged.
pub struct Exchange {
    ctx: ExecContext,
    inputs: Vec<Input>,
    factory: WorkerFactory,
    workers: usize,
    /// The order of each worker's rows, if it is wanted of all.
    order: Vec<SortKey>,
    /// A worker's operator over [`Tracer`]s. It never runs.
    model: BoxedOperator,
    reached: Reached,
    /// The filters that each worker's operator receives.
    filters: Vec<(usize, RuntimeFilter)>,
    /// Of the operators that each worker runs, from the top down.
    stats: Vec<Arc<RuntimeStats>>,
    schema: Vec<FieldType>,
    state: State,
}

enum State {
    Collecting,
    /// There was little to do.
    Alone(BoxedOperator),
    Running(Workers),
    Done,
}

/// An operator and how its rows are distributed.
struct Input {
    operator: BoxedOperator,
    distribution: Distribution,
}

enum Distribution {
    /// Equal keys to the same worker.
    ByKeys(SideKeys),
    /// A worker that has nothing to do takes the next chunks.
    InTurn,
    /// A chunk to each in turn.
    Dealt,
    /// The input divides itself, and decides how many workers it needs.
    Shared,
}

/// The running tasks; they end when this is dropped.
struct Workers {
    rows: BoxedOperator,
    tasks: JoinSet<()>,
}

/// Says that [`Failure`] holds an error.
struct Failed;

/// The first error of all tasks. An input that fails leaves its error here before the workers miss its rows.
#[derive(Clone, Default)]
struct Failure(Arc<Mutex<Option<ExecError>>>);

impl Failure {
    fn report(&self, error: ExecError) {
        self.0.lock().get_or_insert(error);
    }

    fn take(&self) -> ExecError {
        self.0.lock().take().unwrap_or(ExecError::InvalidPlan { reason: "a worker ended unexpectedly" })
    }
}

impl Exchange {
    /// An aggregation, or another operator for which all rows of a group have to be together.
    pub fn by_groups(
        ctx: &ExecContext,
        child: BoxedOperator,
        group_by: &[Expr],
        workers: usize,
        worker: impl Fn(&ExecContext, [BoxedOperator; 1]) -> Result<BoxedOperator, ExecError> + Send + 'static,
    ) -> Result<Exchange, ExecError> {
        let keys: Vec<JoinKey> =
            group_by.iter().map(|key| JoinKey::equal(key.clone(), key.clone())).collect();
        Self::by_keys(ctx, child, compile_keys(&keys)?.0, workers, worker)
    }

    pub(crate) fn by_keys(
        ctx: &ExecContext,
        child: BoxedOperator,
        keys: SideKeys,
        workers: usize,
        worker: impl Fn(&ExecContext, [BoxedOperator; 1]) -> Result<BoxedOperator, ExecError> + Send + 'static,
    ) -> Result<Exchange, ExecError> {
        Self::new(ctx, vec![(child, Distribution::ByKeys(keys))], workers, factory(worker))
    }

    /// An operator that may get any of the rows, such as a partial aggregation.
    pub fn in_turn(
        ctx: &ExecContext,
        child: BoxedOperator,
        workers: usize,
        worker: impl Fn(&ExecContext, [BoxedOperator; 1]) -> Result<BoxedOperator, ExecError> + Send + 'static,
    ) -> Result<Exchange, ExecError> {
        Self::new(ctx, vec![(child, Distribution::InTurn)], workers, factory(worker))
    }

    /// Runs a worker over each part into which `child` divides itself.
    pub(crate) fn over_parts(
        ctx: &ExecContext,
        child: BoxedOperator,
        workers: usize,
        worker: impl Fn(&ExecContext, [BoxedOperator; 1]) -> Result<BoxedOperator, ExecError> + Send + 'static,
    ) -> Result<Exchange, ExecError> {
        Self::new(ctx, vec![(child, Distribution::Shared)], workers, factory(worker))
    }

    /// Whether rows that several workers have sorted by these keys can be merged.
    pub fn can_merge_by(keys: &[SortKey]) -> bool {
        keys.iter().all(|key| tidewater_plan::Distribution::allows(&key.expr))
    }

    /// Gives the rows in an order that those of each worker have.
    ///
    /// # Panics
    /// When the keys cannot be merged by ([`Self::can_merge_by`]).
    pub fn merged_by(mut self, order: Vec<SortKey>) -> Exchange {
        assert!(Self::can_merge_by(&order), "the rows of workers cannot be merged");
        // A sort takes its rows in at once and works afterwards: the first worker to start would take all of them.
        for input in self.inputs.iter_mut().filter(|_| !order.is_empty()) {
            if matches!(input.distribution, Distribution::InTurn) {
                input.distribution = Distribution::Dealt;
            }
        }
        Exchange { order, ..self }
    }

    /// Divides both sides of a join by their keys, however small one is. [`Self::by_join_keys`] always does.
    pub fn without_broadcast(self) -> Exchange {
        self
    }

    /// Tells these how many workers there were. All but the first are measured in each worker.
    pub(crate) fn reporting_to(self, stats: Vec<Arc<RuntimeStats>>) -> Exchange {
        Exchange { stats, ..self }
    }

    /// A join whose matches all have equal keys: one with keys of its own, and none that is aware of NULL.
    pub fn by_join_keys(
        ctx: &ExecContext,
        left: BoxedOperator,
        right: BoxedOperator,
        spec: &HashJoinSpec,
        workers: usize,
        worker: impl Fn(&ExecContext, [BoxedOperator; 2]) -> Result<BoxedOperator, ExecError> + Send + 'static,
    ) -> Result<Exchange, ExecError> {
        assert!(
            !spec.keys.is_empty() && spec.null_aware_keys.is_empty(),
            "matches would be in other workers"
        );
        let (left_keys, right_keys) = compile_keys(&spec.keys)?;
        let (left_keys, right_keys) = (Distribution::ByKeys(left_keys), Distribution::ByKeys(right_keys));
        let inputs = vec![(left, left_keys), (right, right_keys)];
        Self::new(ctx, inputs, workers, factory(worker))
    }

    fn new(
        ctx: &ExecContext,
        inputs: Vec<(BoxedOperator, Distribution)>,
        workers: usize,
        factory: WorkerFactory,
    ) -> Result<Exchange, ExecError> {
        let inputs: Vec<_> =
            inputs.into_iter().map(|(operator, distribution)| Input { operator, distribution }).collect();
        let reached = Reached::default();
        let tracers = inputs.iter().enumerate().map(|(input, Input { operator, .. })| {
            Box::new(Tracer { schema: operator.schema().to_vec(), input, reached: Arc::clone(&reached) })
                as BoxedOperator
        });
        let model = factory(ctx, tracers.collect())?;
        let schema = model.schema().to_vec();
        Ok(Exchange {
            ctx: ctx.clone(),
            inputs,
            factory,
            workers,
            order: Vec::new(),
            model,
            reached,
            filters: Vec::new(),
            stats: Vec::new(),
            schema,
            state: State::Collecting,
        })
    }

    /// Builds and opens the operator of each worker over its open inputs.
    async fn open_workers(
        &mut self,
        shares: Vec<Vec<BoxedOperator>>,
    ) -> Result<Vec<BoxedOperator>, ExecError> {
        for (position, stats) in self.stats.iter().enumerate() {
            stats.note_workers(shares.len(), if position == 0 { 1 } else { shares.len() });
        }
        let mut operators = Vec::new();
        for share in shares {
            let inputs = share.into_iter().map(|input| Box::new(Opened(input)) as BoxedOperator).collect();
            let mut operator = (self.factory)(&self.ctx, inputs)?;
            self.filters.iter().for_each(|(column, filter)| operator.push_filter(*column, filter));
            operator.open().await?;
            operators.push(operator);
        }
        Ok(operators)
    }

    /// Returns the workers' operators if they read the input themselves, and none if it has to be sent to them.
    async fn pulling_workers(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        let is_pulled =
            |input: &mut Input| matches!(input.distribution, Distribution::InTurn | Distribution::Shared);
        let Some(Input { mut operator, distribution }) = self.inputs.pop_if(is_pulled) else {
            return Ok(Vec::new());
        };
        let parts = match distribution {
            Distribution::Shared => match operator.share(workers).await? {
                parts if parts.is_empty() => vec![operator],
                parts => parts,
            },
            _ => divide(&self.ctx, operator, workers).await?,
        };
        let shares = parts.into_iter().map(|part| vec![part]).collect();
        self.open_workers(shares).await
    }

    /// Starts the tasks that distribute the inputs, unless these are small. Returns the inputs of each worker.
    async fn send_inputs(
        &mut self,
        tasks: &mut JoinSet<()>,
        failure: &Failure,
    ) -> Result<Vec<Vec<BoxedOperator>>, ExecError> {
        let (mut inputs, mut is_small) = (Vec::new(), true);
        for Input { operator, distribution } in std::mem::take(&mut self.inputs) {
            let ahead = ReadAhead::fill(&self.ctx, operator, FEW_ROWS).await?;
            is_small &= ahead.is_complete();
            inputs.push(Input { operator: Box::new(ahead), distribution });
        }
        if is_small {
            return Ok(vec![inputs.into_iter().map(|input| input.operator).collect()]);
        }
        let mut shares: Vec<Vec<BoxedOperator>> = (0..self.workers).map(|_| Vec::new()).collect();
        for input in inputs {
            let mut senders = Vec::new();
            for share in &mut shares {
                let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
                senders.push(sender);
                let schema = input.operator.schema().to_vec();
                share.push(Box::new(ExchangeReceiver::new(schema, Box::new(Share(chunks)))));
            }
            tasks.spawn(inherit(TimeSliced::new(Box::pin(distribute(
                self.ctx.clone(),
                input,
                senders,
                failure.clone(),
            )))));
        }
        Ok(shares)
    }

    /// Reads the first rows, and decides by them.
    async fn start(&mut self) -> Result<State, ExecError> {
        let (mut tasks, failure) = (JoinSet::new(), Failure::default());
        let mut operators = self.pulling_workers(self.workers).await?;
        if operators.is_empty() {
            let shares = self.send_inputs(&mut tasks, &failure).await?;
            operators = self.open_workers(shares).await?;
        }
        if operators.len() == 1 && tasks.is_empty() {
            return Ok(State::Alone(operators.remove(0)));
        }
        let mut results = Vec::new();
        let mut channel = || {
            let (sender, rows) = mpsc::channel(self.workers * CHUNKS_AHEAD);
            let (schema, failure) = (self.schema.clone(), failure.clone());
            results
                .push(Box::new(ExchangeReceiver::new(schema, Box::new(Results { rows, failure })))
                    as BoxedOperator);
            sender
        };
        let mut sender = channel();
        for (worker, operator) in operators.into_iter().enumerate() {
            if worker > 0 && !self.order.is_empty() {
                sender = channel();
            }
            tasks.spawn(inherit(TimeSliced::new(Box::pin(work(operator, sender.clone(), failure.clone())))));
        }
        drop(sender);
        let rows = match results.pop() {
            Some(all) if self.order.is_empty() => all,
            last => {
                results.extend(last);
                Box::new(Merge::new(&self.ctx, self.schema.clone(), results, self.order.clone()))
            }
        };
        Ok(State::Running(Workers { rows, tasks }))
    }
}

/// The task of an input.
async fn distribute(
    ctx: ExecContext,
    mut input: Input,
    workers: Vec<mpsc::Sender<Option<Chunk>>>,
    failure: Failure,
) {
    let routing = match input.distribution {
        Distribution::InTurn | Distribution::Shared => unreachable!("the workers read such an input"),
        Distribution::Dealt => Routing::RoundRobin,
        Distribution::ByKeys(keys) => Routing::LocalHash(keys),
    };
    let sinks =
        workers.iter().map(|worker| Box::new(ToWorker(worker.clone())) as Box<dyn ChunkSink>).collect();
    let sender = ExchangeSender { ctx, routing, sinks };
    match sender.send_all(&mut input.operator).await {
        Ok(()) => {
            for worker in &workers {
                let _ = worker.send(None).await;
            }
        }
        // The workers find their channels closed without an end.
        Err(error) => failure.report(error),
    }
    input.operator.close().await;
}

/// The task of a worker.
async fn work(mut operator: BoxedOperator, rows: mpsc::Sender<Result<Chunk, Failed>>, failure: Failure) {
    if let Err(error) = give(&mut operator, &rows).await {
        failure.report(error);
        let _ = rows.send(Err(Failed)).await;
    }
    operator.close().await;
}

async fn give(
    operator: &mut BoxedOperator,
    rows: &mpsc::Sender<Result<Chunk, Failed>>,
) -> Result<(), ExecError> {
    while let Some(chunk) = operator.next().await? {
        if rows.send(Ok(chunk)).await.is_err() {
            break;
        }
    }
    Ok(())
}

struct ToWorker(mpsc::Sender<Option<Chunk>>);

#[async_trait]
impl ChunkSink for ToWorker {
    async fn send(&self, chunk: Chunk) -> Result<(), ExecError> {
        let _ = self.0.send(Some(chunk)).await;
        Ok(())
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

/// What a worker gets of one input. `None` among the chunks is the input's end.
struct Share(mpsc::Receiver<Option<Chunk>>);

#[async_trait]
impl ChunkSource for Share {
    async fn receive(&mut self) -> Result<Option<Chunk>, ExecError> {
        // An input that fails has reported its own error first.
        self.0.recv().await.ok_or(ExecError::InvalidPlan { reason: "an input ended unexpectedly" })
    }
}

/// What workers give: one of them, or all.
struct Results {
    rows: mpsc::Receiver<Result<Chunk, Failed>>,
    failure: Failure,
}

#[async_trait]
impl ChunkSource for Results {
    async fn receive(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.rows.recv().await.transpose().map_err(|Failed| self.failure.take())
    }
}

impl Workers {
    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if let Some(chunk) = self.rows.next().await? {
            return Ok(Some(chunk));
        }
        // A task that has panicked has reported nothing: its rows are missing.
        while let Some(ended) = self.tasks.join_next().await {
            if ended.is_err() {
                return Err(ExecError::InvalidPlan { reason: "a task that computes rows has failed" });
            }
        }
        Ok(None)
    }
}

#[async_trait]
impl Operator for Exchange {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.filters.push((column, filter.clone()));
        self.model.push_filter(column, filter);
        for (input, column) in self.reached.lock().drain(..) {
            self.inputs[input].operator.push_filter(column, filter);
        }
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        for input in &mut self.inputs {
            input.operator.open().await?;
        }
        Ok(())
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        if !self.order.is_empty() {
            return Ok(Vec::new());
        }
        self.pulling_workers(workers.min(self.workers)).await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if matches!(self.state, State::Collecting) {
            self.state = Box::pin(self.start()).await?;
        }
        let next = match &mut self.state {
            State::Alone(operator) => operator.next().await,
            State::Running(workers) => workers.next().await,
            State::Collecting | State::Done => Ok(None),
        };
        if !matches!(next, Ok(Some(_))) {
            self.state = State::Done;
        }
        next
    }

    async fn close(&mut self) {
        for input in &mut self.inputs {
            input.operator.close().await;
        }
        self.state = State::Done;
    }
}
