//! A database that begins from a template, compared with one that creates its system tables.

use std::sync::Arc;

use tidewater_embedded::internal::{Template, open_from_template};
use tidewater_embedded::{Database, Extensions, NewDatabase, OpenOptions};

const SCRIPT: &str = "CREATE TABLE test.t (id INT AUTO_INCREMENT PRIMARY KEY, name TEXT); \
     INSERT INTO test.t (name) VALUES ('a'); CREATE USER u; GRANT SELECT ON test.* TO u; \
     SET GLOBAL max_connections = 7; ALTER TABLE test.t ADD n INT";

async fn contents(database: &Database) -> Vec<String> {
    let (mut connection, mut lines) = (database.connect().unwrap(), Vec::new());
    for query in [
        "SELECT CONCAT_WS(' ', table_schema, table_name, column_name, column_type, collation_name) \
         FROM information_schema.columns WHERE table_schema IN ('mysql', 'test') ORDER BY 1",
        "SELECT CONCAT_WS(' ', variable_name, variable_value) FROM performance_schema.global_variables \
         WHERE variable_name <> 'server_uuid' ORDER BY 1",
        "SELECT CONCAT_WS(' ', user, host, plugin, super_priv) FROM mysql.user ORDER BY 1",
        "SELECT CONCAT_WS(' ', table_name, auto_increment) FROM information_schema.tables \
         WHERE table_schema = 'test'",
    ] {
        lines.extend(connection.query(query, ()).await.unwrap().collect::<String>().await.unwrap());
    }
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_equal_a_new_database_and_share_nothing() {
    let new = NewDatabase { mysql_defaults: true, root_password: None };
    let created = Database::open_or_make(OpenOptions::default(), &new).await.unwrap();
    let template = Arc::new(Template::capture(&created).await.unwrap());
    let before = contents(&created).await;
    created.connect().unwrap().execute(SCRIPT, ()).await.unwrap();
    let after = contents(&created).await;
    assert_ne!(before, after);

    let folder = tempfile::tempdir().unwrap();
    let open = async |path| {
        let options = OpenOptions { path, ..OpenOptions::default() };
        open_from_template(options, Arc::clone(&template), Extensions::default()).await.unwrap()
    };
    for path in [None, Some(folder.path().join("data"))] {
        let copy = open(path).await;
        assert_eq!(contents(&copy).await, before);
        copy.connect().unwrap().execute(SCRIPT, ()).await.unwrap();
        assert_eq!(contents(&copy).await, after);
        copy.close().await;
    }
    // The template does not overwrite an existing database.
    assert_eq!(contents(&open(Some(folder.path().join("data"))).await).await, after);
}
