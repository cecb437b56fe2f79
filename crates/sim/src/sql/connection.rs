//! A client's connection, which sends statements as text or as prepared statements.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_session::{Parameter, Session};
use tidewater_types::{Datum, SqlError};

use super::{Answer, LOOK, SqlServer, collect, connect, say};
use crate::coverage::Path;
use crate::history::History;
use crate::life::Life;

const PREPARABLE: [&str; 5] = ["SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE"];

/// Valid for as long as its server runs.
pub(super) struct Connection {
    pub(super) session: Session,
    pub(super) life: Life,
    pub(super) history: Arc<History>,
    /// Statement IDs by text, if this client prepares. They are never closed, so they outlive schema changes.
    pub(super) prepared: Option<BTreeMap<String, u32>>,
}

impl Connection {
    /// Waits for a server, preferably the worker's own. Every second worker prepares its statements.
    pub(super) async fn open(
        servers: &[Arc<dyn SqlServer>],
        worker: usize,
        history: &Arc<History>,
    ) -> (Arc<dyn SqlServer>, Self) {
        let mut index = worker;
        loop {
            let server = &servers[index % servers.len()];
            if let Some((database, life)) = server.running() {
                let session = connect(&database).expect("root can connect");
                let prepared = (worker % 2 == 1).then(BTreeMap::new);
                return (server.clone(), Self { session, life, history: history.clone(), prepared });
            }
            index += 1;
            tokio::time::sleep(LOOK).await;
        }
    }

    pub(super) async fn say(&mut self, sql: &str) -> Result<Answer, SqlError> {
        let is_preparable = PREPARABLE.iter().any(|verb| sql.starts_with(verb));
        let Some(prepared) = self.prepared.as_mut().filter(|_| is_preparable) else {
            return say(&mut self.session, sql).await;
        };
        let (text, values) = parameterize(sql);
        let id = match prepared.get(&text) {
            Some(id) => *id,
            None => {
                let id = self.session.prepare(&text).await?.id;
                prepared.insert(text, id);
                id
            }
        };
        let parameters = values.into_iter().map(Parameter::from).collect();
        let answer = collect(self.session.execute_prepared(id, parameters).await?).await?;
        self.history.coverage.count(Path::PreparedStatement);
        Ok(answer)
    }
}

/// Replaces the integers and strings of a workload's statement, which have no escapes, by parameters.
fn parameterize(sql: &str) -> (String, Vec<Datum>) {
    let (mut text, mut values) = (String::new(), Vec::new());
    for (index, part) in sql.split('\'').enumerate() {
        if index % 2 == 1 {
            text.push('?');
            values.push(Datum::Bytes(part.into()));
            continue;
        }
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
        for piece in part.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            match word.parse() {
                Ok(number) => {
                    text.push('?');
                    text.push_str(&piece[word.len()..]);
                    values.push(Datum::Int(number));
                }
                Err(_) => text.push_str(piece),
            }
        }
    }
    (text, values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_become_parameters() {
        let (text, values) = parameterize("UPDATE t2 SET v = CONCAT(v, '', '1.0'), p_0 = (-7) WHERE id = 12");
        assert_eq!(text, "UPDATE t2 SET v = CONCAT(v, ?, ?), p_0 = (-?) WHERE id = ?");
        assert_eq!(values.iter().map(Datum::to_string).collect::<Vec<_>>(), ["", "1.0", "7", "12"]);
    }
}
