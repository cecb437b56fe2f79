//! Passes connection and statement events to a plugin.

use std::sync::Arc;

use tidewater_parser::ast::Command;
use tidewater_parser::mask_passwords;
use tidewater_plugin_sdk::abi::Field;
use tidewater_session::Extensions;
use tidewater_session::extensions::{
    Admission, ConnectionEvent, ConnectionHook, ConnectionInfo, StatementInfo, StatementKind,
    StatementObserver, StatementRecord,
};
use tidewater_types::SqlError;

use crate::lifecycle::LoadedPlugin;
use crate::manifest::{Event, Manifest};
use crate::sandbox::{FieldWriter, Input};

pub(crate) fn register(extensions: &mut Extensions, manifest: &Manifest, plugin: &Arc<LoadedPlugin>) {
    let hooks = Arc::new(Hooks { plugin: Arc::clone(plugin), events: manifest.events.clone() });
    if hooks.events.iter().any(|event| matches!(event, Event::Starting | Event::Completed)) {
        extensions.add_observer(hooks.clone());
    }
    extensions.add_connection_hook(hooks);
}

struct Hooks {
    plugin: Arc<LoadedPlugin>,
    events: Vec<Event>,
}

impl Hooks {
    fn ask(&self, event: Event, input: &dyn Input) -> Result<(), SqlError> {
        if self.events.contains(&event) && self.plugin.is_enabled() {
            self.plugin.call(event.operation(), input)?;
        }
        Ok(())
    }

    /// The event has already happened, so a failure is only counted and logged.
    fn report(&self, event: Event, input: &dyn Input) {
        let _ = self.ask(event, input);
    }
}

impl ConnectionHook for Hooks {
    fn admit(&self, event: ConnectionEvent, connection: &ConnectionInfo) -> Result<(), SqlError> {
        match event {
            ConnectionEvent::PreAuth => self.ask(Event::PreAuth, connection),
            ConnectionEvent::Connected => self.ask(Event::Connected, connection),
            ConnectionEvent::ChangeUser => self.ask(Event::ChangeUser, connection),
            _ => Ok(()),
        }
    }

    fn notify(&self, event: ConnectionEvent, connection: &ConnectionInfo) {
        match event {
            ConnectionEvent::Rejected => self.report(Event::Rejected, connection),
            ConnectionEvent::Disconnected => self.report(Event::Disconnected, connection),
            _ => {}
        }
    }
}

impl StatementObserver for Hooks {
    fn admit(&self, statement: &StatementInfo<'_>) -> Admission {
        match self.ask(Event::Starting, statement) {
            Err(error) if !is_admin_plugins(statement) => Admission::Refuse(error),
            _ => Admission::Run,
        }
    }

    fn finish(&self, record: &StatementRecord<'_>) {
        self.report(Event::Completed, record);
    }

    fn needs_access_details(&self) -> bool {
        self.plugin.is_enabled()
    }
}

/// An administrator must be able to disable a plugin that refuses everything.
fn is_admin_plugins(statement: &StatementInfo<'_>) -> bool {
    statement.kind == StatementKind::AdminCommands && matches!(statement.parse(), Some(Command::Plugin(_)))
}

impl Input for ConnectionInfo {
    fn write(&self, field: Field, output: &mut FieldWriter<'_>) {
        match field {
            Field::ConnectionId => output.number(self.id),
            Field::User => output.text(&self.user),
            Field::Host => output.text(&self.host),
            Field::Database => output.text(self.database.as_deref().unwrap_or_default()),
            Field::Transport => output.text(self.transport.name()),
            Field::TlsVersion => output.text(self.tls_version.as_deref().unwrap_or_default()),
            Field::ErrorCode => output.number(self.error.as_ref().map_or(0, |error| error.code.into())),
            _ => {}
        }
    }
}

impl Input for StatementInfo<'_> {
    fn write(&self, field: Field, output: &mut FieldWriter<'_>) {
        match field {
            Field::ConnectionId => output.number(self.client.connection_id),
            Field::User => output.text(self.client.user),
            Field::Host => output.text(self.client.host),
            Field::Roles => {
                output.list(self.client.roles.iter().flat_map(|(name, host)| [name.as_str(), host.as_str()]))
            }
            Field::Database => output.text(self.database),
            Field::Kind => output.text(self.kind.as_str()),
            Field::NestingLevel => output.number(self.nesting_level.into()),
            Field::StartMicros => output.number(self.start_micros.unsigned_abs()),
            // A password cannot be located in text that is not SQL.
            _ if self.kind == StatementKind::Invalid => {}
            Field::Text => output.text(&mask_passwords(self.sql, self.settings.sql_mode)),
            Field::NormalizedText => output.text(&self.normalized().text),
            Field::Digest => output.text(&self.normalized().digest),
            _ => {}
        }
    }
}

impl Input for StatementRecord<'_> {
    fn write(&self, field: Field, output: &mut FieldWriter<'_>) {
        match field {
            Field::ErrorCode => output.number(self.error.map_or(0, |error| error.code.into())),
            Field::RowCount => output.number(self.cost.rows_sent + self.cost.rows_affected),
            Field::DurationNanos => output.number(self.cost.total_nanos),
            Field::Tables => output.list(
                self.tables.iter().flat_map(|used| [&*used.database, &*used.table, used.access.name()]),
            ),
            _ => self.statement.write(field, output),
        }
    }
}
