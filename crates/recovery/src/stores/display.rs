//! The text of a plan.

use std::cmp::Reverse;
use std::fmt;

use tidewater_codec::TimeStamp;
use tidewater_kv::internal::forced::Loss;

use super::StoresPlan;
use crate::report::printable;

const CONSEQUENCES: &str = "\
Each time is that of the last write that has survived in a range. A range that was not written later has lost nothing.

After applying the plan to every survivor:
  1. Start PD and the survivors, and restart all SQL nodes. Keep applications disconnected.
  2. Run `tidewater recover tables --apply`. It raises ID counters, repairs indexes and reports broken foreign keys.
  3. Add stores or nodes with empty directories. Until PD has copied them, the new regions have one replica.
  4. Review the data above. A transaction that spanned regions may be partly applied. Leftover locks are resolved
     when they are read, and are rolled back if the commit of their primary key was lost.
  5. Reload replicas and other consumers of the binary log or change feed, and take a new full backup. They may hold
     commits that the cluster has lost.
";

/// Higher is worse.
fn severity(loss: Loss) -> (u8, Reverse<u64>) {
    match loss {
        Loss::Nothing => (0, Reverse(0)),
        Loss::After(ts) => (1, Reverse(ts)),
        Loss::Damaged => (2, Reverse(0)),
        _ => (3, Reverse(0)),
    }
}

fn describe(loss: Loss) -> String {
    match loss {
        Loss::Nothing => "no commit is missing".to_owned(),
        Loss::After(ts) => match jiff::Timestamp::from_millisecond(TimeStamp::new(ts).physical_ms() as i64) {
            Ok(time) if ts != 0 => format!("commits after {time:.3} may be missing"),
            _ => "commits may be missing; the surviving log has none".to_owned(),
        },
        Loss::Damaged => "ONLY A DAMAGED REPLICA HAS SURVIVED; any data may be wrong or missing".to_owned(),
        _ => "NO REPLICA HAS SURVIVED; the data is lost".to_owned(),
    }
}

fn list(ids: impl Iterator<Item = u64>) -> String {
    let ids: Vec<_> = ids.map(|id| id.to_string()).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(", ") }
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
        for region in &plan.regions {
            let source = region.source_id.map_or("empty".to_owned(), |id| format!("from region {id}"));
            writeln!(f, "New region {} on store {}, {source}: {}", region.id, region.store_id, region.range)?;
            writeln!(f, "  {}", describe(region.loss))?;
        }
        let worst = |ranges| self.losses(ranges).map(|region| region.loss).max_by_key(|loss| severity(*loss));
        let objects = self.contents.objects.iter();
        let mut affected: Vec<_> =
            objects.filter_map(|object| Some((&object.name, worst(&object.ranges)?))).collect();
        // Certain losses first, and then the tables that were in use last.
        affected.sort_by_key(|(_, loss)| (Reverse(severity(*loss).0), severity(*loss).1));
        if !affected.is_empty() {
            writeln!(f, "\nAffected data:")?;
        }
        for (name, loss) in affected {
            writeln!(f, "  {}: {}", printable(name), describe(loss))?;
        }
        if self.loses_schema() {
            writeln!(
                f,
                "\nThe schema is lost, so tables cannot be named or read. Restore a backup instead."
            )?;
        }
        write!(f, "\n{CONSEQUENCES}")
    }
}
