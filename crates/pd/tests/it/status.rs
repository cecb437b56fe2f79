//! The status of a cluster whose stores answer no surveys, as those of release 0.1.1, and of a new PD leader.

use tidewater_pd::ReplicationConfig;
use tidewater_pd::internal::{ClusterStatus, Liveness};
use tidewater_proto::PdService;

use crate::fake::{Fake, schedule};

fn status(fake: &Fake) -> ClusterStatus {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    serde_json::from_str(&runtime.block_on(fake.pd.cluster_status(Default::default())).unwrap().json).unwrap()
}

fn stoppable(status: &ClusterStatus) -> Vec<u64> {
    status.stores.iter().filter(|store| store.can_stop.safe).map(|store| store.id).collect()
}

#[test]
fn heartbeats_stand_in_for_surveys_and_a_new_leader_assumes_nothing() {
    let mut fake = Fake::new(1, &[""; 3], 12, schedule(), ReplicationConfig::default());
    fake.settle(200);
    let settled = status(&fake);
    assert!(settled.healthy, "{settled:?}");
    assert_eq!(stoppable(&settled), [1, 2, 3]);

    fake.restart_driver();
    let elected = status(&fake);
    assert!(!elected.healthy && stoppable(&elected).is_empty(), "{elected:?}");
    assert!(elected.stores.iter().all(|store| store.state == Liveness::Unknown), "{elected:?}");
    assert_eq!(elected.regions.unknown.count, elected.regions.total);
    fake.settle(200);
    assert!(status(&fake).healthy);

    fake.kill(3);
    (0..6).for_each(|_| fake.round());
    let degraded = status(&fake);
    assert_eq!((degraded.stores[2].state, stoppable(&degraded)), (Liveness::Down, vec![3]));
    assert_eq!(degraded.regions.under_replicated.count, degraded.regions.total);
}
