use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::IndexBuilder;

const ROWS: usize = 3000;
const DIMENSIONS: usize = 7;

fn vector(number: usize) -> Vec<f32> {
    (0..DIMENSIONS as u64).map(|at| f32::from(xxh3_64_with_seed(&number.to_le_bytes(), at) as i16)).collect()
}

fn build(metric: Metric, column: impl Fn(usize) -> Option<Vec<f32>>) -> Vec<u8> {
    let mut builder = IndexBuilder::new(metric, DIMENSIONS).unwrap();
    (0..ROWS).for_each(|row| builder.push(column(row).as_deref()).unwrap());
    builder.finish().unwrap()
}

fn nearest(index: &Index, query: &[f32], allowed: impl Fn(usize) -> bool) -> Option<Vec<u32>> {
    index.search(&Search { query, limit: 5, width: 20 }, &BooleanBuffer::collect_bool(ROWS, allowed))
}

#[test]
fn finds_the_nearest_allowed_rows_for_each_metric() {
    let column: Vec<_> = (0..ROWS).map(vector).collect();
    for metric in [Metric::L2, Metric::Cosine, Metric::NegativeInnerProduct, Metric::L1] {
        let index = Index::load(build(metric, |row| Some(vector(row)))).unwrap();
        let mut hits = 0;
        assert_eq!(index.vector(17), Some(vector(17)));
        for query in (ROWS..ROWS + 20).map(vector) {
            let distance = |row: usize| (metric.distance(&query, &column[row]).unwrap(), row as u32);
            let mut exact: Vec<_> = (1..ROWS).step_by(2).map(distance).collect();
            exact.sort_by(|a, b| a.0.total_cmp(&b.0));
            let found = nearest(&index, &query, |row| row % 2 == 1).unwrap();
            assert!((5..7).contains(&found.len()) && found.iter().all(|row| row % 2 == 1), "{found:?}");
            hits += exact[..5].iter().filter(|(_, row)| found.contains(row)).count();
        }
        assert!(hits >= 95, "{metric:?}: {hits} of 100");
    }
}

#[test]
fn returns_rows_without_a_distance() {
    let column = |row| (row > 1).then(|| if row == 2 { vec![0.0; DIMENSIONS] } else { vector(row) });
    let index = Index::load(build(Metric::Cosine, column)).unwrap();
    let found = nearest(&index, &vector(3), |row| row > 0).unwrap();
    assert_eq!((&found[..3], found.len()), (&[1, 2, 3][..], 5));

    let nulls = Index::load(build(Metric::L2, |_| None)).unwrap();
    assert_eq!(nearest(&nulls, &vector(0), |_| true).unwrap().len(), ROWS);
}

#[test]
fn finds_duplicates_of_a_masked_row() {
    let index = Index::load(build(Metric::L2, |row| Some(vector(row % 30)))).unwrap();
    let duplicates = (37..ROWS as u32).step_by(30).collect();
    assert_eq!(nearest(&index, &vector(7), |row| row >= 30), Some(duplicates));
}

#[test]
fn asks_for_a_scan_when_the_graph_cannot_help() {
    let index = Index::load(build(Metric::Cosine, |row| Some(vector(row)))).unwrap();
    assert_eq!(nearest(&index, &vector(0), |row| row < 100), None);
    assert_eq!(nearest(&index, &[1.0], |_| true), None);
    assert_eq!(nearest(&index, &[0.0; DIMENSIONS], |_| true), None);
}

#[test]
fn concurrent_searches_agree() {
    let index = Index::load(build(Metric::L2, |row| Some(vector(row)))).unwrap();
    let run = || (0..200).map(|row| nearest(&index, &vector(row), |_| true).unwrap()).collect::<Vec<_>>();
    let expected = run();
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| assert_eq!(run(), expected));
        }
    });
}

#[test]
fn builds_are_deterministic_and_truncation_is_detected() {
    let bytes = build(Metric::L2, |row| Some(vector(row % 500)));
    assert!(bytes == build(Metric::L2, |row| Some(vector(row % 500))));
    for length in [0, 19, 100, bytes.len() / 2, bytes.len() - 1] {
        let error = Index::load(bytes[..length].to_vec()).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}
