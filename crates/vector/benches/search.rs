//! The time of one search among 20,000 random vectors of 128 dimensions.

use arrow_buffer::BooleanBuffer;
use criterion::Criterion;
use tidewater_types::vector::Metric;
use tidewater_vector::{Index, IndexBuilder, Search};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const ROWS: usize = 20_000;

fn main() -> std::io::Result<()> {
    let mut vectors = (0_u64..).map(|seed| -> [f32; 128] {
        std::array::from_fn(|at| f32::from(xxh3_64_with_seed(&at.to_le_bytes(), seed) as i8))
    });
    let mut builder = IndexBuilder::new(Metric::L2, 128)?;
    vectors.by_ref().take(ROWS).try_for_each(|vector| builder.push(Some(&vector)))?;
    let (index, all) = (Index::load(builder.finish()?)?, BooleanBuffer::new_set(ROWS));
    Criterion::default().configure_from_args().bench_function("ten_nearest", |bencher| {
        bencher.iter(|| index.search(&Search { query: &vectors.next()?, limit: 10, width: 64 }, &all));
    });
    Ok(())
}
