//! One connection from greeting to goodbye: reads commands, runs them on the session, sends what comes of it.

mod alarms;
mod infile;
mod prepared;
mod recording;
mod replication;
mod results;
mod turns;
mod uploads;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mysql_common::constants::CapabilityFlags;
use tidewater_executor::TimeSliced;
use tidewater_observe::Counter;
use tidewater_session::extensions::ConnectionEvents;
use tidewater_session::internal::end_phase;
use tidewater_session::password::NONCE_LEN;
use tidewater_session::{Batch, OkResult, Process, Session, SessionOptions, StatementResult, StatusFlags};
use tidewater_types::{Charset, ErrorCode, SqlError};

use self::alarms::{Alarm, Alarms};
use crate::auth::{self, AuthError, Claim};
use crate::command::{Command, flush_statement};
use crate::error::ConnectionError;
use crate::handshake;
use crate::packet::{IDLE_BYTES, PacketError, PacketStream, Transport};
use crate::packets::{self, Terminator};
use crate::presence::Presence;
use crate::rows::RowFormat;
use crate::server::{Place, Shared};

/// How long a connection whose session was ended for its memory waits to tell the client.
const NOTICE_TIME: Duration = Duration::from_secs(600);
/// How long a stopping server waits for a command that may already be on its way.
const SHUTDOWN_NOTICE_TIME: Duration = Duration::from_millis(250);

/// Where a client comes from.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Address without port.
    pub host: String,
    /// Address with port.
    pub address: String,
    pub is_unix_socket: bool,
    /// The operating system user at the other end of a Unix socket.
    pub uid: Option<u32>,
    /// It is a trusted proxy, whose header names the client.
    pub is_proxy: bool,
}

impl Peer {
    pub fn tcp(address: std::net::SocketAddr) -> Self {
        let host = address.ip().to_canonical().to_string();
        Self { host, address: address.to_string(), is_unix_socket: false, uid: None, is_proxy: false }
    }

    pub fn local(uid: Option<u32>) -> Self {
        let host = "localhost".to_owned();
        Self { address: host.clone(), host, is_unix_socket: true, uid, is_proxy: false }
    }
}

/// Serves a client until it leaves, is killed, or the server stops.
pub async fn serve(
    shared: Arc<Shared>,
    transport: Box<dyn Transport>,
    mut peer: Peer,
    presence: Presence,
    place: Place,
) {
    let mut stream = PacketStream::new(transport);
    let connection_id = shared.db.processes().next_connection_id();
    let greeted = handshake::welcome(&mut stream, &shared, connection_id, &mut peer, &place);
    let greeted = tokio::time::timeout(shared.login_timeout(), greeted).await;
    let (welcome, events) = match greeted {
        Ok(Ok(welcome)) => welcome,
        Ok(Err(error)) => {
            tracing::debug!(connection_id, peer = peer.address, %error, "login failed");
            recording::count_failed_login(&shared.db, &mut stream);
            end(&mut stream, &error).await;
            return;
        }
        Err(_) => {
            tracing::debug!(connection_id, peer = peer.address, "login timed out");
            recording::count_failed_login(&shared.db, &mut stream);
            match peer.is_proxy {
                true => end(&mut stream, &crate::proxy::missing_header(&peer)).await,
                false => stream.shutdown().await,
            }
            return;
        }
    };
    presence.tell(welcome.session.process());
    let mut connection = Connection {
        multi_statements: welcome.capabilities.contains(CapabilityFlags::CLIENT_MULTI_STATEMENTS),
        stream,
        shared,
        process: Arc::clone(welcome.session.process()),
        session: welcome.session,
        capabilities: welcome.capabilities,
        nonce: welcome.nonce,
        is_secure: welcome.options.tls.is_some() || peer.is_unix_socket,
        options: welcome.options,
        uid: peer.uid,
        events,
        statements: BTreeMap::new(),
        long_data: BTreeMap::new(),
        replica: None,
        payload: Vec::new(),
        times: CommandTimes::default(),
    };
    connection.log_login("Connect");
    let outcome = connection.run().await;
    if !matches!(outcome, Ok(End::Quit)) {
        connection.shared.db.recorders().count(Counter::AbortedClients, 1);
    }
    if let (Ok(End::Aborted), Some(error)) = (&outcome, connection.process.ended_for_memory()) {
        return Box::pin(connection.end_with_notice(error)).await;
    }
    if let Err(error) = &outcome {
        tracing::debug!(connection_id, peer = peer.address, %error, "connection ended");
        end(&mut connection.stream, error).await;
    } else {
        connection.stream.shutdown().await;
    }
    connection.count_traffic();
    connection.session.close().await;
}

/// Tells the client why, where there is a why.
async fn end(stream: &mut PacketStream, error: &ConnectionError) {
    let told = match error {
        ConnectionError::Refused(error) => Some(error.clone()),
        ConnectionError::Packet(PacketError::TooLarge { .. }) => {
            let message = "Got a packet bigger than 'max_allowed_packet' bytes";
            Some(SqlError::new(ErrorCode::NetPacketTooLarge, message))
        }
        ConnectionError::Packet(PacketError::Malformed(_)) => {
            Some(SqlError::new(ErrorCode::NetPacketsOutOfOrder, "Got packets out of order"))
        }
        ConnectionError::Packet(PacketError::Io(error))
            if error.kind() == std::io::ErrorKind::TimedOut && stream.is_reading() =>
        {
            Some(SqlError::with(ErrorCode::NetReadInterrupted, &[]))
        }
        ConnectionError::Packet(PacketError::Closed | PacketError::Io(_)) => None,
    };
    // Without a word there is nobody who would listen to what is left.
    let Some(error) = told else { return };
    let mut payload = Vec::new();
    match stream.has_queued() {
        true => packets::error(&mut payload, &error, Charset::Utf8mb4),
        false => packets::error_before_greeting(&mut payload, &error),
    }
    let _ = stream.queue(&payload);
    stream.shutdown().await;
}

/// Whether the connection goes on after a command.
enum Next {
    Command,
    Goodbye,
}

/// How a connection ended without an error.
enum End {
    Quit,
    /// Killed, timed out, or closed without `COM_QUIT`.
    Aborted,
}

pub(crate) struct Connection {
    stream: PacketStream,
    shared: Arc<Shared>,
    session: Session,
    /// That of the session, for use while the session is borrowed.
    process: Arc<Process>,
    capabilities: CapabilityFlags,
    nonce: [u8; NONCE_LEN],
    options: SessionOptions,
    is_secure: bool,
    uid: Option<u32>,
    events: ConnectionEvents,
    multi_statements: bool,
    statements: BTreeMap<u32, prepared::Statement>,
    /// By statement.
    long_data: BTreeMap<u32, uploads::LongData>,
    replica: Option<tidewater_binlog::Replica>,
    /// Scratch space for one outgoing packet.
    payload: Vec<u8>,
    times: CommandTimes,
}

/// How long commands take. Looking a histogram up costs more than recording, so each is looked up once per connection.
#[derive(Default)]
struct CommandTimes(Vec<(&'static str, metrics::Histogram)>);

impl CommandTimes {
    fn record(&mut self, name: &'static str, time: Duration) {
        let known = self.0.iter().position(|(known, _)| *known == name);
        let index = known.unwrap_or_else(|| {
            self.0.push((name, metrics::histogram!("tidewater_server_command_seconds", "command" => name)));
            self.0.len() - 1
        });
        self.0[index].1.record(time.as_secs_f64());
    }
}

impl Connection {
    async fn run(&mut self) -> Result<End, ConnectionError> {
        self.send_ok(&OkResult { status: self.session.status_flags(), ..OkResult::default() })?;
        self.stream.flush().await?;
        if self.capabilities.contains(CapabilityFlags::CLIENT_COMPRESS) {
            self.stream.compress();
        }
        let process = Arc::clone(&self.process);
        let killed = async move { process.connection_killed().await };
        let mut alarms = Alarms::new(killed.boxed(), self.shared.stopping.clone());
        loop {
            self.stream.reset_sequence();
            self.stream.set_limit(usize::try_from(self.session.max_allowed_packet()).unwrap_or(usize::MAX));
            self.apply_timeouts();
            let in_transaction = self.session.status_flags().contains(StatusFlags::IN_TRANS);
            let timeout =
                self.session.protocol_settings().idle_transaction_timeout.filter(|_| in_transaction);
            let timeout = timeout.unwrap_or(Duration::from_secs(self.session.wait_timeout_secs()));
            let mut packet = tokio::select! {
                biased;
                packet = self.stream.read_piece() => match packet {
                    // Leaving without COM_QUIT is not polite, but usual.
                    Err(PacketError::Closed) => return Ok(End::Aborted),
                    packet => packet?,
                },
                alarm = alarms.next(timeout, in_transaction) => {
                    if alarm == Alarm::Stopping {
                        Box::pin(self.shutdown_notice()).await?;
                    }
                    return Ok(End::Aborted);
                }
            };
            end_phase().await;
            let outcome = {
                let command = pin!(async {
                    match self.is_upload(&packet) {
                        true => tidewater_types::on_heap(|| self.upload(&mut packet)).await,
                        false => self.command(&packet.bytes).await,
                    }
                });
                AssertUnwindSafe(TimeSliced::new(command)).catch_unwind().await
            };
            let next = match outcome {
                Ok(next) => next?,
                // What the statement has left of the session is not to be relied on.
                Err(_) => return Err(ConnectionError::Refused(internal_error())),
            };
            self.count_traffic();
            end_phase().await;
            self.stream.flush().await?;
            self.stream.recycle(packet.bytes);
            self.stream.trim();
            if self.payload.capacity() > IDLE_BYTES {
                self.payload = Vec::new();
            }
            match next {
                Next::Command if self.process.is_connection_killed() => return Ok(End::Aborted),
                Next::Command => end_phase().await,
                Next::Goodbye => return Ok(End::Quit),
            }
        }
    }

    /// Frees all that the session holds, and answers the client's next command with `error`. Drivers do not read
    /// before they have sent one.
    async fn end_with_notice(mut self, error: SqlError) {
        self.count_traffic();
        self.close_statements().await;
        self.session.close().await;
        drop((self.process, self.events));
        let stream = &mut self.stream;
        if !stream.is_reading() {
            stream.reset_sequence();
        }
        let command = async {
            while !stream.read_piece().await?.is_last {}
            Ok::<_, PacketError>(())
        };
        let received =
            self.shared.stopping.run_until_cancelled(tokio::time::timeout(NOTICE_TIME, command)).await;
        if matches!(received, Some(Ok(Ok(())))) {
            end(stream, &ConnectionError::Refused(error)).await;
        }
    }

    /// Tells a client that the server is stopping. A driver takes an error that precedes its command for a lost
    /// connection, and cannot know that the command was not run. So the error of a busy client answers its command.
    async fn shutdown_notice(&mut self) -> Result<(), ConnectionError> {
        let command = async {
            while !self.stream.read_piece().await?.is_last {}
            Ok::<_, PacketError>(())
        };
        tokio::time::timeout(SHUTDOWN_NOTICE_TIME, command).await.unwrap_or(Ok(()))?;
        self.send_error(&SqlError::new(ErrorCode::ServerShutdown, "Server shutdown in progress"))?;
        Ok(self.stream.flush().await?)
    }

    async fn command(&mut self, packet: &[u8]) -> Result<Next, ConnectionError> {
        if replication::is_command(packet) {
            return tidewater_types::on_heap(|| self.replicate(packet)).await;
        }
        let command = match Command::parse(packet) {
            Ok(command) => command,
            Err(error) => {
                self.send_error(&error)?;
                return Ok(Next::Command);
            }
        };
        let started = tokio::time::Instant::now();
        let name = command.name();
        self.record_command(command);
        let next = self.execute(command).await?;
        self.times.record(name, started.elapsed());
        Ok(next)
    }

    async fn execute(&mut self, command: Command<'_>) -> Result<Next, ConnectionError> {
        match command {
            Command::Quit => return Ok(Next::Goodbye),
            Command::Query(text) => self.query(text).await?,
            Command::StmtPrepare(text) => self.prepare(text).await?,
            Command::StmtExecute { id, cursor, parameters } => {
                self.execute_prepared(id, cursor, parameters).await?
            }
            Command::StmtSendLongData { id, parameter, data } => self.add_long_data(id, parameter, data),
            Command::StmtFetch { id, rows } => self.fetch(id, rows).await?,
            Command::StmtReset(id) => self.reset_statement(id).await?,
            Command::StmtClose(id) => self.close_statement(id).await,
            Command::InitDb(name) => {
                let result = match self.text_of(name) {
                    Ok(name) if name.is_empty() => Err(SqlError::with(ErrorCode::NoDbError, &[])),
                    Ok(name) => self.session.use_database(&name).await,
                    Err(error) => Err(error),
                };
                self.finish(result)?;
            }
            Command::FieldList { table, pattern } => self.field_list(table, pattern).await?,
            Command::Debug => self.send_end_of_rows(0, self.session.status_flags())?,
            Command::Ping => {
                self.send_ok(&OkResult { status: self.session.status_flags(), ..OkResult::default() })?;
            }
            Command::Refresh(flags) => self.query(flush_statement(flags).as_bytes()).await?,
            Command::Statistics => self.stream.queue(recording::statistics(&self.shared.db).as_bytes())?,
            Command::ProcessInfo => self.query(b"SHOW PROCESSLIST").await?,
            Command::ProcessKill(id) => self.query(format!("KILL {id}").as_bytes()).await?,
            Command::ResetConnection => {
                self.close_statements().await;
                let result = self.session.reset().await;
                self.finish(result)?;
            }
            Command::ChangeUser(packet) => {
                let outcome = Box::pin(self.change_user(packet)).await;
                if let Err(ConnectionError::Refused(error)) = &outcome {
                    self.events.rejected(error);
                }
                return outcome;
            }
            Command::SetOption(option) => self.set_option(option)?,
        }
        Ok(Next::Command)
    }

    /// Runs the statements of a text; the first error ends it.
    async fn query(&mut self, text: &[u8]) -> Result<(), ConnectionError> {
        let mut batch = if self.multi_statements { Batch::new(text) } else { Batch::single(text) };
        let mut answered = false;
        loop {
            // A statement of the batch may have been SET NAMES.
            batch.read_as(self.session.client_charset());
            let next =
                attended(&mut self.stream, &self.process, pin!(self.session.next_result(&mut batch))).await;
            let Some(result) = next else { break };
            answered = true;
            let result = match result {
                Ok(result) => result,
                Err(error) => return self.send_error(&error),
            };
            let more = batch.has_more();
            if !self.send_result(result, RowFormat::Text, more).await? {
                return Ok(());
            }
        }
        // MySQL: a comment alone is a statement that does nothing. Clients send those that stand in dumps.
        if !answered && text.iter().any(|byte| !byte.is_ascii_whitespace() && *byte != b';') {
            self.send_ok(&OkResult { status: self.session.status_flags(), ..OkResult::default() })?;
        } else if !answered {
            self.send_error(&SqlError::new(ErrorCode::EmptyQuery, "Query was empty"))?;
        }
        Ok(())
    }

    /// Sends one result; `false` when it ended in an error, which has been sent then.
    async fn send_result(
        &mut self,
        result: StatementResult,
        format: RowFormat,
        more: bool,
    ) -> Result<bool, ConnectionError> {
        match result {
            StatementResult::Ok(mut ok) => {
                results::set_more(&mut ok.status, more);
                self.send_ok(&ok)?;
                Ok(true)
            }
            StatementResult::Rows(rows) if rows.is_followed() => {
                Box::pin(self.send_results_of_call(rows, format, more)).await
            }
            StatementResult::Rows(rows) => self.send_rows(rows, format, more).await,
            StatementResult::LocalInfile(infile) => self.load_infile(infile, more).await,
        }
    }

    /// Text from the client, written in `character_set_client`.
    fn text_of<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, str>, SqlError> {
        let charset = self.session.client_charset();
        if charset.is_utf8() {
            return text_of(bytes).map(Cow::Borrowed);
        }
        Ok(match charset.decode_lossy(bytes) {
            Cow::Borrowed(text) => Cow::Borrowed(text_of(text)?),
            Cow::Owned(text) => Cow::Owned(String::from_utf8_lossy(&text).into_owned()),
        })
    }

    fn finish(&mut self, result: Result<OkResult, SqlError>) -> Result<(), ConnectionError> {
        match result {
            Ok(ok) => self.send_ok(&ok),
            Err(error) => self.send_error(&error),
        }
    }

    fn send_ok(&mut self, ok: &OkResult) -> Result<(), ConnectionError> {
        self.encode_ok(ok, Terminator::Statement);
        Ok(self.stream.queue(&self.payload)?)
    }

    fn encode_ok(&mut self, ok: &OkResult, terminator: Terminator) {
        let is_tracked = self.capabilities.contains(CapabilityFlags::CLIENT_SESSION_TRACK);
        let changes = if is_tracked { self.session.take_state_changes() } else { Vec::new() };
        packets::ok(&mut self.payload, ok, terminator, &changes);
    }

    fn apply_timeouts(&mut self) {
        let settings = self.session.protocol_settings();
        (self.stream.read_timeout, self.stream.write_timeout) =
            (Some(settings.read_timeout), Some(settings.write_timeout));
    }

    #[cold]
    fn send_error(&mut self, error: &SqlError) -> Result<(), ConnectionError> {
        metrics::counter!("tidewater_server_errors_total").increment(1);
        packets::error(&mut self.payload, error, self.session.results_charset());
        Ok(self.stream.queue(&self.payload)?)
    }

    async fn field_list(&mut self, table: &[u8], pattern: &[u8]) -> Result<(), ConnectionError> {
        let columns = match (self.text_of(table), self.text_of(pattern)) {
            (Ok(table), Ok(pattern)) => self.session.field_list(&table, &pattern).await,
            (Err(error), _) | (_, Err(error)) => Err(error),
        };
        match columns {
            Ok(columns) => {
                let results = self.session.protocol_settings().results_collation;
                for column in &columns {
                    packets::column(&mut self.payload, column, true, results);
                    self.stream.write(&self.payload).await?;
                }
                self.send_end_of_rows(0, self.session.status_flags())
            }
            Err(error) => self.send_error(&error),
        }
    }

    fn set_option(&mut self, option: u16) -> Result<(), ConnectionError> {
        match option {
            0 => self.multi_statements = true,
            1 => self.multi_statements = false,
            _ => return self.send_error(&SqlError::new(ErrorCode::UnknownComError, "Unknown command")),
        }
        self.send_end_of_rows(0, self.session.status_flags())
    }

    /// `COM_CHANGE_USER`: the exchange of a login again, with the same nonce. When it fails the connection closes.
    async fn change_user(&mut self, packet: &[u8]) -> Result<Next, ConnectionError> {
        let parsed = handshake::parse_change_user(packet).ok_or_else(|| {
            ConnectionError::Refused(SqlError::new(
                ErrorCode::MalformedPacket,
                "Malformed communication packet.",
            ))
        })?;
        let claim = Claim {
            host: self.options.client_host.clone(),
            secure: self.is_secure,
            uid: self.uid,
            library: handshake::library_version(&self.options.attributes),
            ..parsed.claim
        };
        let user = claim.user.clone();
        self.events.claim(&user);
        let account =
            auth::authenticate(&mut self.stream, &self.shared.db, &self.shared.auth, &self.nonce, claim)
                .await
                .map_err(|error| match error {
                    AuthError::Denied(error) => ConnectionError::Refused(error),
                    AuthError::Packet(error) => ConnectionError::Packet(error),
                })?;
        self.close_statements().await;
        self.options.user = user;
        self.options.account = Some((account.user, account.host));
        self.options.database = None;
        self.options.collation_id = parsed.collation_id.unwrap_or(self.options.collation_id);
        let mut result = self.session.change_user(self.options.clone()).await;
        self.log_login("Change user");
        self.session.enforce_account_limits().map_err(ConnectionError::Refused)?;
        handshake::check_password_expiry(&self.session, self.capabilities)?;
        if let (Ok(_), Some(database)) = (&result, &parsed.database) {
            result = self.session.use_database(database).await;
        }
        let ok = result.map_err(ConnectionError::Refused)?;
        let requested = SessionOptions { database: parsed.database, ..self.options.clone() };
        self.events.authenticated(&requested).map_err(ConnectionError::Refused)?;
        self.send_ok(&ok)?;
        Ok(Next::Command)
    }
}

/// Does a piece of a session's work while watching whether its client is still there: work that is useless without the
/// client is killed, and awaited all the same, so that it cleans up behind itself.
async fn attended<T>(
    stream: &mut PacketStream,
    process: &Process,
    mut work: Pin<&mut impl Future<Output = T>>,
) -> T {
    tokio::select! {
        biased;
        done = &mut work => return done,
        () = stream.gone() => {}
    }
    process.notice_lost_client();
    work.await
}

/// What a client learns of a panic; the panic itself is in the log.
fn internal_error() -> SqlError {
    let message = "Internal error while executing the statement; closing the connection. See the server log";
    SqlError::new(ErrorCode::UnknownError, message)
}

/// Statement texts and names are UTF-8.
fn text_of(bytes: &[u8]) -> Result<&str, SqlError> {
    std::str::from_utf8(bytes).map_err(|error| {
        let rest = &bytes[error.valid_up_to()..];
        let shown: String = rest.iter().take(6).map(|byte| format!("\\x{byte:02X}")).collect();
        SqlError::new(
            ErrorCode::InvalidCharacterString,
            format!("Invalid utf8mb4 character string: '{shown}'"),
        )
    })
}

#[cfg(test)]
mod tests;
