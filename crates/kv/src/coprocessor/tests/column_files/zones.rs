//! Steps that use the zone maps return what they return from rows.

use super::*;

/// Compares files with rows, and returns the number of skipped blocks.
async fn compare(view: &ReadView, range: &KeyRange, steps: &[tipb::Executor]) -> u64 {
    let (mut results, mut counts) = (Vec::new(), ScanCounts::default());
    for flags in [UNORDERED, 0] {
        let scan = tipb::Executor { tbl_scan: Some(scan_of(&[2, 0])), ..table_scan(false) };
        let mut request = request([&[scan], steps].concat(), vec![range.clone()], 0);
        let flags = tipb::DagRequest { flags, ..Default::default() };
        request.data = [request.data.to_vec(), flags.encode_to_vec()].concat().into();
        let compute = tokio::runtime::Handle::current();
        let response = execute(request, view.clone(), CoprocessorConfig::default(), &compute).await;
        select(&response).execution_summaries.iter().for_each(|summary| counts.add_summary(summary));
        results.push(rows(&response, &[FieldType::int(), FieldType::int()]));
    }
    assert_eq!(results[0], results[1]);
    counts.skipped_blocks
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn top_rows_and_extremes_ignore_deleted_and_excluded_rows() {
    let store = Store::loaded(Arc::new(MemoryEngine::new()));
    store.write(commit([0, 297, 299], 50, None));
    let top = |desc| tipb::Executor {
        tp: tipb::ExecType::TypeTopN.into(),
        top_n: Some(tipb::TopN {
            order_by: vec![tipb::ByItem { expr: pushdown::to_tipb(&column(0)), desc }],
            limit: 2,
        }),
        ..Default::default()
    };
    let calls = [AggregateFunction::Min, AggregateFunction::Max].map(|function| {
        let call = AggregateCall::new(function, vec![column(0)], false, &EvalContext::default()).unwrap();
        pushdown::aggregate_to_tipb(&call.split(0).0).unwrap()
    });
    let extremes = tipb::Executor {
        tp: tipb::ExecType::TypeAggregation.into(),
        aggregation: Some(tipb::Aggregation { agg_func: calls.to_vec(), ..Default::default() }),
        ..Default::default()
    };
    let filter = selection(call("ne", vec![column(0), Expr::int(298)]));
    for view in [store.view(40), store.view(60)] {
        for range in [between(0, ROWS), between(5, 201)] {
            assert!(compare(&view, &range, &[top(true)]).await > 40);
            assert!(compare(&view, &range, &[filter.clone(), extremes.clone()]).await > 40);
            for step in [top(true), top(false), extremes.clone()] {
                compare(&view, &range, &[filter.clone(), step.clone()]).await;
                compare(&view, &range, &[step]).await;
            }
        }
    }
}
