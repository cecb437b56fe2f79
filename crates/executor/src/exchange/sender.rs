//! The sending end of an exchange between threads or between stores.

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use tidewater_meter::inherit;
use tokio::task::JoinSet;

use super::divide;
use super::stable_hash::stable_hashes;
use crate::buffer::take_columns;
use crate::join_spec::SideKeys;
use crate::keys::integer_words;
use crate::{BoxedOperator, ExecContext, ExecError, TimeSliced};

const INVALID_INTERVALS: ExecError =
    ExecError::InvalidPlan { reason: "the key ranges of an exchange do not match its outputs" };

/// One destination of an [`ExchangeSender`].
#[async_trait]
pub trait ChunkSink: Send + Sync {
    /// Accepts rows, and waits while the destination is behind. A closed sink discards them.
    async fn send(&self, chunk: Chunk) -> Result<(), ExecError>;
    /// Whether the destination needs no more rows.
    fn is_closed(&self) -> bool;
}

/// Distributes the rows of an operator among sinks.
pub struct ExchangeSender {
    pub(super) ctx: ExecContext,
    pub(super) routing: Routing,
    pub(super) sinks: Vec<Box<dyn ChunkSink>>,
}

pub(super) enum Routing {
    Broadcast,
    RoundRobin,
    /// By a hash that is valid only within this process.
    LocalHash(SideKeys),
    StableHash(Vec<Expr>),
    /// By the first value of each interval of the key, and its sink.
    Intervals(Box<Expr>, Vec<(i64, usize)>),
}

impl ExchangeSender {
    /// Sends every row to every sink.
    pub fn broadcast(ctx: &ExecContext, sinks: Vec<Box<dyn ChunkSink>>) -> Self {
        Self { ctx: ctx.clone(), routing: Routing::Broadcast, sinks }
    }

    /// Sends rows with equal keys to the sink at the same position, in every process and release.
    pub fn by_hash(ctx: &ExecContext, keys: Vec<Expr>, sinks: Vec<Box<dyn ChunkSink>>) -> Self {
        let routing = if sinks.len() > 1 { Routing::StableHash(keys) } else { Routing::Broadcast };
        // The receiving operator evaluates the keys again and raises their warnings.
        let mut ctx = ctx.clone();
        ctx.eval.warnings = Default::default();
        Self { ctx, routing, sinks }
    }

    /// Sends each row to the sink of the interval that contains its only key, an integer whose bits are read as `i64`.
    /// An interval is its first value and the position of a sink. NULL belongs to the first interval.
    pub fn by_interval(
        ctx: &ExecContext,
        keys: Vec<Expr>,
        intervals: Vec<(i64, usize)>,
        sinks: Vec<Box<dyn ChunkSink>>,
    ) -> Result<Self, ExecError> {
        let is_valid = !intervals.is_empty() && intervals.iter().all(|(_, sink)| *sink < sinks.len());
        let routing = match &keys[..] {
            _ if sinks.len() == 1 => Routing::Broadcast,
            [key] if is_valid => Routing::Intervals(Box::new(key.clone()), intervals),
            _ => return Err(INVALID_INTERVALS),
        };
        Ok(Self { routing, ..Self::by_hash(ctx, keys, sinks) })
    }

    /// Sends the rows of an open operator until it ends or all sinks are closed, on at most `workers` tasks.
    pub async fn run(self, mut input: BoxedOperator, workers: usize) -> Result<(), ExecError> {
        if workers <= 1 || !matches!(self.routing, Routing::StableHash(_) | Routing::Intervals(..)) {
            return self.send_all(&mut input).await;
        }
        let (sender, mut tasks) = (Arc::new(self), JoinSet::new());
        for mut part in divide(&sender.ctx, input, workers).await? {
            let sender = Arc::clone(&sender);
            tasks.spawn(inherit(TimeSliced::new(Box::pin(async move { sender.send_all(&mut part).await }))));
        }
        while let Some(result) = tasks.join_next().await {
            result.map_err(|_| ExecError::InvalidPlan { reason: "a task that sends rows has failed" })??;
        }
        Ok(())
    }

    pub(super) async fn send_all(&self, input: &mut BoxedOperator) -> Result<(), ExecError> {
        let (mut turn, mut hashes) = (0, Vec::new());
        while self.sinks.iter().any(|sink| !sink.is_closed()) {
            self.ctx.kill.check()?;
            let Some(chunk) = input.next().await? else { break };
            match &self.routing {
                Routing::Broadcast => {
                    for sink in &self.sinks {
                        sink.send(chunk.clone()).await?;
                    }
                }
                Routing::RoundRobin => {
                    self.sinks[turn].send(chunk).await?;
                    turn = (turn + 1) % self.sinks.len();
                }
                Routing::LocalHash(keys) => {
                    self.scatter(&chunk, partition(&keys.hashes(&self.ctx, &chunk)?, self.sinks.len()))
                        .await?;
                }
                Routing::Intervals(key, intervals) => {
                    let keys = key.eval(&self.ctx.eval, &chunk)?;
                    self.scatter(&chunk, partition_by_interval(&keys, intervals, self.sinks.len())?).await?;
                }
                Routing::StableHash(keys) => {
                    stable_hashes(&self.ctx, keys, &chunk, &mut hashes)?;
                    self.scatter(&chunk, partition(&hashes, self.sinks.len())).await?;
                }
            }
        }
        Ok(())
    }

    async fn scatter(&self, chunk: &Chunk, partitions: Vec<Vec<u32>>) -> Result<(), ExecError> {
        for (sink, rows) in self.sinks.iter().zip(partitions) {
            if !rows.is_empty() {
                sink.send(take_columns(chunk, &UInt32Array::from(rows), &[])).await?;
            }
        }
        Ok(())
    }
}

/// Returns the rows of each of `count` partitions.
fn partition(hashes: &[u64], count: usize) -> Vec<Vec<u32>> {
    let mut partitions: Vec<_> = (0..count).map(|_| Vec::with_capacity(2 * hashes.len() / count)).collect();
    for (row, hash) in hashes.iter().enumerate() {
        // The upper half chooses, since hash tables use the lower one.
        partitions[((hash >> 32) as usize * count) >> 32].push(row as u32);
    }
    partitions
}

fn partition_by_interval(
    keys: &ArrayRef,
    intervals: &[(i64, usize)],
    count: usize,
) -> Result<Vec<Vec<u32>>, ExecError> {
    let mut partitions: Vec<_> = (0..count).map(|_| Vec::with_capacity(2 * keys.len() / count)).collect();
    let nulls = keys.nulls();
    for (row, key) in integer_words(keys).ok_or(INVALID_INTERVALS)?.iter().enumerate() {
        let key = if nulls.is_some_and(|nulls| nulls.is_null(row)) { i64::MIN } else { *key as i64 };
        let at = intervals[1..].partition_point(|(first, _)| *first <= key);
        partitions[intervals[at].1].push(row as u32);
    }
    Ok(partitions)
}
