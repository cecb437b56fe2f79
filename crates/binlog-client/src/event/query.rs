//! Statements, with the session settings that give them their meaning.

use super::{EventBody, Header, code, compression};
use crate::error::Result;
use crate::input::{Input, lossy};

const NO_FOREIGN_KEY_CHECKS: u64 = 1 << 26;
/// Replaces the count of a list of databases that was too long to log.
const TOO_MANY_DATABASES: u8 = 254;

/// A logged statement. Settings that the event does not have are `None`.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct QueryEvent {
    /// The text, in the character set of `client_collation`.
    pub sql: Vec<u8>,
    /// The default database, or empty.
    pub database: String,
    /// The error with which the statement ended on the source, or zero.
    pub error_code: u16,
    /// `NOW(6)`, in microseconds since 1970.
    pub now_micros: u64,
    /// The bits of `sql_mode`.
    pub sql_mode: Option<u64>,
    /// `foreign_key_checks`.
    pub foreign_key_checks: Option<bool>,
    /// The id of a collation of `character_set_client`.
    pub client_collation: Option<u16>,
    /// The id of `collation_connection`.
    pub connection_collation: Option<u16>,
    /// The id of `collation_server`.
    pub server_collation: Option<u16>,
    /// The id of `default_collation_for_utf8mb4`.
    pub utf8mb4_collation: Option<u16>,
    /// `time_zone`.
    pub time_zone: Option<String>,
    /// `explicit_defaults_for_timestamp`.
    pub explicit_timestamp_defaults: Option<bool>,
    /// `auto_increment_increment` and `auto_increment_offset`.
    pub auto_increment: Option<(u16, u16)>,
}

impl std::fmt::Debug for QueryEvent {
    /// Omits the text, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueryEvent").field("database", &self.database).finish_non_exhaustive()
    }
}

pub(super) fn parse(input: &mut Input<'_>, header: &Header) -> Result<EventBody> {
    // The thread id and the execution time.
    input.take(8)?;
    let (database_length, error_code) = (input.byte()?, input.little(2)? as u16);
    let mut settings = Input::new(input.counted(2)?, "query event");
    let database = input.take(database_length.into())?;
    input.byte()?;
    let sql = match input.rest {
        b"BEGIN" => return Ok(EventBody::Begin(None)),
        b"COMMIT" => return Ok(EventBody::Commit),
        _ if header.code == code::QUERY_COMPRESSED => compression::inflate(input)?,
        sql => sql.to_vec(),
    };
    if sql.starts_with(b"XA START ") {
        return Ok(EventBody::BeginXa(None));
    }
    let now_micros = u64::from(header.timestamp) * 1_000_000;
    let mut query =
        QueryEvent { sql, database: lossy(database), error_code, now_micros, ..QueryEvent::default() };
    while !settings.rest.is_empty() {
        match settings.byte()? {
            130 => return Ok(EventBody::Unsupported("binlog_alter_two_phase".to_owned())),
            setting => read_setting(&mut query, setting, &mut settings)?,
        }
    }
    Ok(EventBody::Query(Box::new(query)))
}

/// The codes are the `Q_*` constants of the servers' `Query_event`.
fn read_setting(query: &mut QueryEvent, setting: u8, input: &mut Input<'_>) -> Result<()> {
    match setting {
        0 => query.foreign_key_checks = Some(input.little(4)? & NO_FOREIGN_KEY_CHECKS == 0),
        1 => query.sql_mode = Some(input.little(8)?),
        3 => query.auto_increment = Some((input.little(2)? as u16, input.little(2)? as u16)),
        4 => {
            query.client_collation = Some(input.little(2)? as u16);
            query.connection_collation = Some(input.little(2)? as u16);
            query.server_collation = Some(input.little(2)? as u16);
        }
        5 => query.time_zone = Some(lossy(input.counted(1)?)),
        13 | 128 => query.now_micros += input.little(3)?,
        16 => query.explicit_timestamp_defaults = Some(input.byte()? != 0),
        18 => query.utf8mb4_collation = Some(input.little(2)? as u16),
        // The others are only skipped.
        6 => _ = input.counted(1)?,
        7 | 8 => _ = input.take(2)?,
        9 | 17 | 129 => _ = input.take(8)?,
        10 => _ = input.take(4)?,
        11 => _ = (input.counted(1)?, input.counted(1)?),
        12 => match input.byte()? {
            TOO_MANY_DATABASES => {}
            count => (0..count).for_each(|_| _ = input.terminated()),
        },
        19 | 20 => _ = input.byte()?,
        // Its length is unknown. Servers write new settings last for this reason.
        _ => input.rest = &[],
    }
    Ok(())
}
