//! Drops the branches whose time has run out. The times are part of the schema, so waiting reads nothing.

use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::internal::Branch;
use tidewater_catalog::{DbInfo, Job, JobKind, quote_identifier};
use tidewater_ddl::JobOptions;
use tidewater_statement::Services;
use tidewater_statement::error::{from_ddl, sql_error};
use tidewater_types::{ErrorCode, SqlError};

const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The wall clock can jump.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A branch that a transaction is using must not delay the others for long.
const LOCK_WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The end of the year 9999, which is the latest time that can be shown.
const EXPIRY_MICROS_MAX: i64 = 253_402_214_400_000_000;

pub(super) fn after(services: &Services, lifetime: Option<Duration>) -> Option<i64> {
    let micros = i64::try_from(lifetime?.as_micros()).unwrap_or(i64::MAX);
    Some(services.clock.now_micros().saturating_add(micros).min(EXPIRY_MICROS_MAX))
}

/// The job that drops an expired branch may be queued already, and nothing would stop it.
pub(super) fn check_alive(services: &Services, database: &DbInfo, branch: &Branch) -> Result<(), SqlError> {
    if !has_expired(services, branch) {
        return Ok(());
    }
    Err(sql_error(
        ErrorCode::UnknownError,
        format!("Branch '{}' has expired and is being dropped", database.name),
    ))
}

fn has_expired(services: &Services, branch: &Branch) -> bool {
    branch.expire_micros.is_some_and(|micros| micros <= services.clock.now_micros())
}

/// Returns the pause before the next call of [`drop_expired_branches`], or `None` if no branch expires.
pub fn until_next_expiry(services: &Services) -> Option<Duration> {
    let next = services.schema().branches().filter_map(|(_, branch)| branch.expire_micros).min()?;
    let micros = u64::try_from(next.saturating_sub(services.clock.now_micros())).unwrap_or(0);
    Some(Duration::from_micros(micros).clamp(PAUSE_MIN, PAUSE_MAX))
}

/// Drops all expired branches. One node of a cluster is enough. `forget_grants` revokes the grants on the routines of
/// a dropped database.
pub fn drop_expired_branches<'a>(
    services: &'a Services,
    forget_grants: &'a (dyn Fn(String) -> BoxFuture<'static, Result<(), SqlError>> + Sync),
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        if !services.schema().branches().any(|(_, branch)| has_expired(services, branch)) {
            return Ok(());
        }
        // A node that is out of contact does not know that an expiry has been removed.
        let now = services.clock.now_micros();
        let schema = services.ddl.load_latest().await.map_err(from_ddl)?;
        let expired =
            schema.branches().filter(|(_, branch)| branch.expire_micros.is_some_and(|at| at <= now));
        let expired: Vec<DbInfo> = expired.map(|(database, _)| DbInfo::clone(database)).collect();
        let mut result = Ok(());
        for database in expired {
            let sql =
                format!("/* expired */ DROP DATABASE {}", quote_identifier(database.name.as_str(), '`'));
            let mut options = JobOptions::default();
            options.lock_wait_timeout = Some(LOCK_WAIT_TIMEOUT);
            let job = Job::new(JobKind::DropDatabase, &database, None, sql);
            match services.ddl.run_with(job, options, std::future::pending()).await.map_err(from_ddl) {
                Ok(_) => {
                    tracing::info!(database = %database.name, "dropped an expired branch");
                    result = forget_grants(database.name.as_str().to_owned()).await.and(result);
                }
                Err(error) if error.code == ErrorCode::DbDropExists.number() => {}
                Err(error) => result = Err(error),
            }
        }
        result
    })
}
