//! Flow control, with time paused.

use tidewater_chunk::ChunkBuilder;
use tidewater_executor::{ExchangeSender, MemoryTracker, SpillStore, Values};
use tidewater_types::Datum;

use super::*;

const CHUNKS: usize = 200;
const ROWS: u64 = CHUNKS as u64 * 1000;

fn numbers(values: std::ops::Range<i64>) -> Chunk {
    let mut chunk = ChunkBuilder::new(&[FieldType::int()], 0);
    values.for_each(|value| chunk.push_row(&[Datum::Int(value)]));
    chunk.finish()
}

fn small_quota() -> ExecContext {
    let spill = SpillStore { folder: std::env::temp_dir().into(), disk: MemoryTracker::unlimited("disk") };
    ExecContext {
        memory: MemoryTracker::with_quota("test", 256 << 10),
        spill: Some(spill),
        ..ExecContext::default()
    }
}

/// Broadcasts several times the quota to two receivers.
fn broadcast(ctx: &ExecContext) -> Arc<Outbox> {
    let outbox = Outbox::new(ctx, vec![FieldType::int()], 2);
    let rows = Values::new(&ExecContext::default(), vec![FieldType::int()], vec![numbers(0..1000); CHUNKS]);
    let (sender, shared) = (ExchangeSender::broadcast(ctx, outbox.sinks()), Arc::clone(&outbox));
    tokio::spawn(async move { shared.finish(sender.run(Box::new(rows), 1).await.map_err(MppError::from)) });
    outbox
}

fn pull(receiver: u32, sequence: u64) -> wire::Pull {
    wire::Pull {
        stream: wire::StreamId { fragment: 0, receiver },
        sequence,
        credit_bytes: 1 << 20,
        filters: Vec::new(),
    }
}

async fn drain(outbox: &Outbox, receiver: u32) {
    let mut rows = 0;
    for sequence in 0..10_000 {
        let batch = outbox.pull(pull(receiver, sequence)).await.unwrap();
        rows += batch.chunks.iter().map(Chunk::num_rows).sum::<usize>() as u64;
        if let Some(total) = batch.total_rows {
            return assert_eq!((rows, total), (ROWS, ROWS));
        }
    }
    panic!("receiver {receiver} starved");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_sender_stops_without_credit() {
    let outbox = broadcast(&small_quota());
    outbox.pull(pull(0, 0)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(outbox.rows() < ROWS / 10);
    assert!(matches!(outbox.pull(pull(0, 0)).await, Err(MppError::Lost { .. })), "a repeated pull");
    assert!(outbox.pull(pull(2, 0)).await.is_err(), "an unknown receiver");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn receivers_that_read_in_opposite_orders_do_not_deadlock() {
    let ctx = small_quota();
    let (left, right) = (broadcast(&ctx), broadcast(&ctx));
    tokio::join!(drain(&left, 0), drain(&right, 1));
    tokio::join!(drain(&right, 0), drain(&left, 1));
    assert!(ctx.spill.unwrap().disk.consumed_max() > 0);
    assert_eq!(ctx.memory.consumed(), 0);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn rows_for_a_closed_receiver_are_discarded() {
    let outbox = broadcast(&ExecContext { spill: None, ..small_quota() });
    outbox.close(1);
    drain(&outbox, 0).await;
    assert!(outbox.is_delivered());
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_filter_reaches_the_task_only_if_all_receivers_have_one() {
    let outbox = Outbox::new(&small_quota(), vec![FieldType::int()], 3);
    for (receiver, keys) in [(0, 1..3), (1, 7..9)] {
        let encoded = KeyFilter::of_columns(numbers(keys).columns()).unwrap().encode();
        outbox
            .pull(wire::Pull { filters: vec![wire::Filter { column: 0, encoded }], ..pull(receiver, 0) })
            .await
            .unwrap();
    }
    assert!(outbox.first_demand().await.unwrap().is_empty());
    outbox.close(2);
    let filters = outbox.first_demand().await.unwrap();
    assert!((0..10).filter(|value| filters[0].1.contains(*value)).eq([1, 2, 7, 8]));
}
