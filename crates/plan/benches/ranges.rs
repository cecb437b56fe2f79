//! What the ranges of a long IN list cost.

#![allow(missing_docs, reason = "criterion's macros make public functions")]

use criterion::{Criterion, criterion_group, criterion_main};
use tidewater_expr::{EvalContext, Expr, build_function};
use tidewater_plan::{RangeColumn, ranges};
use tidewater_types::FieldType;

fn in_list(criterion: &mut Criterion) {
    let eval = EvalContext::default();
    let key = [RangeColumn { unique_id: 0, field_type: FieldType::int(), length: -1 }];
    for values in [100, 100_000] {
        let list = (0..values).map(|value| Expr::int(value * 7919 % values));
        let args = [Expr::column(0, FieldType::int(), "a")].into_iter().chain(list).collect();
        let conditions = [build_function("in", args, &eval).expect("a list of integers")];
        criterion.bench_function(&format!("ranges_of_{values}_values"), |bencher| {
            bencher.iter(|| ranges::derive(&key, &conditions, &eval))
        });
    }
}

criterion_group!(benches, in_list);
criterion_main!(benches);
