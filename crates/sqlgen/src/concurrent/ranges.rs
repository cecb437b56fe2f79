//! Schedules that exercise range locks, run in lockstep on MySQL and on the server under test, the subject.
//!
//! InnoDB extends a lock to the neighboring rows, and Tidewater does not, so the servers need not agree. At the first
//! step at which they diverge, one of these rules applies:
//!
//! * A wait, `NOWAIT` error, skipped row or deadlock that only the subject has is a difference. So is another result.
//! * If only MySQL blocks a statement, `oracle` decides whether that was necessary. If so, it is a difference.
//! * The victim of a deadlock and the order in which several waiting statements resume are undefined. The oracle still
//!   checks what the subject did.
//! * A statement that waits at `READ COMMITTED` may or may not see rows that are inserted meanwhile. Another result
//!   after such a wait is a difference only if it remains without that statement.
//!
//! For every third seed, the subject splits its tables and indexes into several regions.
//!
//! After a permitted divergence, the subject must be able to commit all its transactions. After any divergence, the
//! schedule starts again without the statement that caused it, until it reaches the final rows. The result is an
//! ordinary [`Recording`].

mod divergence;
mod generator;
mod lockstep;
mod oracle;
mod transactions;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::time::Duration;

use self::divergence::Kind;
use self::lockstep::{Difference, Lockstep, Regions, Verdict};
use super::recording::{DEADLOCK, Recording, STATEMENT_TIMEOUT};
use super::schedule::Step;
use crate::environment::Servers;

/// Replaces [`STATEMENT_TIMEOUT`] until a difference needs to be confirmed, since shrinking waits for it many times.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(400);

/// Compares schedules, and shrinks their differences.
pub struct RangeRunner<S> {
    lockstep: Lockstep<S>,
    report: RangeReport,
}

/// What was compared, omitted and found.
#[derive(Debug, Default)]
pub struct RangeReport {
    statements: usize,
    waits: usize,
    deadlocks: usize,
    omitted: usize,
    differences: BTreeMap<Kind, usize>,
}

impl<S: Servers> RangeRunner<S> {
    /// The runner creates and drops `database` on the subject and on MySQL.
    pub fn new(servers: S, database: &str, clients: usize) -> Self {
        let lockstep = Lockstep { servers, database: database.to_owned(), clients, regions: Regions::Whole };
        Self { lockstep, report: RangeReport::default() }
    }

    /// The totals of all runs so far.
    pub fn report(&self) -> &RangeReport {
        &self.report
    }

    /// Returns the recording on which the servers agree, and the first difference of each kind, shrunk. An error means
    /// that the comparison itself failed.
    pub async fn run(&mut self, seed: u64) -> Result<(Recording, Vec<String>), String> {
        let mut steps = generator::generate(seed, self.lockstep.clients);
        self.lockstep.regions = if seed.is_multiple_of(3) { Regions::Split } else { Regions::Whole };
        let note = if self.lockstep.regions == Regions::Split { "with split tables, " } else { "" };
        let mut differences = BTreeMap::new();
        loop {
            let mut verdict = self.lockstep.run(&steps, SEARCH_TIMEOUT).await?;
            if matches!(&verdict, Verdict::Different(difference) if !differences.contains_key(&difference.kind))
            {
                verdict = self.lockstep.run(&steps, STATEMENT_TIMEOUT).await?;
            }
            let cause = match verdict {
                Verdict::Equal(recording) => {
                    self.report.add(&recording, differences.keys());
                    return Ok((recording, differences.into_values().collect()));
                }
                Verdict::Different(difference) => {
                    let cause = difference.cause;
                    if let Entry::Vacant(entry) = differences.entry(difference.kind) {
                        entry.insert(format!("{note}{}", self.shrink(difference).await?));
                    }
                    cause
                }
                Verdict::Permitted(cause) => cause,
            };
            if let Some(step) = divergence::without_limit(&steps[cause]) {
                steps[cause] = step;
            } else {
                steps.remove(cause);
                self.report.omitted += 1;
            }
        }
    }

    /// Removes clients, tables and single steps, as long as a difference of the same kind remains.
    async fn shrink(&self, original: Difference) -> Result<Difference, String> {
        let (mut steps, kind) = (original.steps(), original.kind);
        for client in 0..self.lockstep.clients {
            let is_kept = |step: &&Step| step.client != client || generator::is_setup(step);
            self.attempt(steps.iter().filter(is_kept).cloned().collect(), &mut steps, kind).await?;
        }
        for table in generator::TABLES {
            let is_kept = |step: &&Step| !step.sql.split(' ').any(|word| word == table);
            self.attempt(steps.iter().filter(is_kept).cloned().collect(), &mut steps, kind).await?;
        }
        for length in [4, 1] {
            let mut end = steps.len() - 1;
            while end >= length {
                let mut candidate = steps.clone();
                candidate.drain(end - length..end);
                self.attempt(candidate, &mut steps, kind).await?;
                end = (end - length).min(steps.len() - 1);
            }
        }
        self.attempt(steps.iter().map(generator::as_text).collect(), &mut steps, kind).await?;
        Ok(match self.lockstep.run(&steps, STATEMENT_TIMEOUT).await? {
            Verdict::Different(shrunk) if shrunk.kind == kind => shrunk,
            _ => original,
        })
    }

    async fn attempt(&self, candidate: Vec<Step>, steps: &mut Vec<Step>, kind: Kind) -> Result<(), String> {
        if candidate != *steps
            && generator::creates_its_tables(&candidate)
            && let Verdict::Different(difference) = self.lockstep.run(&candidate, SEARCH_TIMEOUT).await?
            && difference.kind == kind
        {
            *steps = difference.steps();
        }
        Ok(())
    }
}

impl RangeReport {
    fn add<'a>(&mut self, recording: &Recording, differences: impl Iterator<Item = &'a Kind>) {
        for &kind in differences {
            *self.differences.entry(kind).or_default() += 1;
        }
        for event in &recording.events {
            self.statements += 1;
            self.waits += usize::from(event.waits());
            self.deadlocks += usize::from(event.has_error(DEADLOCK));
        }
    }
}

impl fmt::Display for RangeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { statements, waits, deadlocks, omitted, differences } = self;
        write!(
            f,
            "{statements} statements, {waits} waits and {deadlocks} deadlocks matched; {omitted} omitted"
        )?;
        differences.iter().try_for_each(|(kind, count)| write!(f, "\n{count:6}: {kind}"))
    }
}
