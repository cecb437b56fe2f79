//! The rows of tables that are filled before they are published.

use std::time::Duration;

use tidewater_catalog::TableInfo;
use tidewater_codec::{StartTs, TableId, physical_key};
use tidewater_ddl::StagedTable;
use tidewater_embedded::{Database, OpenOptions};
use tokio::time::sleep;

use crate::harness::code;
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 7), (2, 7)";
const COPY: &str = "SET tidewater_transactional_ddl = ON; BEGIN; ALTER TABLE t MODIFY v CHAR(5)";

/// Waits for background work, and returns the number of ranges that await garbage collection.
async fn doomed(node: &Sql) -> usize {
    sleep(Duration::from_secs(15)).await;
    let ddl = &node.database.services().ddl;
    ddl.with_meta(|meta| Box::pin(async move { meta.delete_ranges().await })).await.unwrap().len()
}

/// The node that collects garbage cannot tell that another has abandoned a table.
#[test]
fn a_failed_statement_discards_its_own_table() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let mut session = other.session();
        must(&mut session, TABLE).await;
        for (sql, error, ranges) in [
            ("CREATE TABLE u (UNIQUE (v)) SELECT v FROM t", 1062, 1),
            ("CREATE MATERIALIZED VIEW m AS SELECT (SELECT v FROM t) AS v FROM t", 1242, 1),
            ("CREATE TABLE u SELECT v FROM t", 0, 0),
            (COPY, 0, 0),
            ("ROLLBACK", 0, 1),
        ] {
            let before = doomed(&owner).await;
            assert_eq!(code(&mut session, sql).await, error, "{sql}");
            assert_eq!(doomed(&owner).await - before, ranges, "{sql}");
        }
    });
}

#[test]
fn rows_written_after_another_node_has_discarded_the_table_are_discarded_too() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let services = other.database.services();
        let (database, table) =
            (services.schema().database("test").unwrap().id, TableInfo::new(TableId(1 << 40), "s"));
        let staged = StagedTable::create(&services.ddl, database, &table).await.unwrap();
        other.plug(false);
        let before = doomed(&owner).await;
        StagedTable::discard_abandoned(&owner.database.services().ddl).await.unwrap();
        assert_eq!(doomed(&owner).await, before + 1);
        // That range can be destroyed before the last write. The first attempts to note it again fail.
        drop(staged);
        assert_eq!(doomed(&owner).await, before + 1);
        other.plug(true);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(doomed(&owner).await, before + 2);
    });
}

/// A failed import of release 0.1.1 can leave such a record.
///
/// `TIDEWATER_TEST_DATA` can name a copy of a released data directory to use instead of a new database.
#[tokio::test]
async fn garbage_collection_spares_a_table_in_whose_storage_an_import_was_staged() {
    let path = std::env::var_os("TIDEWATER_TEST_DATA").map(Into::into);
    let database = Database::open_with(OpenOptions { path, ..OpenOptions::default() }).await.unwrap();
    let (mut session, services) = (database.session().unwrap(), database.sql().services());
    let setup = "CREATE DATABASE staged; CREATE TABLE staged.t (n INT) PARTITION BY HASH (n) PARTITIONS 2; \
        ALTER TABLE staged.t REMOVE PARTITIONING; INSERT INTO staged.t VALUES (7)";
    must(&mut session, setup).await;
    let (schema, ddl) = (services.schema(), &services.ddl);
    let table = schema.table("staged", "t").unwrap();
    let rows = physical_key::table_range(table.stored_as.unwrap());
    let is_doomed = async || {
        let dropped = ddl.dropped_at(StartTs(services.current_ts().await.unwrap())).await.unwrap();
        dropped.iter().any(|(_, range)| range.start == rows.start.as_bytes())
    };
    let is_noted = async || {
        let noted = ddl.with_meta(|meta| Box::pin(async move { meta.delete_ranges().await })).await.unwrap();
        noted.iter().any(|(_, range)| range.start == rows.start.as_bytes())
    };

    let staged = TableInfo { id: TableId(1 << 40), ..TableInfo::clone(table) };
    drop(StagedTable::create(ddl, schema.database("staged").unwrap().id, &staged).await.unwrap());
    StagedTable::discard_abandoned(ddl).await.unwrap();
    assert!(!is_noted().await);

    // The earlier release has already discarded the record.
    let noted = ddl.with_meta(|meta| {
        let rows = rows.clone();
        Box::pin(async move { meta.add_delete_range(rows).await })
    });
    noted.await.unwrap();
    assert!(!is_doomed().await && !is_noted().await);
    assert_eq!(values(&mut session, "SELECT n FROM staged.t").await, "7");
    must(&mut session, "DROP TABLE staged.t").await;
    assert!(is_doomed().await);
    drop(session);
    database.close().await;
}
