//! When to build and drop automatic replicas: a pure function of observations and time.
//!
//! ```text
//! Watching ──► (Waiting) ──► Building ──► Trial ──► Kept
//!     ▲                          │          │        │
//!     └──────── Dropped ◄────────┴──────────┴────────┘
//! ```
//!
//! The schema is authoritative: each round first adjusts a table's phase to the replica that it really has.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidewater_codec::TableId;
use tidewater_observe::internal::{TableScans, Timing, Timings};

use super::record::{Action, Build, Phase, Record, merge};

pub(super) const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// A table qualifies with this many reports, which took this long, and were not a single burst.
const SCANS_MIN: Timing = Timing { count: 3, micros: SECOND as u64 };
const SCANS_SPAN_MIN: i64 = 10 * SECOND;
/// A longer pause between reports starts the count again. Hourly jobs fit.
const SCANS_GAP_MAX: i64 = 2 * HOUR;
const TRIAL_MIN: i64 = 10 * MINUTE;
const TRIAL_MAX: i64 = DAY;
const TRIAL_EXECUTIONS_MIN: u64 = 5;
const GAIN_MIN: f64 = 1.1;
/// Longer than a weekend.
const UNUSED_MAX: i64 = 3 * DAY;
/// The time that a server was stopped says nothing about a replica, so nothing expires this soon after a start.
const OBSERVED_MIN: i64 = HOUR;
/// The pause after a replica is dropped. It doubles with each further failure.
const RETRY_MIN: i64 = 30 * MINUTE;
const RETRY_MAX: i64 = 7 * DAY;
/// A replica without gain is tried again early if its statements fall to this speed, as when writes begin to defeat the
/// column cache.
const RETRY_SPEED_MAX: f64 = 0.5;
const HISTORY_MAX: i64 = 30 * DAY;
const RECORDS_MAX: usize = 1024;
/// Builds may use the CPU budget of this period at once.
const CPU_PERIOD: i64 = HOUR;
/// The assumed speed of a build, in stored bytes of rows.
const BUILD_BYTES_PER_MICRO: u64 = 10;

pub(super) type Records = BTreeMap<TableId, Record>;

/// The replica that a table has in the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replica {
    None,
    Building,
    Available,
    /// A user has defined it.
    Defined,
    /// A user has removed it.
    Declined,
}

impl Replica {
    pub(super) fn is_automatic(self) -> bool {
        matches!(self, Self::Building | Self::Available)
    }
}

/// What the stores report, summed over those that respond.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    pub(super) free_bytes: u64,
    /// The files of each automatic replica, and an estimate for the candidates.
    pub(super) table_bytes: BTreeMap<TableId, u64>,
    /// The number of stores that share a build.
    pub(super) stores: u64,
    /// A store did not respond. The budget still holds for the others, but nothing is built.
    pub(super) is_partial: bool,
}

/// Everything besides the records that a decision depends on.
#[derive(Clone, Debug)]
pub(super) struct Facts<'a> {
    pub(super) now: i64,
    /// When this node began to observe statements.
    pub(super) observed_since: i64,
    pub(super) settings: Settings,
    /// The tables that exist, and that have a record, new scans or an automatic replica.
    pub(super) tables: &'a BTreeMap<TableId, Replica>,
    /// `None` if no store has responded.
    pub(super) disk: Option<&'a Disk>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) is_enabled: bool,
    /// Without observations, nothing is built or judged, but the disk budget holds.
    pub(super) is_recording: bool,
    pub(super) disk_percent: u64,
    pub(super) cpu_percent: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) added: Vec<TableId>,
    pub(super) removed: Vec<TableId>,
}

/// Brings the records up to date with the schema and new scans.
pub(super) fn observe(records: &mut Records, scans: &BTreeMap<TableId, TableScans>, facts: &Facts<'_>) {
    for (table, replica) in facts.tables {
        let scans = scans.get(table).filter(|_| facts.settings.is_enabled);
        let is_noticed = *replica == Replica::None && scans.is_some() && records.len() < RECORDS_MAX;
        if is_noticed || replica.is_automatic() {
            let start = scans.map_or(facts.now, |scans| scans.first_micros);
            records.entry(*table).or_insert_with(|| Record::new(start));
        }
        let Some(record) = records.get_mut(table) else { continue };
        follow_schema(record, *replica, facts.now);
        if let Some(scans) = scans {
            add_scans(record, scans);
        }
        if is_retry_due(record, facts.now) {
            record.restart(facts.now);
        }
    }
    records.retain(|_, record| !is_expired(record, facts.now));
}

/// Returns the tables that qualify for a replica, those with the most scan time first.
pub(super) fn candidates(records: &Records, facts: &Facts<'_>) -> Vec<TableId> {
    let qualifies = |record: &Record| {
        let is_repeated = record.row_scans.count >= SCANS_MIN.count
            && record.row_scans.micros >= SCANS_MIN.micros
            && record.last_micros - record.since_micros >= SCANS_SPAN_MIN;
        (record.phase == Phase::Waiting || (record.phase == Phase::Watching && is_repeated))
            && facts.now - record.last_micros <= SCANS_GAP_MAX
    };
    let may_build = facts.settings.is_enabled && facts.settings.is_recording;
    let is_open = |table: &TableId| may_build && facts.tables.get(table) == Some(&Replica::None);
    let mut found: Vec<_> =
        records.iter().filter(|(table, record)| is_open(table) && qualifies(record)).collect();
    found.sort_by_key(|(_, record)| Reverse(record.row_scans.micros));
    found.into_iter().map(|(table, _)| *table).collect()
}

/// Decides on the records that [`observe`] has updated with the same facts.
pub(super) fn decide(records: &mut Records, facts: &Facts<'_>) -> Changes {
    let (mut changes, mut kept) = (Changes::default(), Vec::new());
    for (table, record) in records.iter_mut() {
        if !facts.tables.get(table).is_some_and(|replica| replica.is_automatic()) {
            continue;
        }
        let complete = facts.disk.filter(|disk| !disk.is_partial);
        record.bytes = complete.and_then(|disk| disk.table_bytes.get(table).copied()).unwrap_or(record.bytes);
        if !facts.settings.is_enabled {
            record.note(facts.now, Action::Drop, "tidewater_auto_columnar is OFF".to_owned());
            record.restart(facts.now);
            changes.removed.push(*table);
        } else if facts.settings.is_recording
            && let Some(reason) = review(record, facts)
        {
            drop_replica(record, facts.now, reason);
            changes.removed.push(*table);
        } else {
            kept.push((*table, record));
        }
    }
    let mut room = 0;
    if let Some(disk) = facts.disk {
        let size =
            |table: &TableId, record: &Record| disk.table_bytes.get(table).copied().unwrap_or(record.bytes);
        let mut used: u64 = kept.iter().map(|(table, record)| size(table, record)).sum();
        // Files count as available space, so that the budget does not change when they are built or dropped.
        let files = facts.tables.iter().filter(|(_, replica)| replica.is_automatic());
        let files: u64 = files.filter_map(|(table, _)| disk.table_bytes.get(table)).sum();
        let budget = disk.free_bytes.saturating_add(files) / 100 * facts.settings.disk_percent;
        kept.sort_by_key(|(_, record)| record.last_micros);
        for (table, record) in kept {
            let bytes = size(&table, record);
            if used > budget && bytes > 0 {
                let reason = format!(
                    "the replicas take {used} bytes of a disk budget of {budget}, and this one was used least recently"
                );
                used -= bytes;
                drop_replica(record, facts.now, reason);
                changes.removed.push(table);
            }
        }
        room = budget.saturating_sub(used);
    }
    changes.added = start_builds(records, facts, room);
    changes
}

fn follow_schema(record: &mut Record, replica: Replica, now: i64) {
    use Phase::{Building, Dropped, Kept, Trial, User, Waiting, Watching};
    match (replica, record.phase) {
        (Replica::None, Watching | Waiting | Dropped)
        | (Replica::Building, Building | Trial | Kept)
        | (Replica::Available, Trial | Kept)
        | (Replica::Defined | Replica::Declined, User) => {}
        (Replica::None, Building | Trial | Kept | User) => record.restart(now),
        (Replica::Building | Replica::Available, Watching | Waiting | Dropped | User) => {
            record.restart(now);
            record.enter(Kept, now);
            record.note(now, Action::Keep, "the replica has no recorded measurements".to_owned());
        }
        (Replica::Available, Building) => {
            end_build(record, now);
            (record.row_scans, record.last_micros) = (Timing::default(), now);
            record.enter(Trial, now);
        }
        (Replica::Defined | Replica::Declined, _) => {
            let verb = if replica == Replica::Defined { "defined" } else { "removed" };
            end_build(record, now);
            record.note(now, Action::Yield, format!("a user {verb} the replica"));
            record.restart(now);
            record.enter(User, now);
        }
    }
}

fn add_scans(record: &mut Record, scans: &TableScans) {
    match record.phase {
        Phase::Watching | Phase::Waiting => {
            if record.row_scans.count == 0 || scans.first_micros - record.last_micros > SCANS_GAP_MAX {
                record.restart(scans.first_micros);
            }
            // In a stored program, the use of one table's replica is attributed to all tables that it scans.
            for timings in [&scans.from_rows, &scans.from_columns] {
                record.row_scans.add(timings.total());
                merge(&mut record.before, timings);
            }
            record.last_micros = record.last_micros.max(scans.last_micros);
        }
        // The build slows statements down, which would inflate the gain.
        Phase::Building | Phase::User => {}
        Phase::Trial | Phase::Kept => {
            // Scans that were planned before the replica was available are not a verdict on it.
            if scans.first_micros > record.since_micros {
                record.row_scans.add(scans.from_rows.total());
            }
            let uses = scans.from_columns.total().count;
            if uses > 0 {
                record.uses += uses;
                record.last_micros = record.last_micros.max(scans.last_micros);
            }
            // The old times say less and less about a table that changes, so the gain is final after the trial.
            if record.phase == Phase::Trial {
                merge(&mut record.after, &scans.from_columns);
                record.gain = record.compare().map(|(_, gain)| gain);
            }
        }
        Phase::Dropped if record.before.0.is_empty() => {}
        Phase::Dropped => merge(&mut record.after, &scans.from_rows),
    }
}

fn is_retry_due(record: &Record, now: i64) -> bool {
    let has_slowed = |(count, speed): (u64, f64)| count >= TRIAL_EXECUTIONS_MIN && speed <= RETRY_SPEED_MAX;
    record.phase == Phase::Dropped
        && (now >= record.retry_micros
            || (now - record.since_micros >= RETRY_MIN && record.compare().is_some_and(has_slowed)))
}

fn is_expired(record: &Record, now: i64) -> bool {
    let idle = now - record.last_micros.max(record.since_micros);
    matches!(record.phase, Phase::Watching | Phase::Waiting | Phase::User)
        && idle > if record.decisions.is_empty() { SCANS_GAP_MAX } else { HISTORY_MAX }
}

/// Ends a trial that is due. Returns the reason if the replica must be dropped.
fn review(record: &mut Record, facts: &Facts<'_>) -> Option<String> {
    let (now, has_observed) = (facts.now, facts.now - facts.observed_since >= OBSERVED_MIN);
    let age = now - record.since_micros;
    if record.phase == Phase::Building {
        let limit = HOUR + record.build.map_or(0, |build| build.elapsed_max());
        return (has_observed && age > limit)
            .then(|| format!("the build did not end in {} minutes", limit / MINUTE));
    }
    if has_observed && now - record.last_micros >= UNUSED_MAX {
        return Some(format!(
            "no statement has read the replica for {} days",
            (now - record.last_micros) / DAY
        ));
    }
    if record.phase != Phase::Trial || age < TRIAL_MIN {
        return None;
    }
    let reason = match record.compare().filter(|(count, _)| *count >= TRIAL_EXECUTIONS_MIN) {
        Some((count, gain)) => {
            let measured = format!("{count} recent executions ran at {gain:.2} times their earlier speed");
            if gain < GAIN_MIN {
                return Some(format!("no gain: {measured}"));
            }
            measured
        }
        None if record.uses == 0 && record.row_scans.count >= TRIAL_EXECUTIONS_MIN => {
            return Some(format!("no gain: none of {} reports read the replica", record.row_scans.count));
        }
        None if record.uses > 0 && age >= TRIAL_MAX => {
            format!("{} statements read the replica, but too few of them can be compared", record.uses)
        }
        None => return None,
    };
    record.note(now, Action::Keep, reason);
    record.enter(Phase::Kept, now);
    (record.failures, record.before, record.after) = (0, Timings::default(), Timings::default());
    None
}

fn drop_replica(record: &mut Record, now: i64, reason: String) {
    end_build(record, now);
    record.note(now, Action::Drop, reason);
    record.enter(Phase::Dropped, now);
    record.retry_micros = now + (RETRY_MIN << record.failures.min(16)).min(RETRY_MAX);
    (record.failures, record.bytes, record.after) = (record.failures + 1, 0, Timings::default());
    if record.uses == 0 {
        record.before = Timings::default();
    }
}

fn end_build(record: &mut Record, now: i64) {
    if let Some(build) = record.build.as_mut().filter(|_| record.phase == Phase::Building) {
        build.elapsed_micros = (now - build.start_micros).clamp(0, build.elapsed_max());
    }
}

impl Build {
    /// A build that takes longer was not working all the time; the server may have been stopped.
    fn elapsed_max(self) -> i64 {
        MINUTE + 10 * self.estimate_micros
    }
}

/// Starts one batch of builds, as large as the budgets allow, once the previous batch has ended.
fn start_builds(records: &mut Records, facts: &Facts<'_>, mut room: u64) -> Vec<TableId> {
    let is_busy = records
        .iter()
        .any(|(table, record)| record.phase == Phase::Building && facts.tables.contains_key(table));
    let (mut debt, mut added) = (cpu_debt(records, facts), Vec::new());
    let debt_max = CPU_PERIOD / 100 * facts.settings.cpu_percent as i64;
    for table in candidates(records, facts) {
        let record = records.get_mut(&table).expect("a candidate has a record");
        let sizes = facts
            .disk
            .filter(|disk| !disk.is_partial)
            .map(|disk| (disk.table_bytes.get(&table).map(|bytes| (*bytes).max(1)), disk.stores));
        let admitted = match sizes {
            _ if is_busy => Err("other replicas are being built"),
            None => Err("a store did not report its disk space"),
            Some((None, _)) => Err("other tables are considered first"),
            Some((Some(bytes), _)) if bytes > room => Err("the replica would exceed the disk budget"),
            Some((Some(bytes), stores)) => {
                let estimate = (bytes / stores.max(1) / BUILD_BYTES_PER_MICRO) as i64 + 1;
                // A table that exceeds the whole budget is built alone, and later builds wait for longer.
                let fits = debt == 0 || debt + estimate <= debt_max;
                if fits { Ok((bytes, estimate)) } else { Err("the build would exceed the CPU budget") }
            }
        };
        match admitted {
            Ok((bytes, estimate_micros)) => {
                (room, debt) = (room - bytes, debt + estimate_micros);
                let Timing { count, micros } = record.row_scans;
                let reason =
                    format!("{count} reports scanned the table and took {:.1} s", micros as f64 / 1e6);
                record.note(facts.now, Action::Build, reason);
                record.enter(Phase::Building, facts.now);
                record.build = Some(Build { start_micros: facts.now, estimate_micros, elapsed_micros: 0 });
                added.push(table);
            }
            Err(reason)
                if record.phase == Phase::Waiting
                    && record.decisions.last().is_some_and(|last| last.reason == reason) => {}
            Err(reason) => {
                record.note(facts.now, Action::Wait, reason.to_owned());
                record.enter(Phase::Waiting, facts.now);
            }
        }
    }
    added
}

/// Returns the build time that the CPU budget has not paid off yet. A store builds one file at a time on one core, so
/// a batch costs at most the time until its last table is available.
fn cpu_debt(records: &Records, facts: &Facts<'_>) -> i64 {
    let mut batches = BTreeMap::<i64, i64>::new();
    for build in records.values().filter_map(|record| record.build) {
        let elapsed = batches.entry(build.start_micros.min(facts.now)).or_default();
        *elapsed = build.elapsed_micros.max(*elapsed);
    }
    let percent = facts.settings.cpu_percent.max(1) as i64;
    let paid_off = batches
        .into_iter()
        .fold(0, |paid_off: i64, (start, elapsed)| paid_off.max(start) + elapsed * 100 / percent);
    (paid_off - facts.now).max(0) * percent / 100
}

#[cfg(test)]
mod tests;
