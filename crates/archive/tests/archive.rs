//! Backups and restores of an embedded database.

#[path = "archive/gaps.rs"]
mod gaps;
#[cfg(feature = "s3")]
#[path = "archive/mock_s3.rs"]
mod mock_s3;
#[path = "archive/purges.rs"]
mod purges;
#[path = "archive/restores.rs"]
mod restores;
#[cfg(feature = "s3")]
#[path = "archive/s3.rs"]
mod s3;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use tidewater_archive::{Location, RestorePlan};
use tidewater_backup::BackupOptions;
use tidewater_cdc::KeyFeed;
use tidewater_cdc::internal::RecentCommits;
use tidewater_codec::{Key, StartTs, TableId, physical_key};
use tidewater_embedded::{Database, KeyValueStore, OpenOptions};
use tidewater_session::{Extensions, Session, SessionOptions};
use tidewater_statement::datum_text;
use tidewater_txn::TxnClient;
use tidewater_txn::internal::branch;
use tidewater_types::SqlError;

const SHOP: &str = "CREATE DATABASE shop; USE shop;
    CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, v INT, s VARCHAR(20));
    INSERT INTO t (v, s) VALUES (1, 'one'), (2, 'two'), (3, 'three')";

struct Fixture {
    database: Database,
    session: Session,
    directory: tempfile::TempDir,
    /// Replaces `$archive` in statements.
    url: String,
}

impl Fixture {
    async fn local() -> Self {
        let (directory, mut extensions) = (tempfile::tempdir().unwrap(), Extensions::default());
        tidewater_archive::register(&mut extensions);
        let database =
            Database::open_with_extensions(OpenOptions::default(), &Default::default(), extensions)
                .await
                .unwrap();
        let url = directory.path().join("archive").display().to_string();
        let mut fixture = Self { session: database.session().unwrap(), database, directory, url };
        fixture.run(SHOP).await;
        fixture
    }

    async fn new() -> Self {
        let mut fixture = Self::local().await;
        if let Ok(url) = std::env::var("TIDEWATER_TEST_S3") {
            fixture.url = url.replace("{}", fixture.directory.path().file_name().unwrap().to_str().unwrap());
        }
        fixture
    }

    async fn try_run(&mut self, sql: &str) -> Result<Vec<String>, SqlError> {
        let (fields, chunks) =
            self.session.query(&sql.replace("$archive", &format!("'{}'", self.url))).await?;
        let types: Vec<_> = fields.iter().map(|field| field.field_type.clone()).collect();
        let rows =
            chunks.iter().flat_map(|chunk| (0..chunk.num_rows()).flat_map(|row| chunk.row(row, &types)));
        Ok(rows.map(|value| datum_text(&value)).collect())
    }

    async fn run(&mut self, sql: &str) -> Vec<String> {
        self.try_run(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    async fn refuse(&mut self, sql: &str, expected: &str) {
        let message = self.try_run(sql).await.expect_err(sql).message;
        assert!(message.contains(expected), "{sql}: {message}");
    }

    async fn backup(&mut self, sql: &str) -> u64 {
        self.run(sql).await[2].parse().unwrap()
    }

    /// Restores the whole cluster, and compares all its keys with the source's snapshot.
    async fn assert_restores(&self, time: u64) {
        let target = KeyValueStore::open(OpenOptions::default()).await.unwrap();
        let plan =
            RestorePlan::open(&Location::parse(&self.url, None).unwrap(), Some(time.into())).await.unwrap();
        plan.restore_cluster(&target.client, false, &|_| {}).await.unwrap();
        let mut expected = snapshot(self.database.client(), time).await;
        expected.remove(&TxnClient::log_backup_key());
        expected.retain(|key, _| !tidewater_txn::internal::refresh_state_range().contains(key));
        let of_branches = tidewater_catalog::internal::Branch::local_ranges();
        expected.retain(|key, _| !of_branches.iter().any(|range| range.contains(key)));
        let found = snapshot(&target.client, now(&target.client).await).await;
        assert_eq!(
            expected.keys().chain(found.keys()).find(|key| expected.get(*key) != found.get(*key)),
            None,
            "at {time}"
        );
    }

    /// Restores the whole cluster, and opens it.
    async fn restored(&self, time: u64) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let options = || OpenOptions { path: Some(directory.path().to_owned()), ..OpenOptions::default() };
        let target = KeyValueStore::open(options()).await.unwrap();
        let plan =
            RestorePlan::open(&Location::parse(&self.url, None).unwrap(), Some(time.into())).await.unwrap();
        plan.restore_cluster(&target.client, false, &|_| {}).await.unwrap();
        drop(target);
        let database = Database::open_with(options()).await.unwrap();
        Self { session: database.session().unwrap(), database, directory, url: String::new() }
    }

    /// Returns the names and rows of a database's tables, after checking their indexes.
    async fn contents(&mut self, database: &str) -> String {
        let mut contents = Vec::new();
        for table in self.run(&format!("SHOW TABLES FROM {database}")).await {
            let name = format!("{database}.{table}");
            let rows = self.run(&format!("ADMIN CHECK TABLE {name}; SELECT * FROM {name} ORDER BY 1")).await;
            contents.push(format!("{table}: {}", rows.join(" ")));
        }
        contents.join(", ")
    }

    fn files(&self, part_of_name: &str) -> Vec<PathBuf> {
        let mut files: Vec<_> = fs::read_dir(&self.url).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.retain(|path| path.file_name().unwrap().to_string_lossy().contains(part_of_name));
        files.sort();
        files
    }
}

async fn now(client: &TxnClient) -> u64 {
    client.current_timestamp().await.unwrap().into_inner()
}

async fn snapshot(client: &TxnClient, time: u64) -> BTreeMap<Key, Bytes> {
    let scan = client.snapshot(StartTs::new(time)).scan(Key::default()..Key::default());
    scan.collect(usize::MAX).await.unwrap().into_iter().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_times_amid_writes_and_schema_changes_equal_their_snapshots() {
    let mut fixture = Fixture::new().await;
    fixture.run("BACKUP LOGS TO $archive").await;
    let (client, mut writer) = (fixture.database.client().clone(), fixture.database.session().unwrap());
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let writes = tokio::spawn(async move {
        let mut times = Vec::new();
        while !*stopped.borrow() || times.len() < 20 {
            let sql = match times.len() % 3 {
                0 => "DELETE FROM shop.t ORDER BY RAND() LIMIT 1",
                1 => "UPDATE shop.t SET v = v + 1 WHERE RAND() < 0.3",
                _ => "INSERT INTO shop.t (v, s) VALUES (RAND() * 100, 'new'), (7, NULL)",
            };
            writer.execute(sql).await.unwrap();
            times.push(now(&client).await);
        }
        times
    });
    for change in [
        "CREATE INDEX v ON t (v)",
        "ALTER TABLE t ADD w INT DEFAULT 5, ADD INDEX (s)",
        "BACKUP DATABASE * TO $archive",
        "ALTER TABLE t MODIFY v VARCHAR(20)",
        "BACKUP DATABASE * TO $archive INCREMENTAL",
        "ALTER TABLE t PARTITION BY HASH (id) PARTITIONS 2",
    ] {
        fixture.run(&format!("{change}; FLUSH BACKUP LOGS")).await;
    }
    stop.send_replace(true);
    let times = writes.await.unwrap();
    fixture.run("STOP BACKUP LOGS").await;
    for number in 0..20 {
        let time = times[number * (times.len() - 1) / 19];
        fixture.assert_restores(time).await;
        fixture.run(&format!("RESTORE TABLE t AS r{number} FROM $archive RESTORED_TS = {time}")).await;
        let expected =
            fixture.run(&format!("SET tidb_snapshot = {time}; SELECT id, v, s FROM t ORDER BY id")).await;
        assert_eq!(
            fixture.run(&format!("SET tidb_snapshot = ''; SELECT id, v, s FROM r{number} ORDER BY id")).await,
            expected
        );
        fixture.run(&format!("INSERT INTO r{number} (v) VALUES (1); ADMIN CHECK TABLE r{number}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_feed_takes_old_rows_from_the_base_of_a_branch() {
    let mut fixture = Fixture::local().await;
    fixture.run("CREATE DATABASE b CLONE shop; DELETE FROM b.t WHERE id = 3").await;
    let client = fixture.database.client().clone();
    let stored = snapshot(&client, now(&client).await).await;
    let table = stored.keys().find_map(|key| branch::table_of(key.as_bytes())).unwrap();
    KeyFeed::new(client.clone(), "test", vec![physical_key::row_range(table)]).subscribe().await.unwrap();
    let after = now(&client).await;
    fixture
        .run("DELETE FROM b.t WHERE id = 1; UPDATE b.t SET v = 0; INSERT INTO b.t VALUES (3, 0, '')")
        .await;
    let until = now(&client).await;

    let rows =
        RecentCommits::default().read(client.clone(), TableId(0), vec![table], after.into(), until.into());
    let rows = rows.await.unwrap();
    for (found, time) in [(rows.removed, after), (rows.added, until)] {
        let scan = client.snapshot(StartTs::new(time)).scan(physical_key::row_range(table));
        let found =
            found.into_iter().map(|(place, value)| (physical_key::row_key(table, &place.handle), value));
        assert_eq!(Vec::from_iter(found), scan.collect(usize::MAX).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backdated_writes_are_declined_only_during_log_backup() {
    let mut fixture = Fixture::new().await;
    for (sql, is_accepted) in [("BACKUP LOGS TO $archive", false), ("STOP BACKUP LOGS", true)] {
        fixture.run(sql).await;
        let client = fixture.database.client();
        let moment = client.reserve_moment().await.unwrap();
        assert_eq!(client.backdate(vec![(Key::new("key"), vec![1])], moment).await.unwrap(), is_accepted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn incremental_backups_restore_a_database_with_its_objects() {
    let mut fixture = Fixture::new().await;
    let objects = "CREATE TABLE p (a INT, b INT, UNIQUE (b) GLOBAL) PARTITION BY HASH (a) PARTITIONS 3;
        INSERT INTO p VALUES (1, 10), (2, 20), (3, 30); CREATE SEQUENCE s NOCACHE; DO NEXTVAL(s);
        CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES t (id)); CREATE VIEW total AS SELECT SUM(v) FROM t;
        CREATE FUNCTION twice(n INT) RETURNS INT DETERMINISTIC RETURN 2 * n; CREATE TABLE gone (a INT);
        CREATE TRIGGER doubled BEFORE INSERT ON t FOR EACH ROW SET NEW.v = twice(NEW.v)";
    fixture.run(objects).await;
    let first = fixture.backup("BACKUP DATABASE shop TO $archive CHECKSUM = TRUE").await;
    // A table that leaves the scope and returns must not keep the rows that were deleted meanwhile.
    fixture.run("RENAME TABLE p TO test.p; DELETE FROM test.p WHERE a = 1; DROP TABLE gone").await;
    fixture.run(&format!("BACKUP DATABASE shop TO $archive LAST_BACKUP = {first}")).await;
    fixture.run("RENAME TABLE test.p TO p; CREATE INDEX v ON t (v); DELETE FROM t WHERE id = 3").await;
    fixture.run("BACKUP DATABASE shop TO $archive INCREMENTAL").await;

    fixture.refuse("BACKUP TABLE t TO $archive", "other databases or tables").await;
    fixture.refuse("RESTORE DATABASE shop FROM $archive", "already exists").await;
    fixture.refuse("RESTORE TABLE gone FROM $archive", "doesn't exist").await;
    fixture
        .refuse(&format!("RESTORE POINT FROM $archive RESTORED_TS = {}", first + 1), "does not cover")
        .await;
    fixture
        .run("DROP DATABASE shop; RESTORE DATABASE * FROM $archive; USE shop; ADMIN CHECK TABLE t, p")
        .await;
    fixture.refuse("INSERT INTO child VALUES (3)", "foreign key").await;
    let query = "INSERT INTO t (v) VALUES (5); SELECT *, LAST_INSERT_ID() > 3, NEXTVAL(s),
        (SELECT SUM(a) FROM p USE INDEX (b) WHERE b > 0) FROM total";
    assert_eq!(fixture.run(query).await, ["13", "1", "2", "5"]);
    fixture.run(&format!("RESTORE DATABASE shop AS old FROM $archive RESTORED_TS = {first}")).await;
    assert_eq!(fixture.run("SELECT COUNT(*) FROM old.p").await, ["3"]);
    assert_eq!(fixture.run("SHOW RESTORES").await[2], "finished");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_log_continues_and_purging_keeps_later_times() {
    let mut fixture = Fixture::new().await;
    let first = fixture.backup("BACKUP LOGS TO $archive").await;
    fixture.refuse("BACKUP LOGS TO $archive", "is running").await;
    fixture
        .run("STOP BACKUP LOGS; CREATE INDEX v ON t (v); BACKUP LOGS TO $archive FLUSH_INTERVAL = 1")
        .await;
    fixture.run("DELETE FROM t WHERE id = 1").await;
    let time = now(fixture.database.client()).await;
    fixture.run("DELETE FROM t WHERE id = 2").await;
    let flushed = async {
        while fixture.run("SHOW BACKUP LOGS STATUS").await[4].parse::<u64>().unwrap() < time {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), flushed).await.unwrap();
    fixture.assert_restores(time).await;

    let full = fixture.backup("BACKUP DATABASE * TO $archive").await;
    fixture
        .run(&format!("TRUNCATE t; STOP BACKUP LOGS; PURGE BACKUP LOGS FROM $archive UNTIL_TS = {full}"))
        .await;
    let span = fixture.run("SHOW BACKUP METADATA FROM $archive CHECKSUM = TRUE").await;
    assert_eq!((span.len(), &span[2]), (4, &full.to_string()));
    fixture.assert_restores(span[3].parse().unwrap()).await;
    fixture.refuse(&format!("RESTORE POINT FROM $archive RESTORED_TS = {first}"), "does not cover").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_and_gaps_are_found_before_anything_is_written() {
    let mut fixture = Fixture::local().await;
    fixture
        .run("BACKUP LOGS TO $archive FLUSH_INTERVAL = 300; DELETE FROM t WHERE id = 1; FLUSH BACKUP LOGS")
        .await;
    fixture.run("DELETE FROM t WHERE id = 2; STOP BACKUP LOGS").await;
    let target = KeyValueStore::open(OpenOptions::default()).await.unwrap();
    let location = Location::parse(&fixture.url, None).unwrap();
    let restore = async || {
        RestorePlan::open(&location, None).await?.restore_cluster(&target.client, false, &|_| {}).await
    };
    let last_manifest = fixture.files(".manifest").pop().unwrap();
    for file in fixture.files("-") {
        let original = fs::read(&file).unwrap();
        let mut changed = original.clone();
        changed[original.len() / 2] ^= 1;
        fs::write(&file, changed).unwrap();
        assert!(restore().await.unwrap_err().to_string().contains("wrong checksum"));
        fs::remove_file(&file).unwrap();
        assert!(file == last_manifest || restore().await.is_err(), "{file:?}");
        fs::write(&file, original).unwrap();
    }
    assert!(snapshot(&target.client, now(&target.client).await).await.is_empty());
    restore().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_archive_needs_its_key() {
    let mut fixture = Fixture::local().await;
    let [right, wrong] = ["a", "b"].map(|digit| {
        let path = fixture.directory.path().join(digit);
        fs::write(&path, digit.repeat(64) + "\n").unwrap();
        format!("ENCRYPTION_KEYFILE = '{}'", path.display())
    });
    fixture.run(&format!("BACKUP TABLE t TO $archive {right}; DROP TABLE t")).await;
    assert!(
        fixture
            .files("")
            .iter()
            .all(|file| !String::from_utf8_lossy(&fs::read(file).unwrap()).contains("three"))
    );
    fixture.refuse("RESTORE TABLE t FROM $archive", "is encrypted").await;
    fixture.refuse(&format!("RESTORE TABLE t FROM $archive {wrong}"), "key does not open").await;
    assert_eq!(
        fixture.run(&format!("RESTORE TABLE t FROM $archive {right}; SELECT SUM(v) FROM t")).await,
        ["6"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_restored_from_a_snapshot_backup() {
    let mut fixture = Fixture::local().await;
    let client = fixture.database.client().clone();
    tidewater_backup::backup(&client, &**client.pd(), &BackupOptions::new(&fixture.url), &|_| {})
        .await
        .unwrap();
    assert_eq!(fixture.run("DROP TABLE t; RESTORE TABLE t FROM $archive; SELECT SUM(v) FROM t").await, ["6"]);
    fixture.refuse("BACKUP DATABASE * TO $archive", "neither empty nor").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_refused_and_credentials_are_not_shown() {
    let mut fixture = Fixture::local().await;
    for (sql, message) in [
        ("BACKUP DATABASE typo TO $archive", "Unknown database"),
        ("BACKUP DATABASE * TO 'relative'", "absolute"),
        ("BACKUP DATABASE * TO $archive SPEED = 1", "unknown option"),
        ("BACKUP DATABASE * TO $archive SNAPSHOT = 'noon'", "neither a time"),
        ("BACKUP DATABASE * TO $archive INCREMENTAL", "earlier backup"),
        ("BACKUP LOGS TO 's3://b/p?endpoint=invalid&access-key=k&secret-access-key=hunter2'", "s3://b/p: "),
        ("FLUSH BACKUP LOGS", "not running"),
    ] {
        fixture.refuse(sql, message).await;
    }
    for sql in ["SHOW BACKUPS", "SELECT query_sample_text FROM information_schema.statements_summary"] {
        assert!(!fixture.run(sql).await.concat().contains("hunter2"), "{sql}");
    }
    fixture.run("CREATE USER u; GRANT ALL ON shop.* TO u").await;
    let options = SessionOptions { account: Some(("u".into(), "%".into())), ..Default::default() };
    fixture.session = fixture.database.sql().session(options).unwrap();
    fixture.refuse("BACKUP DATABASE shop TO $archive", "BACKUP_ADMIN").await;
    fixture.refuse("RESTORE DATABASE shop FROM $archive", "RESTORE_ADMIN").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn destroyed_tables_stay_gone_and_recovered_ones_do_not() {
    let mut fixture = Fixture::new().await;
    let client = fixture.database.client().clone();
    fixture.run("BACKUP LOGS TO $archive FLUSH_INTERVAL = 300").await;
    fixture.run("CREATE TABLE gone SELECT * FROM t; DROP TABLE gone, t; FLASHBACK TABLE t").await;
    let mut txn = client.begin(Default::default()).await.unwrap();
    let mut meta = tidewater_ddl::Meta::new(&mut txn);
    for (key, range) in meta.delete_ranges().await.unwrap() {
        client.destroy_range(Key::new(range.start)..Key::new(range.end)).await.unwrap();
        meta.forget_delete_range(key).unwrap();
    }
    txn.commit().await.unwrap();
    let time = now(&client).await;
    fixture.run("STOP BACKUP LOGS").await;
    fixture.assert_restores(time).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_log_writes_nothing_and_stays_restorable() {
    let mut fixture = Fixture::local().await;
    fixture.run("BACKUP LOGS TO $archive FLUSH_INTERVAL = 1").await;
    let client = fixture.database.client().clone();
    // Background jobs of a new database may still commit, so wait for a round that finds nothing.
    let idle = async {
        loop {
            let (time, files) = (now(&client).await, fixture.files(""));
            let idle_until = async || {
                let record = snapshot(&client, now(&client).await).await.remove(&TxnClient::log_backup_key());
                let task: serde_json::Value = serde_json::from_slice(&record.unwrap()).unwrap();
                task["idle_until"].as_u64().unwrap_or(0)
            };
            while idle_until().await < time {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            if fixture.files("") == files {
                return time;
            }
        }
    };
    let time = tokio::time::timeout(Duration::from_secs(60), idle).await.unwrap();
    // The spelling of the path does not matter.
    fixture.url.push('/');
    let restore =
        format!("RESTORE TABLE t AS copy FROM $archive RESTORED_TS = {time}; SELECT SUM(v) FROM copy");
    assert_eq!(fixture.run(&restore).await, ["6"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_leaves_the_constraints_and_triggers_to_its_original() {
    let mut fixture = Fixture::local().await;
    let orders = "CREATE TABLE audit (id INT); CREATE TABLE orders (id INT PRIMARY KEY, t INT,
        CONSTRAINT positive CHECK (id > 0), CONSTRAINT owner FOREIGN KEY (t) REFERENCES t (id));
        INSERT INTO orders VALUES (1, 1);
        CREATE TRIGGER noted AFTER INSERT ON orders FOR EACH ROW INSERT INTO audit VALUES (NEW.id)";
    fixture.run(orders).await;
    fixture.run("BACKUP DATABASE shop TO $archive; DROP TABLE orders").await;
    fixture.run("RESTORE TABLE orders AS copy FROM $archive; RESTORE TABLE orders FROM $archive").await;
    fixture.refuse("INSERT INTO orders VALUES (-1, 1)", "'positive'").await;
    fixture.refuse("INSERT INTO orders VALUES (2, 99)", "`owner`").await;
    fixture.refuse("INSERT INTO copy VALUES (-1, 1)", "'copy_chk_1'").await;
    let inserts = "INSERT INTO copy VALUES (7, 99); INSERT INTO orders VALUES (8, 1); SELECT id FROM audit";
    assert_eq!(fixture.run(inserts).await, ["8"]);

    // A renamed original keeps its names, but the restored table must not lose its constraints.
    fixture.run("RENAME TABLE orders TO damaged; RESTORE TABLE orders FROM $archive").await;
    fixture.refuse("INSERT INTO orders VALUES (-1, 1)", "'orders_chk_1'").await;
    fixture.refuse("INSERT INTO orders VALUES (2, 99)", "`orders_ibfk_1`").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_a_database_draws_from_its_own_sequences() {
    let mut fixture = Fixture::local().await;
    fixture.run("CREATE SEQUENCE q NOCACHE; CREATE TABLE n (id INT DEFAULT NEXT VALUE FOR q)").await;
    fixture.run("BACKUP DATABASE shop TO $archive; RESTORE DATABASE shop AS copy FROM $archive").await;
    let definition = fixture.run("SHOW CREATE TABLE copy.n").await.remove(1);
    assert!(definition.contains("nextval(`copy`.`q`)"), "{definition}");
    let numbers = "INSERT INTO copy.n VALUES (); SELECT id, NEXTVAL(shop.q) FROM copy.n";
    assert_eq!(fixture.run(numbers).await, ["1", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_waits_for_the_read_lock_of_another_session() {
    let mut fixture = Fixture::local().await;
    fixture.run("BACKUP DATABASE shop TO $archive; SET lock_wait_timeout = 1").await;
    let mut dump = fixture.database.session().unwrap();
    dump.execute("FLUSH TABLES WITH READ LOCK").await.unwrap();
    fixture.refuse("RESTORE DATABASE shop AS copy FROM $archive", "Lock wait timeout").await;
    fixture.refuse("USE copy", "Unknown database").await;
    dump.execute("UNLOCK TABLES").await.unwrap();
    fixture.run("SET lock_wait_timeout = 60; RESTORE DATABASE shop AS copy FROM $archive").await;
    fixture.run("FLUSH TABLES WITH READ LOCK; RESTORE TABLE t AS own FROM $archive; UNLOCK TABLES").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_behind_a_parent_table_restores_nothing() {
    let mut fixture = Fixture::local().await;
    fixture.run("CREATE DATABASE d; CREATE TABLE d.c (a INT, FOREIGN KEY (a) REFERENCES shop.t (id))").await;
    fixture.run("BACKUP DATABASE d TO $archive; DROP DATABASE d; SET lock_wait_timeout = 1").await;
    let mut holder = fixture.database.session().unwrap();
    holder.execute("BEGIN").await.unwrap();
    holder.execute("INSERT INTO shop.t (v) VALUES (4)").await.unwrap();
    fixture.refuse("RESTORE DATABASE d FROM $archive", "Lock wait timeout").await;
    fixture.refuse("USE d", "Unknown database").await;
    holder.execute("COMMIT").await.unwrap();
    fixture.run("SET lock_wait_timeout = 60; RESTORE DATABASE d FROM $archive; SELECT * FROM d.c").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_materialized_view_is_restored_without_its_timestamp() {
    let mut fixture = Fixture::new().await;
    fixture.run("CREATE MATERIALIZED VIEW total REFRESH FAST ON DEMAND AS SELECT SUM(v) FROM t").await;
    fixture.run("DELETE FROM t WHERE v = 1").await;
    let time = fixture.backup("BACKUP DATABASE * TO $archive").await;
    fixture.assert_restores(time).await;
    fixture.run("DROP DATABASE shop; RESTORE DATABASE shop FROM $archive; USE shop").await;
    let status = "SELECT total.*, state FROM total, information_schema.materialized_views";
    assert_eq!(fixture.run(status).await, ["6", "PENDING"]);
    assert_eq!(fixture.run(&format!("REFRESH MATERIALIZED VIEW total; {status}")).await, ["5", "VALID"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_backup_holds_all_rows_of_a_branch() {
    let mut fixture = Fixture::new().await;
    fixture.run("CREATE DATABASE early CLONE shop").await;
    fixture.run("DELETE FROM early.t WHERE id = 1; UPDATE shop.t SET v = v * 10").await;
    let mut points = Vec::new();
    for (sql, name, expected) in [
        ("BACKUP DATABASE * TO $archive", "early", "2 3"),
        ("CREATE DATABASE b CLONE early; DELETE FROM b.t WHERE id = 2", "", ""),
        ("BACKUP DATABASE * TO $archive INCREMENTAL", "b", "3"),
        ("BACKUP LOGS TO $archive; CREATE DATABASE c CLONE shop EXPIRE AFTER 1 DAY", "c", "10 20 30"),
        (
            "DELETE FROM c.t WHERE id = 2; UPDATE c.t SET v = 0 WHERE id = 3; DELETE FROM shop.t WHERE id = 1",
            "c",
            "10 0",
        ),
        ("ALTER DATABASE c RESET", "c", "20 30"),
        ("DROP DATABASE shop; ALTER DATABASE b DETACH", "b", "3"),
    ] {
        let time = if sql.starts_with("BACKUP DATABASE") {
            fixture.backup(sql).await
        } else {
            fixture.run(sql).await;
            now(fixture.database.client()).await
        };
        points.extend((!name.is_empty()).then_some((time, name, expected)));
    }
    fixture.run("STOP BACKUP LOGS").await;
    for (time, name, expected) in points {
        fixture.assert_restores(time).await;
        fixture.run(&format!("RESTORE DATABASE {name} AS copy FROM $archive RESTORED_TS = {time}")).await;
        assert_eq!(
            fixture.run("SELECT v FROM copy.t ORDER BY id").await.join(" "),
            expected,
            "{name} at {time}"
        );
        fixture.run("DROP DATABASE copy").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incremental_backup_holds_a_dropped_branch_that_is_recovered_later() {
    let mut fixture = Fixture::local().await;
    fixture.run("BACKUP DATABASE * TO $archive").await;
    fixture.run("CREATE DATABASE b CLONE shop; INSERT INTO b.t (id, v) VALUES (4, 4)").await;
    fixture.run("DELETE FROM b.t WHERE id = 2; DROP DATABASE b").await;
    fixture.run("BACKUP LOGS TO $archive; FLASHBACK DATABASE b; STOP BACKUP LOGS").await;
    fixture.run("RESTORE DATABASE b AS copy FROM $archive").await;
    assert_eq!(fixture.run("SELECT id FROM copy.t ORDER BY id").await, ["1", "3", "4"]);
}

const MIGRATION: &str = "SET tidewater_transactional_ddl = ON; BEGIN; DELETE FROM t WHERE id = 1;
    ALTER TABLE t DROP s, ADD w INT DEFAULT 7, ADD UNIQUE (v); UPDATE t SET w = 8 WHERE id = 3;
    CREATE TABLE n SELECT id FROM t";
const BEFORE_MIGRATION: &str = "t: 1 1 one 2 2 two 3 3 three";
const AFTER_MIGRATION: &str = "n: 2 3, t: 2 2 7 3 3 8";

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_during_a_migration_has_none_of_it_and_the_next_one_has_all() {
    for scope in ["*", "shop"] {
        let mut fixture = Fixture::local().await;
        let mut migration = fixture.database.session().unwrap();
        migration.query(&format!("USE shop; {MIGRATION}")).await.unwrap();
        let during = fixture.backup(&format!("BACKUP DATABASE {scope} TO $archive")).await;
        migration.execute("COMMIT").await.unwrap();
        let after = fixture.backup(&format!("BACKUP DATABASE {scope} TO $archive INCREMENTAL")).await;
        for (time, expected) in [(during, BEFORE_MIGRATION), (after, AFTER_MIGRATION)] {
            fixture
                .run(&format!("RESTORE DATABASE shop AS r{time} FROM $archive RESTORED_TS = {time}"))
                .await;
            assert_eq!(fixture.contents(&format!("r{time}")).await, expected, "{scope}");
        }
        if scope == "*" {
            // The restored cluster has the abandoned copy of the table, which must not be in the way.
            let mut restored = fixture.restored(during).await;
            assert_eq!(restored.contents("shop").await, BEFORE_MIGRATION);
            restored.run(&format!("USE shop; {MIGRATION}; COMMIT")).await;
            assert_eq!(restored.contents("shop").await, AFTER_MIGRATION);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_time_has_all_or_none_of_a_migration_of_a_parent_or_its_branch() {
    let mut fixture = Fixture::local().await;
    let (client, mut migration) = (fixture.database.client().clone(), fixture.database.session().unwrap());
    let (old, new) = (BEFORE_MIGRATION, AFTER_MIGRATION);
    // The log begins after the first copy has been written.
    migration.query(&format!("USE shop; {MIGRATION}")).await.unwrap();
    fixture.run("BACKUP LOGS TO $archive; CREATE DATABASE b CLONE shop").await;
    let mut points = vec![(now(&client).await, [old, old])];
    for (sql, expected) in [
        ("COMMIT".to_owned(), [new, old]),
        (format!("USE b; {MIGRATION}; ROLLBACK; {MIGRATION}"), [new, old]),
        ("COMMIT".to_owned(), [new, new]),
        ("DELETE FROM b.n; ALTER DATABASE b RESET".to_owned(), [new, new]),
        (
            "BEGIN; DROP TABLE n; ALTER TABLE t DROP w; DELETE FROM t WHERE id = 2; COMMIT".to_owned(),
            [new, "t: 3 3"],
        ),
    ] {
        migration.query(&sql).await.unwrap();
        points.push((now(&client).await, expected));
    }
    fixture.run("STOP BACKUP LOGS").await;
    for &(time, expected) in &points {
        fixture.assert_restores(time).await;
        for (name, expected) in ["shop", "b"].into_iter().zip(expected) {
            fixture.run(&format!("RESTORE DATABASE {name} AS copy FROM $archive RESTORED_TS = {time}")).await;
            assert_eq!(fixture.contents("copy").await, expected, "{name} at {time}");
            fixture.run("DROP DATABASE copy").await;
        }
    }
    let mut restored = fixture.restored(points[5].0).await;
    restored.run("DROP DATABASE shop; INSERT INTO b.t VALUES (2, 2); DELETE FROM b.t WHERE id = 3").await;
    assert_eq!(restored.contents("b").await, "t: 2 2");
}
