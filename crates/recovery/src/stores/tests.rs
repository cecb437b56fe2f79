//! Plans that follow one which has been applied to only some of the survivors.

use std::collections::BTreeSet;

use tidewater_codec::Key;
use tidewater_kv::internal::forced::{KeyRange, Loss, Plan, ReplicaReport, StoreReport, plan};

/// One of the four parts of the key space.
fn quarter(index: u8) -> KeyRange {
    let bound = |at: u8| if at.is_multiple_of(4) { Vec::new() } else { Key::new([at]).encode().into_bytes() };
    KeyRange::new(&bound(index), &bound(index + 1))
}

/// A store with replicas of some quarters, each complete until a timestamp. The other voters are on stores 8 and 9.
fn report(store_id: u64, quarters: &[(u8, u64)]) -> StoreReport {
    let mut report = StoreReport::default();
    (report.cluster_id, report.store_id, report.highest_id) = (1, store_id, 1_000);
    for &(index, complete_until) in quarters {
        let (region_id, mut replica) = (10 + u64::from(index), ReplicaReport::default());
        (replica.region_id, replica.peer_id, replica.version) = (region_id, 10 * region_id + store_id, 1);
        (replica.range, replica.extent) = (quarter(index), quarter(index));
        replica.members = [store_id, 8, 9].into_iter().map(|store| (10 * region_id + store, store)).collect();
        replica.voters = vec![replica.members.keys().copied().collect()];
        replica.complete_until = complete_until;
        report.replicas.push(replica);
    }
    report
}

/// The report of a store on which a plan has replaced all replicas.
fn report_after(applied: &Plan, store_id: u64) -> StoreReport {
    let mut report = report(store_id, &[]);
    (report.highest_id, report.earlier_plan) = (applied.last_id, Some(applied.clone()));
    for new in applied.regions.iter().filter(|new| new.store_id == store_id) {
        let mut replica = ReplicaReport::default();
        (replica.region_id, replica.peer_id, replica.version) = (new.id, new.id + 1, applied.version);
        (replica.range, replica.extent) = (new.range.clone(), new.range.clone());
        replica.members.insert(new.id + 1, store_id);
        replica.voters = vec![BTreeSet::from([new.id + 1])];
        report.replicas.push(replica);
    }
    report
}

fn losses(made: &Plan) -> Vec<Loss> {
    made.regions.iter().map(|new| new.loss).collect()
}

#[test]
fn a_later_plan_keeps_the_losses_of_a_partly_applied_one() {
    let first = plan(&[report(1, &[(0, 50), (1, 60)]), report(2, &[(2, 70)])]).unwrap();
    assert_eq!(losses(&first), [Loss::After(50), Loss::After(60), Loss::After(70), Loss::Everything]);

    let second = plan(&[report_after(&first, 1), report(2, &[(2, 80)])]).unwrap();
    assert_eq!(losses(&second), losses(&first));
    assert!(second.version > first.version && second.regions[0].id > first.last_id);
    assert_eq!(second.lost_stores, [8, 9]);

    let third = plan(&[report_after(&second, 1), report(2, &[(2, 40)])]).unwrap();
    assert_eq!(losses(&third), [Loss::After(50), Loss::After(60), Loss::After(40), Loss::Everything]);
}

#[test]
fn a_store_that_an_applied_plan_gave_up_is_refused() {
    let first = plan(&[report(1, &[(0, 50)])]).unwrap();
    // Store 1 knows of store 8, but not of store 2.
    for lost in [8, 2] {
        let error = plan(&[report_after(&first, 1), report(lost, &[(1, 60)])]).unwrap_err().to_string();
        assert!(error.contains(&format!("treats store {lost} as lost")), "{error}");
    }
    assert!(plan(&[report_after(&first, 1), report(first.last_id + 1, &[])]).is_ok(), "it joined later");
}
