//! The two guarantees of a shared lock, which together rule out orphan rows: the key is unchanged until its holder
//! commits, and a later writer of the key has read above that commit.

use super::{Finding, Truth};
use crate::history::Txn;

pub(super) fn check(txns: &[Txn], truth: &Truth) -> Result<(), Finding> {
    for holder in txns {
        let mut written = holder.writes.keys().filter_map(|key| truth.get(key)).flatten();
        let Some(own) = written.find(|version| version.start_ts == holder.start_ts) else { continue };
        for (key, seen) in &holder.shared {
            let others =
                truth.get(key).into_iter().flatten().filter(|version| version.start_ts != holder.start_ts);
            let (earlier, later): (Vec<_>, Vec<_>) =
                others.partition(|version| version.commit_ts <= own.commit_ts);
            let current = earlier.last();
            if current.and_then(|version| version.value.as_ref()) != seen.as_ref() {
                return Err(Finding::of(
                    key,
                    format!("a shared lock did not keep out {current:?}: {holder:?}"),
                ));
            }
            let mut writers =
                txns.iter().filter(|txn| later.iter().any(|version| version.start_ts == txn.start_ts));
            if let Some(writer) = writers.find(|writer| writer.strict_ts.is_some_and(|ts| ts < own.commit_ts))
            {
                let text =
                    format!("a shared lock's holder was missed by a later writer: {holder:?}, {writer:?}");
                return Err(Finding::of(key, text));
            }
        }
    }
    Ok(())
}
