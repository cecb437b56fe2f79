//! The variables of `SHOW STATUS`: the recorders' counters, and the gauges that only the database knows.

use crate::database::Database;
use crate::processes::Process;

/// Returns the variables of a session, or the global ones, by name.
pub(crate) fn variables(db: &Database, session: Option<&Process>) -> Vec<(String, String)> {
    let (mut connected, mut running) = (0_u64, 0_u64);
    db.processes.for_each(|process| {
        connected += u64::from(process.recorder.is_some());
        running += u64::from(process.busy_since().is_some());
    });
    let (version, cipher) = session.and_then(Process::tls).unwrap_or_default();
    let own = [
        ("Plan_cache_hits", db.plans.cache_hits().to_string()),
        ("Plan_cache_misses", db.plans.cache_misses().to_string()),
        ("Ssl_cipher", cipher),
        ("Ssl_version", version),
        ("Table_cache_hits", db.locks.cached_tables().hits().to_string()),
        ("Threads_connected", connected.to_string()),
        ("Threads_running", running.to_string()),
        ("Uptime", db.uptime_secs().to_string()),
        ("ddl_schema_version", db.schema().version().to_string()),
    ];
    let mut variables = db.recorders.status(session.and_then(|process| process.recorder.as_deref()));
    variables.extend(own.map(|(name, value)| (name.to_owned(), value)));
    variables.sort();
    variables
}
