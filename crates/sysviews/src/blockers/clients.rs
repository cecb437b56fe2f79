//! Finds the clients behind the transactions and connections that locks name.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidewater_sysvars::Redaction;
use tidewater_types::SqlError;

use super::{Side, Wait};
use crate::{Node, Source, peers};

/// What one node asks the others about.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Wanted {
    transactions: BTreeSet<u64>,
    sessions: BTreeSet<u64>,
}

/// What the nodes know of the wanted transactions and sessions. It is not yet limited to what the reader may see.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Clients {
    /// By start timestamp.
    transactions: Vec<(u64, Client)>,
    /// The start timestamps of those that are open.
    open: BTreeSet<u64>,
    sessions: Vec<Connected>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Client {
    pub(super) session: u64,
    pub(super) user: String,
    pub(super) host: String,
    /// The client has asked for its literals to be hidden.
    pub(super) is_redacted: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Connected {
    client: Client,
    login_micros: i64,
    /// `None` while it runs a statement.
    pub(super) idle_micros: Option<i64>,
    /// The running statement, or else the last one.
    pub(super) statement: Option<String>,
}

impl Clients {
    pub(crate) fn of(node: &Node, wanted: &Wanted) -> Self {
        let (mut found, mut sessions) = (Self::default(), wanted.sessions.clone());
        for record in node.host.transactions() {
            if wanted.transactions.contains(&record.start_ts) {
                let is_redacted = record.statements.iter().any(|statement| statement.is_redacted);
                let client =
                    Client { session: record.session, user: record.user, host: record.host, is_redacted };
                sessions.insert(client.session);
                found.open.extend(record.end.is_none().then_some(record.start_ts));
                found.transactions.push((record.start_ts, client));
            }
        }
        let redacts = node.services.variables.recording().redaction != Redaction::Off;
        let now_micros = node.services.clock.now_micros();
        for session in node.host.sessions().into_iter().filter(|session| sessions.contains(&session.id)) {
            let is_redacted = session.latest.as_ref().is_some_and(|latest| latest.is_redacted);
            found.sessions.push(Connected {
                login_micros: session.login_micros,
                idle_micros: session.statement.is_none().then(|| (now_micros - session.since_micros).max(0)),
                statement: session.latest.map(|latest| latest.shown(redacts)),
                client: Client { session: session.id, user: session.user, host: session.host, is_redacted },
            });
        }
        found
    }

    /// Asks all nodes about both sides of the waits.
    pub(super) async fn gather(source: &Source, waits: &[Wait]) -> Result<Self, SqlError> {
        let (mut wanted, mut all) = (Wanted::default(), Self::default());
        for side in waits.iter().flat_map(|wait| &wait.sides) {
            wanted.transactions.extend(side.start_ts);
            wanted.sessions.extend(side.session);
        }
        if !waits.is_empty() {
            for found in peers::clients(source, &wanted).await? {
                all.transactions.extend(found.transactions);
                all.open.extend(found.open);
                all.sessions.extend(found.sessions);
            }
        }
        all.transactions.sort_by_key(|(start_ts, _)| *start_ts);
        all.sessions.sort_by_key(|connected| connected.client.session);
        Ok(all)
    }

    /// Removes the session from holders that it has left, as by `XA PREPARE`. Ending it would release nothing.
    pub(super) fn detach_holders(&mut self, waits: &mut [Wait]) {
        self.transactions.retain(|(start_ts, _)| self.open.contains(start_ts));
        for Wait { sides: [_, holder], .. } in waits {
            if holder.start_ts.is_some_and(|start_ts| !self.open.contains(&start_ts)) {
                holder.session = holder.session.filter(|session| self.connected(*session).is_none());
            }
        }
    }

    /// Connection ids are reused, so a session stands in for a transaction only if it had logged in at `micros`.
    pub(super) fn client(&self, side: &Side, micros: i64) -> Option<&Client> {
        let first = self.transactions.partition_point(|(start_ts, _)| Some(*start_ts) < side.start_ts);
        let same =
            self.transactions[first..].iter().take_while(|(start_ts, _)| Some(*start_ts) == side.start_ts);
        let recorded =
            same.map(|(_, client)| client).find(|client| side.session.is_none_or(|id| id == client.session));
        recorded.or_else(|| {
            let connected = self.connected(side.session?)?;
            (side.start_ts.is_none() || connected.login_micros <= micros).then_some(&connected.client)
        })
    }

    pub(super) fn connected(&self, session: u64) -> Option<&Connected> {
        let position = self.sessions.binary_search_by_key(&session, |connected| connected.client.session);
        position.ok().map(|position| &self.sessions[position])
    }
}
