//! The hooks of the audit log.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use tidewater_session::Database;
use tidewater_session::extensions::{
    Admission, ConnectionEvent, ConnectionHook, ConnectionInfo, Plugin, Service, StatementInfo,
    StatementObserver, StatementRecord, async_trait,
};
use tidewater_sysvars::{GlobalRecording, Redaction};
use tidewater_types::clock::WallClock;
use tidewater_types::{ErrorCode, SqlError};

use crate::class::Classes;
use crate::file::LogFile;
use crate::record;
use crate::settings::{Settings, Variables};
use crate::writer::{Urgency, Writer};

const SQL_BYTES_MAX: u32 = 64 << 10;

pub(crate) struct AuditLog {
    path: PathBuf,
    variables: Variables,
    settings: Arc<ArcSwap<Settings>>,
    is_enabled: AtomicBool,
    running: OnceLock<(Writer, Arc<dyn WallClock>)>,
}

impl AuditLog {
    pub(crate) fn new(path: &Path, variables: Variables) -> Self {
        let settings = Arc::new(ArcSwap::from_pointee(variables.read()));
        Self { path: path.to_owned(), variables, settings, is_enabled: true.into(), running: OnceLock::new() }
    }

    fn record_state(&self, event: &'static str) {
        if let Some((writer, clock)) = self.running.get() {
            writer.push(&record::state(clock.now_micros(), event), Urgency::Synced);
        }
    }

    fn unwritable(&self, reason: impl Display) -> SqlError {
        SqlError::new(
            ErrorCode::UnknownError,
            format!("Plugin 'audit' cannot write {}: {reason}", self.path.display()),
        )
    }
}

impl StatementObserver for AuditLog {
    fn admit(&self, statement: &StatementInfo<'_>) -> Admission {
        let Some((writer, _)) = self.running.get() else { return Admission::Run };
        if !(writer.is_failing() || writer.is_behind())
            || !self.is_enabled.load(Relaxed)
            || Classes::of_statement(statement) == Classes::AUDIT
        {
            Admission::Run
        } else if !writer.is_failing() {
            let drained = writer.drain(Urgency::Batched);
            Admission::Wait(Box::pin(async { drained.await.or(Ok(())) }))
        } else if self.settings.load().is_strict {
            let message = "Plugin 'audit' cannot write its log, and audit_log_strict is ON";
            Admission::Refuse(SqlError::new(ErrorCode::UnknownError, message))
        } else {
            Admission::Run
        }
    }

    fn finish(&self, record: &StatementRecord<'_>) {
        let Some((writer, _)) = self.running.get() else { return };
        let (classes, settings) = (Classes::of_record(record), self.settings.load());
        let is_selected = self.is_enabled.load(Relaxed)
            && settings.selects(classes, record.statement.client.user, record.tables);
        if !is_selected && !classes.contains(Classes::AUDIT) {
            return;
        }
        // A session's own `tidb_redact_log` must not hide what it did.
        let mut statement = record.statement;
        statement.settings.redaction =
            if settings.redacts && classes != Classes::AUDIT { Redaction::On } else { Redaction::Off };
        let sql = statement.recordable_text(&GlobalRecording::default(), SQL_BYTES_MAX);
        let is_change =
            classes.intersects(Classes::AUDIT | Classes::ACCOUNT | Classes::DDL) && record.error.is_none();
        let urgency = if is_change { Urgency::Synced } else { Urgency::Batched };
        writer.push(&record::statement(record, classes, &sql), urgency);
    }

    fn needs_access_details(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }
}

impl ConnectionHook for AuditLog {
    fn notify(&self, event: ConnectionEvent, connection: &ConnectionInfo) {
        let event = match event {
            ConnectionEvent::Connected => "connect",
            ConnectionEvent::ChangeUser => "change_user",
            ConnectionEvent::Rejected => "reject",
            ConnectionEvent::Disconnected => "disconnect",
            _ => return,
        };
        if let Some((writer, clock)) = self.running.get()
            && self.is_enabled.load(Relaxed)
            && self.settings.load().selects(Classes::CONNECTION, &connection.user, &[])
        {
            writer.push(&record::connection(clock.now_micros(), event, connection), Urgency::Batched);
        }
    }
}

#[async_trait]
impl Service for AuditLog {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        self.reload(db).await?;
        let (clock, settings) = (&db.services().clock, Arc::clone(&self.settings));
        let writer = LogFile::open(&self.path)
            .and_then(|file| Writer::start(file, Arc::clone(clock), move || settings.load().rotation))
            .map_err(|error| self.unwritable(error))?;
        self.running.get_or_init(|| (writer, Arc::clone(clock)));
        self.record_state("start");
        if !self.is_enabled.load(Relaxed) {
            self.record_state("disable");
        }
        self.flush().await
    }

    async fn reload(&self, _: &Arc<Database>) -> Result<(), SqlError> {
        self.settings.store(Arc::new(self.variables.read()));
        Ok(())
    }

    async fn stop(&self) {
        self.record_state("stop");
        if let Some((writer, _)) = self.running.get() {
            writer.close().await;
        }
    }
}

#[async_trait]
impl Plugin for AuditLog {
    fn set_enabled(&self, is_enabled: bool) {
        if self.is_enabled.swap(is_enabled, Relaxed) != is_enabled {
            self.record_state(if is_enabled { "enable" } else { "disable" });
        }
    }

    async fn flush(&self) -> Result<(), SqlError> {
        let Some((writer, _)) = self.running.get() else { return Ok(()) };
        writer.drain(Urgency::Synced).await.map_err(|reason| self.unwritable(reason))
    }
}
