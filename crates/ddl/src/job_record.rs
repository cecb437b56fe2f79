//! Keeps a worker from acting on an outdated copy of its job.
//!
//! The stored job can move on without the worker: a commit whose outcome was unknown took effect, possibly much later;
//! the previous owner committed one more batch; or another node owned the jobs for a while. Steps and batches are not
//! idempotent, so each transaction that writes the job first compares the copy with the stored record. A change after
//! that read causes a write conflict.

use tidewater_catalog::{Job, JobState};

use crate::error::DdlError;
use crate::meta::Meta;

/// Fails with [`DdlError::NotOwner`] if the stored job has moved on or ended.
pub(crate) async fn confirm(meta: &mut Meta<'_>, job: &Job) -> Result<(), DdlError> {
    match meta.job(job.id).await? {
        Some(stored) if !is_behind(job, &stored) => Ok(()),
        _ => Err(DdlError::NotOwner),
    }
}

/// The copy may be ahead of the record, by a failure or by the end of a backfill, which the next step stores.
pub(crate) fn is_behind(copy: &Job, stored: &Job) -> bool {
    let progress = |state: JobState| match state {
        JobState::Queueing => 0,
        JobState::Rollingback => 2,
        state if state.is_final() => 3,
        _ => 1,
    };
    // Each batch stores its timestamp.
    stored.snapshot_ver > copy.snapshot_ver
        || stored.schema_version != copy.schema_version
        || stored.schema_state != copy.schema_state
        || progress(stored.state) > progress(copy.state)
}

#[cfg(test)]
mod tests {
    use tidewater_catalog::{DbInfo, JobKind, SchemaState};
    use tidewater_codec::DbId;

    use super::*;

    #[test]
    fn only_stored_progress_outdates_a_copy() {
        let queued = Job::new(JobKind::DropTable, &DbInfo::new(DbId(1), "d"), None, "");
        let running = Job { state: JobState::Running, schema_version: 7, snapshot_ver: 9, ..queued.clone() };
        let with = |change: fn(&mut Job)| {
            let mut job = running.clone();
            change(&mut job);
            job
        };
        assert!(is_behind(&queued, &Job { state: JobState::Running, ..queued.clone() }));
        for stored in [
            with(|job| job.schema_version += 1),
            with(|job| job.schema_state = SchemaState::WriteOnly),
            with(|job| job.snapshot_ver += 1),
            with(|job| job.state = JobState::Rollingback),
            with(|job| job.state = JobState::Cancelled),
        ] {
            assert!(is_behind(&running, &stored), "{stored:?}");
        }
        for copy in [
            with(|job| job.error_count += 1),
            with(|job| job.state = JobState::Rollingback),
            with(|job| (job.backfill_done, job.snapshot_ver) = (true, 10)),
        ] {
            assert!(!is_behind(&copy, &running), "{copy:?}");
        }
    }
}
