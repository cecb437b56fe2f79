//! Several components of a cluster in one process.

use anyhow::Context;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

/// Parts of a cluster in this process. If one of them ends, all do.
pub struct Parts {
    stop: CancellationToken,
    running: Vec<(&'static str, CancellationToken, tokio::task::JoinHandle<anyhow::Result<()>>)>,
}

impl Parts {
    pub fn new(stop: CancellationToken) -> Self {
        Self { stop, running: Vec::new() }
    }

    pub fn add(
        &mut self,
        name: &'static str,
        start: impl FnOnce(CancellationToken) -> BoxFuture<'static, anyhow::Result<()>>,
    ) {
        let own = CancellationToken::new();
        let (part, all) = (start(own.clone()), self.stop.clone());
        let task = tokio::spawn(async move {
            // However it ends: a part that panics must not leave the others behind.
            let _all = all.drop_guard();
            part.await
        });
        self.running.push((name, own, task));
    }

    /// Runs until all are to stop; the last one that was added stops first.
    pub async fn run(self) -> anyhow::Result<()> {
        self.stop.cancelled().await;
        let mut outcome = Ok(());
        for (name, stop, task) in self.running.into_iter().rev() {
            stop.cancel();
            let ended = task.await.context("a server component panicked").and_then(|ended| ended);
            outcome = outcome.and(ended.with_context(|| format!("the {name}")));
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_part_that_panics_takes_the_others_along() {
        async fn steady(stop: CancellationToken) -> anyhow::Result<()> {
            stop.cancelled().await;
            Ok(())
        }
        let mut parts = Parts::new(CancellationToken::new());
        parts.add("steady part", |stop| steady(stop).boxed());
        parts.add("other", |_| async { panic!("on purpose") }.boxed());
        let error = format!("{:#}", parts.run().await.unwrap_err());
        assert!(error.starts_with("the other: a server component panicked"), "{error}");
    }
}
