//! Builds a columnar batch and sends it through Arrow's IPC format.

use tidewater_chunk::{ChunkBuilder, from_ipc, to_ipc};
use tidewater_types::{Datum, FieldType};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let types = [FieldType::int(), FieldType::varchar(20)];
    let row = |id: i64| {
        [Datum::Int(id), if id % 3 == 0 { Datum::Null } else { Datum::Bytes(format!("ship {id}").into()) }]
    };
    let mut builder = ChunkBuilder::new(&types, 100);
    for id in 0..100 {
        builder.push_row(&row(id));
    }
    let chunks = from_ipc(to_ipc(&[builder.finish()], &types).into())?;
    assert_eq!((chunks.len(), chunks[0].num_rows()), (1, 100));
    for id in 0..100 {
        assert_eq!(chunks[0].row(id as usize, &types), row(id));
    }
    Ok(())
}
