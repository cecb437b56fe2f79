//! Generated queries whose filter and select list share user variables, compared with a loop over the rows.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::harness::{Answer, Regions, open, root, run};

/// More than a chunk.
const ROWS: i64 = 1500;

#[derive(Default)]
struct State {
    id: i64,
    value: i64,
    sum: i64,
    last: i64,
}

impl State {
    fn add(&mut self) -> i64 {
        self.sum += self.value;
        self.sum
    }

    fn remember(&mut self) -> i64 {
        self.last = self.value;
        self.last
    }
}

/// An expression and its model.
type Term<T> = (&'static str, fn(&mut State) -> T);

const ITEMS: [Term<i64>; 5] = [
    ("@sum", |state| state.sum),
    ("v - @last", |state| state.value - state.last),
    ("@sum := @sum + v", State::add),
    ("@LAST := v", State::remember),
    ("v", |state| state.value),
];

const CONDITIONS: [Term<bool>; 6] = [
    ("@sum < 5000", |state| state.sum < 5000),
    ("(@sum + v) % 3 > 0", |state| (state.sum + state.value) % 3 > 0),
    ("v <> @last", |state| state.value != state.last),
    ("(@sum := @sum + v) % 4 > 0", |state| state.add() % 4 > 0),
    ("(@last := v) > 3", |state| state.remember() > 3),
    ("(id > 1100 OR @last < v)", |state| state.id > 1100 || state.last < state.value),
];

#[tokio::test]
async fn a_filter_and_a_select_list_alternate_row_by_row() {
    let random = &mut SmallRng::seed_from_u64(1);
    let session = &mut root(&open(Regions::One).await);
    let table: Vec<(i64, i64)> = (0..ROWS).map(|id| (id, random.random_range(0..10))).collect();
    let values = table.iter().map(|row| format!("{row:?}")).collect::<Vec<_>>().join(", ");
    let setup = format!("CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES {values}");
    run(session, &setup).await.unwrap();
    for seed in 0..testkit::seeds(30, 2000) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let items = [(); 2].map(|()| ITEMS.choose(random).unwrap());
        let count = random.random_range(1..=2);
        let conditions: Vec<_> = CONDITIONS.sample(random, count).collect();
        let order = *["", "ORDER BY id", "ORDER BY id DESC"].choose(random).unwrap();
        let joined = *["", ", (SELECT @sum := 0, @last := 0) first"].choose(random).unwrap();
        let (lowest, limit) = (random.random_range(0..50), *[7, 1200, 2000].choose(random).unwrap());
        let listed = items.map(|item| item.0).join(", ");
        let filter = conditions.iter().map(|condition| condition.0).collect::<Vec<_>>().join(" AND ");
        if filter.contains("@last :=") && listed.contains("@LAST :=") {
            // Such a condition counts as an initialization.
            continue;
        }
        let query = format!(
            "SELECT id, {listed} FROM t{joined} WHERE id >= {lowest} AND {filter} {order} LIMIT {limit}"
        );

        let mut rows: Vec<_> = table.iter().filter(|(id, _)| *id >= lowest).collect();
        if order.ends_with("DESC") {
            rows.reverse();
        }
        let mut state = State::default();
        let evaluated = rows.into_iter().filter_map(|row| {
            (state.id, state.value) = *row;
            conditions.iter().all(|condition| condition.1(&mut state)).then(|| {
                let values = [state.id].into_iter().chain(items.map(|item| item.1(&mut state)));
                values.map(|value| value.to_string()).collect()
            })
        });
        let expected = Answer::Rows(evaluated.take(limit).collect());
        run(session, "SET @sum = 0, @last = 0").await.unwrap();
        assert!(run(session, &query).await.unwrap() == expected, "seed {seed}: {query}");
    }
}
