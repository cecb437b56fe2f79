//! Runs the steps of a scan on the SQL node, over rows that were read without a plan fragment.
//!
//! The steps are the operators that a store builds for a fragment, from the same function. They pull their input, but
//! the rows are pushed here page by page, so that the reader learns when a limit needs no more of them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecError, Operator, build_step, collect};
use tidewater_plan::{CopNode, CopOp, PlanBase};
use tidewater_types::FieldType;
use tokio::time::Instant;

use crate::context::{CopStats, ReadContext};

type Output = Result<Vec<Chunk>, ExecError>;

/// The steps of one scan, with the pages that they have not taken yet.
pub(crate) enum Steps {
    None(Vec<Chunk>),
    Running { input: Arc<Mutex<Input>>, output: MaybeDone<BoxFuture<'static, Output>> },
}

#[derive(Default)]
pub(crate) struct Input {
    pages: VecDeque<Chunk>,
    is_complete: bool,
}

/// The leaf of the operators.
struct Pages {
    schema: Vec<FieldType>,
    input: Arc<Mutex<Input>>,
}

/// Reports the output of a step, as a store does in its execution summaries.
struct Reported {
    step: BoxedOperator,
    plan_id: u32,
    stats: CopStats,
}

impl Steps {
    /// `limit` is a last step that has no plan node.
    pub(crate) fn new(
        ctx: &ReadContext,
        scan: &PlanBase,
        steps: &[CopNode],
        limit: Option<u64>,
    ) -> Result<Self, ExecError> {
        if steps.is_empty() && limit.is_none() {
            return Ok(Self::None(Vec::new()));
        }
        let input = Arc::default();
        let mut root: BoxedOperator =
            Box::new(Pages { schema: scan.field_types(), input: Arc::clone(&input) });
        for step in steps {
            root = build_step(&ctx.exec, root, step.op.clone())?;
            if let Some(stats) = ctx.cop_stats.clone() {
                stats.add_task(step.base.id);
                root = Box::new(Reported { step: root, plan_id: step.base.id, stats });
            }
        }
        if let Some(limit) = limit {
            root = build_step(&ctx.exec, root, CopOp::Limit(limit))?;
        }
        Ok(Self::Running { input, output: maybe_done(async move { collect(&mut *root).await }.boxed()) })
    }

    pub(crate) fn push(&mut self, page: Chunk) {
        match self {
            _ if page.is_empty() => {}
            Self::None(pages) => pages.push(page),
            Self::Running { input, .. } => input.lock().pages.push_back(page),
        }
    }

    /// Runs the steps over the pages so far. Returns false if they have reached a limit or failed.
    pub(crate) fn want_more(&mut self) -> bool {
        match self {
            Self::None(_) => true,
            Self::Running { output, .. } => output.now_or_never().is_none(),
        }
    }

    /// Ends the input, and returns the output. Once this has completed, it returns no more rows.
    pub(crate) async fn finish(&mut self) -> Output {
        match self {
            Self::None(pages) => Ok(std::mem::take(pages)),
            Self::Running { input, output } => {
                input.lock().is_complete = true;
                (&mut *output).await;
                let output = std::pin::Pin::new(output).take_output();
                *self = Self::None(Vec::new());
                output.expect("the future has completed")
            }
        }
    }
}

#[async_trait]
impl Operator for Pages {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        // No waker is needed: the caller polls again after it adds a page.
        std::future::poll_fn(|_| {
            let mut input = self.input.lock();
            let page = input.pages.pop_front();
            if page.is_some() || input.is_complete { Poll::Ready(Ok(page)) } else { Poll::Pending }
        })
        .await
    }

    async fn close(&mut self) {}
}

// Written out so that `open` and `close` do not allocate.
impl Operator for Reported {
    fn schema(&self) -> &[FieldType] {
        self.step.schema()
    }

    fn open<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, Result<(), ExecError>> {
        self.step.open()
    }

    fn next<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, Result<Option<Chunk>, ExecError>> {
        Box::pin(async move {
            let started = self.stats.row_counts().is_none().then(Instant::now);
            let chunk = self.step.next().await?;
            let time = started.map(|started| started.elapsed()).unwrap_or_default();
            self.stats.add_output(self.plan_id, chunk.as_ref().map_or(0, Chunk::num_rows) as u64, 1, time);
            Ok(chunk)
        })
    }

    fn close<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, ()> {
        self.step.close()
    }
}
