//! `SHOW ENGINE INNODB STATUS`: the latest deadlock and the open transactions of the cluster.
//!
//! The layout is that of InnoDB's monitor, which pt-deadlock-logger and innotop parse. Times have the format of
//! MySQL 5.5, because the later one includes a thread handle. Sections without an equivalent are omitted.

use tidewater_accounts::Rights;
use tidewater_proto::diagnosticspb::{Deadlock, LockOwner};
use tidewater_statement::{ResultTable, text};
use tidewater_types::{ErrorDefinition, SqlError};

use crate::row_locks::{WaitNames, mode, parties};
use crate::sessions::shortened;
use crate::transactions::{self, Open, micros_of};
use crate::{Column, SessionInfo, Source, deadlocks, peers};

const UNKNOWN_ENGINE: ErrorDefinition = ErrorDefinition::new(1286, b"42000", "Unknown storage engine '%s'");

/// The engines of a standard MySQL build. Only the first reports a status.
const ENGINES: [&str; 8] =
    ["InnoDB", "MyISAM", "MRG_MYISAM", "MEMORY", "CSV", "ARCHIVE", "BLACKHOLE", "PERFORMANCE_SCHEMA"];

pub(crate) async fn show(source: &Source, engine: &str, what: &str) -> Result<ResultTable, SqlError> {
    let known = ENGINES.iter().position(|name| name.eq_ignore_ascii_case(engine));
    let known = known.ok_or_else(|| UNKNOWN_ENGINE.with(&[&engine]))?;
    source.privileges.check_global(Rights::PROCESS, "PROCESS")?;
    let mut table = ResultTable::empty(&["Type", "Name"]);
    table.columns.push(("Status".to_owned(), Column::Long.field_type()));
    if known == 0 && what == "STATUS" {
        table.rows.push(vec![text("InnoDB"), text(""), text(status(source).await?)]);
    }
    Ok(table)
}

async fn status(source: &Source) -> Result<String, SqlError> {
    let sessions: Vec<_> =
        peers::sessions(source).await?.into_iter().flat_map(|(_, sessions)| sessions).collect();
    let deadlock = deadlocks::recent(source).await?.pop().map(|(_, deadlock)| deadlock);
    let cycle = deadlock.as_ref().map_or(&[][..], |deadlock| &deadlock.cycle);
    let mut report = Report { source, names: WaitNames::new(source, cycle).await?, text: "\n".to_owned() };
    report.heading(&format!("{} INNODB MONITOR OUTPUT", report.time(source.now_micros)), ["=", "="]);
    if let Some(deadlock) = &deadlock {
        report.deadlock(deadlock, &sessions);
    }
    report.heading("TRANSACTIONS", ["-", "-"]);
    let now = source.node.services.current_ts().await?;
    report.line(&format!("Trx id counter {}", now.into_inner()));
    report.line("LIST OF TRANSACTIONS FOR EACH SESSION:");
    for open in transactions::open(source, sessions).await? {
        report.transaction(&open);
    }
    report.heading("END OF INNODB MONITOR OUTPUT", ["-", "="]);
    Ok(report.text)
}

struct Report<'s> {
    source: &'s Source,
    names: WaitNames<'s>,
    text: String,
}

impl Report<'_> {
    fn deadlock(&mut self, deadlock: &Deadlock, sessions: &[SessionInfo]) {
        self.heading("LATEST DETECTED DEADLOCK", ["-", "-"]);
        self.line(&self.time(deadlock.unix_us));
        for (number, wait) in (1..).zip(&deadlock.cycle) {
            let [waiter, _] = parties(wait);
            let active = (deadlock.unix_us - micros_of(waiter.start_ts)).max(0) / 1_000_000;
            self.line(&format!("*** ({number}) TRANSACTION:"));
            self.line(&format!("TRANSACTION {}, ACTIVE {active} sec", waiter.start_ts));
            // Parsers need a query id. A deadlock records none, and no statement has the number 0.
            self.thread(
                waiter.connection_id,
                0,
                sessions.iter().find(|session| session.id == waiter.connection_id),
            );
            let statement = self.names.digests.get(&waiter.fingerprint).map(|[_, text]| shortened(text));
            self.line(&statement.unwrap_or_default());
            for blocked in deadlock.cycle.iter().filter(|other| parties(other)[1].start_ts == waiter.start_ts)
            {
                self.line(&format!("*** ({number}) HOLDS THE LOCK(S):"));
                self.lock(&blocked.key, parties(blocked)[1], "");
            }
            self.line(&format!("*** ({number}) WAITING FOR THIS LOCK TO BE GRANTED:"));
            self.lock(&wait.key, waiter, " waiting");
        }
        self.line(&format!("*** WE ROLL BACK TRANSACTION ({})", deadlock.cycle.len()));
    }

    fn transaction(&mut self, Open { session, transaction, wait }: &Open) {
        let active = self.source.micros_since(micros_of(transaction.start_ts)) / 1_000_000;
        self.line(&format!("---TRANSACTION {}, ACTIVE {active} sec", transaction.start_ts));
        self.thread(session.id, session.statement_count, Some(session));
        if let Some(sql) = &session.statement {
            self.line(&shortened(sql));
        }
        if let Some(wait) = wait {
            let waited = wait.duration_us / 1_000_000;
            self.line(&format!("------- TRX HAS BEEN WAITING {waited} SEC FOR THIS LOCK TO BE GRANTED:"));
            self.lock(&wait.key, parties(wait)[0], " waiting");
            self.line("------------------");
        }
    }

    fn thread(&mut self, connection: u64, query: u64, session: Option<&SessionInfo>) {
        let client = session.map(|session| format!(" {} {}", session.client_host(), session.user));
        self.line(&format!("MySQL thread id {connection}, query id {query}{}", client.unwrap_or_default()));
    }

    fn lock(&mut self, key: &[u8], owner: LockOwner, suffix: &str) {
        let (object, values) = match self.names.owners.of_key(key) {
            Some(place) => (
                format!(" table {} index {}", place.quoted_name(), place.index_name()),
                place.values(key).join(", "),
            ),
            None => (String::new(), format!("0x{}", hex::encode_upper(key))),
        };
        let (id, mode) = (owner.start_ts, mode(owner));
        self.line(&format!(
            "RECORD LOCKS{object} trx id {id} lock_mode {mode} locks rec but not gap{suffix}"
        ));
        self.line(&format!("Key: {values}"));
    }

    fn heading(&mut self, title: &str, rules: [&str; 2]) {
        let [above, below] = rules.map(|rule| rule.repeat(title.len()));
        self.text += &format!("{above}\n{title}\n{below}\n");
    }

    /// Replaces control characters, so that a statement, name or key cannot forge a line.
    fn line(&mut self, line: &str) {
        self.text += &line.replace(char::is_control, " ");
        self.text.push('\n');
    }

    fn time(&self, micros: i64) -> String {
        let time = self.source.time_zone.local_time(micros);
        let date = format!("{:02}{:02}{:02}", time.year() % 100, time.month(), time.day());
        format!("{date} {:02}:{:02}:{:02}", time.hour(), time.minute(), time.second())
    }
}
