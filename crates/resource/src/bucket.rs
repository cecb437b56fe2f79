//! A token bucket that can be overdrawn.
//!
//! It keeps the totals of the tokens consumed and supplied. A debt is a position in the first total, and is paid when
//! the second reaches it. Waiters are thus released one after another without a queue.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// A bucket stores the tokens of this many seconds.
const CAPACITY_SECS: f64 = 0.25;
/// A waiter notices a new rate within this time. It is below the capacity, so oversleeping loses no tokens.
const SLEEP_SECS_MAX: f64 = 0.2;

/// Limits a rate. It is unlimited by default. Clones share their tokens.
#[derive(Debug, Clone)]
pub struct TokenBucket(Arc<Mutex<Totals>>);

#[derive(Debug)]
struct Totals {
    rate: Option<f64>,
    consumed: f64,
    supplied: f64,
    refilled: Instant,
}

impl Default for TokenBucket {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Totals {
            rate: None,
            consumed: 0.0,
            supplied: 0.0,
            refilled: Instant::now(),
        })))
    }
}

impl TokenBucket {
    /// Sets the tokens per second. `None` removes the limit and cancels all debts.
    pub fn set_rate(&self, rate: Option<f64>) {
        let rate = rate.map(|rate| rate.max(0.0));
        let mut totals = self.refilled();
        if let (None, Some(rate)) = (totals.rate, rate) {
            totals.supplied += rate * CAPACITY_SECS;
            totals.refilled = Instant::now();
        }
        totals.rate = rate;
    }

    /// Returns the tokens per second.
    pub fn rate(&self) -> Option<f64> {
        self.0.lock().rate
    }

    /// Takes tokens. If the bucket is then overdrawn, returns the debt to wait for, which includes all earlier ones.
    pub fn charge(&self, tokens: f64) -> Option<Debt> {
        let mut totals = self.refilled();
        totals.consumed += tokens;
        let is_overdrawn = totals.rate.is_some() && totals.consumed > totals.supplied;
        is_overdrawn.then(|| Debt { bucket: self.clone(), position: totals.consumed })
    }

    /// Cancels the part of the debts that would take longer than `time` to pay.
    pub fn cap_debt(&self, time: Duration) {
        let mut totals = self.0.lock();
        let debt_max = totals.rate.unwrap_or(0.0) * time.as_secs_f64();
        totals.supplied = totals.supplied.max(totals.consumed - debt_max);
    }

    /// Returns the total of the tokens that were supplied. It does not grow while the bucket is full.
    pub fn supplied(&self) -> f64 {
        self.refilled().supplied
    }

    fn refilled(&self) -> MutexGuard<'_, Totals> {
        let mut totals = self.0.lock();
        totals.supplied = match totals.rate {
            None => totals.consumed,
            Some(rate) => {
                let now = Instant::now();
                let elapsed = now - std::mem::replace(&mut totals.refilled, now);
                (totals.supplied + rate * elapsed.as_secs_f64()).min(totals.consumed + rate * CAPACITY_SECS)
            }
        };
        totals
    }
}

/// Tokens that were taken before the bucket had them.
#[derive(Debug, Clone)]
pub struct Debt {
    bucket: TokenBucket,
    position: f64,
}

impl Debt {
    /// Whether the bucket has received the tokens.
    pub fn is_paid(&self) -> bool {
        self.next_sleep().is_none()
    }

    /// Waits until the debt is paid.
    pub async fn wait(&self) {
        while let Some(time) = self.next_sleep() {
            tokio::time::sleep(time).await;
        }
    }

    pub(crate) fn next_sleep(&self) -> Option<Duration> {
        let totals = self.bucket.refilled();
        let (missing, rate) = (self.position - totals.supplied, totals.rate?);
        // The lower bound keeps a rounding error from causing endless sleeps of zero length.
        (missing > 0.0).then(|| Duration::from_secs_f64((missing / rate).clamp(1e-6, SLEEP_SECS_MAX)))
    }
}
