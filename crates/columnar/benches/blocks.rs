//! The time to write one block of a column and to read it without the cache.
#![allow(missing_docs)]

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, Int64Array};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tidewater_columnar::{
    BLOCK_ROWS, BlockCache, ColumnFile, ColumnName, FileWriter, MemoryStorage, SegmentKeys,
};

fn blocks(c: &mut Criterion) {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let random: Vec<i64> = (0..BLOCK_ROWS).map(|_| rng.random_range(0..1_000_000)).collect();
    let paths =
        |count: i64| BinaryArray::from_iter_values(random.iter().map(|id| format!("/items/{}", id % count)));
    let columns: [(&str, ArrayRef); 4] = [
        ("random_integers", Arc::new(Int64Array::from(random.clone()))),
        (
            "ascending_integers",
            Arc::new(Int64Array::from_iter_values((0..BLOCK_ROWS as i64).map(|row| row / 4))),
        ),
        ("repeated_strings", Arc::new(paths(20))),
        ("distinct_strings", Arc::new(paths(i64::MAX))),
    ];
    for (name, array) in columns {
        let storage = MemoryStorage::default();
        let write = || {
            let mut keys = SegmentKeys::default();
            (0..BLOCK_ROWS).for_each(|row| keys.push(&row.to_be_bytes()));
            let mut writer = FileWriter::create(&storage, name, &[], vec![ColumnName::new(b"c")])?;
            writer.add_block(keys, std::slice::from_ref(&array))?;
            writer.finish(&[0xff], &[])
        };
        write().unwrap();
        let file = ColumnFile::open(&storage, name, &BlockCache::new(0)).unwrap();
        c.benchmark_group(name)
            .throughput(Throughput::Elements(BLOCK_ROWS as u64))
            .bench_function("write", |b| b.iter(|| write().unwrap()))
            .bench_function("read", |b| b.iter(|| file.column_uncached(0, 0).unwrap()));
    }
}

criterion_group!(benches, blocks);
criterion_main!(benches);
