//! Indexes the points of a grid and finds those nearest to a position.

use arrow_buffer::BooleanBuffer;
use tidewater_types::vector::Metric;
use tidewater_vector::{Index, IndexBuilder, Search};

fn main() -> std::io::Result<()> {
    let mut builder = IndexBuilder::new(Metric::L2, 2)?;
    for row in 0..10_000_u16 {
        builder.push(Some(&[f32::from(row / 100), f32::from(row % 100)]))?;
    }
    let index = Index::load(builder.finish()?)?;
    let odd_rows = BooleanBuffer::collect_bool(10_000, |row| row % 2 == 1);
    println!("{:?}", index.search(&Search { query: &[12.3, 45.6], limit: 3, width: 16 }, &odd_rows));
    Ok(())
}
