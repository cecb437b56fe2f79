//! Statements, with the session settings that give them their meaning.

use super::{EventBody, Header, code, compression};
use crate::error::Result;
use crate::input::{Input, lossy};

/// Bits of the session's options. Those from `NO_CHECK_CONSTRAINTS` are MariaDB's.
const AUTO_IS_NULL: u64 = 1 << 14;
const NOT_AUTOCOMMIT: u64 = 1 << 19;
const NO_FOREIGN_KEY_CHECKS: u64 = 1 << 26;
const NO_UNIQUE_CHECKS: u64 = 1 << 27;
const NO_CHECK_CONSTRAINTS: u64 = 1 << 15;
const EXPLICIT_TIMESTAMP_DEFAULTS: u64 = 1 << 24;
const IF_EXISTS: u64 = 1 << 28;
const INSERT_HISTORY: u64 = 1 << 30;
/// These affect only statements that change rows, or let the source omit a check that a replica may still make.
const IRRELEVANT_OPTIONS: u64 =
    AUTO_IS_NULL | NOT_AUTOCOMMIT | NO_UNIQUE_CHECKS | NO_CHECK_CONSTRAINTS | INSERT_HISTORY;
/// The phases of `binlog_alter_two_phase`.
const START_ALTER: u8 = 2;
const COMMIT_ALTER: u8 = 4;
const ROLLBACK_ALTER: u8 = 8;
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
    /// The id of `collation_database`, if it differs from the collation of the default database.
    pub database_collation: Option<u16>,
    /// The id of `default_collation_for_utf8mb4`.
    pub utf8mb4_collation: Option<u16>,
    /// `time_zone`.
    pub time_zone: Option<String>,
    /// `explicit_defaults_for_timestamp`.
    pub explicit_timestamp_defaults: Option<bool>,
    /// `auto_increment_increment` and `auto_increment_offset`.
    pub auto_increment: Option<(u16, u16)>,
    /// Whether MariaDB logged the statement. Its dialect, its collation ids and some bits of `sql_mode` differ.
    pub is_mariadb: bool,
    /// MariaDB's `sql_if_exists`.
    pub if_exists: bool,
    /// The number of `lc_time_names`. Zero is `en_US`.
    pub time_locale: u16,
    /// The user and host of `CURRENT_USER()`.
    pub invoker: Option<(String, String)>,
    /// The databases that the statement used, also through views and stored programs. Only MySQL lists them.
    pub databases: Option<Vec<String>>,
    /// MariaDB's `character_set_collations`: for each character set, the ids of its built-in and its current default.
    pub default_collations: Vec<(u16, u16)>,
    /// Whether this only announces or withdraws a two-phase `ALTER TABLE`. The event that commits one repeats the text.
    pub is_tentative: bool,
    /// Describes a setting that is not understood. The statement may mean something else without it.
    pub unknown_setting: Option<String>,
}

/// The kind of server that wrote a log.
#[derive(Clone, Copy, Default)]
pub(super) struct Dialect {
    pub(super) is_mariadb: bool,
    /// Whether the options of a statement include `explicit_defaults_for_timestamp`.
    has_timestamp_option: bool,
}

impl Dialect {
    /// `version` begins with the server's version, as in a format description.
    pub(super) fn of(version: &str) -> Self {
        let is_mariadb = version.contains("MariaDB");
        let numbers: Vec<u32> =
            version.split(['.', '-']).take(3).map_while(|part| part.parse().ok()).collect();
        let is_recent = match numbers[..] {
            [10, minor @ 5..=9, patch] => patch >= [17, 9, 5, 4, 2][minor as usize - 5],
            [major, minor, _] => (major, minor) >= (10, 10),
            _ => false,
        };
        Self { is_mariadb, has_timestamp_option: is_mariadb && is_recent }
    }
}

impl std::fmt::Debug for QueryEvent {
    /// Omits the text, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueryEvent").field("database", &self.database).finish_non_exhaustive()
    }
}

pub(super) fn parse(input: &mut Input<'_>, header: &Header, dialect: Dialect) -> Result<EventBody> {
    // The thread id and the execution time.
    input.take(8)?;
    let (database_length, error_code) = (input.byte()?, input.little(2)? as u16);
    let settings_length = input.little(2)? as usize;
    if header.code == code::EXECUTE_LOAD_QUERY {
        // The id of the file, the place of its name in the text, and the handling of duplicates.
        input.take(13)?;
    }
    let mut settings = Input::new(input.take(settings_length)?, "query event");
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
    query.is_mariadb = dialect.is_mariadb;
    while !settings.rest.is_empty() {
        read_setting(&mut query, &mut settings, dialect)?;
    }
    Ok(EventBody::Query(Box::new(query)))
}

/// The codes are the `Q_*` constants of the servers' `Query_event`. Those from 128 are MariaDB's.
fn read_setting(query: &mut QueryEvent, input: &mut Input<'_>, dialect: Dialect) -> Result<()> {
    match input.byte()? {
        0 => read_options(query, input.little(4)?, dialect),
        1 => query.sql_mode = Some(input.little(8)?),
        3 => query.auto_increment = Some((input.little(2)? as u16, input.little(2)? as u16)),
        4 => {
            query.client_collation = Some(input.little(2)? as u16);
            query.connection_collation = Some(input.little(2)? as u16);
            query.server_collation = Some(input.little(2)? as u16);
        }
        5 => query.time_zone = Some(lossy(input.counted(1)?)),
        7 => query.time_locale = input.little(2)? as u16,
        11 => query.invoker = Some((lossy(input.counted(1)?), lossy(input.counted(1)?))),
        12 => match input.byte()? {
            TOO_MANY_DATABASES => {}
            count => query.databases = Some((0..count).map(|_| lossy(input.terminated())).collect()),
        },
        13 | 128 => query.now_micros += input.little(3)?,
        16 => query.explicit_timestamp_defaults = Some(input.byte()? != 0),
        18 => query.utf8mb4_collation = Some(input.little(2)? as u16),
        130 => {
            let phase = input.byte()?;
            query.is_tentative = phase & (START_ALTER | ROLLBACK_ALTER) != 0;
            if phase & (COMMIT_ALTER | ROLLBACK_ALTER) != 0 {
                // The sequence number of the announcement.
                input.take(8)?;
            }
        }
        131 => {
            for _ in 0..input.byte()? {
                query.default_collations.push((input.little(2)? as u16, input.little(2)? as u16));
            }
        }
        // The catalog, which is always the same.
        6 => _ = input.counted(1)?,
        8 => query.database_collation = Some(input.little(2)? as u16),
        // The tables of a multiple-table UPDATE, and the ids with which the source recovers DDL after a crash.
        9 | 17 | 129 => _ = input.take(8)?,
        // The length of the event before it was copied to a relay log.
        10 => _ = input.take(4)?,
        // sql_require_primary_key only refuses statements, and default_table_encryption only affects files.
        19 | 20 => _ = input.byte()?,
        // Its length is unknown, so the settings after it are lost too.
        code => {
            query.unknown_setting = Some(format!("status variable {code}"));
            input.rest = &[];
        }
    }
    Ok(())
}

fn read_options(query: &mut QueryEvent, options: u64, dialect: Dialect) {
    let mut known = IRRELEVANT_OPTIONS | NO_FOREIGN_KEY_CHECKS;
    query.foreign_key_checks = Some(options & NO_FOREIGN_KEY_CHECKS == 0);
    if dialect.is_mariadb {
        known |= IF_EXISTS | EXPLICIT_TIMESTAMP_DEFAULTS;
        query.if_exists = options & IF_EXISTS != 0;
    }
    if dialect.has_timestamp_option {
        query.explicit_timestamp_defaults = Some(options & EXPLICIT_TIMESTAMP_DEFAULTS != 0);
    }
    if options & !known != 0 {
        query.unknown_setting = Some(format!("session option {:#x}", options & !known));
    }
}
