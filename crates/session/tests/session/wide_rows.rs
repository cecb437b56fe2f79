//! No statement reads a table of wide rows in one response, and each gives what it gives for narrow rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};

use crate::harness::{Answer, Regions, open, open_behind, root, run};

const ROWS: usize = 48;
const ROW_BYTES: usize = 500_000;
/// The largest page, and the row that ends it.
const RESPONSE_BYTES_MAX: usize = (8 << 20) + 2 * ROW_BYTES;
const ROWS_SUMMARY: &str = "SELECT id, k, LEFT(c, 8), RIGHT(c, 8) FROM t ORDER BY id";

/// Records the most bytes of values in one response.
struct Watched<T: ?Sized>(Arc<T>, Arc<AtomicUsize>);

#[async_trait]
impl StoreConnector for Watched<dyn StoreConnector> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Watched(self.0.connect(address).await?, Arc::clone(&self.1))))
    }
}

#[async_trait]
impl StoreService for Watched<dyn StoreService> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let response = self.0.call(request).await?;
        let bytes = match &response {
            StoreResponse::Scan(page) => page.pairs.iter().map(|pair| pair.value.len()).sum(),
            StoreResponse::BatchGet(found) => found.pairs.iter().map(|pair| pair.value.len()).sum(),
            StoreResponse::PessimisticLock(locked) => {
                let values = locked.values.iter().chain(locked.results.iter().map(|key| &key.value));
                values.map(|value| value.len()).sum()
            }
            _ => 0,
        };
        self.1.fetch_max(bytes, Ordering::Relaxed);
        Ok(response)
    }
}

fn statements(random: &mut SmallRng) -> Vec<String> {
    let mut list = |item: fn(usize) -> String| {
        let ids = (0..2 * ROWS).map(|_| random.random_range(0..ROWS + 4));
        ids.map(item).collect::<Vec<_>>().join(", ")
    };
    let new_row = |id| format!("({id}, {id}, 'new')");
    let upsert = "ON DUPLICATE KEY UPDATE c = CONCAT(c, RIGHT(t.id, 1))";
    let mut all = vec![
        format!("SELECT id, RIGHT(c, 8) FROM t WHERE id IN ({}) ORDER BY id", list(|id| id.to_string())),
        format!("INSERT INTO t VALUES {} {upsert}", list(new_row)),
        format!("BEGIN; INSERT INTO t VALUES {} {upsert}; COMMIT", list(new_row)),
        format!("BEGIN; REPLACE INTO t VALUES {}; ROLLBACK", list(new_row)),
        "BEGIN; INSERT IGNORE INTO t SELECT id, k, 'new' FROM t ORDER BY id DESC; COMMIT".to_owned(),
        format!("UPDATE t SET c = CONCAT('u', c) WHERE id IN ({})", list(|id| id.to_string())),
    ];
    all.extend(
        [
            "SELECT /*+ INL_JOIN(b) */ a.id, RIGHT(b.c, 8) FROM t a JOIN t b ON b.id = a.k ORDER BY 1",
            "ALTER TABLE t ADD INDEX (k, c(4))",
            "ALTER TABLE t ADD UNIQUE (k)",
            "ALTER TABLE t MODIFY k VARCHAR(9) NOT NULL",
            "ADMIN RECOVER INDEX t k; ADMIN CLEANUP INDEX t k; ADMIN CHECK TABLE t",
        ]
        .map(str::to_owned),
    );
    all.shuffle(random);
    all
}

#[tokio::test]
async fn wide_rows_are_read_a_page_at_a_time() {
    for seed in 0..testkit::seeds(1, 12) {
        let largest = Arc::new(AtomicUsize::new(0));
        let watch = |inner| Arc::new(Watched(inner, Arc::clone(&largest))) as Arc<dyn StoreConnector>;
        let wide = &mut root(&open_behind(Regions::One, Default::default(), None, watch).await);
        let narrow = &mut root(&open(Regions::One).await);
        for (session, bytes) in [(&mut *wide, ROW_BYTES), (&mut *narrow, 20)] {
            run(session, "CREATE TABLE t (id INT PRIMARY KEY, k INT NOT NULL, c MEDIUMBLOB, KEY (k))")
                .await
                .unwrap();
            for id in 0..ROWS {
                let row = format!("{id}, {id}, CONCAT({id}, SPACE({bytes}), {id})");
                run(session, &format!("INSERT INTO t VALUES ({row})")).await.unwrap();
            }
        }
        for sql in statements(&mut SmallRng::seed_from_u64(seed)) {
            assert_eq!(
                run(wide, &sql).await.unwrap(),
                run(narrow, &sql).await.unwrap(),
                "seed {seed}: {sql}"
            );
            assert!(largest.load(Ordering::Relaxed) < RESPONSE_BYTES_MAX, "seed {seed}: {sql}");
        }
        assert_eq!(
            run(wide, ROWS_SUMMARY).await.unwrap(),
            run(narrow, ROWS_SUMMARY).await.unwrap(),
            "seed {seed}"
        );
        assert!(largest.load(Ordering::Relaxed) > RESPONSE_BYTES_MAX / 2, "no page was full");
    }
}

#[tokio::test]
async fn an_index_lookup_divides_a_batch_that_would_exceed_its_quota() {
    let session = &mut root(&open(Regions::One).await);
    // In the order of the index, the rows are narrow at first.
    let tables = "CREATE TABLE t (id INT PRIMARY KEY, k INT, c MEDIUMBLOB, KEY (k));
        INSERT INTO t WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE n < 699)
        SELECT n * 11 % 700, n, SPACE(IF(n < 500, 1, 150000)) FROM r;
        SET tidb_mem_quota_query = 24 << 20";
    run(session, tables).await.unwrap();
    for order in ["ORDER BY k", ""] {
        let sql = format!("SELECT k, c FROM t FORCE INDEX (k) WHERE k >= 0 {order}");
        let Answer::Rows(rows) = run(session, &sql).await.unwrap() else { panic!("expected rows") };
        let mut found: Vec<(usize, _)> =
            rows.iter().map(|row| (row[0].parse().unwrap(), row[1].len())).collect();
        if order.is_empty() {
            found.sort_unstable();
        }
        assert!(found.into_iter().eq((0..700).map(|k| (k, if k < 500 { 1 } else { 150_000 }))), "{sql}");
    }
}
