//! What one SQL node asks another, by way of the store: there is no connection between them.
//!
//! A question is a record that names the node it is for, and a [notice](crate::Notices) has that node look. It writes
//! the answer into the record, which the asker removes. Nobody knows a question twice, and who asks in vain learns it
//! after a few seconds. What is asked and answered is text of the session's.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidewater_codec::TimeStamp;
use tokio::time::Instant;

use crate::error::DdlError;
use crate::signals::Topic;
use crate::worker::Ddl;

/// How long a node waits for a response.
const PATIENCE: Duration = Duration::from_secs(5);
/// Whoever finds a question this old removes it: its asker has gone.
const FORGOTTEN_MS: u64 = 60_000;

/// A question, and later its answer.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NodeRequest {
    /// For this node.
    node: i64,
    asked_ts: u64,
    text: String,
    answer: Option<String>,
}

impl Ddl {
    /// Asks another node; `None` if it does not answer.
    pub async fn ask(&self, node: i64, text: String) -> Result<Option<String>, DdlError> {
        let id = self.take_ids(1).await?;
        let mut progress = self.signals.listen(Topic::Progress);
        self.with_meta(move |meta| {
            let question = NodeRequest { node, asked_ts: meta.now(), text: text.clone(), answer: None };
            Box::pin(async move {
                meta.put_node_request(id, &question)?;
                meta.bump_notice(|notices| notices.questions += 1).await
            })
        })
        .await?;
        let deadline = Instant::now() + PATIENCE;
        let answer = loop {
            progress.next().await;
            let question = self.with_meta(move |meta| Box::pin(meta.question(id))).await?;
            match question.map(|question| question.answer) {
                Some(None) if Instant::now() < deadline => {}
                answer => break answer.flatten(),
            }
        };
        self.with_meta(move |meta| Box::pin(async move { meta.remove_node_request(id) })).await?;
        Ok(answer)
    }

    /// The questions to this node that have no answer, each with its id. To be asked for when
    /// [`Notices::questions`](crate::Notices::questions) has changed.
    pub async fn questions(&self) -> Result<Vec<(i64, String)>, DdlError> {
        let node = self.node();
        self.with_meta(move |meta| {
            Box::pin(async move {
                let now = TimeStamp::new(meta.now()).physical_ms();
                let mut own = Vec::new();
                for (id, question) in meta.questions().await? {
                    if TimeStamp::new(question.asked_ts).physical_ms() + FORGOTTEN_MS < now {
                        meta.remove_node_request(id)?;
                    } else if question.node == node && question.answer.is_none() {
                        own.push((id, question.text));
                    }
                }
                Ok(own)
            })
        })
        .await
    }

    /// Answers a question to this node.
    pub async fn answer(&self, id: i64, answer: String) -> Result<(), DdlError> {
        self.with_meta(move |meta| {
            let answer = answer.clone();
            Box::pin(async move {
                // Who does not wait any more has removed it.
                let Some(question) = meta.question(id).await? else { return Ok(()) };
                meta.put_node_request(id, &NodeRequest { answer: Some(answer), ..question })
            })
        })
        .await
    }
}
