//! Column files against the arrays that were written, under damage, and in both kinds of storage.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Decimal256Array, Float32Array, Float64Array,
    Int64Array, UInt64Array,
};
use arrow::datatypes::i256;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tidewater_columnar::{
    BlockCache, ColumnFile, ColumnName, DirectoryStorage, FileWriter, MemoryStorage, Rows, SegmentKeys,
    Storage, gather, integers,
};

const COLUMNS: usize = 8;

/// One array of each type, with a random distribution.
fn random_arrays(seed: u64, rows: usize) -> [ArrayRef; COLUMNS] {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut values = || {
        let (shape, shift) = (rng.random_range(0..5), rng.random_range(0..64));
        let null_share = [0.0, 0.0, 0.01, 0.5, 1.0][rng.random_range(0..5)];
        let mut value = 0_i64;
        let next = |_| {
            value = match shape {
                0 => value.wrapping_add(rng.random_range(0..4)),
                1 => rng.random_range(-200..200_i64) << shift,
                2 if rng.random_bool(0.97) => value,
                3 if rng.random_bool(0.8) => 0,
                _ => rng.random::<i64>() >> shift,
            };
            (!rng.random_bool(null_share)).then_some(value)
        };
        (0..rows).map(next).collect::<Vec<_>>().into_iter()
    };
    [
        Arc::new(values().collect::<Int64Array>()),
        Arc::new(values().map(|value| Some(value? as u64)).collect::<UInt64Array>()),
        Arc::new(values().map(|value| Some(value? as f64 / 100.0)).collect::<Float64Array>()),
        Arc::new(values().map(|value| Some(-f64::from_bits(value? as u64))).collect::<Float64Array>()),
        Arc::new(values().map(|value| Some(value? as f32)).collect::<Float32Array>()),
        Arc::new(values().map(|value| Some(i128::from(value?) * 999_999)).collect::<Decimal128Array>()),
        Arc::new(values().map(|value| Some(i256::from_parts(7, value?.into()))).collect::<Decimal256Array>()),
        Arc::new(
            values()
                .map(|value| Some(value?.to_string().repeat(value? as usize % 7)))
                .collect::<BinaryArray>(),
        ),
    ]
}

fn key(seed: u64, row: usize) -> Vec<u8> {
    match seed % 3 {
        0 => [&b"k"[..], &row.to_be_bytes()].concat(),
        1 => [&b"k"[..], &(row / 7 * 1_001).to_be_bytes(), &(row % 7).to_be_bytes()].concat(),
        _ => format!("k{row:06}{}", "x".repeat(row % 5)).into_bytes(),
    }
}

fn keys(seed: u64, rows: Range<usize>) -> SegmentKeys {
    let mut keys = SegmentKeys::default();
    rows.for_each(|row| keys.push(&key(seed, row)));
    keys
}

fn write(storage: &dyn Storage, seed: u64, arrays: &[ArrayRef], block_rows: usize) -> io::Result<()> {
    let names = (0..arrays.len() as u8).map(|id| ColumnName::new(&[id])).collect();
    let mut writer = FileWriter::create(storage, "file", b"a", names)?;
    for first in (0..arrays[0].len()).step_by(block_rows) {
        let arrays: Vec<_> = arrays.iter().map(|array| array.slice(first, block_rows)).collect();
        writer.add_block(keys(seed, first..first + block_rows), &arrays)?;
    }
    writer.attach(b"index", b"attached")?;
    writer.finish(b"z", b"metadata")
}

#[test]
fn values_keys_and_zones_are_restored() -> io::Result<()> {
    for seed in 0..100 {
        let rows = [1, 9, 64, 301, 1_500][seed as usize % 5];
        let (storage, arrays) = (MemoryStorage::default(), random_arrays(seed, 2 * rows));
        write(&storage, seed, &arrays, rows)?;
        let file = ColumnFile::open(&storage, "file", &BlockCache::new(1 << 20))?;
        assert_eq!((file.rows(), file.metadata()), (2 * rows, &b"metadata"[..]));
        assert_eq!(file.attachment(b"index")?.unwrap(), b"attached");
        assert_eq!([b"a", b"y", b"z"].map(|key| file.block_of(key)), [0, 1, 2]);
        for (at, array) in arrays.iter().enumerate() {
            let (first, second, all) = (file.column(0, at)?, file.column(1, at)?, Rows::run(0..rows));
            assert_eq!(&gather(&[(&first, &all), (&second, &all)]), array, "seed {seed}, column {at}");
            let (zone, array) = (file.blocks()[1].zone(at), array.slice(rows, rows));
            assert_eq!((zone, zone.null_count), (second.zone(), array.null_count()));
            if let Some(((min, max), values)) = zone.bounds.zip(integers(&array)) {
                assert!((0..rows).all(|row| array.is_null(row) || (min..=max).contains(&values[row])));
            }
        }
        for row in 0..file.rows() {
            let (block, mut found) = (file.block_of_row(row), Vec::new());
            file.copy_key(block, row % rows, &mut found)?;
            assert_eq!((&found, file.block_of(&found)), (&key(seed, row), block));
            assert_eq!(file.keys(block)?.find(&found), Some(row % rows));
            found.push(0);
            assert_eq!(
                (file.keys(block)?.find(&found), file.seek(block, &found, 0)?),
                (None, row % rows + 1)
            );
        }
    }
    Ok(())
}

#[test]
fn every_damaged_byte_and_every_truncation_is_detected() -> io::Result<()> {
    let (storage, cache) = (MemoryStorage::default(), BlockCache::new(0));
    write(&storage, 0, &random_arrays(0, 20), 10)?;
    let (bytes, open) = (storage.read("file")?, || ColumnFile::open(&storage, "file", &cache));
    for at in 0..bytes.len() {
        storage.write("file", &bytes[..at])?;
        assert_eq!(open().map(drop).unwrap_err().kind(), ErrorKind::InvalidData);
        storage.write("file", &bytes)?;
        assert!(storage.damage("file", at as u64));
        assert_eq!(open().and_then(|file| file.verify()).unwrap_err().kind(), ErrorKind::InvalidData);
    }
    Ok(())
}

#[test]
fn a_large_scan_stays_within_the_cache_and_keeps_pages_in_use() -> io::Result<()> {
    let (storage, cache) = (MemoryStorage::default(), BlockCache::new(50_000));
    write(&storage, 0, &[Arc::new(Int64Array::from_iter_values(0..50_000))], 100)?;
    let file = ColumnFile::open(&storage, "file", &cache)?;
    for block in (0..10).chain(0..500).chain(0..10) {
        file.column(block, 0)?;
        assert_eq!(file.seek(block, file.blocks()[block].end(), 0)?, 100);
        assert!(cache.bytes() <= 50_000);
    }
    assert_eq!((cache.hits(), cache.misses()), (20, 500));
    drop(file);
    assert_eq!(cache.bytes(), 0);
    Ok(())
}

#[test]
fn invalid_blocks_and_a_full_disk_leave_no_file() -> io::Result<()> {
    let storage = MemoryStorage::default();
    let mut writer = FileWriter::create(&storage, "file", b"a", vec![ColumnName::new(b"c")])?;
    let pair: [ArrayRef; 1] = [Arc::new(Int64Array::from(vec![1, 2]))];
    writer.add_block(keys(0, 0..2), &pair)?;
    for refused in [
        writer.add_block(keys(0, 1..3), &pair),
        writer.add_block(keys(0, 2..5), &pair),
        writer.add_block(keys(0, 2..3), &[Arc::new(BooleanArray::from(vec![true]))]),
        writer.finish(b"b", b""),
    ] {
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    storage.set_capacity(Some(30));
    assert_eq!(write(&storage, 0, &pair, 2).unwrap_err().kind(), ErrorKind::StorageFull);
    assert!(storage.list()?.is_empty());
    Ok(())
}

#[test]
fn both_storages_publish_atomically_and_keep_open_files_readable() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let path = root.path().join("columns");
    let directory = DirectoryStorage::new(&path)?;
    assert!(directory.available_bytes()? > Some(0) && !path.exists());
    for storage in [&directory as &dyn Storage, &MemoryStorage::default()] {
        storage.write("file", b"old")?;
        let mut crashed = storage.create("file")?;
        crashed.append(b"new")?;
        std::mem::forget(crashed);
        assert_eq!((storage.list()?, storage.read("file")?), (vec!["file".into()], b"old".into()));
        write(storage, 0, &random_arrays(0, 10), 10)?;
        let file = ColumnFile::open(storage, "file", &BlockCache::new(0))?;
        storage.remove("file")?;
        storage.remove("file")?;
        file.verify()?;
        assert_eq!(storage.read("file").unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(storage.write("../file", b"").unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    DirectoryStorage::new(&path)?;
    assert_eq!(std::fs::read_dir(&path)?.count(), 0);
    Ok(())
}
