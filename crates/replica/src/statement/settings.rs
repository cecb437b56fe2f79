//! The session settings of a logged statement. Each is applied here or in a neighboring module, or stops the channel.
//! Those that cannot affect a definition are not decoded at all; see `QueryEvent`.

use std::borrow::Cow;

use tidewater_binlog_client::QueryEvent;
use tidewater_binlog_client::internal::mariadb;
use tidewater_parser::ast::Statement;
use tidewater_session::Session;
use tidewater_types::{Charset, Collation, SqlError, SqlMode};

use super::local::Local;
use super::tokens::Tokens;
use crate::failure::fatal;
use crate::run::Context;

/// Bits of `sql_mode` that MySQL 8 does not have. These only change what SHOW prints or which options are accepted,
/// or are combinations whose parts have bits of their own: IGNORE_BAD_TABLE_OPTIONS, POSTGRESQL, DB2, NO_KEY_OPTIONS,
/// NO_TABLE_OPTIONS, NO_FIELD_OPTIONS, MYSQL323 and MYSQL40.
const IRRELEVANT_MODES: u64 = (1 << 4) | (1 << 8) | (1 << 11) | (0b1_1111 << 13);
const UNSUPPORTED_MODES: [(u64, &str); 3] = [(1 << 9, "ORACLE"), (1 << 10, "MSSQL"), (1 << 12, "MAXDB")];
/// MariaDB's own bits. The first has the place of MySQL's TIME_TRUNCATE_FRACTIONAL.
const EMPTY_STRING_IS_NULL: u64 = 1 << 32;
const SIMULTANEOUS_ASSIGNMENT: u64 = 1 << 33;
const TIME_ROUND_FRACTIONAL: u64 = 1 << 34;

/// Returns the statement in UTF-8.
pub(super) fn text(query: &QueryEvent) -> Cow<'_, [u8]> {
    let charset = query
        .client_collation
        .and_then(|id| collation(query, id))
        .map_or(Charset::Utf8mb4, Collation::charset);
    tidewater_parser::transcode(&query.sql, charset, sql_mode(query))
}

/// Returns the modes that the source and this server have in common.
pub(super) fn sql_mode(query: &QueryEvent) -> SqlMode {
    let bits = query.sql_mode.map(|bits| if query.is_mariadb { bits & !EMPTY_STRING_IS_NULL } else { bits });
    bits.map_or(SqlMode::DEFAULT, SqlMode::from_bits_truncate) - SqlMode::NO_AUTO_CREATE_USER
}

/// Whether the source cuts fractional seconds off, as MariaDB does by default.
pub(super) fn truncates_times(query: &QueryEvent) -> bool {
    match query.is_mariadb {
        true => query.sql_mode.unwrap_or(0) & TIME_ROUND_FRACTIONAL == 0,
        false => sql_mode(query).contains(SqlMode::TIME_TRUNCATE_FRACTIONAL),
    }
}

/// Fails if the statement depends on a setting that cannot be reproduced.
pub(super) fn check(query: &QueryEvent, sql: &[u8]) -> Result<(), SqlError> {
    if query.error_code != 0 {
        return Err(fatal(format!("the statement failed on the source with error {}", query.error_code)));
    }
    if let Some(setting) = &query.unknown_setting {
        return Err(fatal(format!("the statement is logged with the unknown {setting}")));
    }
    if let Some(id) =
        query.client_collation.filter(|id| collation(query, *id).is_none() && !query.sql.is_ascii())
    {
        return Err(fatal(format!("character_set_client has the unknown id {id}")));
    }
    for (built_in, current) in
        query.default_collations.iter().filter(|(built_in, current)| built_in != current)
    {
        let charset = collation(query, *built_in).map(Collation::charset);
        let names = charset
            .map(|charset| if charset == Charset::Utf8 { ["utf8", "utf8mb3"] } else { [charset.name(); 2] });
        let is_named = |names: [&str; 2]| {
            let mut tokens = Tokens::new(query, sql);
            while let Some(token) = tokens.next() {
                if names.iter().any(|name| token.text.eq_ignore_ascii_case(name))
                    && !tokens.is_at(&["COLLATE"])
                {
                    return true;
                }
            }
            false
        };
        if charset != Some(Charset::Utf8mb4) && names.is_some_and(is_named) {
            return Err(fatal(format!(
                "character_set_collations gives a character set of the statement the default collation {current}, \
                 which is supported only for utf8mb4"
            )));
        }
    }
    check_modes(query, sql)
}

fn check_modes(query: &QueryEvent, sql: &[u8]) -> Result<(), SqlError> {
    let bits = query.sql_mode.unwrap_or(0);
    let unsupported = |name: &str| {
        Err(fatal(format!("the statement depends on sql_mode = {name}, which is not supported")))
    };
    if let Some((_, name)) = UNSUPPORTED_MODES.iter().find(|(bit, _)| bits & bit != 0) {
        return unsupported(name);
    }
    let mut known = SqlMode::all().bits() | IRRELEVANT_MODES;
    if query.is_mariadb {
        known |= SIMULTANEOUS_ASSIGNMENT | TIME_ROUND_FRACTIONAL;
        let is_program =
            || Tokens::new(query, sql).any(|token| token.is(&["PROCEDURE", "FUNCTION", "TRIGGER", "EVENT"]));
        if bits & EMPTY_STRING_IS_NULL != 0
            && (is_program() || Tokens::new(query, sql).any(|token| token.text.is_empty()))
        {
            return unsupported("EMPTY_STRING_IS_NULL");
        }
        if bits & SIMULTANEOUS_ASSIGNMENT != 0 && is_program() {
            return unsupported("SIMULTANEOUS_ASSIGNMENT");
        }
    }
    if bits & !known == 0 { Ok(()) } else { unsupported(&format!("{:#x}", bits & !known)) }
}

pub(super) async fn configure(
    cx: &Context,
    session: &mut Session,
    query: &QueryEvent,
    local: &Local,
    time_zone: Option<String>,
) -> Result<(), SqlError> {
    let mut sql_mode = local.sql_mode;
    // A stored program records its mode, which must read as it does on the source.
    if truncates_times(query)
        && matches!(local.statement, Statement::CreateTable(_) | Statement::AlterTable(_))
    {
        sql_mode |= SqlMode::TIME_TRUNCATE_FRACTIONAL;
    }
    let mut settings = vec![
        format!("sql_mode = '{sql_mode}'"),
        format!("timestamp = {}.{:06}", query.now_micros / 1_000_000, query.now_micros % 1_000_000),
        format!("foreign_key_checks = {}", u8::from(query.foreign_key_checks.unwrap_or(true))),
        "character_set_client = utf8mb4".to_owned(),
        // The source has already decided whether the statement is allowed.
        "sql_require_primary_key = OFF".to_owned(),
    ];
    // Servers that do not log the default collation of utf8mb4 have a fixed one.
    let general = Collation::Utf8mb4GeneralCi.id();
    let mapped =
        query.default_collations.iter().find(|(built_in, _)| *built_in == general).map(|(_, id)| *id);
    for (name, id) in [
        ("default_collation_for_utf8mb4", query.utf8mb4_collation.or(mapped).or(Some(general))),
        ("collation_connection", query.connection_collation),
        ("collation_server", query.server_collation),
    ] {
        let Some(id) = id else { continue };
        let collation =
            collation(query, id).ok_or_else(|| fatal(format!("{name} has the unknown id {id}")))?;
        settings.push(format!("{name} = '{}'", collation.name()));
    }
    settings.extend(time_zone.map(|zone| format!("time_zone = '{}'", zone.replace(['\'', '\\'], "?"))));
    let (increment, offset) = query.auto_increment.unwrap_or((1, 1));
    settings.push(format!("auto_increment_increment = {increment}, auto_increment_offset = {offset}"));
    session.query(&format!("SET {}", settings.join(", "))).await?;
    // The default database may be filtered out, or be the one that the statement creates.
    let schema = cx.db.info_schema();
    let default = Some(cx.filter().rewrite(&query.database)).filter(|name| schema.database(name).is_some());
    let database = match &local.statement {
        // The names in a body belong to the program's database.
        Statement::CreateProgram(program) => program.name.schema.as_deref().or(default),
        Statement::AlterProgram(program) => default.or(program.name.schema.as_deref()),
        _ => default,
    };
    if let Some(database) = database {
        session.use_database(database).await?;
    }
    Ok(())
}

fn collation(query: &QueryEvent, id: u16) -> Option<Collation> {
    if query.is_mariadb { mariadb::collation(id) } else { Collation::from_id(id) }
}
