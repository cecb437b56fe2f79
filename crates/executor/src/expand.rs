//! Expand: each input row once for every level of a ROLLUP, with the keys that the level does not group by set
//! to NULL.
//!
//! One aggregation above then gives the groups of all levels in one pass over the input.

use std::collections::VecDeque;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use tidewater_expr::internal::Pieces;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::projection::project;

/// See the module documentation.
pub struct Expand {
    ctx: ExecContext,
    child: BoxedOperator,
    levels: Vec<Vec<Expr>>,
    schema: Vec<FieldType>,
    input: Pieces,
    output: VecDeque<Chunk>,
}

impl Expand {
    /// All levels have one expression for each of the columns of `schema`.
    pub fn new(
        ctx: &ExecContext,
        child: BoxedOperator,
        levels: Vec<Vec<Expr>>,
        schema: Vec<FieldType>,
    ) -> Expand {
        Expand { ctx: ctx.clone(), child, levels, schema, input: Pieces::default(), output: VecDeque::new() }
    }
}

#[async_trait]
impl Operator for Expand {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            if let Some(chunk) = self.output.pop_front() {
                return Ok(Some(chunk));
            }
            self.ctx.kill.check()?;
            let expand =
                |rows: &Chunk| self.levels.iter().map(|level| project(&self.ctx, level, rows)).collect();
            if let Some((_, levels)) = self.input.next(&self.ctx.eval, expand)? {
                self.output = levels;
                continue;
            }
            let Some(chunk) = self.child.next().await? else { return Ok(None) };
            self.input.begin(chunk);
        }
    }

    async fn close(&mut self) {
        self.input.clear();
        self.output.clear();
        self.child.close().await;
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::Datum;

    use super::*;
    use crate::{Values, collect};

    #[test]
    fn every_row_comes_once_for_each_level() {
        let ctx = ExecContext::default();
        let schema = vec![FieldType::int()];
        let values = Values::from_rows(&ctx, schema.clone(), vec![vec![Datum::Int(1)], vec![Datum::Int(2)]]);
        let column = Expr::column(0, FieldType::int(), "a");
        let levels = vec![vec![column], vec![Expr::literal(Datum::Null, FieldType::int())]];
        let mut expand = Expand::new(&ctx, Box::new(values), levels, schema.clone());
        let chunks = futures::executor::block_on(collect(&mut expand)).unwrap();
        let rows: Vec<Datum> = chunks
            .iter()
            .flat_map(|chunk| (0..chunk.num_rows()).map(|row| chunk.datum(row, 0, &schema[0])))
            .collect();
        assert_eq!(rows, [Datum::Int(1), Datum::Int(2), Datum::Null, Datum::Null]);
    }
}
