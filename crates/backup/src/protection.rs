//! Holding garbage collection back while a backup reads the past.

use std::time::Duration;

use tidewater_codec::{StartTs, TimeStamp};
use tidewater_proto::{PdError, PdService, pdpb};
use tokio::time::{Instant, sleep};

use crate::BackupError;

/// How long the placement driver keeps garbage for a backup that gives no sign of life, and how often it does.
const PROTECTION: Duration = Duration::from_secs(600);
const RENEWAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A claim on what was there at a timestamp.
pub(crate) struct Protection<'p> {
    pub(crate) pd: &'p dyn PdService,
    pub(crate) at: StartTs,
    /// Distinguishes the readers of one timestamp.
    pub(crate) reader: &'p str,
}

/// Runs `work` while garbage collection keeps the versions as of `at`. `reader` must be unique for that timestamp.
///
/// # Errors
/// [`BackupError::Collected`] if the versions are gone, or the failure to renew the claim.
pub async fn holding_gc<T>(
    pd: &dyn PdService,
    at: StartTs,
    reader: &str,
    work: impl Future<Output = T>,
) -> Result<T, BackupError> {
    let protection = Protection { pd, at, reader };
    protection.renew().await?;
    let confirmed = async {
        let output = work.await;
        // The process may have stalled beyond its claim, with no renewal since.
        loop {
            match protection.confirm().await {
                Err(BackupError::Pd(_)) => sleep(RETRY_PAUSE).await,
                result => return result.map(|()| output),
            }
        }
    };
    let outcome = tokio::select! {
        outcome = confirmed => outcome,
        lost = protection.hold() => Err(lost),
    };
    protection.end().await;
    outcome
}

impl Protection<'_> {
    /// Claims it for a while, or tells that it is too late.
    pub(crate) async fn renew(&self) -> Result<(), BackupError> {
        let error = match self.ask(PROTECTION.as_secs() as i64).await {
            // TiKV's PD refuses a late claim without an error.
            Ok(safe_point) if safe_point > self.at.0 => {
                return Err(BackupError::Collected { at: self.at.0, safe_point });
            }
            Ok(_) => return Ok(()),
            Err(error) => error,
        };
        match self.confirm().await {
            Err(collected @ BackupError::Collected { .. }) => Err(collected),
            _ => Err(error.into()),
        }
    }

    /// Fails unless everything that has been read so far was complete.
    async fn confirm(&self) -> Result<(), BackupError> {
        let known = self.pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await?;
        let safe_point = TimeStamp::new(known.safe_point);
        if safe_point > self.at.0 {
            Err(BackupError::Collected { at: self.at.0, safe_point })
        } else {
            Ok(())
        }
    }

    /// Renews a claim for as long as that works, and tells why it does not.
    pub(crate) async fn hold(&self) -> BackupError {
        hold(|| self.renew()).await
    }

    pub(crate) async fn end(&self) {
        // It runs out by itself.
        if let Err(error) = self.ask(0).await {
            tracing::info!(%error, "failed to remove the backup's GC barrier; it will expire");
        }
    }

    /// Returns the oldest timestamp that can still be claimed.
    async fn ask(&self, ttl_secs: i64) -> Result<TimeStamp, PdError> {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            service_id: format!("backup-{}{}", self.at.into_inner(), self.reader).into(),
            ttl: ttl_secs,
            safe_point: self.at.into_inner(),
            ..Default::default()
        };
        Ok(TimeStamp::new(self.pd.update_service_gc_safe_point(request).await?.min_safe_point))
    }
}

/// A placement driver that is away for a while costs nothing: the last claim still stands.
async fn hold<F>(renew: impl Fn() -> F) -> BackupError
where
    F: Future<Output = Result<(), BackupError>>,
{
    let mut renewed = Instant::now();
    loop {
        sleep(RENEWAL).await;
        let asked = Instant::now();
        match renew().await {
            Ok(()) => renewed = asked,
            Err(error @ BackupError::Collected { .. }) => return error,
            Err(error) if renewed.elapsed() >= PROTECTION => return error,
            Err(error) => {
                tracing::warn!(%error, "failed to renew the backup's GC barrier; retrying")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Renews with these outcomes, the last again and again; how many were asked for, and the end.
    async fn held(outcomes: &[fn() -> Result<(), BackupError>]) -> (usize, BackupError) {
        let asked = Cell::new(0);
        let renew = || {
            let outcome = outcomes[asked.get().min(outcomes.len() - 1)];
            asked.set(asked.get() + 1);
            async move { outcome() }
        };
        let end = hold(renew).await;
        (asked.get(), end)
    }

    #[tokio::test(start_paused = true)]
    async fn a_claim_is_given_up_when_it_has_run_out_or_came_too_late() {
        let away = || Err(BackupError::Pd(PdError::NotLeader));
        let late = || {
            let (at, safe_point) = (TimeStamp::new(1), TimeStamp::new(2));
            Err(BackupError::Collected { at, safe_point })
        };
        let (asked, end) = held(&[away, away, || Ok(()), away, late]).await;
        assert!(matches!(end, BackupError::Collected { .. }), "{end}");
        assert_eq!(asked, 5);
        let (asked, end) = held(&[|| Ok(()), away]).await;
        assert!(matches!(end, BackupError::Pd(_)), "{end}");
        assert_eq!(asked as u64, 1 + PROTECTION.as_secs() / RENEWAL.as_secs());
    }
}
