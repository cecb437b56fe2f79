//! Writes a column file and decodes only the rows that pass a filter.

use std::sync::Arc;

use arrow::array::Int64Array;
use tidewater_columnar::{
    BlockCache, Column, ColumnFile, ColumnName, FileWriter, MemoryStorage, Rows, SegmentKeys, gather,
};

fn main() -> std::io::Result<()> {
    let storage = MemoryStorage::default();
    let mut writer = FileWriter::create(&storage, "prices", &[], vec![ColumnName::new(b"price")])?;
    let mut keys = SegmentKeys::default();
    (0..1_000_u32).for_each(|id| keys.push(&id.to_be_bytes()));
    writer.add_block(keys, &[Arc::new(Int64Array::from_iter_values(500..1_500))])?;
    writer.finish(&[0xff], &[])?;

    let file = ColumnFile::open(&storage, "prices", &BlockCache::new(1 << 20))?;
    assert_eq!(file.blocks()[0].zone(0).bounds, Some((500, 1_499)));
    let prices = file.column(0, 0)?;
    if let Column::Packed(packed) = &*prices {
        let rows = Rows::of_mask(&packed.within(&(700..=702), 0..file.rows()), 0);
        println!("{:?} from a file of {} bytes", gather(&[(&prices, &rows)]), file.bytes());
    }
    Ok(())
}
