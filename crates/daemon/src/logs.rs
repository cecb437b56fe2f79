//! Logs on standard error, as text or JSON, with a copy in memory for `cluster_log`.

use std::fmt;
use std::io::{IsTerminal, Write};
use std::sync::OnceLock;

use anyhow::Context as _;
use clap::ValueEnum;
use serde_json::{Map, Value, json};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, reload};

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

pub(crate) fn start(level: &str, format: LogFormat) -> anyhow::Result<()> {
    FORMAT.get_or_init(|| format);
    let (filter, handle) = reload::Layer::new(filter_for(level)?);
    let uses_color =
        std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let text = tracing_subscriber::fmt::layer()
        .with_ansi(uses_color)
        .with_writer(std::io::stderr)
        .log_internal_errors(false);
    tracing_subscriber::registry()
        .with(Structured)
        .with((format == LogFormat::Text).then_some(text))
        .with(filter)
        .init();
    crate::live_config::register_log_filter(
        level,
        Box::new(move |level| Ok(handle.reload(filter_for(level)?)?)),
    );
    Ok(())
}

fn filter_for(level: &str) -> anyhow::Result<EnvFilter> {
    // It warns of every message to a member that is away, many times a second; what comes of it is logged by its users.
    // Its API layer logs at ERROR what it also returns, such as a membership change that met a leader transfer and is
    // retried. Fatal errors are logged by its core.
    // The WKT parser warns of a user's invalid text, which is already an error of the statement. The geometry
    // library warns once per row of an invalid polygon.
    EnvFilter::try_new(format!("openraft=error,openraft::raft::=off,wkt=off,geo=off,{level}"))
        .with_context(|| format!("invalid log level {level:?}"))
}

/// Prints a line for the operator, such as an address, regardless of the log level. It is not kept in memory, so it may
/// contain a generated password.
pub fn announce(line: impl fmt::Display) {
    announce_at(Level::INFO, &line.to_string());
}

pub(crate) fn announce_at(level: Level, line: &str) {
    match FORMAT.get() {
        Some(LogFormat::Json) => print(
            &Fields { message: line.trim().to_owned(), ..Fields::default() }.to_json(level, "tidewater"),
        ),
        _ => print(line),
    }
}

/// Unlike `eprintln!`, this does not panic when the log disk is full.
fn print(line: &str) {
    let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
}

struct Structured;

impl<S: Subscriber> Layer<S> for Structured {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        let mut fields = Fields::default();
        event.record(&mut fields);
        let others: String = fields.others.iter().map(|(name, value)| format!(" {name}={value}")).collect();
        tidewater_telemetry::record_log(level.as_str(), target, &format!("{}{others}", fields.message));
        if FORMAT.get() == Some(&LogFormat::Json) {
            print(&fields.to_json(level, target));
        }
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Map<String, Value>,
}

impl Fields {
    fn to_json(&self, level: Level, target: &str) -> String {
        let mut time = String::new();
        let _ = SystemTime.format_time(&mut Writer::new(&mut time));
        let (level, Self { message, others }) = (level.as_str(), self);
        json!({ "time": time, "level": level, "target": target, "message": message, "fields": others })
            .to_string()
    }

    fn set(&mut self, field: &Field, value: impl Into<Value>) {
        match (field.name(), value.into()) {
            ("message", Value::String(message)) => self.message = message,
            (name, value) => drop(self.others.insert(name.to_owned(), value)),
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.set(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.set(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field, value);
    }
}
