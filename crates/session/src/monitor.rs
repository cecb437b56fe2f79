//! Looks after sessions from outside of them: a statement that computes asks nothing but its kill flag.
//!
//! Twenty times a second, one loop ends statements whose client is gone, and another applies the memory settings and
//! lets the [`Canceller`](crate::memory::Canceller) look at the pressure.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::database::Database;
use crate::variables::MemoryLimit;

const INTERVAL: Duration = Duration::from_millis(50);

/// User variables are counted once per this many looks.
const USER_VARIABLE_LOOKS: usize = 20;

impl Database {
    /// Ends statements whose client is gone, and the largest when the server passes its memory limit. Whoever serves
    /// clients has this run beside them; it does not end by itself.
    pub async fn monitor_statements(self: Arc<Self>) {
        self.watch_memory();
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.end_abandoned();
        }
    }

    fn end_abandoned(&self) {
        let now = self.options.clock.now_micros();
        let long_ago = now - i64::try_from(INTERVAL.as_micros()).unwrap_or(0);
        self.processes.for_each(|process| {
            if process.busy_since().is_some_and(|since| since < long_ago) && process.is_client_gone() {
                process.notice_lost_client();
            }
        });
    }

    /// Starts to enforce the memory budget, unless that has begun. It ends when the database is closed.
    pub(crate) fn watch_memory(self: &Arc<Self>) {
        if self.watches_memory.swap(true, Ordering::Relaxed) {
            return;
        }
        let database = Arc::downgrade(self);
        tokio::spawn(watch(Weak::clone(&database)));
        self.memory.pool.tracker().on_overflow(move |_| {
            if let Some(database) = database.upgrade() {
                database.memory.canceller.overflow(&database);
            }
            // The one that asked goes on, unless it was the largest: then its next look at its flag ends it.
            true
        });
    }

    fn apply_memory_settings(&self) {
        let (values, budget) = (self.services.variables.values(), self.memory.pool.budget());
        let logs = values.by_name("tidb_mem_oom_action") == "LOG";
        self.processes.quota_only_logs.store(logs, Ordering::Relaxed);
        let limit = MemoryLimit::parse(values.by_name("tidb_server_memory_limit"));
        budget.set_ceiling(limit.and_then(|limit| limit.bytes(budget.limit())));
    }
}

async fn watch(database: Weak<Database>) {
    for look in (0..USER_VARIABLE_LOOKS).cycle() {
        tokio::time::sleep(INTERVAL).await;
        let Some(database) = database.upgrade().filter(|database| !database.ddl().is_stopped()) else {
            return;
        };
        database.apply_memory_settings();
        if look == 0 {
            database.processes.list().iter().for_each(|process| process.holdings.count_user_vars());
        }
        database.memory.canceller.look(&database);
    }
}
