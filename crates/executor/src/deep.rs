//! Operators far below others run on a new piece of stack where little of the thread's is left.
//!
//! Each operator waits for the one below it, so a plan runs as deep as it is. Queries nested a hundred times
//! are deeper than the stack of a runtime's thread. The code that builds such a plan puts a [`Deep`] between
//! every few operators.

use std::future::poll_fn;
use std::pin::Pin;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::{FieldType, deeper};

use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::RuntimeFilter;

/// See the module documentation.
pub struct Deep(Option<BoxedOperator>);

impl Deep {
    /// The same operator.
    pub fn new(operator: BoxedOperator) -> Deep {
        Deep(Some(operator))
    }

    fn operator(&mut self) -> &mut dyn Operator {
        &mut **self.0.as_mut().expect("it is taken out by drop alone")
    }
}

async fn run<T>(mut work: Pin<Box<dyn Future<Output = T> + Send + '_>>) -> T {
    poll_fn(|cx| deeper(|| work.as_mut().poll(cx))).await
}

#[async_trait]
impl Operator for Deep {
    fn schema(&self) -> &[FieldType] {
        self.0.as_ref().expect("it is taken out by drop alone").schema()
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        deeper(|| self.operator().push_filter(column, filter));
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        run(self.operator().open()).await
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        let parts = run(self.operator().share(workers)).await?;
        Ok(parts.into_iter().map(|part| Box::new(Deep::new(part)) as BoxedOperator).collect())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        run(self.operator().next()).await
    }

    async fn close(&mut self) {
        run(self.operator().close()).await;
    }
}

impl Drop for Deep {
    fn drop(&mut self) {
        let operator = self.0.take();
        deeper(|| drop(operator));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ExecContext, Limit, Values, collect};

    #[test]
    fn a_deep_plan_runs_on_a_small_stack() {
        let run = || {
            let ctx = ExecContext::default();
            let mut plan: BoxedOperator = Box::new(Values::dual(&ctx, 3));
            for level in 0..5000 {
                plan = Box::new(Limit::new(&ctx, plan, 0, 2));
                if level % 16 == 0 {
                    plan = Box::new(Deep::new(plan));
                }
            }
            let chunks = futures::executor::block_on(collect(&mut *plan)).unwrap();
            chunks.iter().map(Chunk::num_rows).sum::<usize>()
        };
        let thread = std::thread::Builder::new().stack_size(1 << 20).spawn(run).unwrap();
        assert_eq!(thread.join().unwrap(), 2);
    }
}
