//! Estimates against counting.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_chunk::ChunkBuilder;
use tidewater_codec::{ColumnId, IndexId};
use tidewater_stats::{BuildOptions, JoinedColumn, KeyRange, StatsBuilder, TableStats, equal_share};
use tidewater_types::{Datum, FieldType};

fn analyze(values: &[Option<i64>]) -> TableStats {
    sampled(values, 1).finish()
}

fn sampled(values: &[Option<i64>], seed: u64) -> StatsBuilder<SmallRng> {
    let types = [FieldType::int(), FieldType::int()];
    let mut builder = StatsBuilder::new(
        vec![(ColumnId(1), types[0].clone()), (ColumnId(2), types[1].clone())],
        vec![(IndexId(1), vec![0, 1])],
        BuildOptions { sample_rows_max: 5_000, ..BuildOptions::default() },
        SmallRng::seed_from_u64(seed),
    );
    for rows in values.chunks(1024) {
        let mut chunk = ChunkBuilder::new(&types, rows.len());
        for value in rows {
            let value = value.map_or(Datum::Null, Datum::Int);
            chunk.push_row(&[value.clone(), Datum::Int(7)]);
        }
        builder.push(&chunk.finish()).expect("integers have key forms");
    }
    builder
}

fn range(low: i64, high: i64) -> KeyRange {
    KeyRange {
        low: vec![Datum::Int(low)],
        low_inclusive: true,
        high: vec![Datum::Int(high)],
        high_inclusive: true,
    }
}

#[test]
fn a_skewed_column() {
    // Every second row holds 0, the others count up.
    let values: Vec<Option<i64>> = (0..20_000).map(|row| Some(if row % 2 == 0 { 0 } else { row })).collect();
    let stats = analyze(&values);
    let rows = |range| stats.column_rows(ColumnId(1), &[range], &FieldType::int(), false);
    assert_eq!(stats.row_count, 20_000.0);
    assert!((rows(KeyRange::point(vec![Datum::Int(0)])) / 10_000.0 - 1.0).abs() < 0.1);
    assert!(rows(KeyRange::point(vec![Datum::Int(12_345)])) < 2.0);
    assert!((rows(range(1, 9_999)) / 5_000.0 - 1.0).abs() < 0.15);
    assert!((stats.ndv(ColumnId(1), false) / 10_001.0 - 1.0).abs() < 0.05);
}

#[test]
fn an_absent_index_prefix_is_rare_however_few_prefixes_there_are() {
    let stats = analyze(&[Some(1), Some(2)].repeat(1_000));
    let types = [FieldType::int(), FieldType::int()];
    let rows =
        |value| stats.index_rows(IndexId(1), &[KeyRange::point(vec![Datum::Int(value)])], &types, false);
    assert_eq!((rows(2), rows(3)), (1_000.0, 1.0));
}

#[test]
fn joins_of_skewed_columns_are_larger_where_the_same_values_are_frequent() {
    let mut dice = SmallRng::seed_from_u64(2);
    let mut column = |offset: i64| -> Vec<_> {
        (0..50_000)
            .map(|_| Some(((dice.random::<f64>().powi(2) * 10_000.0) as i64 + offset) % 10_000))
            .collect()
    };
    let first = column(0);
    let mut counts = vec![0.0; 10_000];
    first.iter().flatten().for_each(|value| counts[*value as usize] += 1.0);
    for second in [column(0), column(5_000)] {
        let stats = [analyze(&first), analyze(&second)];
        let own = stats.each_ref().map(|table| &table.columns[&ColumnId(1)]);
        let estimated =
            equal_share(&own.map(|stats| JoinedColumn { ndv: stats.ndv, stats: Some(stats) })) * 25e8;
        let counted: f64 = second.iter().flatten().map(|value| counts[*value as usize]).sum();
        assert!((0.7..1.4).contains(&(estimated / counted)), "{estimated} against {counted}");
    }
}

#[test]
fn few_values_are_counted_however_rare_they_are() {
    let stats = analyze(&(0..60_000).map(|row| Some(if row < 3 { 9 } else { row % 2 })).collect::<Vec<_>>());
    assert_eq!(stats.column_rows(ColumnId(1), &[range(9, 9)], &FieldType::int(), false), 3.0);
    let key = KeyRange::point(vec![Datum::Int(9), Datum::Int(7)]);
    assert_eq!(stats.index_rows(IndexId(1), &[key], &[FieldType::int(), FieldType::int()], false), 3.0);
}

#[test]
fn partitions_that_were_sampled_at_different_rates_weigh_by_their_rows() {
    let (mut whole, mut lowest) = (sampled(&[], 0), 1.0_f64);
    // The first has so few values that they are counted.
    for (seed, (values, rate)) in (1..).zip([(0..400, 1.0), (0..40_000, 0.05), (30_000..50_000, 1.0)]) {
        let (own, kept) =
            sampled(&values.clone().map(Some).collect::<Vec<_>>(), seed).finish_partition(3, rate);
        assert_eq!(own.row_count, values.count() as f64);
        assert!(whole.merge(kept.bytes.into()));
        lowest = lowest.min(kept.rate);
    }
    whole.thin(lowest);
    let stats = whole.finish();
    assert!((stats.ndv(ColumnId(1), false) / 50_000.0 - 1.0).abs() < 0.05);
    for (low, rows) in [(0, 10_400.0), (30_000, 20_000.0), (40_000, 10_000.0)] {
        let found = stats.column_rows(ColumnId(1), &[range(low, low + 9_999)], &FieldType::int(), false);
        assert!((found / rows - 1.0).abs() < 0.15, "{found} from {low}");
    }
}

#[test]
fn nulls_are_counted_apart() {
    let values: Vec<Option<i64>> = (0..3_000).map(|row| (row % 3 != 0).then_some(row)).collect();
    let stats = analyze(&values);
    let types = FieldType::int();
    assert_eq!(stats.columns[&ColumnId(1)].null_count, 1_000.0);
    let nulls = stats.column_rows(ColumnId(1), &[KeyRange::point(vec![Datum::Null])], &types, false);
    assert_eq!(nulls, 1_000.0);
    let others = stats.column_rows(ColumnId(1), &[KeyRange::not_null()], &types, false);
    assert!((others - 2_000.0).abs() < 1.0, "{others}");
}

#[test]
fn an_index_of_one_column_knows_its_nulls() {
    let (types, options) = ([FieldType::int()], BuildOptions::default());
    let (columns, indexes) = (vec![(ColumnId(1), FieldType::int())], vec![(IndexId(1), vec![0])]);
    let mut builder = StatsBuilder::new(columns, indexes, options, SmallRng::seed_from_u64(1));
    let mut chunk = ChunkBuilder::new(&types, 600);
    (0..600).for_each(|row| chunk.push_row(&[if row < 40 { Datum::Null } else { Datum::Int(row) }]));
    builder.push(&chunk.finish()).expect("integers have key forms");
    let nulls = [KeyRange::point(vec![Datum::Null])];
    assert_eq!(builder.finish().index_rows(IndexId(1), &nulls, &types, false), 40.0);
}

#[test]
fn statistics_survive_their_stored_form() {
    let stats = analyze(&(0..500).map(Some).collect::<Vec<_>>());
    let back = TableStats::from_json(&stats.to_json()).expect("it was just written");
    assert_eq!(back, stats);
    assert!(TableStats::from_json("{").is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// With the whole table in the sample, a range is off by at most the buckets at its ends.
    #[test]
    fn ranges_are_estimated_within_two_buckets(
        values in proptest::collection::vec(-1_000i64..1_000, 100..2_000),
        low in -1_000i64..1_000,
        width in 0i64..1_000,
    ) {
        let stats = analyze(&values.iter().copied().map(Some).collect::<Vec<_>>());
        let high = low + width;
        let counted = values.iter().filter(|value| (low..=high).contains(*value)).count() as f64;
        let estimated = stats.column_rows(ColumnId(1), &[range(low, high)], &FieldType::int(), false);
        let bucket = values.len() as f64 / 256.0;
        prop_assert!((estimated - counted).abs() <= 4.0 * bucket + 4.0, "{estimated} against {counted}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn estimates_are_numbers_of_rows_and_grow_with_their_range(
        values in proptest::collection::vec(proptest::option::of(prop_oneof![-5i64..5, -9_000i64..9_000]), 0..8_000),
        low in -10_000i64..10_000,
        steps in proptest::collection::vec(prop_oneof![0i64..3, 0i64..3_000], 20),
    ) {
        let (stats, mut high, mut before) = (analyze(&values), low, 0.0);
        for step in steps {
            high += step;
            let rows = stats.column_rows(ColumnId(1), &[range(low, high)], &FieldType::int(), false);
            let possible = before - 1e-6..=values.len().max(1) as f64 + 1e-6;
            prop_assert!(possible.contains(&rows), "{before}, then {rows} up to {high}");
            before = rows;
        }
    }
}
