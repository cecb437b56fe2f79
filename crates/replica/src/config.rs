//! The settings of a channel, and the options that change them.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidewater_binlog_client::{ConnectOptions, GtidSet, Position, TlsMode};
use tidewater_parser::ast::ReplicaOption;
use tidewater_statement::error::{tidb_error, unsupported};
use tidewater_types::{ErrorDefinition, SqlError};

use crate::filter::Filter;
use crate::progress::Progress;

const BAD_UNTIL: ErrorDefinition = ErrorDefinition::new(
    1277,
    b"HY000",
    "Incorrect parameter or combination of parameters for START REPLICA UNTIL",
);
const POSITION_WITH_GTIDS: ErrorDefinition = ErrorDefinition::new(
    1776,
    b"HY000",
    "Parameters SOURCE_LOG_FILE and SOURCE_LOG_POS cannot be set when SOURCE_AUTO_POSITION is active.",
);
const WRONG_ARGUMENTS: u16 = 1210;
const TEXT_BYTES_MAX: usize = 511;
const HEARTBEAT_SECS_MAX: f64 = 4_294_967.0;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Config {
    pub(crate) source: ConnectOptions,
    pub(crate) uses_gtids: bool,
    pub(crate) connect_retry_secs: u32,
    /// Zero is unlimited.
    pub(crate) retry_count: u64,
    pub(crate) heartbeat: Option<Duration>,
    pub(crate) delay_secs: u32,
    pub(crate) ignored_server_ids: Vec<u32>,
    /// The events of a transaction that needs more bytes go to disk. With zero, only the memory budget decides.
    pub(crate) transaction_memory_limit: usize,
    pub(crate) filter: Filter,
    pub(crate) until: Option<Until>,
}

/// Where a channel stops by itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Until {
    Position(Position),
    BeforeGtids(GtidSet),
    AfterGtids(GtidSet),
}

impl Default for Config {
    fn default() -> Self {
        let mut source = ConnectOptions::default();
        source.tls.mode = TlsMode::Preferred;
        source.requests_public_key = false;
        Self {
            source,
            uses_gtids: false,
            connect_retry_secs: 60,
            retry_count: 86_400,
            heartbeat: None,
            delay_secs: 0,
            ignored_server_ids: Vec::new(),
            transaction_memory_limit: 512 << 20,
            filter: Filter::default(),
            until: None,
        }
    }
}

impl Config {
    /// Applies the options of `CHANGE REPLICATION SOURCE TO`.
    pub(crate) fn change(
        &mut self,
        progress: &mut Progress,
        options: &[ReplicaOption],
    ) -> Result<(), SqlError> {
        let address = (self.source.host.clone(), self.source.port);
        let (mut file, mut offset) = (None, None);
        for option in options {
            match option.name.as_str() {
                "SOURCE_LOG_FILE" => file = Some(text(option)?),
                "SOURCE_LOG_POS" => offset = Some(parse::<u32>(option)?),
                "SOURCE_GTID_SET" => {
                    progress.gtids = parse(option)?;
                    progress.move_to(Position::default());
                }
                _ => self.set(option)?,
            }
        }
        if address != (self.source.host.clone(), self.source.port) {
            progress.position = Position::default();
        }
        if file.is_some() || offset.is_some() {
            if self.uses_gtids {
                return Err(POSITION_WITH_GTIDS.with(&[]));
            }
            let file = file.map_or_else(|| progress.position.file.clone(), Into::into);
            let position = Position { file, offset: offset.unwrap_or(4).into() };
            if position != progress.position {
                progress.move_to(position);
            }
        }
        Ok(())
    }

    fn set(&mut self, option: &ReplicaOption) -> Result<(), SqlError> {
        let source = &mut self.source;
        match option.name.as_str() {
            "SOURCE_HOST" if text(option)?.is_empty() => return Err(invalid(option)),
            "SOURCE_HOST" => source.host = text(option)?,
            "SOURCE_PORT" => source.port = parse(option)?,
            "SOURCE_USER" => source.user = text(option)?,
            "SOURCE_PASSWORD" => source.password = text(option)?,
            "GET_SOURCE_PUBLIC_KEY" => source.requests_public_key = flag(option)?,
            "SOURCE_SSL" => {
                source.tls.mode = if flag(option)? { TlsMode::Required } else { TlsMode::Disabled }
            }
            "SOURCE_SSL_CA" => source.tls.ca = text(option)?,
            "SOURCE_SSL_CERT" => source.tls.certificate = text(option)?,
            "SOURCE_SSL_KEY" => source.tls.key = text(option)?,
            "SOURCE_SSL_VERIFY_SERVER_CERT" => source.tls.verifies_host = flag(option)?,
            "SOURCE_AUTO_POSITION" => self.uses_gtids = flag(option)?,
            "SOURCE_USE_GTID" => match text(option)?.to_lowercase().as_str() {
                "no" => self.uses_gtids = false,
                "slave_pos" | "replica_pos" | "current_pos" => self.uses_gtids = true,
                _ => return Err(invalid(option)),
            },
            "SOURCE_CONNECT_RETRY" => self.connect_retry_secs = parse::<u32>(option)?.max(1),
            "SOURCE_RETRY_COUNT" => self.retry_count = parse(option)?,
            "SOURCE_HEARTBEAT_PERIOD" => match parse::<f64>(option)? {
                seconds @ 0.0..=HEARTBEAT_SECS_MAX => self.heartbeat = Some(Duration::from_secs_f64(seconds)),
                _ => return Err(invalid(option)),
            },
            "SOURCE_DELAY" => self.delay_secs = parse(option)?,
            "IGNORE_SERVER_IDS" => {
                let ids: Result<_, _> = option.values.iter().map(|id| id.parse()).collect();
                self.ignored_server_ids = ids.map_err(|_| invalid(option))?;
            }
            "TRANSACTION_MEMORY_LIMIT" => self.transaction_memory_limit = parse(option)?,
            // This always holds.
            "REQUIRE_ROW_FORMAT" if flag(option)? => {}
            name => return Err(unsupported(&format!("the replication option {name}"))),
        }
        Ok(())
    }
}

impl Until {
    pub(crate) fn parse(options: &[ReplicaOption]) -> Result<Option<Self>, SqlError> {
        let mut options: Vec<_> = options.iter().map(|option| (option.name.as_str(), option)).collect();
        options.sort_by_key(|(name, _)| *name);
        Ok(Some(match options[..] {
            [] => return Ok(None),
            [("SOURCE_LOG_FILE", file), ("SOURCE_LOG_POS", offset)] => {
                Self::Position(Position { file: text(file)?.into(), offset: parse(offset)? })
            }
            [("SQL_BEFORE_GTIDS", set)] => Self::BeforeGtids(parse(set)?),
            [("SQL_AFTER_GTIDS" | "SOURCE_GTID_POS", set)] => Self::AfterGtids(parse(set)?),
            _ => return Err(BAD_UNTIL.with(&[])),
        }))
    }
}

fn parse<T: FromStr>(option: &ReplicaOption) -> Result<T, SqlError> {
    option.values.first().and_then(|value| value.parse().ok()).ok_or_else(|| invalid(option))
}

fn text(option: &ReplicaOption) -> Result<String, SqlError> {
    let text: String = parse(option)?;
    if text.len() > TEXT_BYTES_MAX || text.contains(['\0', '\n']) { Err(invalid(option)) } else { Ok(text) }
}

fn flag(option: &ReplicaOption) -> Result<bool, SqlError> {
    Ok(parse::<u8>(option)? != 0)
}

/// Omits the value, which may be a password.
pub(crate) fn invalid(option: &ReplicaOption) -> SqlError {
    tidb_error(WRONG_ARGUMENTS, format!("Incorrect arguments to {}", option.name))
}
