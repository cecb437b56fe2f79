//! A schema statement that is killed, times out or loses its node must not leave a part of its work behind.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::harness::root;
use crate::metadata_locks::{blocked, ok, on_each_topology};
use crate::nodes::values;

#[test]
fn lock_tables_is_not_granted_between_the_jobs_of_a_statement() {
    on_each_topology(async |a, b| {
        let mut holder = root(b);
        for (id, change, expected) in [
            (3, "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES other (id)", 1452),
            (4, "ALTER TABLE t ADD CHECK (v > 0)", 0),
        ] {
            ok(&mut holder, &format!("BEGIN; INSERT INTO t VALUES ({id}, {id}, 'c')")).await;
            let (_, alter) = blocked(a, change).await;
            let mut locker = root(a);
            let lock = tokio::spawn(async move {
                ok(&mut locker, "LOCK TABLES t READ").await;
                locker
            });
            sleep(Duration::from_millis(500)).await;
            ok(&mut holder, "COMMIT").await;
            let mut locker = lock.await.unwrap();
            assert_eq!(timeout(Duration::from_secs(10), alter).await.expect(change).unwrap(), expected);
            ok(&mut locker, "UNLOCK TABLES").await;
        }
        let definition = values(&mut holder, "SHOW CREATE TABLE t").await;
        assert!(definition.contains("CHECK") && !definition.contains("FOREIGN KEY"), "{definition}");
    });
}
