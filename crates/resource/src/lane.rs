//! The connection of one statement or request to the scheduler.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_meter::{Governor, Pause, Usage, WorkClass};
use tokio::time::Instant;

use crate::{Debt, Priority, Scheduler};

/// After its first pause, work waits again only when it has used this much CPU time.
const QUANTUM_NS: u64 = 500_000;

/// A [`Governor`] that charges the local CPU time of one meter to a rank.
#[derive(Debug)]
pub struct Lane {
    scheduler: Arc<Scheduler>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    class: WorkClass,
    /// `None` before the first charge.
    charged_ns: Option<u64>,
    /// All tasks of the work wait for it.
    debt: Option<Debt>,
}

impl Lane {
    /// Creates the lane of a statement or request.
    pub fn new(scheduler: Arc<Scheduler>, class: WorkClass) -> Self {
        Self { scheduler, state: Mutex::new(State { class, charged_ns: None, debt: None }) }
    }

    /// Changes the class for further charges.
    pub fn set_class(&self, class: WorkClass) {
        self.state.lock().class = class;
    }

    fn charge(&self, state: &mut State, usage: &Usage, quantum_ns: u64) {
        let local_ns = (usage.sql_cpu_ns + usage.store_cpu_ns).saturating_sub(usage.reported_cpu_ns);
        if state.charged_ns.is_none_or(|charged| local_ns >= charged + quantum_ns) {
            let charged = state.charged_ns.replace(local_ns);
            let cpu = Duration::from_nanos(local_ns - charged.unwrap_or(0));
            state.debt = self.scheduler.charge(state.class.rank, cpu, charged.is_none().into());
        }
    }
}

impl Governor for Lane {
    fn pause(&self, usage: &Usage) -> Option<Pause> {
        let mut state = self.state.lock();
        self.charge(&mut state, usage, QUANTUM_NS);
        state.debt.take_if(|debt| debt.is_paid());
        let (debt, scheduler) = (state.debt.clone()?, Arc::clone(&self.scheduler));
        let priority = Priority::of_rank(state.class.rank).name();
        Some(Box::pin(async move {
            let started = Instant::now();
            scheduler.wait(debt).await;
            metrics::histogram!("tidewater_resource_cpu_wait_seconds", "priority" => priority)
                .record(started.elapsed());
        }))
    }

    fn finish(&self, usage: &Usage) {
        self.charge(&mut self.state.lock(), usage, 0);
    }

    fn class(&self) -> WorkClass {
        self.state.lock().class
    }

    fn fork(&self) -> Arc<dyn Governor> {
        Arc::new(Self::new(Arc::clone(&self.scheduler), WorkClass::new(self.class().rank)))
    }
}
