//! Searches of vector indexes return what scans of rows return. On a regular grid, HNSW is exact.

use tidewater_columnar::replica::{SEARCH_WIDTH_SHIFT, VectorIndexSpec};
use tidewater_types::vector;

use super::*;

const POINTS: i64 = 12_000;
const DISTANCE: &str = "vec_l2_distance";

fn types() -> [FieldType; 2] {
    [FieldType::int(), FieldType::vector(Some(2))]
}

fn scan() -> tipb::TableScan {
    let info = |(id, own): (i64, FieldType)| tipb::ColumnInfo {
        elems: own.elements.to_vec(),
        ..column_info(id, &own)
    };
    tipb::TableScan {
        table_id: TABLE.0,
        columns: (1..).zip(types()).map(info).collect(),
        ..Default::default()
    }
}

fn point(number: i64, offset: f32) -> Datum {
    Datum::Bytes(
        vector::encode([(number / 100) as f32 + offset, (number % 100) as f32 + offset / 3.7].into_iter())
            .unwrap(),
    )
}

fn put(store: &Store, id: i64, ts: u64, value: &Datum) {
    let mut row = Vec::new();
    RowEncoder::new().encode(&[(ColumnId(2), value, &types()[1])], &mut row).unwrap();
    store.write(commit([id], ts, Some(row)));
}

/// Files have 8,192 rows.
fn open(engine: Arc<dyn Engine>) -> Store {
    let config = NodeConfig { column_cache_segment_rows: 256, ..NodeConfig::default() };
    let columns = ColumnStore::open(&config, Arc::clone(&engine)).unwrap();
    Store { engine, columns, maintenance: Maintenance::default() }
}

fn indexed() -> Store {
    let mut store = open(Arc::new(MemoryEngine::new()));
    (0..POINTS).for_each(|id| put(&store, id, 20, &if id == 5 { Datum::Null } else { point(id, 0.0) }));
    let vector_indexes = vec![VectorIndexSpec { column_id: 2, distance: DISTANCE.into(), dimensions: 2 }];
    let declaration =
        Some(Declaration { version: 1, tables: vec![TableSpec { scan: scan(), vector_indexes }] });
    store.control(replica::Request { declaration, ..Default::default() });
    store.step(10);
    assert_eq!(store.status().vector_indexes[0].rows, POINTS as u64);
    store
}

/// Compares the three nearest rows with and without the index, and returns the number of index searches.
async fn compare(view: &ReadView, near: i64, condition: Option<Expr>, ranges: Vec<KeyRange>) -> u64 {
    let [_, vector] = types();
    let distance =
        call(DISTANCE, vec![Expr::column(1, vector.clone(), "v"), Expr::literal(point(near, 0.3), vector)]);
    let order_by = vec![tipb::ByItem { expr: pushdown::to_tipb(&distance), desc: false }];
    let mut executors = vec![tipb::Executor { tbl_scan: Some(scan()), ..table_scan(false) }];
    executors.extend(condition.map(selection));
    executors.push(tipb::Executor {
        tp: tipb::ExecType::TypeTopN.into(),
        top_n: Some(tipb::TopN { order_by, limit: 3 }),
        ..Default::default()
    });
    let (mut counts, mut answers) = (ScanCounts::default(), Vec::new());
    for flags in [0, UNORDERED | (16 << SEARCH_WIDTH_SHIFT)] {
        let mut request = request(executors.clone(), ranges.clone(), 0);
        let extra = tipb::DagRequest { flags, time_zone_name: "UTC".into(), ..Default::default() };
        request.data = [request.data.to_vec(), extra.encode_to_vec()].concat().into();
        let response =
            execute(request, view.clone(), CoprocessorConfig::default(), &tokio::runtime::Handle::current())
                .await;
        select(&response).execution_summaries.iter().for_each(|summary| counts.add_summary(summary));
        answers.push(rows(&response, &types()));
    }
    assert_eq!((answers[1].len(), &answers[1]), (3, &answers[0]));
    counts.index_searches
}

#[tokio::test]
async fn ranges_and_conditions_apply_before_the_limit() {
    let store = indexed();
    let view = store.view(30);
    let with_id = |name, value| call(name, vec![column(0), Expr::int(value)]);
    let multiples = |of| Some(call("eq", vec![with_id("mod", of), Expr::int(0)]));
    assert_eq!(compare(&view, 8191, None, all_rows()).await, 2);
    assert_eq!(compare(&view, 3050, None, vec![between(9, 2900), between(3300, 8000)]).await, 1);
    assert_eq!(compare(&view, 50, Some(with_id("gt", 4000)), all_rows()).await, 2);
    assert_eq!(compare(&view, 50, Some(with_id("gt", 11_990)), all_rows()).await, 0);
    assert_eq!(compare(&view, 3051, multiples(2), all_rows()).await, 2);
    assert_eq!(compare(&view, 3051, multiples(997), all_rows()).await, 0);
}

#[tokio::test]
async fn searches_see_their_snapshot_after_changes_and_a_restart() {
    let store = indexed();
    store.write(commit([5, 3050], 40, None));
    put(&store, 3150, 40, &point(0, 0.0));
    put(&store, POINTS, 60, &point(3050, 0.2));
    for store in [&store, &open(Arc::clone(&store.engine))] {
        for read_ts in [30, 50, 70] {
            assert_eq!(compare(&store.view(read_ts), 3050, None, all_rows()).await, 2);
        }
    }
}
