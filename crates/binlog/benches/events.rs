//! Encoding and decoding transactions that update one row: `cargo bench -p tidewater-binlog`

use std::hint::black_box;
use std::sync::Arc;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use tidewater_binlog::Encoder;
use tidewater_binlog_client::{EventBody, EventReader};
use tidewater_catalog::TableInfo;
use tidewater_cdc::{Event, Table};
use tidewater_codec::{CommitTs, TableId};
use tidewater_types::{Datum, FieldType};

const TRANSACTIONS: u64 = 1000;

fn events(criterion: &mut Criterion) {
    let (mut info, types) = (TableInfo::new(TableId(1), "t"), [FieldType::uint(), FieldType::varchar(200)]);
    info.add_column("id", types[0].clone());
    info.add_column("text", types[1].clone());
    let table = Arc::new(Table::new("d", &Arc::new(info)));
    let events = Vec::from_iter((1..=TRANSACTIONS).flat_map(|id| {
        let row = |word: &str| Some(vec![Datum::UInt(id), word.repeat(60).as_str().into()]);
        [Event::Begin(CommitTs::new(id)), Event::Row(table.change(row("old"), row("new"))), Event::Commit]
    }));
    let encode = || {
        let mut encoder = Encoder::new([1; 16], 1);
        encoder.start_file();
        events.iter().try_for_each(|event| encoder.push(event)).expect("the values fit their columns");
        encoder.take()
    };
    let file = encode();
    let decode = || {
        for event in EventReader::read_file(&file).expect("the file is valid") {
            if let EventBody::Rows(rows) = event.body {
                black_box(rows.decode(&types).expect("the types match"));
            }
        }
    };
    let mut group = criterion.benchmark_group("transactions");
    group.throughput(Throughput::Elements(TRANSACTIONS));
    group.bench_function("encode", |bencher| bencher.iter(encode));
    group.bench_function("decode", |bencher| bencher.iter(decode));
}

criterion_group!(benches, events);
criterion_main!(benches);
