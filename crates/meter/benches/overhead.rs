//! The cost of metering a point select.
#![allow(missing_docs, reason = "criterion generates public items")]

use criterion::{Criterion, criterion_group, criterion_main};
use futures::FutureExt;
use tidewater_meter::{Meter, ReadKind, RequestTag, Span, TableRead, Timer, record_read};

fn point_select(criterion: &mut Criterion) {
    let meter = Meter::default();
    let statement = async || {
        let _request = (Span::start("txn.get"), Timer::start(|usage| &mut usage.request_ns));
        record_read(TableRead::new(1, None, ReadKind::Point, 1, 1));
    };
    criterion.bench_function("meter_point_select", |bencher| {
        bencher.iter(|| {
            meter.begin(RequestTag::new(1, 1));
            meter.run(statement()).now_or_never();
            meter.usage()
        });
    });
}

criterion_group!(benches, point_select);
criterion_main!(benches);
