//! Requests to other SQL nodes: `KILL` of their sessions, and the outcome of their `FLUSH TIDB PLUGINS`.
//!
//! Their node is asked (`Ddl::ask`), and does for the asker what it may do there.

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::error::from_ddl;
use crate::extensions::plugins::flush_errors;
use crate::processes::{Killed, Killer};

/// What one node asks another.
#[derive(Serialize, Deserialize)]
enum NodeRequest {
    Kill { id: u64, killer: Killer },
    FlushErrors { plugins: Vec<String> },
}

impl Database {
    /// Ends a connection or its statement, on whichever node it is.
    pub(crate) async fn kill(&self, id: u64, killer: Killer) -> Result<Killed, SqlError> {
        let number = self.processes.node_of(id);
        if number == Some(self.ddl().number()) {
            return Ok(self.processes.kill(id, &killer));
        }
        let Some(number) = number else { return Ok(Killed::Unknown) };
        let Some(node) = self.ddl().node_with(number).await.map_err(from_ddl)? else {
            return Ok(Killed::Unknown);
        };
        Ok(self.ask(node, &NodeRequest::Kill { id, killer }).await?.unwrap_or(Killed::Unknown))
    }

    /// Describes each failure of the last flush of these plugins on another node.
    pub(crate) async fn remote_flush_errors(&self, plugins: Vec<String>) -> Result<Vec<String>, SqlError> {
        let (request, nodes) =
            (NodeRequest::FlushErrors { plugins }, self.ddl().nodes().await.map_err(from_ddl)?);
        let others = nodes.iter().filter(|(id, _)| *id != self.ddl().node());
        let asked = others.map(async |(id, info)| {
            let errors: Option<Vec<String>> = self.ask(*id, &request).await?;
            let errors = errors.unwrap_or_else(|| vec!["it did not report the outcome".to_owned()]);
            let describe = |error: String| format!("Flush on SQL node {id} ({}): {error}", info.address);
            Ok::<_, SqlError>(Vec::from_iter(errors.into_iter().map(describe)))
        });
        Ok(try_join_all(Vec::from_iter(asked)).await?.concat())
    }

    async fn ask<A: for<'de> Deserialize<'de>>(
        &self,
        node: i64,
        question: &NodeRequest,
    ) -> Result<Option<A>, SqlError> {
        let text = serde_json::to_string(question).expect("a question is plain data");
        let answer = self.ddl().ask(node, text).await.map_err(from_ddl)?;
        // A node of another release may say what we do not understand.
        Ok(answer.and_then(|answer| serde_json::from_str(&answer).ok()))
    }

    /// Answers what other nodes have asked this one.
    pub(crate) async fn answer_node_requests(&self) -> Result<(), SqlError> {
        for (id, text) in self.ddl().questions().await.map_err(from_ddl)? {
            let answer = match serde_json::from_str(&text) {
                Ok(NodeRequest::Kill { id, killer }) => {
                    serde_json::to_string(&self.processes.kill(id, &killer)).ok()
                }
                Ok(NodeRequest::FlushErrors { plugins }) => {
                    serde_json::to_string(&flush_errors(&self.extensions, &plugins)).ok()
                }
                Err(_) => self.views.respond(&text),
            };
            let Some(answer) = answer else {
                tracing::warn!("ignoring an unknown request from another SQL node");
                continue;
            };
            self.ddl().answer(id, answer).await.map_err(from_ddl)?;
        }
        Ok(())
    }
}
