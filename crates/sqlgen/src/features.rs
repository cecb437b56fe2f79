//! Scripts that compare materialized views, branches and transactional DDL with what ordinary statements produce.
//!
//! A script is a list of steps for two sessions, which take turns. Any subset of the steps is a valid script, so a
//! failure is shrunk by removing steps. A statement that the server refuses as unsupported is counted and skipped.

mod branches;
mod migrations;
mod sessions;
mod tables;
mod view_queries;
mod views;

use std::collections::BTreeMap;
use std::fmt;

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

use crate::{Connection, Difference};
use sessions::Sessions;

/// Limits the runs that shrink one failure.
const ATTEMPTS_MAX: usize = 80;

/// What a script exercises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Views and rewritten queries, against the plain queries.
    Views,
    /// Branches and their parents, against real copies.
    Branches,
    /// Transactions with DDL, against the state before them or the same statements without a transaction.
    Migrations,
}

/// Counts what the scripts of one feature have exercised.
#[derive(Debug, Default)]
pub struct FeatureReport(BTreeMap<Event, usize>);

/// A difference, and the statements that lead to it.
#[derive(Debug)]
pub struct FeatureFailure {
    statements: Vec<String>,
    difference: Difference,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Succeeded,
    Failed,
    Refused,
    IncrementalRefresh,
    CompleteRefresh,
    Rewrite,
    RewriteWithPendingChanges,
    PlainQuery,
    Clone,
    Reset,
    Detach,
    Diff,
    Collection,
    CommittedDdl,
    RolledBackDdl,
}

/// The steps of one feature.
trait Step: Clone {
    /// Whether it only compares. Of such steps, a failure rarely needs any but the last.
    fn is_check(&self) -> bool;

    /// Runs the steps in a new database, and returns the first difference.
    async fn run_all(steps: &[Self], sessions: &mut Sessions<'_, impl Connection>) -> Result<(), Difference>;
}

impl Feature {
    /// Runs the script of a seed, and shrinks its first difference. Drops all databases whose names begin with `fuzz`,
    /// and changes the settings of garbage collection.
    pub async fn run(
        self,
        seed: u64,
        connections: &mut [impl Connection; 2],
        report: &mut FeatureReport,
    ) -> Result<(), FeatureFailure> {
        let random = &mut Xoshiro256PlusPlus::seed_from_u64(seed);
        match self {
            Self::Views => run_and_shrink(views::script(random), connections, report).await,
            Self::Branches => run_and_shrink(branches::script(random), connections, report).await,
            Self::Migrations => run_and_shrink(migrations::script(random), connections, report).await,
        }
    }
}

impl FeatureReport {
    /// Whether equal results mean anything. A server can refuse a statement, refresh a view completely or read the
    /// tables instead of a view, and none of these makes a difference.
    pub fn is_conclusive(&self, feature: Feature) -> bool {
        let count = |event| self.0.get(&event).copied().unwrap_or(0);
        let is_exercised = match feature {
            Feature::Views => {
                count(Event::IncrementalRefresh) > 4 * count(Event::CompleteRefresh)
                    && count(Event::RewriteWithPendingChanges) > 0
                    && 5 * count(Event::Rewrite) > count(Event::PlainQuery)
            }
            Feature::Branches => count(Event::Clone).min(count(Event::Collection)) > 0,
            Feature::Migrations => count(Event::CommittedDdl).min(count(Event::RolledBackDdl)) > 0,
        };
        is_exercised && count(Event::Succeeded) > count(Event::Failed) + count(Event::Refused)
    }

    fn add(&mut self, event: Event, count: usize) {
        *self.0.entry(event).or_default() += count;
    }
}

impl fmt::Display for FeatureReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl fmt::Display for FeatureFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{}", self.statements.join("\n"), self.difference)
    }
}

async fn run_and_shrink<S: Step>(
    mut steps: Vec<S>,
    connections: &mut [impl Connection; 2],
    report: &mut FeatureReport,
) -> Result<(), FeatureFailure> {
    let Some(mut failure) = run_until_failure(&mut steps, connections, report).await else { return Ok(()) };
    let mut attempts = 0;
    let mut attempt = async |steps: &mut Vec<S>, mut candidate: Vec<S>| {
        attempts += 1;
        if attempts <= ATTEMPTS_MAX
            && let Some(found) =
                run_until_failure(&mut candidate, connections, &mut FeatureReport::default()).await
            && found.difference.between == failure.difference.between
            && found.difference.second.as_ref().err() == failure.difference.second.as_ref().err()
        {
            (*steps, failure) = (candidate, found);
        }
    };
    let mut candidate = steps.clone();
    let last = candidate.pop();
    candidate.retain(|step| !step.is_check());
    candidate.extend(last);
    attempt(&mut steps, candidate).await;
    let mut length = steps.len() / 2;
    while length > 0 {
        let mut end = steps.len() - 1;
        while end > 0 {
            let start = end.saturating_sub(length);
            let candidate = [&steps[..start], &steps[end..]].concat();
            attempt(&mut steps, candidate).await;
            end = start.min(steps.len() - 1);
        }
        length /= 2;
    }
    Err(failure)
}

/// Removes the steps that follow a failure.
async fn run_until_failure<S: Step>(
    steps: &mut Vec<S>,
    connections: &mut [impl Connection; 2],
    report: &mut FeatureReport,
) -> Option<FeatureFailure> {
    let mut sessions = Sessions::new(connections, report);
    let difference = match sessions.reset().await {
        Ok(()) => S::run_all(steps, &mut sessions).await.err()?,
        Err(difference) => difference,
    };
    steps.truncate(sessions.steps_begun.max(1));
    Some(FeatureFailure { statements: sessions.log, difference })
}
