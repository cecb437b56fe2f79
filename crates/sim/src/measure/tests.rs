use std::collections::BTreeMap;

use futures::future::try_join_all;
use tidewater_codec::physical_key::{row_prefix, table_prefix};
use tidewater_pd::RegionInfo;
use tidewater_session::Session;
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::{Cluster, table_id};
use super::transactions::{Kind, create_sysbench_table, execute};
use super::*;

const GOLDEN: &str = "tests/transaction_costs.txt";

/// `UPDATE_GOLDEN=1` records the table. The target is asserted apart, so that recording cannot lower it.
#[test]
fn transactions_cost_what_is_recorded() {
    let table = transaction_costs().expect("the transactions succeed");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(GOLDEN, &table).expect("the file is writable");
    }
    let recorded = std::fs::read_to_string(GOLDEN).expect("the file exists");
    assert!(table == recorded, "the costs differ from {GOLDEN} (UPDATE_GOLDEN=1 records them):\n{table}");

    for section in table.split("beside the leaders\n").skip(1) {
        for (row, kind) in section.lines().zip(Kind::ALL) {
            let columns: Vec<&str> = row.split_whitespace().collect();
            let rounds = if kind == Kind::PointRead { "0" } else { "1" };
            assert_eq!(columns[columns.len() - 7..][..5], ["0", "0", rounds, rounds, "0"], "{table}");
        }
    }
}

/// `TIDEWATER_NODES=3,27` selects other sizes, and more transactions.
#[test]
fn messages_per_transaction_do_not_grow_with_the_cluster() {
    let (sizes, transactions) =
        std::env::var("TIDEWATER_NODES").map_or(("3,9".to_owned(), 12), |sizes| (sizes, 60));
    let sizes: Vec<usize> = sizes.split(',').map(|size| size.parse().expect("a number")).collect();
    let growth = Growth::measure(&sizes, transactions).expect("the transactions succeed");
    println!("{growth}");
    // PD's own node takes its timestamps without a message.
    let timestamps = |size: &growth::Size| size.pd.per_transaction.messages / (1.0 - 1.0 / size.nodes as f64);
    let first = &growth.sizes[0];
    assert!(timestamps(first) > 1.0 && first.others.per_transaction.messages > 4.0, "{growth}");
    for size in &growth.sizes {
        assert!(timestamps(size) < timestamps(first) * 1.2, "{growth}");
        assert!(
            size.others.per_transaction.messages < first.others.per_transaction.messages * 1.2,
            "{growth}"
        );
        // Timestamps are all that the busiest node does for the transactions of others.
        let for_pd = size.pd.per_transaction.messages * size.nodes as f64;
        assert!(
            size.busiest.per_transaction.messages < (for_pd + size.others.per_transaction.messages) * 1.2,
            "{growth}"
        );
    }
}

#[test]
fn impossible_measurements_are_refused() {
    for (sizes, transactions) in [(&[3, 2][..], 20), (&[], 20), (&[3], 4), (&[3], u32::MAX)] {
        assert!(Growth::measure(sizes, transactions).is_err(), "{sizes:?}, {transactions}");
    }
}

/// The node and the term of the leaders of two regions, and the node of PD's leader.
type Leaders = (BTreeMap<u64, (usize, u64)>, usize);

async fn leaders(cluster: &Cluster, regions: &[u64]) -> Leaders {
    let mut leaders = BTreeMap::new();
    for (node, store) in cluster.links.stores.iter().enumerate() {
        let replicas = store.get().expect("the store runs").replica_infos().into_iter();
        let replicas = replicas.filter(|replica| regions.contains(&replica.region_id));
        leaders.extend(replicas.filter_map(|replica| Some((replica.region_id, (node, replica.served?)))));
    }
    (leaders, cluster.links.wait_for_pd_leader().await.0)
}

/// Each of the given nodes updates an indexed column about 25 times a second.
async fn update(sessions: &mut [Session], nodes: &[usize], seconds: u64) -> Result<(), MeasureError> {
    let end = Instant::now() + Duration::from_secs(seconds);
    let sessions = sessions.iter_mut().enumerate().filter(|(node, _)| nodes.contains(node));
    let clients = sessions.map(|(node, session)| async move {
        while Instant::now() < end {
            execute(session, node, &Kind::Update.statements("t", node)).await?;
            sleep(Duration::from_millis(30)).await;
        }
        Ok::<_, MeasureError>(())
    });
    try_join_all(clients).await?;
    sleep_until(end).await;
    Ok(())
}

/// With all schedulers at their defaults.
#[test]
fn leaders_follow_their_clients_and_then_stay() {
    let scenario = async {
        let mut cluster = Cluster::start(3).await?;
        let mut sessions = Vec::new();
        for node in 0..3 {
            sessions.push(cluster.connect(node).await?);
        }
        execute(&mut sessions[0], 0, &create_sysbench_table("t")).await?;
        let table = table_id(&mut sessions[0], "t").await?;
        cluster.split([table_prefix(table), row_prefix(table)]).await?;
        // A manual operator would pin the leaders.
        let is_replicated = |region: &RegionInfo| region.peers.len() == 3;
        while !cluster.regions_from(table).await.iter().all(is_replicated) {
            sleep(Duration::from_secs(1)).await;
        }
        let regions: Vec<u64> = cluster.regions_from(table).await.iter().map(|region| region.id).collect();
        assert_eq!(regions.len(), 2);

        let (_, pd) = leaders(&cluster, &regions).await;
        for node in [if pd == 1 { 2 } else { 1 }, 0] {
            update(&mut sessions, &[node], 8).await?;
            let (gathered, pd) = leaders(&cluster, &regions).await;
            assert_eq!((gathered.values().map(|(node, _)| *node).collect(), pd), (vec![node; 2], node));
        }

        // Equal terms show that no leader has left and returned.
        let gathered = leaders(&cluster, &regions).await;
        for nodes in [&[0][..], &[0, 1, 2], &[0, 1, 2], &[0, 1, 2], &[]] {
            update(&mut sessions, nodes, 5).await?;
            assert_eq!(leaders(&cluster, &regions).await, gathered, "with clients on {nodes:?}");
        }
        Ok(())
    };
    run(scenario).expect("the transactions succeed");
}
