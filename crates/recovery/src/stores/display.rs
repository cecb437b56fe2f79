//! The text of a plan.

use std::collections::BTreeMap;
use std::fmt;

use tidewater_codec::TimeStamp;
use tidewater_kv::internal::forced::{KeyRange, Loss, NewRegion};

use super::{Object, StoresPlan};
use crate::report::printable;
use crate::schema::{METADATA, encode_range, metadata_range};

const CONSEQUENCES: &str = "\
Each time is that of the last write that has survived in a range. An idle range has no write in its surviving log.
A range that was not written later has lost nothing.

After applying the plan to every survivor:
  1. Start PD and the survivors, and restart all SQL nodes. Keep applications disconnected.
  2. Run `tidewater recover tables --apply`. It raises ID counters, repairs indexes and reports broken foreign keys.
  3. Add stores or nodes with empty directories. Until PD has copied them, the new regions have one replica.
  4. Review the data above. A transaction that spanned regions may be partly applied. Leftover locks are resolved
     when they are read, and are rolled back if the commit of their primary key was lost.
  5. Reload replicas and other consumers of the binary log or change feed, and take a new full backup. They may hold
     commits that the cluster has lost.
";

const SYSTEM_TABLES: &str = "system tables (accounts, grants, statistics)";

/// Summarizes what some regions may lack.
fn describe<'p>(regions: impl Iterator<Item = &'p NewRegion>) -> String {
    let losses: Vec<_> = regions.map(|region| region.loss).filter(|loss| *loss != Loss::Nothing).collect();
    let times = losses.iter().filter_map(|loss| match loss {
        Loss::After(ts @ 1..) => {
            jiff::Timestamp::from_millisecond(TimeStamp::new(*ts).physical_ms() as i64).ok()
        }
        _ => None,
    });
    let mut clauses = Vec::new();
    if losses.contains(&Loss::Everything) {
        clauses.push("DATA IS LOST in a range without a surviving replica".to_owned());
    }
    if losses.contains(&Loss::Damaged) {
        clauses.push("DATA MAY BE WRONG in a range that has only a damaged replica".to_owned());
    }
    clauses.extend(times.min().map(|time| format!("commits after {time:.3} may be missing")));
    if losses.contains(&Loss::After(0)) {
        clauses.push("commits to an idle range may be missing".to_owned());
    }
    if clauses.is_empty() { "no commit is missing".to_owned() } else { clauses.join("; ") }
}

fn list(ids: impl Iterator<Item = u64>) -> String {
    let ids: Vec<_> = ids.map(|id| id.to_string()).collect();
    if ids.is_empty() { "none that the survivors know of".to_owned() } else { ids.join(", ") }
}

impl StoresPlan {
    fn write_ranges(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_alike = |one: &NewRegion, next: &NewRegion| {
            one.range.end == next.range.start && (one.store_id, one.loss) == (next.store_id, next.loss)
        };
        writeln!(f, "Key ranges that get new regions with one replica:")?;
        for regions in self.plan.regions.chunk_by(is_alike) {
            let (first, last) = (&regions[0], &regions[regions.len() - 1]);
            writeln!(
                f,
                "  {} on store {}",
                KeyRange::new(&first.range.start, &last.range.end),
                first.store_id
            )?;
            writeln!(f, "    {}", describe(regions.iter()))?;
        }
        Ok(())
    }

    /// Parts of a table that have the same loss share a line.
    fn write_tables(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut lines, mut system) = (BTreeMap::<_, Vec<&str>>::new(), Vec::new());
        for Object { table, part, ranges } in &self.contents.objects {
            match table.starts_with("mysql.") {
                true => system.extend_from_slice(ranges),
                false => lines.entry((table, describe(self.losses(ranges)))).or_default().push(part),
            }
        }
        let lines =
            lines.into_iter().map(|((table, loss), parts)| format!("{table} ({}): {loss}", parts.join(", ")));
        let mut lines: Vec<_> = lines.collect();
        for (name, ranges) in [(METADATA, vec![encode_range(&metadata_range())]), (SYSTEM_TABLES, system)] {
            if self.losses(&ranges).next().is_some() {
                lines.push(format!("{name}: {}", describe(self.losses(&ranges))));
            }
        }
        if !lines.is_empty() {
            writeln!(f, "\nAffected data:")?;
        }
        lines.iter().try_for_each(|line| writeln!(f, "  {}", printable(line)))
    }
}

impl fmt::Display for StoresPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plan = &self.plan;
        writeln!(f, "Cluster {}", plan.cluster_id)?;
        writeln!(f, "Surviving stores: {}", list(plan.survivors.iter().map(|survivor| survivor.store_id)))?;
        writeln!(f, "Lost stores: {}", list(plan.lost_stores.iter().copied()))?;
        for problem in &self.contents.problems {
            writeln!(f, "problem: {}", printable(problem))?;
        }
        if self.is_empty() {
            return writeln!(
                f,
                "Every region has a majority on the survivors, so the stores need no recovery. Start them, and run \
                 `tidewater ctl store ID destroyed` for each lost store."
            );
        }
        writeln!(f, "Every other store that holds replicas will be denied for good.\n")?;
        self.write_ranges(f)?;
        self.write_tables(f)?;
        if self.loses_schema() {
            writeln!(
                f,
                "\nThe schema is lost, so tables cannot be named or read. Restore a backup instead."
            )?;
        }
        write!(f, "\n{CONSEQUENCES}")
    }
}
