//! Lists, pauses and removes schedulers.

use std::time::Duration;

use tidewater_proto::PdError;

use super::PlacementDriver;
use crate::cluster::Update;
use crate::schedule::{Rest, SchedulerId};

/// Controls all schedulers of a driver. Changes are kept over restarts.
#[derive(Clone, Copy)]
pub struct SchedulerControl<'a>(pub &'a PlacementDriver);

impl SchedulerControl<'_> {
    /// The schedulers that were not removed, and until when each is paused, in microseconds since 1970.
    pub fn list(self) -> Vec<(SchedulerId, Option<i64>)> {
        let (clock, mut plans) = (&self.0.clock, self.0.plans.lock());
        let now = clock.now_micros();
        let all = plans.coordinator.schedulers().all();
        all.map(|(id, until)| (id, (until > now).then(|| clock.to_time_of_day(until)))).collect()
    }

    /// Restores a scheduler. Returns whether it had been removed.
    pub async fn add(self, id: SchedulerId) -> Result<bool, PdError> {
        self.set(id, |rest| rest == Some(Rest::Removed), None).await
    }

    /// Removes a scheduler; its running operators continue. Returns whether it existed.
    pub async fn remove(self, id: SchedulerId) -> Result<bool, PdError> {
        self.set(id, |rest| rest != Some(Rest::Removed), Some(Rest::Removed)).await
    }

    /// Pauses a scheduler, or resumes it if the pause is zero. Returns whether it exists.
    pub async fn pause(self, id: SchedulerId, pause: Duration) -> Result<bool, PdError> {
        let until =
            self.0.clock.now_micros().saturating_add(i64::try_from(pause.as_micros()).unwrap_or(i64::MAX));
        self.set(id, |rest| rest != Some(Rest::Removed), (!pause.is_zero()).then_some(Rest::Until(until)))
            .await
    }

    async fn set(
        self,
        kind: SchedulerId,
        allows: fn(Option<Rest>) -> bool,
        rest: Option<Rest>,
    ) -> Result<bool, PdError> {
        let is_set = self
            .0
            .update(move |cluster| match allows(cluster.resting.get(&kind).copied()) {
                true => Ok((vec![Update::Resting { kind, rest }], true)),
                false => Ok((Vec::new(), false)),
            })
            .await?;
        let (mut plans, cluster) = (self.0.plans.lock(), self.0.cluster.read());
        plans.coordinator.schedulers().set(&cluster.resting);
        Ok(is_set)
    }
}
