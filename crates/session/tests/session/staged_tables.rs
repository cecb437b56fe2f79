//! What a failed import of release 0.1.1 can leave in the store.

use tidewater_catalog::TableInfo;
use tidewater_codec::{StartTs, TableId, physical_key};
use tidewater_ddl::StagedTable;
use tidewater_embedded::{Database, OpenOptions};

use crate::nodes::{must, values};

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
