//! Rates and priorities in virtual time.

use std::sync::Arc;
use std::time::Duration;

use tidewater_meter::{Governor, Usage, WorkClass};
use tidewater_resource::{Lane, Priority, Scheduler, TokenBucket, fair_share};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const PERIOD: Duration = Duration::from_secs(10);

fn bucket(rate: f64) -> TokenBucket {
    let bucket = TokenBucket::default();
    bucket.set_rate(Some(rate));
    bucket
}

#[tokio::test(start_paused = true)]
async fn clients_share_a_rate_and_cannot_save_it_up() {
    let bucket = bucket(1000.0);
    sleep(PERIOD).await;
    let client = |_| {
        let (bucket, end) = (bucket.clone(), Instant::now() + PERIOD);
        async move {
            let mut used = 0;
            while Instant::now() < end {
                used += 5;
                if let Some(debt) = bucket.charge(5.0) {
                    debt.wait().await;
                }
            }
            used
        }
    };
    let used: Vec<u32> = (0..20).map(client).collect::<JoinSet<_>>().join_all().await;
    assert!((10_000..10_500).contains(&used.iter().sum::<u32>()), "{used:?}");
    assert!(used.iter().all(|used| *used >= 490), "{used:?}");
}

#[tokio::test(start_paused = true)]
async fn a_waiter_follows_a_new_rate() {
    for rate in [None, Some(1e6)] {
        let bucket = bucket(0.0);
        let debt = bucket.charge(1000.0).unwrap();
        let mut wait = Box::pin(debt.wait());
        assert!(timeout(PERIOD, &mut wait).await.is_err());
        bucket.set_rate(rate);
        timeout(Duration::from_millis(250), wait).await.unwrap();
    }
}

#[test]
fn busy_nodes_divide_what_the_others_leave() {
    let busy = f64::INFINITY;
    for (others, share) in [(vec![], 90.0), (vec![busy], 45.0), (vec![10.0], 80.0), (vec![busy, 10.0], 40.0)]
    {
        assert_eq!(fair_share(90.0, others), share);
    }
}

/// Computes on one core whenever the scheduler permits, and returns the part of the time that it got.
async fn compute(scheduler: &Arc<Scheduler>, priority: Priority) -> f64 {
    let (lane, mut usage) =
        (Lane::new(Arc::clone(scheduler), WorkClass::new(priority.rank())), Usage::default());
    let end = Instant::now() + PERIOD;
    while Instant::now() < end {
        sleep(Duration::from_millis(2)).await;
        usage.store_cpu_ns += 2_000_000;
        if let Some(pause) = lane.pause(&usage) {
            pause.await;
        }
    }
    Duration::from_nanos(usage.store_cpu_ns).div_duration_f64(PERIOD)
}

#[tokio::test(start_paused = true)]
async fn a_lower_priority_yields_only_while_cores_are_scarce() {
    for (cores, priority, expected) in [
        (2, Priority::Low, 0.06),
        (2, Priority::Medium, 0.2),
        (2, Priority::High, 1.0),
        (8, Priority::Low, 1.0),
    ] {
        let scheduler = Arc::new(Scheduler::new(cores));
        let (high, other) = tokio::join!(compute(&scheduler, Priority::High), compute(&scheduler, priority));
        assert!(high > 0.99 && (other - expected).abs() < 0.02, "{cores} {priority:?}: {high} {other}");
        assert!(compute(&scheduler, priority).await > 0.97);
    }
}
