//! Sessions of other SQL nodes: `KILL` reaches them, and `information_schema.cluster_processlist` lists them.
//!
//! Their node is asked (`Ddl::ask`), and does for the asker what it may do there.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::error::from_ddl;
use crate::processes::{Killed, Killer, ProcessInfo};
use tidewater_locks::LockReport;

/// Characters of a statement that other nodes are told.
const STATEMENT_CHARS: usize = 256;

/// What one node asks another.
#[derive(Serialize, Deserialize)]
enum NodeRequest {
    Kill { id: u64, killer: Killer },
    Processes,
    MetadataLocks,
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

    /// The sessions of a node, with their connection ids; none if it does not answer.
    pub(crate) async fn processes_of(&self, node: i64) -> Result<Vec<(u64, ProcessInfo)>, SqlError> {
        if node == self.ddl().node() {
            return Ok(self.processes.infos());
        }
        Ok(self.ask(node, &NodeRequest::Processes).await?.unwrap_or_default())
    }

    /// The metadata locks of a node; none if it does not respond.
    pub(crate) async fn metadata_locks_of(&self, node: i64) -> Result<LockReport, SqlError> {
        if node == self.ddl().node() {
            return Ok(self.locks.report());
        }
        Ok(self.ask(node, &NodeRequest::MetadataLocks).await?.unwrap_or_default())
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
                    serde_json::to_string(&self.processes.kill(id, &killer))
                }
                Ok(NodeRequest::Processes) => serde_json::to_string(&self.told_processes()),
                Ok(NodeRequest::MetadataLocks) => serde_json::to_string(&self.locks.report()),
                Err(error) => {
                    tracing::warn!(%error, "another node asks what this one does not understand");
                    continue;
                }
            };
            let answer = answer.expect("an answer is plain data");
            self.ddl().answer(id, answer).await.map_err(from_ddl)?;
        }
        Ok(())
    }

    fn told_processes(&self) -> Vec<(u64, ProcessInfo)> {
        let mut processes = self.processes.infos();
        for (_, info) in &mut processes {
            let shown = |text: Arc<str>| Arc::from(text.chars().take(STATEMENT_CHARS).collect::<String>());
            info.statement = info.statement.take().map(shown);
        }
        processes
    }
}
