//! NestedLoopApply: runs an inner plan anew for each outer row, with the row's values bound into it.
//!
//! For correlated subqueries that no rule could turn into a join. The inner operators are made by a factory from the
//! plan, because their ranges and conditions depend on the bound values. Outer rows with the same values share a run
//! while it is in the cache.

mod ahead;
mod cache;
mod streaming;

use std::sync::Arc;

use arrow::array::UInt32Array;
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::{Expr, build_function, filter_mask};
use tidewater_types::{Datum, FieldType, Warnings};

use crate::buffer::row_bytes_max;
use crate::context::{CHUNK_BYTES_MIN, ExecContext};
use crate::error::ExecError;
use crate::hash_join::nulls;
use crate::join_spec::{JoinKey, JoinKind, shift_columns};
use crate::keys::{EncodedRows, KeyKind};
use crate::operator::{BoxedOperator, Operator};
use crate::semi_output::{any_row_not_false, semi_output};
use ahead::{Attempt, RunsAhead};
pub(crate) use ahead::{RunSlots, can_run_ahead};
use cache::RunCache;

/// Makes the inner operators for the bindings in the given context.
pub type InnerFactory = Box<dyn FnMut(&ExecContext) -> Result<BoxedOperator, ExecError> + Send>;

/// An outer column that the inner plan sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Correlation {
    /// The slot of `Expr::Correlated`.
    pub slot: usize,
    /// The outer child's column.
    pub column: usize,
}

/// An apply's parameters.
#[derive(Clone, Debug)]
pub struct ApplySpec {
    /// Which rows come out; not [`JoinKind::RightOuter`].
    pub kind: JoinKind,
    /// The inner plan's columns.
    pub inner_schema: Vec<FieldType>,
    /// Which outer columns the inner plan sees.
    pub correlated: Vec<Correlation>,
    /// Equalities whose NULL is unknown (NOT IN, IN as a value).
    pub null_aware_keys: Vec<JoinKey>,
    /// Conditions over the outer's columns, then the inner's.
    pub conditions: Vec<Expr>,
}

/// See the module documentation.
pub struct NestedLoopApply {
    ctx: ExecContext,
    outer: BoxedOperator,
    outer_schema: Vec<FieldType>,
    factory: InnerFactory,
    spec: ApplySpec,
    /// The null-aware keys as conditions over both sides.
    null_aware: Vec<Expr>,
    schema: Vec<FieldType>,
    cache: RunCache,
    ahead: Option<Box<RunsAhead>>,
    input: Option<Box<Input>>,
}

/// A chunk of outer rows, and the progress within it.
struct Input {
    rows: Chunk,
    /// The correlated values of each row.
    keys: EncodedRows,
    row_bytes_max: usize,
    matched: Vec<bool>,
    unknown: Vec<bool>,
    row: usize,
    /// The inner rows of `row`, with the chunk and the row in it that come next.
    inner: Option<(Arc<[Chunk]>, usize, usize)>,
}

impl NestedLoopApply {
    /// Applies what `factory` makes to each row of `outer`.
    pub fn new(
        ctx: &ExecContext,
        outer: BoxedOperator,
        factory: InnerFactory,
        spec: ApplySpec,
    ) -> Result<NestedLoopApply, ExecError> {
        if spec.kind == JoinKind::RightOuter {
            return Err(ExecError::InvalidPlan { reason: "an apply can preserve only its outer side" });
        }
        let outer_schema = outer.schema().to_vec();
        let mut null_aware = Vec::new();
        for key in &spec.null_aware_keys {
            let inner = shift_columns(&key.right, outer_schema.len());
            null_aware.push(build_function("eq", vec![key.left.clone(), inner], &ctx.eval)?);
        }
        let schema = spec.kind.schema(&outer_schema, &spec.inner_schema);
        Ok(NestedLoopApply {
            ctx: ctx.clone(),
            outer,
            outer_schema,
            factory,
            spec,
            null_aware,
            schema,
            cache: RunCache::new(ctx.memory.child("Apply")),
            ahead: None,
            input: None,
        })
    }

    /// Keeps so many bytes of runs beside the last one, which alone is kept by default. With `None` the inner plan runs
    /// for every outer row.
    pub fn with_cache(mut self, bytes_max: Option<u64>) -> NestedLoopApply {
        self.cache.bytes_max = bytes_max;
        self
    }

    /// Lets the runs for several outer rows overlap. The inner plan must satisfy [`can_run_ahead`], and take no locks.
    pub(crate) fn running_ahead(mut self, slots: RunSlots) -> NestedLoopApply {
        self.ahead = Some(Box::new(RunsAhead::new(slots, self.ctx.memory.child("Apply"))));
        self
    }

    fn begin(&self, rows: Chunk) -> Input {
        let seen: Vec<usize> = self.spec.correlated.iter().map(|seen| seen.column).collect();
        let kinds: Vec<_> = seen.iter().map(|column| KeyKind::exact(&self.outer_schema[*column])).collect();
        Input {
            keys: EncodedRows::equality(&kinds, rows.project(&seen).columns(), rows.num_rows()),
            row_bytes_max: row_bytes_max(&rows),
            matched: vec![false; rows.num_rows()],
            unknown: vec![false; rows.num_rows()],
            rows,
            row: 0,
            inner: None,
        }
    }

    /// Returns about one chunk of output. The outer columns are copied once for all of it, because doing so for each
    /// run would cost more than a short run itself.
    async fn advance(&mut self, input: &mut Input) -> Result<Option<Chunk>, ExecError> {
        let (mut outer_rows, mut inner, mut bytes) = (Vec::new(), Vec::new(), 0);
        let rows_max = self.ctx.max_chunk_rows.max(1);
        while input.row < input.rows.num_rows() && outer_rows.len() < rows_max && bytes < CHUNK_BYTES_MIN {
            self.ctx.kill.check()?;
            if input.inner.is_none() {
                input.inner = Some((self.run_inner(input).await?, 0, 0));
            }
            let row = input.row as u32;
            if let Some(matches) =
                self.step(input, rows_max - outer_rows.len())?.filter(|own| !own.is_empty())
            {
                bytes += matches.memory_size() + matches.num_rows() * input.row_bytes_max;
                outer_rows.resize(outer_rows.len() + matches.num_rows(), row);
                inner.push(matches);
            }
        }
        if self.spec.kind.is_semi() {
            return Ok(semi_output(self.spec.kind, &input.rows, &input.matched, &input.unknown));
        }
        let joined = || side_by_side(input.rows.take(&UInt32Array::from(outer_rows)), Chunk::concat(&inner));
        Ok((!inner.is_empty()).then(joined))
    }

    /// Returns up to `rows_max` further inner rows that match the current outer row, or finishes that. Semi joins
    /// return nothing here.
    fn step(&self, input: &mut Input, rows_max: usize) -> Result<Option<Chunk>, ExecError> {
        let (row, is_semi) = (input.row, self.spec.kind.is_semi());
        let (chunks, at, start) = input.inner.as_mut().expect("the inner plan has run");
        let Some(inner) = chunks.get(*at).filter(|_| !(is_semi && input.matched[row])) else {
            (input.inner, input.row) = (None, row + 1);
            // What was unknown is known once a match turned up.
            input.unknown[row] &= !input.matched[row];
            let padding = || nulls(&self.spec.inner_schema, 1);
            return Ok((self.spec.kind == JoinKind::LeftOuter && !input.matched[row]).then(padding));
        };
        let mut matches = self.piece(inner, *start, rows_max, input.row_bytes_max);
        *start += matches.num_rows();
        if *start == inner.num_rows() {
            (*at, *start) = (*at + 1, 0);
        }
        if !self.spec.conditions.is_empty() || !self.null_aware.is_empty() {
            let pairs = pair(&input.rows, row, matches);
            let pairs = pairs.filter(&filter_mask(&self.spec.conditions, &self.ctx.eval, &pairs)?);
            let inner_columns = Vec::from_iter(input.rows.num_columns()..pairs.num_columns());
            matches =
                pairs.project(&inner_columns).filter(&filter_mask(&self.null_aware, &self.ctx.eval, &pairs)?);
            if is_semi && matches.is_empty() && !input.unknown[row] && !pairs.is_empty() {
                input.unknown[row] = any_row_not_false(&self.null_aware, &self.ctx.eval, &pairs)?;
            }
        }
        input.matched[row] |= !matches.is_empty();
        Ok((!is_semi).then_some(matches))
    }

    /// The inner plan's rows for the current outer row.
    async fn run_inner(&mut self, input: &Input) -> Result<Arc<[Chunk]>, ExecError> {
        let key = input.keys.row(input.row);
        if let Some(chunks) = self.cache.get(key) {
            return Ok(chunks);
        }
        if self.ahead.as_ref().is_some_and(|ahead| ahead.wanted() > 1 && ahead.get(key).is_none()) {
            Box::pin(self.run_ahead(input)).await;
        }
        self.cache.make_room();
        if let Some(ready) = self.ahead.as_ref().and_then(|ahead| ahead.get(key)) {
            let chunks = ready.iter().map(|chunk| self.cache.hold(chunk)).collect::<Result<_, _>>()?;
            return self.cache.insert(key, chunks);
        }
        let mut inner = self.make_inner(&self.bound(&input.rows, input.row))?;
        let first_is_enough = self.first_is_enough();
        let Self { ctx, cache, ahead, .. } = self;
        let (kill, mut chunks) = (&ctx.kill, Vec::new());
        let run = async {
            inner.open().await?;
            while let Some(chunk) = inner.next().await? {
                kill.check()?;
                chunks.push(cache.hold(&chunk)?);
                if first_is_enough {
                    break;
                }
            }
            inner.close().await;
            Ok::<_, ExecError>(())
        };
        match ahead {
            Some(ahead) => ahead.watch(run).await?,
            None => run.await?,
        }
        self.cache.insert(key, chunks)
    }

    /// Runs the inner plan for the current outer row and the next ones that the cache lacks.
    async fn run_ahead(&mut self, input: &Input) {
        let (wanted, first_is_enough) =
            (self.ahead.as_ref().map_or(0, |ahead| ahead.wanted()), self.first_is_enough());
        let mut rows: Vec<usize> = Vec::with_capacity(wanted);
        for row in input.row..input.rows.num_rows() {
            let key = input.keys.row(row);
            if rows.len() == wanted {
                break;
            }
            if self.cache.get(key).is_none() && rows.iter().all(|other| input.keys.row(*other) != key) {
                rows.push(row);
            }
        }
        let attempt = |row| {
            let (mut ctx, warnings) = (self.ctx.clone(), Warnings::default());
            (ctx.eval.correlated, ctx.eval.warnings) =
                (self.bind(&self.bound(&input.rows, row)), warnings.clone());
            Some(Attempt { key: input.keys.row(row), inner: (self.factory)(&ctx).ok()?, warnings })
        };
        let attempts = rows.into_iter().map(attempt).collect();
        if let Some(ahead) = &mut self.ahead {
            ahead.run(attempts, first_is_enough).await;
        }
    }

    /// EXISTS is answered by the first row.
    fn first_is_enough(&self) -> bool {
        self.spec.kind.is_semi() && self.spec.conditions.is_empty() && self.null_aware.is_empty()
    }

    /// The values of an outer row that the inner plan sees.
    fn bound(&self, outer: &Chunk, row: usize) -> Vec<Datum> {
        self.spec
            .correlated
            .iter()
            .map(|seen| outer.datum(row, seen.column, &self.outer_schema[seen.column]))
            .collect()
    }

    fn make_inner(&mut self, bound: &[Datum]) -> Result<BoxedOperator, ExecError> {
        let mut ctx = self.ctx.clone();
        ctx.eval.correlated = self.bind(bound);
        (self.factory)(&ctx)
    }

    /// The slots of enclosing applies, with ours filled in.
    fn bind(&self, bound: &[Datum]) -> Arc<[Datum]> {
        let mut slots = self.ctx.eval.correlated.to_vec();
        for (correlation, value) in self.spec.correlated.iter().zip(bound) {
            if slots.len() <= correlation.slot {
                slots.resize(correlation.slot + 1, Datum::Null);
            }
            slots[correlation.slot] = value.clone();
        }
        slots.into()
    }

    /// As many inner rows from `start` on as fit into a chunk, if each gets an outer row of at most `row_bytes`.
    fn piece(&self, inner: &Chunk, start: usize, rows_max: usize, row_bytes: usize) -> Chunk {
        let left = (inner.num_rows() - start).min(rows_max);
        let count = self.ctx.rows_per_chunk(left, row_bytes).min(left);
        if count == inner.num_rows() { inner.clone() } else { inner.slice(start, count) }
    }
}

/// Puts one outer row beside each inner row.
fn pair(outer: &Chunk, row: usize, inner: Chunk) -> Chunk {
    side_by_side(outer.take(&UInt32Array::from(vec![row as u32; inner.num_rows()])), inner)
}

fn side_by_side(left: Chunk, right: Chunk) -> Chunk {
    let rows = left.num_rows();
    let mut columns = left.into_columns();
    columns.extend(right.into_columns());
    Chunk::new(columns, rows)
}

#[async_trait]
impl Operator for NestedLoopApply {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn expect_rows(&mut self, rows: u64) {
        self.outer.expect_rows(rows);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.outer.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.kill.check()?;
            if let Some(mut input) = self.input.take() {
                let output = self.advance(&mut input).await?;
                self.input = (input.row < input.rows.num_rows()).then_some(input);
                if output.is_some() {
                    return Ok(output);
                }
                continue;
            }
            let Some(rows) = self.outer.next().await? else { return Ok(None) };
            self.input = Some(Box::new(self.begin(rows)));
        }
    }

    async fn close(&mut self) {
        self.cache.clear();
        self.ahead.iter_mut().for_each(|ahead| ahead.clear());
        self.input = None;
        self.outer.close().await;
    }
}
