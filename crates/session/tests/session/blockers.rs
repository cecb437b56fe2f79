//! The tables that name the holders of locks, against a model and for each kind of lock, on two SQL nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::{Database, Session};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::harness::{Answer, code, login, root, run};
use crate::nodes::values;
use crate::system_tables::{on_two_nodes, until};

const CLIENTS: usize = 5;
const STEPS: u64 = 120;

/// Long enough for every request that can be granted, in paused time.
const SETTLING_TIME: Duration = Duration::from_millis(300);

/// Long enough for the other node to learn of a global setting.
const PROPAGATION_TIME: Duration = Duration::from_secs(5);

type Running = JoinHandle<(Session, u16)>;

fn start(mut session: Session, sql: &str) -> Running {
    let sql = sql.to_owned();
    tokio::spawn(async move {
        let error = code(&mut session, &sql).await;
        (session, error)
    })
}

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    let Ok(Answer::Rows(rows)) = run(session, sql).await else { panic!("{sql} failed") };
    rows
}

async fn user(node: &Arc<Database>, name: &str, grants: &[&str]) -> Session {
    let mut admin = root(node);
    run(&mut admin, &format!("CREATE USER {name}")).await.unwrap();
    for grant in grants {
        run(&mut admin, &format!("GRANT {grant} TO {name}")).await.unwrap();
    }
    login(node, name)
}

/// Rows 1 and 2 exist. Nothing is committed, so the gap above 100 stays empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lock {
    Shared(u64),
    Exclusive(u64),
    Gap,
    Insert(u64),
}

impl Lock {
    fn sql(self) -> String {
        match self {
            Self::Shared(id) => format!("SELECT v FROM test.t WHERE id = {id} FOR SHARE"),
            Self::Exclusive(id) => format!("SELECT v FROM test.t WHERE id = {id} FOR UPDATE"),
            Self::Gap => "SELECT v FROM test.t WHERE id > 100 FOR UPDATE".to_owned(),
            Self::Insert(id) => format!("INSERT INTO test.t VALUES ({id}, 0)"),
        }
    }

    fn is_blocked_by(self, other: Self) -> bool {
        match (self, other) {
            (Self::Exclusive(id), Self::Shared(held) | Self::Exclusive(held)) => id == held,
            (Self::Shared(id), Self::Exclusive(held)) => id == held,
            (Self::Insert(_), Self::Gap) => true,
            _ => false,
        }
    }

    /// The `LOCK_TYPE` and `KEY_VALUES` of a wait for it.
    fn object(self) -> String {
        match self {
            Self::Shared(id) | Self::Exclusive(id) => format!("ROW {id}"),
            Self::Insert(id) => format!("RANGE {id}"),
            Self::Gap => unreachable!("the schedule locks the gap only while it is empty"),
        }
    }
}

/// What the clients have been granted and still wait for, as they see it, by user name.
#[derive(Clone, Debug, Default)]
struct Model {
    held: BTreeSet<(String, Lock)>,
    wanted: BTreeMap<String, Lock>,
}

impl Model {
    fn holders(&self, waiter: &str) -> BTreeSet<&str> {
        let held = self
            .held
            .iter()
            .filter(|(user, lock)| user != waiter && self.wanted[waiter].is_blocked_by(*lock));
        held.map(|(user, _)| user.as_str()).collect()
    }

    /// A request also waits for a conflicting one that is ahead of it.
    fn check_edge(&self, row: &[String]) {
        let [waiter, holder, object] = row else { panic!("{row:?}") };
        let wanted = self.wanted[waiter];
        let is_queued = self.wanted.get(holder).is_some_and(|ahead| wanted.is_blocked_by(*ahead));
        assert!(self.holders(waiter).contains(holder.as_str()) || is_queued, "{row:?} in {self:?}");
        assert_eq!(*object, wanted.object(), "{self:?}");
    }

    fn check_waits(&self, rows: &[Vec<String>]) {
        rows.iter().for_each(|row| self.check_edge(row));
        for waiter in self.wanted.keys() {
            let named: BTreeSet<_> =
                rows.iter().filter(|row| row[0] == *waiter).map(|row| row[1].as_str()).collect();
            let holders = self.holders(waiter);
            assert!(!named.is_empty() && (holders.is_empty() || named == holders), "{rows:?} in {self:?}");
        }
    }
}

#[test]
fn waits_and_deadlocks_match_a_model() {
    const EDGES: &str =
        "SELECT waiter_user, holder_user, CONCAT(lock_type, ' ', key_values) FROM information_schema";
    on_two_nodes(async |a, b| {
        let (mut admin, mut idle, mut running) =
            (root(a), BTreeMap::new(), BTreeMap::<String, Running>::new());
        for number in 0..CLIENTS {
            let name = format!("user{number}");
            let mut session = user([a, b][number % 2], &name, &["ALL ON test.*"]).await;
            run(&mut session, "SET autocommit = 0, innodb_lock_wait_timeout = 3600").await.unwrap();
            idle.insert(name, session);
        }
        let seed = std::env::var("TIDEWATER_SEED").map_or(1, |seed| seed.parse().unwrap());
        let (mut random, mut model) = (StdRng::seed_from_u64(seed), Model::default());
        let (mut kinds, mut deadlocks) = (BTreeSet::new(), 0);
        for step in 0..STEPS {
            let name = idle.keys().nth(random.random_range(0..idle.len())).unwrap().clone();
            let (mut session, id) = (idle.remove(&name).unwrap(), random.random_range(1..=2));
            let mut locks = model.held.iter().map(|(_, lock)| lock).chain(model.wanted.values());
            let is_gap_empty = !locks.any(|lock| matches!(lock, Lock::Insert(_)));
            let lock = match random.random_range(0..10) {
                0..=1 => Some(Lock::Shared(id)),
                2..=3 => Some(Lock::Exclusive(id)),
                4..=6 if is_gap_empty => Some(Lock::Gap),
                7 => Some(Lock::Insert(101 + step)),
                _ => None,
            };
            if let Some(lock) = lock {
                model.wanted.insert(name.clone(), lock);
                running.insert(name, start(session, &lock.sql()));
            } else {
                run(&mut session, "ROLLBACK").await.unwrap();
                model.held.retain(|(user, _)| *user != name);
                idle.insert(name, session);
            }
            sleep(SETTLING_TIME).await;

            let mut victims = Vec::new();
            let ended: Vec<_> =
                running.iter().filter(|(_, task)| task.is_finished()).map(|(name, _)| name.clone()).collect();
            let before = model.clone();
            for name in ended {
                let (session, error) = running.remove(&name).unwrap().await.unwrap();
                let lock = model.wanted.remove(&name).unwrap();
                if error == 0 {
                    model.held.insert((name.clone(), lock));
                } else {
                    assert_eq!(error, 1213);
                    model.held.retain(|(user, _)| *user != name);
                    victims.push(name.clone());
                }
                idle.insert(name, session);
            }
            if !victims.is_empty() {
                let all =
                    rows(&mut admin, &format!("{EDGES}.tidewater_deadlocks ORDER BY deadlock_id, ordinal"))
                        .await;
                let marks = "SELECT is_victim FROM information_schema.tidewater_deadlocks ORDER BY deadlock_id, ordinal";
                let marked: Vec<_> = all.iter().zip(rows(&mut admin, marks).await).collect();
                let mut named = Vec::new();
                for cycle in marked.split_inclusive(|(_, mark)| mark[0] == "1").skip(deadlocks) {
                    for (position, (row, _)) in cycle.iter().enumerate() {
                        before.check_edge(row);
                        assert_eq!(row[1], cycle[(position + 1) % cycle.len()].0[0], "{cycle:?}");
                    }
                    named.push(cycle[cycle.len() - 1].0[0].clone());
                }
                named.sort();
                assert_eq!(named, victims);
                deadlocks += victims.len();
            }
            let waits = rows(&mut admin, &format!("{EDGES}.tidewater_lock_waits")).await;
            model.check_waits(&waits);
            kinds.extend(waits.iter().map(|row| row[2].starts_with("ROW")));
        }
        let is_thorough = kinds.len() == 2 && deadlocks > 0;
        assert!(is_thorough || seed != 1, "the default schedule covers too little: {kinds:?}, {deadlocks}");
    });
}

#[test]
fn table_and_metadata_locks_name_their_holders() {
    const WAITS: &str =
        "SELECT lock_type, table_name, waiter_mode, holder_user, holder_mode, holder_last_sql,
        holder_idle_seconds IS NOT NULL, wait_seconds > 0 FROM information_schema.tidewater_lock_waits";
    on_two_nodes(async |a, b| {
        let mut admin = root(a);
        let mut holder = user(b, "ann", &["ALL ON *.*"]).await;
        run(&mut holder, "USE test; SET autocommit = 0").await.unwrap();
        for (holds, waits, expected) in [
            ("SELECT v FROM t", "ALTER TABLE t ADD w INT", "METADATA t X ann IS"),
            ("DELETE FROM t", "LOCK TABLES t READ", "TABLE t S ann IX"),
            ("DELETE FROM t", "FLUSH TABLES WITH READ LOCK", "GLOBAL t S ann IX"),
            ("LOCK TABLES t WRITE", "SELECT v FROM t", "TABLE t IS ann X"),
            ("LOCK TABLES t READ", "LOCK TABLES t WRITE", "TABLE t X ann S"),
            ("FLUSH TABLES WITH READ LOCK", "UPDATE t SET v = 1", "GLOBAL t IX ann S"),
        ] {
            run(&mut holder, holds).await.unwrap();
            let waiter = start(root(a), waits);
            until(&mut admin, WAITS, &format!("{expected} {holds} 1 1")).await;
            run(&mut holder, "ROLLBACK; UNLOCK TABLES").await.unwrap();
            let (mut waiter, error) = waiter.await.unwrap();
            assert_eq!(error, 0, "{waits}");
            run(&mut waiter, "UNLOCK TABLES").await.unwrap();
            sleep(SETTLING_TIME).await;
            assert_eq!(values(&mut admin, WAITS).await, "");
        }
    });
}

#[test]
fn a_prepared_transaction_is_not_attributed_to_its_former_session() {
    on_two_nodes(async |a, b| {
        let (mut admin, mut holder) = (root(a), root(b));
        let waits = "SELECT holder_session_id, holder_user FROM information_schema.tidewater_lock_waits";
        run(&mut holder, "XA START 'x'; UPDATE t SET v = 1 WHERE id = 1").await.unwrap();
        let waiter = start(root(a), "DELETE FROM t WHERE id = 1");
        until(&mut admin, waits, &format!("{} root", holder.id())).await;
        run(&mut holder, "XA END 'x'; XA PREPARE 'x'").await.unwrap();
        until(&mut admin, waits, "NULL NULL").await;
        run(&mut admin, "XA COMMIT 'x'").await.unwrap();
        assert_eq!(waiter.await.unwrap().1, 0);
    });
}

#[test]
fn readers_see_only_their_own_sessions_and_readable_keys() {
    const WAITS: &str = "SELECT waiter_user, holder_user, key_columns, key_values, holder_last_sql
        FROM information_schema.tidewater_lock_waits";
    const HISTORY: &str = "SELECT waiter_user, holder_user, key_values, outcome
        FROM information_schema.tidewater_lock_wait_history WHERE table_name = 'people'";
    const STATEMENTS: &str = "SELECT sql_text FROM information_schema.tidewater_transaction_statements WHERE sql_text LIKE '%people%'";
    on_two_nodes(async |a, b| {
        let (mut admin, mut holder) = (root(a), root(b));
        let setup = "CREATE TABLE people (name VARCHAR(20) COLLATE utf8mb4_0900_ai_ci PRIMARY KEY, v INT);
            INSERT INTO people VALUES ('Zoë', 0)";
        run(&mut holder, setup).await.unwrap();
        let (mut guest, mut monitor) =
            (user(a, "guest", &[]).await, user(a, "monitor", &["PROCESS ON *.*"]).await);
        let (waiter, mut ann) = (user(a, "ann", &["ALL ON test.*"]).await, login(a, "ann"));
        let update = "UPDATE people SET v = 7 WHERE name = 'zoe'";
        run(&mut holder, "BEGIN").await.unwrap();
        run(&mut holder, update).await.unwrap();
        let waiter = start(waiter, "DELETE FROM test.people WHERE name = 'ZOE'");
        until(&mut admin, WAITS, &format!("ann root name 'zoe' {update}")).await;
        assert_eq!(values(&mut monitor, WAITS).await, format!("ann root NULL NULL {update}"));
        assert_eq!(values(&mut ann, WAITS).await, "ann NULL name 'zoe' NULL");
        assert_eq!(values(&mut ann, STATEMENTS).await, "DELETE FROM test.people WHERE name = 'ZOE'");

        run(&mut admin, "SET GLOBAL tidb_redact_log = ON").await.unwrap();
        sleep(PROPAGATION_TIME).await;
        let shown = format!("{} {}", values(&mut admin, WAITS).await, values(&mut admin, STATEMENTS).await);
        assert!(shown.contains("update") && !shown.to_lowercase().contains("zoe"), "{shown}");
        run(&mut admin, "SET GLOBAL tidb_redact_log = OFF").await.unwrap();

        // Both clients are gone when the history is read.
        sleep(PROPAGATION_TIME).await;
        run(&mut holder, "COMMIT").await.unwrap();
        drop((holder, waiter.await.unwrap()));
        assert_eq!(values(&mut admin, HISTORY).await, "ann root 'zoe' granted");
        assert_eq!(values(&mut ann, HISTORY).await, "ann NULL 'zoe' granted");
        for table in
            ["lock_waits", "lock_wait_history", "deadlocks", "transactions", "transaction_statements"]
        {
            assert_eq!(values(&mut guest, &format!("TABLE information_schema.tidewater_{table}")).await, "");
        }
    });
}

#[test]
fn a_transaction_keeps_its_first_and_latest_statements() {
    on_two_nodes(async |a, b| {
        let (mut admin, mut ann) = (root(a), user(b, "ann", &["ALL ON test.*"]).await);
        let transactions =
            "SELECT instance, state, rows_modified, keys_locked > 0, table_names, last_sql, last_error
            FROM information_schema.tidewater_transactions WHERE user = 'ann'";
        run(&mut ann, "SET autocommit = 0; DELETE FROM test.t WHERE id = 1").await.unwrap();
        for ordinal in 2..=70 {
            run(&mut ann, &format!("DO {ordinal}")).await.unwrap();
        }
        assert_eq!(code(&mut ann, "SET PASSWORD secret").await, 1064);
        sleep(SETTLING_TIME).await;
        let expected = "b:1 Idle 1 1 test.t (statement with a syntax error) 1064";
        assert_eq!(values(&mut admin, transactions).await, expected);

        run(&mut ann, "SET tidb_redact_log = ON").await.unwrap();
        run(&mut ann, "DO 'secret'").await.unwrap();
        run(&mut ann, "COMMIT").await.unwrap();
        // A short transaction is not kept.
        sleep(SETTLING_TIME).await;
        run(&mut ann, "SELECT v FROM test.t; COMMIT").await.unwrap();
        assert_eq!(values(&mut admin, transactions).await, "b:1 Committed 1 1 NULL commit NULL");
        let statements = format!(
            "SELECT ordinal, sql_text FROM information_schema.tidewater_transaction_statements
            WHERE session_id = {} AND (ordinal BETWEEN 50 AND 65 OR ordinal = 73) ORDER BY 1",
            ann.id()
        );
        assert_eq!(values(&mut admin, &statements).await, "50 DO 50 65 DO 65 73 do ?");
    });
}
