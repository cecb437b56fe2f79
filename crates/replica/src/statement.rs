//! Applies schema changes and account statements, with the session settings that they had on the source.

mod recovery;
mod rewrite;

use tidewater_binlog_client::QueryEvent;
use tidewater_parser::{ParserOptions, mask_passwords};
use tidewater_session::{Batch, RowApplier, Session};
use tidewater_types::{Charset, Collation, SqlError, SqlMode};

use crate::failure::{Failure, fatal};
use crate::progress::{Intent, Progress, Unit};
use crate::run::Context;
use crate::worker::Worker;
use rewrite::Local;

const SHOWN_CHARS_MAX: usize = 300;
/// The default collation of MariaDB 11, and its substitute.
const MARIADB_UCA1400_AI_CI: u16 = 2304;
const UTF8MB4_0900_AI_CI: u16 = 255;

/// Runs the unit's statement and commits the progress after it. No batch may be outstanding.
pub(crate) async fn apply(
    cx: &Context,
    worker: &mut Worker,
    progress: &mut Progress,
    unit: &Unit,
) -> Result<(), Failure> {
    let query = unit.statement.as_deref().expect("the pipeline passes only statements");
    let options = ParserOptions { sql_mode: sql_mode(query) };
    let charset =
        query.client_collation.and_then(Collation::from_id).map_or(Charset::Utf8mb4, Collation::charset);
    let sql = tidewater_parser::transcode(&query.sql, charset, options.sql_mode);
    let result = match rewrite::localize(cx, query, &sql, &options) {
        Ok(Some(local)) => run_once(cx, worker, progress, query, local).await,
        Ok(None) => Ok(()),
        Err(error) => Err(error.into()),
    };
    if let Err(Failure::Apply(mut error)) = result {
        let shown: String = mask_passwords(&String::from_utf8_lossy(&sql), options.sql_mode)
            .chars()
            .take(SHOWN_CHARS_MAX)
            .collect();
        error.message = format!("{}. Statement: {shown}", error.message.trim_end_matches('.'));
        return Err(Failure::Apply(error));
    }
    result?;
    progress.advance(unit);
    worker.commit(None, std::slice::from_ref(unit), progress).await
}

pub(crate) fn not_row_based() -> SqlError {
    fatal("the source has logged a statement instead of rows, but binlog_format must be ROW")
}

async fn run_once(
    cx: &Context,
    worker: &mut Worker,
    progress: &mut Progress,
    query: &QueryEvent,
    mut local: Local,
) -> Result<(), Failure> {
    if query.error_code != 0 {
        return Err(
            fatal(format!("the statement failed on the source with error {}", query.error_code)).into()
        );
    }
    let mut applier = RowApplier::new(&cx.db)?;
    configure(cx, applier.session(), query).await?;
    let is_repeated = match &progress.intent {
        Some(intent) if recovery::has_completed(cx, intent, &mut local).await? => return Ok(()),
        Some(_) => true,
        None => false,
    };
    // This commit also proves that the run has not been superseded.
    let timestamp = cx.db.services().current_ts().await?.into_inner();
    record(worker, progress, Some(Intent { timestamp })).await?;
    let result = applier.session().next_result(&mut Batch::single(&local.sql)).await.transpose().map(drop);
    match result.map_err(Failure::from) {
        Err(Failure::Apply(error)) if is_repeated && recovery::is_due_to_repetition(&local, &error) => Ok(()),
        Err(Failure::Apply(error)) if !recovery::is_undecided(&error) => {
            record(worker, progress, None).await?;
            Err(Failure::Apply(error))
        }
        result => result,
    }
}

async fn record(worker: &mut Worker, progress: &mut Progress, intent: Option<Intent>) -> Result<(), Failure> {
    progress.intent = intent;
    progress.sequence += 1;
    worker.commit(None, &[], progress).await
}

async fn configure(cx: &Context, session: &mut Session, query: &QueryEvent) -> Result<(), SqlError> {
    let mut settings = vec![
        format!("sql_mode = '{}'", sql_mode(query)),
        format!("timestamp = {}.{:06}", query.now_micros / 1_000_000, query.now_micros % 1_000_000),
        format!("foreign_key_checks = {}", u8::from(query.foreign_key_checks.unwrap_or(true))),
        "character_set_client = utf8mb4".to_owned(),
    ];
    // Servers that do not log the default collation of utf8mb4 have a fixed one.
    for (name, id) in [
        ("default_collation_for_utf8mb4", query.utf8mb4_collation.or(Some(Collation::Utf8mb4GeneralCi.id()))),
        ("collation_connection", query.connection_collation),
        ("collation_server", query.server_collation),
    ] {
        let Some(id) = id else { continue };
        let id = if id == MARIADB_UCA1400_AI_CI { UTF8MB4_0900_AI_CI } else { id };
        let collation =
            Collation::from_id(id).ok_or_else(|| fatal(format!("{name} has the unknown id {id}")))?;
        settings.push(format!("{name} = '{}'", collation.name()));
    }
    settings.extend(
        query.time_zone.iter().map(|zone| format!("time_zone = '{}'", zone.replace(['\'', '\\'], "?"))),
    );
    if let Some((increment, offset)) = query.auto_increment {
        settings.push(format!("auto_increment_increment = {increment}, auto_increment_offset = {offset}"));
    }
    if query.explicit_timestamp_defaults == Some(false) {
        return Err(fatal("explicit_defaults_for_timestamp = OFF is not supported"));
    }
    session.query(&format!("SET {}", settings.join(", "))).await?;
    // The default database may be filtered out, or be the one that the statement creates.
    let database = cx.channel.config.filter.rewrite(&query.database);
    if cx.db.info_schema().database(database).is_some() {
        session.use_database(database).await?;
    }
    Ok(())
}

fn sql_mode(query: &QueryEvent) -> SqlMode {
    query.sql_mode.map_or(SqlMode::DEFAULT, SqlMode::from_bits_truncate) - SqlMode::NO_AUTO_CREATE_USER
}
