//! A transaction inserts a row and then checks a condition without locking, while the leaders change.

use super::*;

#[derive(Debug, Clone, Copy)]
enum Event {
    Transfer,
    Crash,
    /// Another transaction locks the range of the inserted row, and changes the condition.
    Close,
}

async fn transfer_all(world: &World) {
    let driver = world.pds.driver().expect("a driver that leads");
    for region in driver.regions(&[], &[], usize::MAX) {
        let others = region.peers.iter().filter(|peer| Some(peer.store_id) != region.leader_store);
        let successor = others.map(|peer| peer.store_id).min().expect("a follower");
        while let Err(error) = driver.transfer_leader(region.id, successor).await {
            assert!(matches!(error, OperatorError::Busy { .. }), "{error}");
            sleep(Duration::from_millis(10)).await;
        }
        world.stores.until_serves(successor, region.id, CALM).await;
    }
    sleep(Duration::from_secs(1)).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_insert_commits_only_if_no_scan_can_have_missed_it() {
    let workload = Workload::Sql(SqlTable::Accounts);
    let options =
        Options { clients: 1, spared: Incident::ALL.into(), ..Options::new(1, workload).replicated() };
    let world = World::new(&options);
    world.start().await;
    world.open(workload).await;
    sleep(REPLICATED_CALM).await;
    let database = calm_database(world.calm_client()).await.expect("a node");
    let [mut poster, mut closer] = [(); 2].map(|()| connect(&database).expect("a session"));
    insist(&mut poster, "CREATE TABLE postings (id INT PRIMARY KEY, period INT, KEY (period))")
        .await
        .unwrap();

    let cases: [(&str, bool, &[Event], Option<u16>); 5] = [
        ("REPEATABLE READ", true, &[Event::Transfer, Event::Transfer], None),
        ("REPEATABLE READ", true, &[Event::Transfer, Event::Close], Some(8022)),
        ("READ COMMITTED", true, &[Event::Transfer, Event::Close, Event::Transfer], Some(8022)),
        ("REPEATABLE READ", true, &[Event::Crash], Some(8022)),
        ("REPEATABLE READ", false, &[Event::Crash], None),
    ];
    for (period, (level, checks, events, expected)) in cases.into_iter().enumerate() {
        let check = format!("SELECT COUNT(*) FROM done WHERE number = {period}");
        let mut statements = vec![
            format!("SET TRANSACTION ISOLATION LEVEL {level}"),
            "BEGIN".to_owned(),
            format!("INSERT INTO postings VALUES ({period}, {period})"),
        ];
        statements.extend(checks.then_some(check));
        for sql in statements {
            say(&mut poster, &sql).await.expect("the period is open");
        }
        for event in events {
            match event {
                Event::Transfer => transfer_all(&world).await,
                Event::Crash => {
                    (0..REPLICATED_STORES)
                        .for_each(|at| world.stores.crash_for(at, Duration::from_millis(100)));
                    sleep(CALM).await;
                }
                Event::Close => {
                    let close = format!(
                        "INSERT INTO done SELECT {period} + COUNT(*) FROM postings FORCE INDEX (period) \
                         WHERE period = {period}"
                    );
                    for sql in ["BEGIN", &close, "COMMIT"] {
                        say(&mut closer, sql).await.expect("an inherited intention blocks nothing");
                    }
                }
            }
        }
        let error = say(&mut poster, "COMMIT").await.err();
        assert_eq!(error.map(|error| error.code), expected, "{level}, {events:?}");
    }
}
