//! Classifies a step at which the subject and MySQL behave differently.

use std::fmt;

use crate::Outcome;
use crate::concurrent::recording::{DEADLOCK, Event, LOCK_WAIT_TIMEOUT};
use crate::concurrent::schedule::Step;

const LOCK_NOWAIT: u16 = 3572;
/// A duplicate key, a referenced parent and a missing parent.
const CONSTRAINT_ERRORS: [u16; 3] = [1062, 1451, 1452];

/// What the subject did wrong. Shrinking preserves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    ExtraWait,
    ExtraDeadlock,
    MissingWait,
    OtherResult,
    CannotCommit,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ExtraWait => "a lock blocks a statement only on this server",
            Self::ExtraDeadlock => "a deadlock occurs only on this server",
            Self::MissingWait => "a necessary wait is missing",
            Self::OtherResult => "the results differ",
            Self::CannotCommit => "the open transactions cannot commit afterwards",
        })
    }
}

/// Returns `None` if the oracle has to decide. `waiters` statements were waiting before the step.
pub(super) fn classify(expected: &Event, found: &Event, waiters: usize) -> Option<Kind> {
    if waiters > 1 || expected.has_error(DEADLOCK) {
        return None;
    }
    if found.has_error(DEADLOCK) {
        return Some(Kind::ExtraDeadlock);
    }
    let mut completed = expected.finished.iter().filter(|(_, outcome)| !is_lock_error(outcome));
    completed.find_map(|(client, outcome)| match (outcome, found.finished.get(client)) {
        (_, None) => Some(Kind::ExtraWait),
        (_, Some(other)) if is_equivalent(other, outcome) => None,
        (_, Some(other)) if is_lock_error(other) => Some(Kind::ExtraWait),
        (Ok(rows), Some(Ok(others))) if skips_locked(&found.step) => {
            let has_skipped_more = if without_limit(&found.step).is_some() {
                others.len() < rows.len()
            } else {
                rows.iter().any(|row| !others.contains(row))
            };
            has_skipped_more.then_some(Kind::ExtraWait)
        }
        _ => Some(Kind::OtherResult),
    })
}

/// A write that violates several constraints can fail with any of them.
pub(super) fn is_equivalent(first: &Outcome, second: &Outcome) -> bool {
    let is_violation = |outcome: &Outcome| matches!(outcome, Err(code) if CONSTRAINT_ERRORS.contains(code));
    first == second || is_violation(first) && is_violation(second)
}

pub(super) fn is_lock_error(outcome: &Outcome) -> bool {
    matches!(outcome, Err(DEADLOCK | LOCK_NOWAIT | LOCK_WAIT_TIMEOUT))
}

pub(super) fn skips_locked(step: &Step) -> bool {
    step.sql.ends_with("SKIP LOCKED")
}

/// With `LIMIT`, other rows do not show which server has skipped more. Such a query is repeated without it.
pub(super) fn without_limit(step: &Step) -> Option<Step> {
    let (query, rest) = step.sql.split_once(" LIMIT ").filter(|_| skips_locked(step))?;
    let (_, locking) = rest.split_once(' ')?;
    Some(Step { sql: format!("{query} {locking}"), ..step.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(ids: &[u8]) -> Option<Outcome> {
        Some(Ok(ids.iter().map(|id| vec![Some(id.to_string())]).collect()))
    }

    #[test]
    fn only_blocking_less_than_mysql_is_left_to_the_oracle() {
        let (waits, nowait, deadlock) = (None, Some(Err(LOCK_NOWAIT)), Some(Err(DEADLOCK)));
        for (sql, mysql, subject, kind) in [
            ("FOR UPDATE", &rows(&[1]), &waits, Some(Kind::ExtraWait)),
            ("FOR UPDATE", &waits, &rows(&[1]), None),
            ("FOR UPDATE", &waits, &deadlock, Some(Kind::ExtraDeadlock)),
            ("FOR UPDATE", &deadlock, &waits, None),
            ("FOR UPDATE", &rows(&[1]), &rows(&[1, 2]), Some(Kind::OtherResult)),
            ("FOR UPDATE NOWAIT", &rows(&[1]), &nowait, Some(Kind::ExtraWait)),
            ("INSERT", &Some(Err(1062)), &Some(Err(1452)), None),
            ("INSERT", &Some(Err(1062)), &rows(&[]), Some(Kind::OtherResult)),
            ("FOR UPDATE NOWAIT", &nowait, &rows(&[1]), None),
            ("FOR UPDATE SKIP LOCKED", &rows(&[1]), &rows(&[1, 2]), None),
            ("FOR UPDATE SKIP LOCKED", &rows(&[1]), &rows(&[2]), Some(Kind::ExtraWait)),
            ("id LIMIT 1 FOR UPDATE SKIP LOCKED", &rows(&[1]), &rows(&[2]), None),
            ("id LIMIT 1 FOR UPDATE SKIP LOCKED", &rows(&[1]), &rows(&[]), Some(Kind::ExtraWait)),
        ] {
            let [expected, found] = [mysql, subject].map(|outcome| Event {
                step: Step::new(0, sql),
                finished: outcome.iter().map(|outcome| (0, outcome.clone())).collect(),
            });
            assert_eq!(classify(&expected, &found, 0), kind, "{expected} and {found}");
        }
    }
}
