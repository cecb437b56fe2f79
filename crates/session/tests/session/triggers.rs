//! The rows for which AFTER triggers run, compared with a model.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Regions, open, root, run};
use crate::nodes::values;

/// Few enough that about half of the statements meet a duplicate.
const KEYS: u32 = 40;

/// Inserts rows of a primary key and a unique key, up to the first duplicate. Returns how many precede it.
fn insert(table: &mut BTreeMap<u32, u32>, rows: &[(u32, u32)]) -> usize {
    let is_added = |&&(id, unique): &&(u32, u32)| {
        let is_new = !table.contains_key(&id) && table.values().all(|other| *other != unique);
        if is_new {
            table.insert(id, unique);
        }
        is_new
    };
    rows.iter().take_while(is_added).count()
}

#[tokio::test]
async fn after_triggers_run_for_the_rows_before_the_first_duplicate() {
    let mut outcomes = [0; 2];
    for seed in 0..testkit::seeds(6, 60) {
        let mut random = SmallRng::seed_from_u64(seed);
        let database = open(if seed % 2 == 0 { Regions::Alone } else { Regions::Many }).await;
        let session = &mut root(&database);
        let setup = "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE);
            CREATE TRIGGER a AFTER INSERT ON t FOR EACH ROW SET @ran = CONCAT(@ran, '/', NEW.id)";
        run(session, setup).await.unwrap();
        // With a BEFORE trigger, rows are written one at a time.
        if seed % 3 == 0 {
            run(session, "CREATE TRIGGER b BEFORE INSERT ON t FOR EACH ROW SET @id = NEW.id").await.unwrap();
        }
        let mut model = BTreeMap::new();
        for _ in 0..30 {
            let begin = ["COMMIT", "BEGIN PESSIMISTIC", "BEGIN OPTIMISTIC", "DO 0", "DO 0"];
            let (begin, deleted) = (begin[random.random_range(0..begin.len())], random.random_range(0..4));
            let prepare = format!("{begin}; DELETE FROM t WHERE id % 4 = {deleted}; SET @ran = 'ran'");
            run(session, &prepare).await.unwrap();
            model.retain(|id, _| id % 4 != deleted);

            let count = random.random_range(1..6);
            let row = |_| (random.random_range(0..KEYS), random.random_range(0..KEYS));
            let rows: Vec<_> = (0..count).map(row).collect();
            let list: Vec<_> = rows.iter().map(|(id, unique)| format!("({id}, {unique})")).collect();
            let sql = format!("INSERT INTO t VALUES {}", list.join(", "));
            let mut after = model.clone();
            let added = insert(&mut after, &rows);
            let code = run(session, &sql).await.err().map(|error| error.code);
            assert_eq!(code, (added < count).then_some(1062), "seed {seed}: {sql}");
            outcomes[usize::from(code.is_some())] += 1;
            if code.is_none() {
                model = after;
            }

            let ran = rows[..added].iter().fold("ran".to_owned(), |ran, (id, _)| format!("{ran}/{id}"));
            assert_eq!(values(session, "SELECT @ran").await, ran, "seed {seed}: {sql}");
            let stored: Vec<_> = model.iter().map(|(id, unique)| format!("{id} {unique}")).collect();
            let found = values(session, "SELECT id, u FROM t ORDER BY id").await;
            assert_eq!(found, stored.join(" "), "seed {seed}: {sql}");
        }
        run(session, "COMMIT; ADMIN CHECK TABLE t").await.unwrap();
        database.close().await;
    }
    assert!(outcomes.iter().all(|count| *count > 20), "successes and failures: {outcomes:?}");
}
