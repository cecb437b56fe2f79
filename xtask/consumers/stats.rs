//! Estimates the rows of a frequent and of a rare value.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tidewater_chunk::ChunkBuilder;
use tidewater_codec::ColumnId;
use tidewater_stats::{BuildOptions, KeyRange, StatsBuilder};
use tidewater_types::{Datum, FieldType};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let types = [FieldType::int()];
    let mut chunk = ChunkBuilder::new(&types, 1000);
    for value in 0..1000 {
        chunk.push_row(&[Datum::Int(value.min(600))]);
    }
    let columns = vec![(ColumnId(1), types[0].clone())];
    let mut builder = StatsBuilder::new(columns, vec![], BuildOptions::default(), SmallRng::seed_from_u64(7));
    builder.push(&chunk.finish())?;
    let stats = builder.finish();

    let rows = |value| {
        stats.column_rows(ColumnId(1), &[KeyRange::point(vec![Datum::Int(value)])], &types[0], false).round()
    };
    assert_eq!((rows(600), rows(5)), (400.0, 1.0));
    Ok(())
}
