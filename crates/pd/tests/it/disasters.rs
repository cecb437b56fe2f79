//! Members that move, run on older copies of their directories, or are lost.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidewater_codec::TimeStamp;
use tidewater_pd::internal::{Rebuild, RebuildError, StoreSummary};
use tidewater_pd::{MemberError, MemoryStorage, Storage};
use tidewater_proto::internal::{GenerationRequest, GenerationResponse, VersionRequest};
use tidewater_proto::pdpeerpb::change_response::Outcome;
use tidewater_proto::{PdError, PdService, metapb, pdpb};
use tidewater_raft::{MemoryDevice, seed_randomness};
use tidewater_types::clock::WallClock;
use tokio::time::{sleep, timeout};

use super::fake::Dice;
use super::members::Members;
use super::replica::{insist, put_store, stores, timestamp};

const NAMES: [&str; 3] = ["pd-1", "pd-2", "pd-3"];
/// Longer than two intervals between greetings.
const A_WHILE: Duration = Duration::from_secs(6);

/// The data of a member.
struct Image(Arc<MemoryStorage>, Arc<MemoryDevice>);

fn copy(members: &Members, name: &str) -> Image {
    let (machine, storage) = (&members.machines[name], MemoryStorage::new());
    let records = machine.storage.load().unwrap();
    storage.write(records.into_iter().map(|(name, value)| (name, Some(value))).collect()).unwrap();
    Image(Arc::new(storage), Arc::new(MemoryDevice::clone(&machine.device)))
}

fn restore(members: &mut Members, name: &str, image: Image) {
    let machine = members.machines.get_mut(name).unwrap();
    (machine.storage, machine.device) = (image.0, image.1);
}

async fn three() -> Members {
    let members = Members::start(3).await;
    members.settled(&NAMES).await;
    members
}

async fn refusal(members: &Members, name: &str) -> String {
    let member = members.boot(name).await.unwrap();
    let failure = timeout(Duration::from_secs(60), member.failed()).await.expect("the member is refused");
    members.kill(name).await;
    failure.to_string()
}

fn place(members: &mut Members, name: &str, host: &str) {
    let config = &mut members.machines.get_mut(name).unwrap().config;
    config.peer_urls = vec![format!("http://{host}")];
    config.client_urls.clone_from(&config.peer_urls);
}

/// Waits until every running member lists all members where they are.
async fn await_addresses(members: &Members) {
    let is_current = || {
        let mut listed = members.running().into_iter().flat_map(|(_, member)| member.description().members);
        listed.all(|member| member.client_urls == members.machines[&member.name].config.client_urls)
    };
    members.wait("an address is out of date", || is_current().then_some(())).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn members_move_and_exchange_addresses() {
    for count in 1..=3 {
        let (mut members, mut dice) = (Members::start(count).await, Dice::new(count as u64));
        members.settled(&NAMES[..count]).await;
        let mut hosts: Vec<String> = NAMES.map(str::to_owned).into();
        for round in 1..=8 {
            let (one, other) = (dice.below(count as u64) as usize, dice.below(count as u64) as usize);
            match one == other {
                true => hosts[one] = format!("host-{round}"),
                false => hosts.swap(one, other),
            }
            let moved = BTreeSet::from([one, other]);
            for index in &moved {
                members.kill(NAMES[*index]).await;
            }
            for index in moved {
                place(&mut members, NAMES[index], &hosts[index]);
                members.boot(NAMES[index]).await.unwrap();
            }
            put_store(&members, round).await;
            await_addresses(&members).await;
        }
        assert_eq!(stores(&members).await.len(), 8);
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn members_that_all_move_need_one_new_address() {
    let mut members = three().await;
    for name in NAMES {
        members.kill(name).await;
    }
    for name in NAMES {
        place(&mut members, name, &format!("new-{name}"));
        members.machines.get_mut(name).unwrap().config.join = vec!["http://new-pd-1".to_owned()];
        members.boot(name).await.unwrap();
    }
    put_store(&members, 1).await;
    await_addresses(&members).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_second_of_two_members_can_be_removed() {
    let mut members = Members::start(1).await;
    for round in 1..=4 {
        let (first, second) = (members.leader().await.0, format!("new-{round}"));
        members.add_newcomer(&second, &first);
        members.boot(&second).await.unwrap().ready().await.unwrap();
        members.settled(&[&first, &second]).await;
        sleep(Duration::from_secs(1)).await;
        let (leaver, stayer) = if round % 2 == 0 { (&first, &second) } else { (&second, &first) };
        assert_eq!(members.remove(stayer, leaver).await.outcome(), Outcome::Done);
        // A node stops its member as soon as the leader does not list it.
        members.settled(&[stayer]).await;
        members.kill(leaver).await;
        put_store(&members, round).await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn crashes_are_never_refused_and_older_copies_always_are() {
    for seed in 1..=3 {
        seed_randomness(Some(seed));
        let (mut members, mut dice) = (three().await, Dice::new(seed));
        for round in 1..=10 {
            let name = NAMES[dice.below(3) as usize];
            let old = copy(&members, name);
            for _ in 0..dice.below(4) {
                sleep(Duration::from_micros(dice.below(1 << (10 + round)))).await;
                let victim = NAMES[dice.below(3) as usize];
                members.kill(victim).await;
                members.boot(victim).await.unwrap();
            }
            sleep(A_WHILE).await;
            for (name, member) in members.running() {
                let failure = timeout(Duration::from_millis(1), member.failed()).await;
                assert!(failure.is_err(), "seed {seed}: {name} is refused: {failure:?}");
            }
            members.kill(name).await;
            let current = copy(&members, name);
            restore(&mut members, name, old);
            for _ in 0..2 {
                let error = refusal(&members, name).await;
                assert!(error.contains("is an older copy"), "seed {seed}: {error}");
            }
            restore(&mut members, name, current);
            members.boot(name).await.unwrap();
            put_store(&members, round).await;
        }
        assert_eq!(stores(&members).await.len(), 10);
        for name in NAMES {
            members.kill(name).await;
        }
    }
    seed_randomness(None);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_older_copy_forms_no_majority_with_a_member_that_was_down() {
    let mut members = three().await;
    members.kill("pd-3").await;
    let old = copy(&members, "pd-3");
    members.boot("pd-3").await.unwrap();
    sleep(Duration::from_secs(1)).await;
    members.kill("pd-2").await;
    put_store(&members, 1).await;
    members.kill("pd-1").await;
    members.kill("pd-3").await;
    restore(&mut members, "pd-3", old);
    // Alone, the copy must not catch up with the generation that pd-2 has seen.
    let stale = members.boot("pd-3").await.unwrap();
    sleep(Duration::from_secs(30)).await;
    let second = members.boot("pd-2").await.unwrap();
    timeout(Duration::from_secs(60), stale.failed()).await.expect("the copy is refused");
    sleep(A_WHILE).await;
    assert!(!second.is_leading() && !stale.is_leading());
    members.kill("pd-3").await;
    members.boot("pd-1").await.unwrap();
    assert_eq!(stores(&members).await, BTreeSet::from([1]));
}

async fn report(members: &Members, store_id: u64, current: u64, confirmed: u64) -> GenerationResponse {
    let request = &GenerationRequest { header: None, store_id, current, confirmed };
    insist(members, |member| async move { member.note_generation(request.clone()).await }).await
}

/// Members cannot detect this case, because the only one that knows better is down.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_notices_a_majority_that_has_gone_back() {
    let mut members = three().await;
    put_store(&members, 1).await;
    report(&members, 1, 1, 0).await;
    sleep(A_WHILE).await;
    members.kill("pd-2").await;
    let old = copy(&members, "pd-3");
    assert_eq!(report(&members, 1, 2, 1).await.recorded, 2);
    members.kill("pd-1").await;
    members.kill("pd-3").await;
    restore(&mut members, "pd-3", old);
    members.boot("pd-2").await.unwrap();
    members.boot("pd-3").await.unwrap();
    for _ in 0..2 {
        assert!(report(&members, 1, 3, 2).await.is_pd_behind);
    }
}

fn region(
    id: u64,
    (start, end): (&'static str, &'static str),
    version: u64,
    store_ids: &[u64],
) -> metapb::Region {
    let peer =
        |store_id: &u64| metapb::Peer { id: id * 10 + store_id, store_id: *store_id, ..Default::default() };
    metapb::Region {
        id,
        start_key: start.into(),
        end_key: end.into(),
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version }),
        peers: store_ids.iter().map(peer).collect(),
    }
}

async fn bootstrap(members: &Members) {
    let store = metapb::Store { id: 1, address: "store-1".to_owned(), ..Default::default() };
    let request = pdpb::BootstrapRequest {
        header: None,
        store: Some(store),
        region: Some(region(2, ("", ""), 1, &[1])),
    };
    members.leader().await.1.bootstrap(request).await.unwrap();
}

fn recover_member(members: &Members, name: &str) -> String {
    let machine = &members.machines[name];
    let stored = machine.storage.load().unwrap();
    let plan = Rebuild::from_member(stored.clone(), machine.device.clone(), &[], machine.clock.now_micros())
        .unwrap();
    assert_eq!(machine.storage.load().unwrap(), stored);
    plan.apply(&*machine.storage).unwrap();
    plan.to_string()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_survivor_repeats_no_id_or_timestamp_and_keeps_lost_members_out() {
    for seed in 1..=6 {
        seed_randomness(Some(seed));
        let (mut members, mut dice) = (three().await, Dice::new(seed));
        bootstrap(&members).await;
        put_store(&members, 7).await;
        report(&members, 7, 5, 0).await;
        sleep(Duration::from_secs(1)).await;
        let cluster_id = members.leader().await.1.cluster_id();
        let survivor = NAMES[dice.below(3) as usize];
        let lost: Vec<_> = NAMES.into_iter().filter(|name| *name != survivor).collect();
        // The others go on without it, and its clock is behind theirs.
        members.kill(survivor).await;
        members.machines[survivor]
            .clock
            .offset_micros
            .store(-(dice.below(20_000_000) as i64), Ordering::Relaxed);
        let (mut last_id, mut last_ts) = (0, (0, 0));
        for _ in 0..=dice.below(20) {
            sleep(Duration::from_secs(dice.below(10))).await;
            let count = 1 + dice.below(1000) as u32;
            last_id = insist(&members, |member| async move { member.alloc_id(count).await }).await;
            last_ts = timestamp(&members).await;
        }
        report(&members, 7, 9, 5).await;
        for name in &lost {
            members.kill(name).await;
        }

        let plan = recover_member(&members, survivor);
        assert!(plan.contains(&format!("Members removed for good: {}", lost.join(", "))), "{plan}");
        if dice.percent(50) {
            recover_member(&members, survivor);
        }
        let member = members.boot(survivor).await.unwrap();
        member.ready().await.unwrap();
        assert_eq!(member.cluster_id(), cluster_id);
        assert!(
            (last_id + 1..last_id + 150_000_000).contains(&member.alloc_id(1).await.unwrap()),
            "seed {seed}"
        );
        assert!(timestamp(&members).await > last_ts, "seed {seed}");
        assert_eq!(stores(&members).await, BTreeSet::from([1, 7]));
        assert_eq!(report(&members, 7, 4, 3).await.recorded, 5, "an older copy of a store is still refused");
        assert!(!report(&members, 7, 10, 9).await.is_pd_behind);

        // Together they would be a majority of the old group.
        let returned = [members.boot(lost[0]).await.unwrap(), members.boot(lost[1]).await.unwrap()];
        for (name, old) in lost.iter().zip(returned) {
            let failure = timeout(Duration::from_secs(60), old.failed()).await.expect("it retires");
            assert!(matches!(*failure, MemberError::Removed { .. }), "{failure}");
            members.kill(name).await;
            assert!(matches!(members.boot(name).await.err(), Some(MemberError::Removed { .. })));
        }
        for name in &lost {
            members.add_newcomer(name, survivor);
            members.boot(name).await.unwrap().ready().await.unwrap();
        }
        members.settled(&NAMES).await;
        sleep(Duration::from_secs(1)).await;
        members.kill(survivor).await;
        put_store(&members, 8).await;
        for name in lost {
            members.kill(name).await;
        }
    }
    seed_randomness(None);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_recovery_does_not_displace_a_majority_that_still_runs() {
    let members = three().await;
    bootstrap(&members).await;
    sleep(Duration::from_secs(1)).await;
    members.kill("pd-3").await;
    put_store(&members, 7).await;
    sleep(A_WHILE).await;
    recover_member(&members, "pd-3");
    let error = refusal(&members, "pd-3").await;
    assert!(error.contains("a majority of its former members is running"), "{error}");
    sleep(A_WHILE).await;
    assert_eq!(stores(&members).await, BTreeSet::from([1, 7]));
}

fn summary(store_id: u64, regions: &[metapb::Region]) -> StoreSummary {
    let mut summary = StoreSummary::default();
    (summary.store_id, summary.cluster_id, summary.regions) = (store_id, 42, regions.to_vec());
    summary
}

fn rebuild(members: &Members, stores: &[StoreSummary], lost: &[u64]) -> Result<String, RebuildError> {
    let machine = &members.machines["pd-1"];
    let (stored, now) = (machine.storage.load().unwrap(), machine.clock.now_micros());
    let plan = Rebuild::from_stores(stored, machine.device.clone(), "pd-1", stores, lost, now)?;
    plan.apply(&*machine.storage)?;
    Ok(plan.to_string())
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn pd_is_rebuilt_from_the_stores() {
    // The operator has first started an empty PD, which founded another cluster.
    let members = Members::start(1).await;
    let (now_ms, _) = timestamp(&members).await;
    members.kill("pd-1").await;
    let whole = [region(10, ("", ""), 1, &[1, 2, 3])];
    let parts = [region(20, ("", "m"), 2, &[1, 2, 3]), region(10, ("m", ""), 2, &[1, 2, 3])];
    let mut stores = [summary(1, &whole), summary(2, &parts)];
    let newest_ms = now_ms + 3_600_000;
    stores[0].newest_ts = TimeStamp::compose(newest_ms.unsigned_abs(), 7).into_inner();
    stores[0].highest_id = 500_000_000;
    (stores[1].gc_safe_point, stores[1].is_finalized) = (1234, true);

    let error =
        |stores: &[StoreSummary], lost: &[u64]| rebuild(&members, stores, lost).unwrap_err().to_string();
    assert!(error(&stores, &[]).contains("stores [3] hold replicas"));
    assert!(error(&stores, &[2, 3]).contains("also named as lost"));
    assert!(error(&[stores[0].clone(), stores[0].clone()], &[2, 3]).contains("given twice"));
    assert!(error(&[], &[]).contains("no store"));
    assert!(error(&[summary(1, &[region(10, ("z", "a"), 1, &[1])])], &[]).contains("malformed region"));
    let mut foreign = summary(3, &parts);
    foreign.cluster_id = 43;
    assert!(error(&[stores[0].clone(), foreign], &[2]).contains("belongs to cluster 43"));
    assert!(rebuild(&members, &stores[1..], &[1, 3]).unwrap().contains("2 regions without a majority"));
    let plan = rebuild(&members, &stores, &[3]).unwrap();
    assert!(plan.contains("Stores refused for good: 3") && !plan.contains("Unavailable"), "{plan}");

    let pd = members.boot("pd-1").await.unwrap();
    pd.ready().await.unwrap();
    assert_eq!(pd.cluster_id(), Some(42));
    assert!(pd.is_bootstrapped().await.unwrap());
    assert!(pd.alloc_id(1).await.unwrap() > 500_000_000);
    assert!(timestamp(&members).await.0 > newest_ms);
    assert_eq!(pd.scan_regions(Default::default()).await.unwrap().region_metas, parts);
    assert_eq!(pd.cluster_version(VersionRequest::default()).await.unwrap().active, "0.2");
    let raise = pdpb::UpdateGcSafePointRequest { safe_point: 9999, ..Default::default() };
    assert_eq!(pd.update_gc_safe_point(raise).await.unwrap().new_safe_point, 1234);
    let lost = metapb::Store { id: 3, address: "store-3".to_owned(), ..Default::default() };
    let refused = pd.put_store(pdpb::PutStoreRequest { store: Some(lost), ..Default::default() }).await;
    assert_eq!(refused.err(), Some(PdError::StoreTombstone { store_id: 3 }));
    members.kill("pd-1").await;
    assert!(matches!(rebuild(&members, &stores, &[3]), Err(RebuildError::HasMember(42))));
}
