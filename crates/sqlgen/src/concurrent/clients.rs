//! Connections whose statements run at the same time.

use std::time::Duration;

use futures::StreamExt;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;

use super::schedule::Step;
use crate::{Connection, Outcome};

pub(super) struct Clients<'a, C> {
    /// `None` while the client's statement is running.
    idle: Vec<Option<&'a mut C>>,
    running: FuturesUnordered<LocalBoxFuture<'a, (usize, &'a mut C, Outcome)>>,
}

impl<'a, C: Connection> Clients<'a, C> {
    pub fn new(connections: &'a mut [C]) -> Self {
        Self { idle: connections.iter_mut().map(Some).collect(), running: FuturesUnordered::new() }
    }

    /// The clients whose statements have not finished.
    pub fn busy(&self) -> Vec<usize> {
        (0..self.idle.len()).filter(|&client| self.idle[client].is_none()).collect()
    }

    pub fn start(&mut self, step: Step) {
        let connection = self.idle[step.client].take().expect("statements are sent to idle clients only");
        self.running.push(Box::pin(async move {
            let outcome = if step.parameters.is_empty() {
                connection.run(&step.sql).await
            } else {
                connection.run_prepared(&step.sql, &step.parameters).await
            };
            (step.client, connection, outcome)
        }));
    }

    /// Returns the next client to finish and its sorted rows, or `None` if none finishes in time.
    pub async fn next(&mut self, timeout: Duration) -> Option<(usize, Outcome)> {
        let (client, connection, mut outcome) =
            tokio::time::timeout(timeout, self.running.next()).await.ok()??;
        self.idle[client] = Some(connection);
        if let Ok(rows) = &mut outcome {
            rows.sort();
        }
        Some((client, outcome))
    }
}
