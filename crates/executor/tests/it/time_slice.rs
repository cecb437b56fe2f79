//! A computation on the only thread of a runtime, and what else wants to run there.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tidewater_executor::{KillFlag, TimeSliced, begin_long_computation};
use tokio::runtime::{Builder, Runtime};

/// Looks at a flag that another task raises. The task cannot run while this thread serves the runtime: a computation
/// that does not give way would look for ever, so it gives up after far more looks than any thread switch takes.
const LOOKS_MAX: u64 = 2_000_000_000;

fn one_thread() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_time().build().expect("a runtime")
}

/// Runs `compute` as a task beside another one that raises the flag it gets.
fn beside(compute: impl FnOnce(&AtomicBool) + Send + 'static) {
    let runtime = one_thread();
    let raised = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&raised);
    runtime.block_on(async move {
        let computing = tokio::spawn(TimeSliced::new(Box::pin(async move {
            tokio::spawn(async move { raised.store(true, Ordering::Release) });
            compute(&seen);
        })));
        computing.await.expect("the computation ends");
    });
}

#[test]
fn other_tasks_go_on_at_a_checkpoint() {
    beside(|raised| {
        let kill = KillFlag::new();
        let mut looks = 0_u64;
        while !raised.load(Ordering::Acquire) {
            kill.check().expect("nobody kills it");
            looks += 1;
            assert!(looks < LOOKS_MAX, "the other task never ran");
        }
    });
}

#[test]
fn other_tasks_go_on_beside_a_computation_without_checkpoints() {
    beside(|raised| {
        begin_long_computation();
        let mut looks = 0_u64;
        while !raised.load(Ordering::Acquire) {
            looks += 1;
            assert!(looks < LOOKS_MAX, "the other task never ran");
        }
    });
}

#[test]
fn a_long_turn_without_checkpoints_is_learned_from() {
    let runtime = one_thread();
    let turns = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&turns);
    runtime.block_on(async move {
        let mut ready = false;
        let work = std::future::poll_fn(move |cx| {
            let turn = counted.fetch_add(1, Ordering::Relaxed);
            if turn == 0 {
                // Long, without a checkpoint: the runtime waits.
                let started = tokio::time::Instant::now();
                while started.elapsed() < 10 * tidewater_executor::SLICE {}
                cx.waker().wake_by_ref();
                return std::task::Poll::Pending;
            }
            if !ready {
                // Now it does not: another task can run while this one computes.
                let raised = Arc::new(AtomicBool::new(false));
                let flag = Arc::clone(&raised);
                tokio::spawn(async move { flag.store(true, Ordering::Release) });
                let mut looks = 0_u64;
                while !raised.load(Ordering::Acquire) {
                    looks += 1;
                    assert!(looks < LOOKS_MAX, "the other task never ran");
                }
                ready = true;
            }
            std::task::Poll::Ready(())
        });
        tokio::spawn(TimeSliced::new(work)).await.expect("the computation ends");
    });
    assert_eq!(turns.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn a_runtime_of_one_thread_is_left_as_it_is() {
    let kill = KillFlag::new();
    let result = TimeSliced::new(Box::pin(async {
        begin_long_computation();
        kill.check().expect("nobody kills it");
        tokio::task::yield_now().await;
        7
    }));
    assert_eq!(result.await, 7);
}

#[test]
fn one_turn_may_have_many_long_computations() {
    beside(|raised| {
        (0..200).for_each(|_| begin_long_computation());
        assert!(raised.load(Ordering::Acquire));
    });
}
