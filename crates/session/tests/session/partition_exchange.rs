//! EXCHANGE PARTITION beside open transactions and garbage collection, in paused time.

use std::time::Duration;

use tidewater_codec::{StartTs, physical_key};
use tokio::time::sleep;

use crate::nodes::{Cluster, calm, must, simulate, values};

const EXCHANGE: &str = "ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE s";

#[test]
fn rows_that_are_committed_while_it_waits_must_satisfy_the_constraints() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut writer = node.session();
        let tables = "CREATE TABLE p (id INT, v INT CHECK (v > 0)) PARTITION BY HASH (id) PARTITIONS 1; \
            CREATE TABLE s (id INT, v INT CHECK (v < 10))";
        must(&mut writer, tables).await;
        for (insert, error) in [
            ("INSERT INTO s VALUES (1, -5)", Some(1737)),
            ("INSERT INTO p VALUES (1, 50)", Some(1737)),
            ("INSERT INTO p VALUES (1, 5); INSERT INTO s VALUES (2, 5), (3, NULL)", None),
        ] {
            must(&mut writer, &format!("DELETE FROM p; DELETE FROM s; BEGIN; {insert}")).await;
            let exchange = node.spawn(EXCHANGE);
            sleep(Duration::from_secs(2)).await;
            must(&mut writer, "COMMIT").await;
            assert_eq!(exchange.await.unwrap().err().map(|error| error.code), error, "{insert}");
        }
        assert_eq!(values(&mut writer, "SELECT id FROM p ORDER BY id").await, "2 3");
        node.database.close().await;
    });
}

#[test]
fn an_exchanged_index_is_not_removed_with_that_of_its_former_table() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let (mut session, services) = (node.session(), node.database.services());
        let tables = "CREATE TABLE s (id INT PRIMARY KEY, v INT, KEY (v)); \
            CREATE TABLE p (id INT PRIMARY KEY, v INT, KEY (v)) PARTITION BY HASH (id) PARTITIONS 1";
        let changes = "ALTER TABLE s PARTITION BY HASH (id) PARTITIONS 2; ALTER TABLE s DROP INDEX v";
        must(&mut session, &format!("{tables}; {EXCHANGE}; {changes}")).await;
        let (schema, ddl) = (services.schema(), &services.ddl);
        let table = schema.table("test", "p").unwrap();
        let entries = physical_key::index_range(table.partitions()[0].id, table.indices[0].id);
        let noted = ddl.with_meta(|meta| Box::pin(async move { meta.delete_ranges().await })).await.unwrap();
        assert!(noted.iter().all(|(_, range)| range.start != entries.start.as_bytes()));

        // Release 0.1.1 has noted the range.
        let noted = ddl.with_meta(|meta| {
            let entries = entries.clone();
            Box::pin(async move { meta.add_delete_range(entries).await })
        });
        noted.await.unwrap();
        let dropped = ddl.dropped_at(StartTs(services.current_ts().await.unwrap())).await.unwrap();
        assert!(dropped.iter().all(|(_, range)| range.start != entries.start.as_bytes()));
        assert!(!dropped.is_empty());
        node.database.close().await;
    });
}
