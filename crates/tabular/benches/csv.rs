//! Splitting a CSV file into fields: `cargo bench -p tidewater-tabular`

use std::fs::File;
use std::hint::black_box;
use std::path::Path;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use tidewater_tabular::{Error, Expected, Options, Reader};

const ROWS: usize = 100_000;

fn read(path: &Path) -> Result<(), Error> {
    let mut reader = Reader::open(File::open(path)?, &Options::default(), Expected::Unknown)?;
    while black_box(reader.next_batch()?).is_some() {}
    Ok(())
}

fn csv(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("read_csv");
    for (name, line) in [
        ("plain", "1042,2024-02-29,17.50,leave the parcel at the back door\n"),
        ("quoted", "\"1042\",\"2024-02-29\",\"17.50\",\"ring twice, ask for \"\"Ann\"\"\"\r\n"),
    ] {
        let file = tempfile::NamedTempFile::new().expect("the temporary directory is writable");
        std::fs::write(&file, line.repeat(ROWS)).expect("the file is writable");
        group.throughput(Throughput::Bytes((ROWS * line.len()) as u64));
        group.bench_function(name, |bencher| bencher.iter(|| read(file.path()).expect("the file is valid")));
    }
}

criterion_group!(benches, csv);
criterion_main!(benches);
