//! Account statements with several clients and nodes, and the privileges that guard other statements.

use std::time::Duration;

use tidewater_session::SessionOptions;
use tokio::time::Instant;

use crate::harness::{Regions, account, code, open, root};
use crate::nodes::{Cluster, calm, must, simulate, values};

#[test]
fn changes_are_serialized_and_in_force_on_every_node_when_they_return() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
        let mut admin = a.session();
        must(&mut admin, "CREATE TABLE t (n INT); CREATE USER u").await;
        assert!(b.database.lookup_user("u", "127.0.0.1").is_some());
        let grants = [(&a, "SELECT"), (&b, "INSERT"), (&a, "UPDATE"), (&b, "DELETE")];
        for grant in grants.map(|(node, right)| node.spawn(format!("GRANT {right} ON test.t TO u"))) {
            grant.await.unwrap().unwrap();
        }
        assert!(values(&mut admin, "SHOW GRANTS FOR u").await.contains("SELECT,INSERT,UPDATE,DELETE"));
        let mut user = account(&b.database, "u");
        assert_eq!(code(&mut user, "DELETE FROM t").await, 0);
        must(&mut admin, "REVOKE DELETE ON t FROM u").await;
        assert_eq!(code(&mut user, "DELETE FROM t").await, 1142);
        must(&mut admin, "SET GLOBAL max_user_connections = 9").await;
        assert_eq!(b.database.global_variable("max_user_connections").unwrap(), "9");

        // An unreachable node delays a statement until its lease ends, and its stale copy undoes nothing.
        b.plug(false);
        let started = Instant::now();
        must(&mut admin, "REVOKE UPDATE ON t FROM u").await;
        assert!((Duration::from_secs(4)..Duration::from_secs(15)).contains(&started.elapsed()));
        b.plug(true);
        must(&mut b.session(), "GRANT DROP ON t TO u").await;
        assert!(values(&mut admin, "SHOW GRANTS FOR u").await.contains("SELECT,INSERT,DROP"));
    });
}

#[tokio::test]
async fn statements_need_their_privileges() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    let setup = "CREATE DATABASE hr; CREATE TABLE hr.pay (id INT PRIMARY KEY, amount INT); CREATE TABLE c (a INT);
        CREATE GLOBAL BINDING FOR SELECT * FROM hr.pay WHERE id = 7 USING SELECT * FROM hr.pay WHERE id = 7;
        CREATE USER u, v; GRANT ALL ON test.* TO u; GRANT CREATE ON hr.c TO u; GRANT SELECT (id) ON hr.pay TO u";
    must(&mut admin, setup).await;
    let mut user = account(&database, "u");
    assert_eq!(values(&mut user, "SHOW GLOBAL BINDINGS").await, "");
    let columns = values(&mut user, "SHOW COLUMNS FROM hr.pay").await;
    assert!(columns.starts_with("id ") && !columns.contains("amount"), "{columns}");
    let options =
        SessionOptions { user: "v".into(), account: Some(("v".into(), "%".into())), ..Default::default() };
    let other = database.session(options).unwrap();
    for (sql, refusal, privilege) in [
        ("SHOW CREATE TABLE hr.pay", 1142, "INSERT ON hr.pay"),
        ("CREATE TABLE hr.c (a INT, FOREIGN KEY (a) REFERENCES pay (id))", 1142, "REFERENCES ON hr.pay"),
        ("ALTER TABLE c ADD FOREIGN KEY (a) REFERENCES hr.pay (id)", 1142, "REFERENCES ON hr.*"),
        (&format!("KILL {}", other.id()), 1095, "CONNECTION_ADMIN ON *.*"),
        ("FLUSH USER_RESOURCES", 1227, "FLUSH_USER_RESOURCES ON *.*"),
        ("SET sql_require_primary_key = OFF", 1227, "SESSION_VARIABLES_ADMIN ON *.*"),
        ("SELECT /*+ SET_VAR(sql_require_primary_key = OFF) */ 1", 1227, "SESSION_VARIABLES_ADMIN ON *.*"),
        ("CREATE DEFINER = v PROCEDURE p() DO 1", 1227, "SET_ANY_DEFINER ON *.*"),
    ] {
        assert_eq!(code(&mut user, sql).await, refusal, "{sql}");
        must(&mut admin, &format!("GRANT {privilege} TO u")).await;
        must(&mut user, sql).await;
        must(&mut admin, &format!("REVOKE {privilege} FROM u")).await;
    }
    must(&mut admin, "GRANT CONNECTION_ADMIN, CREATE USER ON *.* TO u").await;
    assert_eq!(code(&mut user, &format!("KILL {}", admin.id())).await, 1095);
    assert_eq!(code(&mut user, "DROP USER v").await, 4006);
}

#[tokio::test]
async fn limits_survive_a_reset_of_the_session() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, "CREATE USER u WITH MAX_USER_CONNECTIONS 1 MAX_QUERIES_PER_HOUR 1").await;
    must(&mut admin, "GRANT SELECT ON test.* TO u").await;
    let (mut first, mut second) = (account(&database, "u"), account(&database, "u"));
    first.enforce_account_limits().unwrap();
    must(&mut first, "DO 1").await;
    first.reset().await.unwrap();
    assert_eq!(code(&mut first, "DO 1").await, 1226);
    assert_eq!(second.enforce_account_limits().unwrap_err().code, 1226);
    first.close().await;
    second.enforce_account_limits().unwrap();
    must(&mut admin, "FLUSH USER_RESOURCES").await;
    must(&mut second, "DO 1").await;
}

#[tokio::test]
async fn active_roles_survive_a_reset_of_the_session() {
    let database = open(Regions::One).await;
    let setup = "CREATE TABLE t (a INT); CREATE ROLE r; GRANT INSERT ON test.* TO r;
        CREATE USER u; GRANT SELECT ON test.* TO u; GRANT r TO u";
    must(&mut root(&database), setup).await;
    let mut user = account(&database, "u");
    for (roles, expected) in [("r", 0), ("NONE", 1142)] {
        must(&mut user, &format!("SET ROLE {roles}")).await;
        user.reset().await.unwrap();
        assert_eq!(code(&mut user, "INSERT INTO t VALUES (1)").await, expected, "{roles}");
    }
}
