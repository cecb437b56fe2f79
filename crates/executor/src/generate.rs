//! Generate: the rows that a table function makes of each input row, behind that row's columns.

use arrow::array::UInt32Array;
use async_trait::async_trait;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_expr::internal::Pieces;
use tidewater_expr::{Expr, TableFunction};
use tidewater_types::internal::variable_bytes;
use tidewater_types::{Datum, FieldType};

use crate::buffer::row_bytes_max;
use crate::context::{CHUNK_BYTES_MIN, ExecContext};
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::projection::project;

/// See the module documentation.
pub struct Generate {
    ctx: ExecContext,
    child: BoxedOperator,
    function: TableFunction,
    args: Vec<Expr>,
    /// An input row without any rows comes out once, padded with NULL.
    outer: bool,
    schema: Vec<FieldType>,
    /// The types of the function's columns.
    made: Vec<FieldType>,
    /// The columns of the child that are returned.
    kept: Vec<usize>,
    pieces: Pieces,
    input: Option<Input>,
}

/// The input chunk that is worked on.
struct Input {
    chunk: Chunk,
    args: Chunk,
    next_row: usize,
    /// What was made of the row before and did not fit the output.
    left: std::vec::IntoIter<Vec<Datum>>,
}

impl Generate {
    /// Calls `function` with `args` of each row of `child`.
    pub fn new(
        ctx: &ExecContext,
        child: BoxedOperator,
        function: TableFunction,
        args: Vec<Expr>,
        outer: bool,
    ) -> Generate {
        let made = function.columns();
        let schema = child.schema().iter().chain(&made).cloned().collect();
        let (kept, pieces) = ((0..child.schema().len()).collect(), Pieces::default());
        Generate { ctx: ctx.clone(), child, function, args, outer, schema, made, kept, pieces, input: None }
    }

    /// Returns only these columns of the child. Copying a document into each of its rows would take quadratic time.
    pub(crate) fn keeping(self, kept: Vec<usize>) -> Generate {
        let own = kept.iter().map(|column| &self.child.schema()[*column]);
        Generate { schema: own.chain(&self.made).cloned().collect(), kept, ..self }
    }

    /// The next rows of the input chunk; `None` at its end.
    fn next_of(&self, input: &mut Input) -> Result<Option<Chunk>, ExecError> {
        let types: Vec<FieldType> = self.args.iter().map(Expr::field_type).collect();
        let mut builder = ChunkBuilder::new(&self.made, 0);
        let mut from: Vec<u32> = Vec::new();
        let rows_max = self.ctx.rows_per_chunk(self.ctx.max_chunk_rows, row_bytes_max(&input.chunk));
        let mut bytes = 0;
        while from.len() < rows_max && bytes < CHUNK_BYTES_MIN {
            if let Some(row) = input.left.next() {
                bytes += row.iter().map(variable_bytes).sum::<usize>();
                builder.push_row(&row);
                from.push(input.next_row as u32 - 1);
                continue;
            }
            if input.next_row >= input.chunk.num_rows() {
                break;
            }
            self.ctx.kill.check()?;
            let mut rows = self.function.rows(&input.args.row(input.next_row, &types), &self.ctx.eval)?;
            if rows.is_empty() && self.outer {
                rows.push(vec![Datum::Null; self.made.len()]);
            }
            input.left = rows.into_iter();
            input.next_row += 1;
        }
        if from.is_empty() {
            return Ok(None);
        }
        let rows = from.len();
        let mut columns = input.chunk.take(&UInt32Array::from(from)).into_columns();
        columns.extend(builder.finish().into_columns());
        Ok(Some(Chunk::new(columns, rows)))
    }
}

#[async_trait]
impl Operator for Generate {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            if let Some(mut input) = self.input.take()
                && let Some(chunk) = self.next_of(&mut input)?
            {
                self.input = Some(input);
                return Ok(Some(chunk));
            }
            match self.pieces.next(&self.ctx.eval, |piece| project(&self.ctx, &self.args, piece))? {
                Some((piece, args)) => {
                    let (chunk, left) = (piece.project(&self.kept), Vec::new().into_iter());
                    self.input = Some(Input { chunk, args, next_row: 0, left });
                }
                None => match self.child.next().await? {
                    Some(chunk) => self.pieces.begin(chunk),
                    None => return Ok(None),
                },
            }
        }
    }

    async fn close(&mut self) {
        self.input = None;
        self.pieces.clear();
        self.child.close().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Values, collect};

    #[test]
    fn rows_are_repeated_as_often_as_the_argument_says() {
        let ctx = ExecContext { max_chunk_rows: 2, ..ExecContext::default() };
        let schema = vec![FieldType::int()];
        let rows = [2, 0, 3].map(|times| vec![Datum::Int(times)]).to_vec();
        let values = Values::from_rows(&ctx, schema.clone(), rows);
        let times = Expr::column(0, FieldType::int(), "times");
        let mut generate = Generate::new(&ctx, Box::new(values), TableFunction::Repeat, vec![times], false);
        let chunks = futures::executor::block_on(collect(&mut generate)).unwrap();
        let rows: Vec<Datum> = chunks
            .iter()
            .flat_map(|chunk| (0..chunk.num_rows()).map(|row| chunk.datum(row, 0, &schema[0])))
            .collect();
        assert_eq!(rows, [2, 2, 3, 3, 3].map(Datum::Int));
    }
}
