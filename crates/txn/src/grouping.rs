//! Many keys, many regions: cut the work into batches by region, run them side by side, cut again what met a changed
//! region.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::{Region, TxnError};

/// Every lock repeats the primary key, of up to 8 KiB, and TiKV's default limit for the writes of a request is 8 MiB.
const TIKV_REQUEST_KEYS_MAX: usize = 768;

/// Something to be sent to the region of its key.
pub(crate) trait Keyed {
    fn key(&self) -> &[u8];
    /// What it adds to a request.
    fn bytes(&self) -> usize;
}

impl Keyed for bytes::Bytes {
    fn key(&self) -> &[u8] {
        self
    }

    fn bytes(&self) -> usize {
        self.len()
    }
}

/// Items of one region, small enough for one request.
pub(crate) struct Batch<T> {
    pub(crate) region: Arc<Region>,
    pub(crate) items: Arc<[T]>,
}

/// What became of a batch.
pub(crate) enum Done<O, T> {
    Answer(O),
    /// Cut these anew.
    Again(Arc<[T]>),
}

impl Cluster {
    /// Cuts items, in the order of their keys, into batches.
    pub(crate) async fn batches<T: Keyed>(
        &self,
        items: Vec<T>,
        backoff: &mut Backoff,
    ) -> Result<Vec<Batch<T>>, TxnError> {
        debug_assert!(items.is_sorted_by(|a, b| a.key() <= b.key()));
        let keys_max = match self.is_tikv() {
            true => self.config.request_keys_max.min(TIKV_REQUEST_KEYS_MAX),
            false => self.config.request_keys_max,
        };
        let mut batches = Vec::new();
        let mut current: Option<(Arc<Region>, Vec<T>, usize)> = None;
        for item in items {
            let bytes = item.bytes();
            let fits = current.as_ref().is_some_and(|(region, items, size)| {
                region.contains(item.key())
                    && size + bytes <= self.config.request_bytes_max
                    && items.len() < keys_max
            });
            if fits {
                if let Some((_, items, size)) = &mut current {
                    items.push(item);
                    *size += bytes;
                }
                continue;
            }
            let region = match &current {
                Some((region, ..)) if region.contains(item.key()) => region.clone(),
                _ => self.locate(item.key(), backoff).await?,
            };
            if let Some((region, items, _)) = current.replace((region, vec![item], bytes)) {
                batches.push(Batch { region, items: items.into() });
            }
        }
        if let Some((region, items, _)) = current {
            batches.push(Batch { region, items: items.into() });
        }
        Ok(batches)
    }

    /// Cuts sorted items only where a region ends, whatever their size.
    pub(crate) async fn region_batches<T: Keyed + Clone>(
        &self,
        mut items: &[T],
        backoff: &mut Backoff,
    ) -> Result<Vec<Batch<T>>, TxnError> {
        let mut batches = Vec::new();
        while let Some(first) = items.first() {
            let region = self.locate(first.key(), backoff).await?;
            let (inside, rest) = items.split_at(items.partition_point(|item| region.contains(item.key())));
            batches.push(Batch { region, items: inside.into() });
            items = rest;
        }
        Ok(batches)
    }

    /// Runs `work` on every batch, some side by side. After a failure nothing more is begun, but what is under way is
    /// waited for: a request that outlived its caller could set locks nobody knows of. But not the locks of others: two
    /// transactions that have to give up could wait for each other.
    pub(crate) async fn for_each_batch<T, O, W, F>(
        &self,
        batches: Vec<Batch<T>>,
        backoff: &mut Backoff,
        work: W,
    ) -> Result<Vec<O>, TxnError>
    where
        T: Keyed + Clone,
        W: Fn(Batch<T>, Backoff) -> F,
        F: Future<Output = (Result<Done<O, T>, TxnError>, Backoff)>,
    {
        let mut answers = Vec::with_capacity(batches.len());
        let given_up = Arc::new(AtomicBool::new(false));
        let fork = |backoff: &mut Backoff| {
            let mut fork = backoff.fork();
            fork.given_up = Some(given_up.clone());
            fork
        };
        let mut waiting: std::collections::VecDeque<_> =
            batches.into_iter().map(|batch| (batch, fork(backoff))).collect();
        let mut running = FuturesUnordered::new();
        let mut failure = None;
        loop {
            while failure.is_none() && running.len() < self.config.requests_parallel_max {
                let Some((batch, patience)) = waiting.pop_front() else { break };
                running.push(self.work_or_cut(work(batch, patience)));
            }
            let Some((result, mut patience)) = running.next().await else { break };
            backoff.lost_answers += std::mem::take(&mut patience.lost_answers);
            match result {
                Ok(Worked::Answer(answer)) => answers.push(answer),
                Ok(Worked::Cut(batches)) => {
                    waiting.extend(batches.into_iter().map(|batch| (batch, fork(&mut patience))));
                }
                Err(error) => {
                    given_up.store(true, Ordering::Relaxed);
                    failure = failure.or(Some(error));
                }
            }
        }
        match failure {
            None => Ok(answers),
            Some(error) => Err(error),
        }
    }

    /// Cuts anew what met a changed region. That may take a while, and is part of the batch's own future: nothing may
    /// be awaited beside those that run, for one of them may be what it waits for.
    async fn work_or_cut<T: Keyed + Clone, O>(
        &self,
        work: impl Future<Output = (Result<Done<O, T>, TxnError>, Backoff)>,
    ) -> (Result<Worked<O, T>, TxnError>, Backoff) {
        let (result, mut patience) = work.await;
        let result = match result {
            Ok(Done::Answer(answer)) => Ok(Worked::Answer(answer)),
            Ok(Done::Again(items)) => self.batches(items.to_vec(), &mut patience).await.map(Worked::Cut),
            Err(error) => Err(error),
        };
        (result, patience)
    }
}

enum Worked<O, T> {
    Answer(O),
    Cut(Vec<Batch<T>>),
}
