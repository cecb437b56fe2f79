//! HashJoin: equal-key join through a hash table on one side.
//!
//! The build side is collected into one chunk and indexed by key ([`JoinTable`]). Each probe chunk then yields
//! candidate pairs (probe position, build position) in batches of at most one output chunk; a batch is gathered with
//! two `take`s, checked against the other conditions, and either given out or, for the semi kinds, only noted.
//!
//! Once built, the table is immutable, and several workers can probe it ([`Operator::share`]).
//!
//! # `NOT IN`
//! With null-aware keys a probe row has three outcomes: *matched*; *unknown*, when some build row's comparison is NULL
//! and none is true; *unmatched*. The hash table finds the true comparisons. NULL comparisons need a NULL on one side,
//! so only rows with a NULL key are looked at again: in the common case (one key, no further conditions) two flags
//! decide, otherwise pairs with NULL are checked one batch at a time.

mod filters;
mod grace;
mod matcher;
mod repeats;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use arrow::array::{AsArray, BooleanArray, UInt32Array, new_null_array};
use async_trait::async_trait;
use tidewater_chunk::{Chunk, arrow_type, mask_of};
use tidewater_expr::internal::Pieces;
use tidewater_expr::{Expr, build_function, filter_mask};
use tidewater_types::FieldType;

pub use self::filters::JoinFilter;
pub use self::matcher::Matcher;
use crate::buffer::{ChunkBuffer, HeldRows, row_bytes_max, take_columns};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::exchange::divide;
use crate::join_spec::{BuildSide, HashJoinSpec, JoinKind, KeyNulls, SideKeys, compile_keys, shift_columns};
use crate::join_table::{JoinTable, NO_ROW};
use crate::keys::KeyBatch;
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::RuntimeFilter;
use crate::semi_output::{any_row_not_false, semi_output};
use crate::values::Values;

/// The most that a [`JoinTable`] takes for a row.
const INDEX_BYTES_PER_ROW: usize = 36;

/// Join by hash table; see the module documentation.
pub struct HashJoin {
    ctx: ExecContext,
    core: Arc<JoinCore>,
    filter: JoinFilter,
    build: BoxedOperator,
    probe: BoxedOperator,
    /// The rest of the last chunk of `probe`.
    unprobed: Pieces,
    build_buffer: ChunkBuffer,
    spec: HashJoinSpec,
    lineage: grace::Lineage,
    state: State,
}

/// What does not change while the join runs.
struct JoinCore {
    ctx: ExecContext,
    kind: JoinKind,
    build_side: BuildSide,
    schema: Vec<FieldType>,
    build_schema: Vec<FieldType>,
    probe_schema: Vec<FieldType>,
    build_keys: SideKeys,
    probe_keys: SideKeys,
    other_conditions: Vec<Expr>,
    null_aware: Option<NullAware>,
    /// The columns of both sides that the other conditions do not read.
    unread_by_conditions: Vec<bool>,
    /// Those that the consumer does not read; empty if unknown.
    unread: Vec<bool>,
}

/// How "unknown" is found out.
enum NullAware {
    /// One null-aware key and nothing else: two facts about the build side decide.
    Flags,
    /// Pairs must be looked at: these must be true, those must not be false.
    Pairs { must_be_true: Vec<Expr>, must_not_be_false: Vec<Expr> },
}

enum State {
    NotBuilt,
    /// The smaller joins that are left; the last one runs.
    Split(Vec<HashJoin>),
    Probing {
        table: Arc<Built>,
        current: Option<Box<Probe>>,
    },
    /// Build rows that never matched, for outer joins that preserve the build side.
    Unmatched {
        table: Arc<Built>,
        position: usize,
    },
    Done,
}

struct Built {
    table: JoinTable,
    /// For outer joins that preserve the build side.
    matched: Option<Vec<AtomicBool>>,
    /// The workers that are still probing. The last one returns the unmatched build rows.
    probing: AtomicUsize,
    _memory: MemoryReservation,
    /// Rows with NULL in a key, for null-aware joins.
    null_rows: Vec<u32>,
}

struct Probe {
    chunk: Chunk,
    keys: KeyBatch,
    /// For each row the next build row to pair it with.
    matches: Vec<u32>,
    /// Where pairing stands.
    row: usize,
    matched: Vec<bool>,
    /// How many pairs may stand in one chunk.
    pairs_max: usize,
}

impl HashJoin {
    /// Joins two children. The semi kinds build on the right, whatever is asked for.
    pub fn new(
        ctx: &ExecContext,
        left: BoxedOperator,
        right: BoxedOperator,
        mut spec: HashJoinSpec,
    ) -> Result<HashJoin, ExecError> {
        if spec.kind.is_semi() {
            spec.build = BuildSide::Right;
        }
        if !spec.kind.is_semi() || spec.kind == JoinKind::Semi {
            // Where only matches count, unknown is as good as none.
            spec.keys.append(&mut spec.null_aware_keys);
        }
        let (left_schema, right_schema) = (left.schema().to_vec(), right.schema().to_vec());
        let all_keys: Vec<_> = spec.keys.iter().chain(&spec.null_aware_keys).cloned().collect();
        let (left_keys, right_keys) = compile_keys(&all_keys)?;
        let null_aware = null_aware_plan(ctx, &spec, left_schema.len())?;
        let schema = spec.kind.schema(&left_schema, &right_schema);
        let ((build, build_schema, build_keys), (probe, probe_schema, probe_keys)) = match spec.build {
            BuildSide::Left => ((left, left_schema, left_keys), (right, right_schema, right_keys)),
            BuildSide::Right => ((right, right_schema, right_keys), (left, left_schema, left_keys)),
        };
        let core = JoinCore {
            unread_by_conditions: match &spec.other_conditions[..] {
                [] => Vec::new(),
                conditions => unread_columns(build_schema.len() + probe_schema.len(), conditions),
            },
            unread: Vec::new(),
            ctx: ctx.clone(),
            kind: spec.kind,
            build_side: spec.build,
            schema,
            build_schema,
            probe_schema,
            build_keys,
            probe_keys,
            other_conditions: spec.other_conditions.clone(),
            null_aware,
        };
        let build_buffer = ChunkBuffer::new(ctx, "HashJoin");
        Ok(HashJoin {
            ctx: ctx.clone(),
            core: Arc::new(core),
            filter: JoinFilter::Neither,
            build,
            probe,
            unprobed: Pieces::default(),
            build_buffer,
            spec,
            lineage: grace::Lineage::default(),
            state: State::NotBuilt,
        })
    }

    /// Declares that only these expressions read the output, so that other columns need not be gathered.
    pub(crate) fn read_by(mut self, exprs: Vec<&Expr>) -> HashJoin {
        if let Some(core) = Arc::get_mut(&mut self.core) {
            core.unread = unread_columns(core.schema.len(), exprs);
        }
        self
    }

    fn no_rows(&self) -> BoxedOperator {
        Box::new(Values::empty(&self.ctx, Vec::new()))
    }

    fn take_probe(&mut self) -> BoxedOperator {
        let no_rows = self.no_rows();
        std::mem::replace(&mut self.probe, no_rows)
    }

    /// Returns one worker's part of a join whose build side has been read.
    fn worker(&self, probe: BoxedOperator, state: State) -> BoxedOperator {
        Box::new(HashJoin {
            ctx: self.ctx.clone(),
            core: Arc::clone(&self.core),
            filter: JoinFilter::Neither,
            build: self.no_rows(),
            probe,
            unprobed: Pieces::default(),
            build_buffer: ChunkBuffer::new(&self.ctx, "HashJoin"),
            spec: self.spec.clone(),
            lineage: self.lineage,
            state,
        })
    }

    async fn build(&mut self) -> Result<State, ExecError> {
        if let JoinFilter::Build { probe_rows_max } = self.filter
            && !self.open_build(probe_rows_max).await?
        {
            return Ok(State::Done);
        }
        let mut reserved = 0;
        let mut repeats = self.repeats();
        loop {
            let mut chunk = match self.build.next().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                Err(ExecError::MoreThanOneRow) if self.core.preserves_probe() => {
                    return self.fail_if_subquery_is_needed().await;
                }
                Err(error) => return Err(error),
            };
            if let Some(repeats) = &mut repeats {
                chunk = repeats.remove_from(&chunk)?;
                if chunk.is_empty() {
                    continue;
                }
            }
            // Keys and table are made at the end; other operators must not take their room meanwhile.
            let needed = chunk.num_rows() * INDEX_BYTES_PER_ROW + self.core.build_keys.bytes_expected(&chunk);
            if self.build_buffer.must_spill(&self.ctx, chunk.memory_size() + needed) && self.can_split() {
                drop(repeats);
                let mut held = self.build_buffer.drain();
                held.push(chunk);
                self.open_probe(None).await?;
                return Ok(State::Split(self.split(held).await?));
            }
            self.build_buffer.charge(needed)?;
            reserved += needed;
            self.build_buffer.push(chunk)?;
        }
        drop(repeats);
        self.build_buffer.refund(reserved);
        if self.build_buffer.rows() == 0 && (self.core.needs_matches() || self.core.preserves_build()) {
            return Ok(State::Done);
        }
        let held = self.build_buffer.take_all();
        // The probe side can start reading while the table is built.
        self.open_probe(Some(held.segments())).await?;
        Ok(State::Probing { table: Arc::new(self.index(held)?), current: None })
    }

    /// A scalar subquery is computed before the rows that show it, but may fail only if there is such a row.
    async fn fail_if_subquery_is_needed(&mut self) -> Result<State, ExecError> {
        while let Some(chunk) = self.probe.next().await? {
            if !chunk.is_empty() {
                return Err(ExecError::MoreThanOneRow);
            }
        }
        Ok(State::Done)
    }

    fn index(&mut self, held: HeldRows) -> Result<Built, ExecError> {
        let (rows, mut pieces) = (held.num_rows(), Vec::new());
        held.for_each_piece(&self.ctx.kill, |piece| {
            let mut rows = Pieces::of(piece.clone());
            while let Some((_, keys)) = self.core.build_keys.next_piece(&self.ctx, &mut rows)? {
                self.build_buffer.charge(keys.memory_size())?;
                pieces.push(keys);
            }
            Ok(())
        })?;
        let keys = match KeyBatch::concat(pieces) {
            Some(keys) => keys,
            None => self.core.build_keys.encode(&self.ctx, &Chunk::empty(&self.core.build_schema))?,
        };
        let table = JoinTable::build(held, keys, &mut self.build_buffer, &self.ctx.kill)?;
        let matched =
            self.core.preserves_build().then(|| (0..rows).map(|_| AtomicBool::new(false)).collect());
        let null_rows = match self.core.null_aware {
            Some(_) => (0..rows as u32).filter(|row| table.has_null(*row as usize)).collect(),
            None => Vec::new(),
        };
        Ok(Built {
            table,
            matched,
            null_rows,
            probing: AtomicUsize::new(1),
            _memory: self.build_buffer.take_charge(),
        })
    }
}

fn unread_columns<'a>(width: usize, exprs: impl IntoIterator<Item = &'a Expr>) -> Vec<bool> {
    let mut unread = vec![true; width];
    for expr in exprs {
        expr.columns(&mut |column| {
            unread.get_mut(column.index).into_iter().for_each(|unread| *unread = false)
        });
    }
    unread
}

/// The expressions of the pair-wise check, unless two flags are enough.
fn null_aware_plan(
    ctx: &ExecContext,
    spec: &HashJoinSpec,
    left_width: usize,
) -> Result<Option<NullAware>, ExecError> {
    if spec.null_aware_keys.is_empty() {
        return Ok(None);
    }
    if spec.null_aware_keys.len() == 1 && spec.keys.is_empty() && spec.other_conditions.is_empty() {
        return Ok(Some(NullAware::Flags));
    }
    let equality = |name: &str, left: &Expr, right: &Expr| {
        build_function(name, vec![left.clone(), shift_columns(right, left_width)], &ctx.eval)
    };
    let mut must_be_true = spec.other_conditions.clone();
    for key in &spec.keys {
        let name = match key.nulls {
            KeyNulls::Reject => "eq",
            KeyNulls::Equal => "nulleq",
        };
        must_be_true.push(equality(name, &key.left, &key.right)?);
    }
    let mut must_not_be_false = Vec::new();
    for key in &spec.null_aware_keys {
        must_not_be_false.push(equality("eq", &key.left, &key.right)?);
    }
    Ok(Some(NullAware::Pairs { must_be_true, must_not_be_false }))
}

impl JoinCore {
    /// True when only rows with a match come out.
    fn needs_matches(&self) -> bool {
        matches!(self.kind, JoinKind::Inner | JoinKind::Semi)
    }

    /// True when unmatched build rows come out.
    fn preserves_build(&self) -> bool {
        matches!(
            (self.kind, self.build_side),
            (JoinKind::LeftOuter, BuildSide::Left) | (JoinKind::RightOuter, BuildSide::Right)
        )
    }

    /// True when unmatched probe rows come out, padded.
    fn preserves_probe(&self) -> bool {
        matches!(
            (self.kind, self.build_side),
            (JoinKind::LeftOuter, BuildSide::Right) | (JoinKind::RightOuter, BuildSide::Left)
        )
    }

    fn start_probe(&self, built: &Built, chunk: Chunk, keys: KeyBatch) -> Probe {
        let matches = built.table.first_matches(&keys);
        let matched = vec![false; chunk.num_rows()];
        let rows_max = self.ctx.max_chunk_rows.max(chunk.num_rows());
        let rows_max = built.table.rows.rows_per_chunk(&self.ctx, rows_max);
        let pairs_max = self.ctx.rows_per_chunk(rows_max, row_bytes_max(&chunk));
        Probe { chunk, keys, matches, row: 0, matched, pairs_max }
    }

    /// The next output chunk of this probe chunk; `None` when it is used up.
    fn advance(&self, built: &Built, probe: &mut Probe) -> Result<Option<Chunk>, ExecError> {
        let rows = probe.chunk.num_rows();
        while probe.row < rows {
            self.ctx.kill.check()?;
            if self.kind.is_semi() && self.other_conditions.is_empty() {
                // One match is enough, and no pairs are needed.
                probe.matched = probe.matches.iter().map(|row| *row != NO_ROW).collect();
                probe.row = rows;
                break;
            }
            let (probe_rows, build_rows) = self.next_pairs(built, probe);
            if probe_rows.is_empty() {
                continue;
            }
            if let Some(chunk) = self.check_pairs(built, probe, probe_rows, build_rows)? {
                return Ok(Some(chunk));
            }
        }
        if probe.row == rows {
            // One step past the end: what is left to say about the chunk is said once.
            probe.row += 1;
            return self.finish_probe(built, probe);
        }
        Ok(None)
    }

    /// Up to one output chunk of pairs with equal keys.
    fn next_pairs(&self, built: &Built, probe: &mut Probe) -> (Vec<u32>, Vec<u32>) {
        let capacity = probe.pairs_max;
        if built.table.is_unique() && probe.matches.len() <= capacity {
            probe.row = probe.matches.len();
            let matches = std::mem::take(&mut probe.matches);
            if !matches.contains(&NO_ROW) {
                return ((0..matches.len() as u32).collect(), matches);
            }
            let mut probe_rows = Vec::with_capacity(matches.len());
            probe_rows.extend(mask_of(&matches, |row| row != NO_ROW).set_indices_u32());
            let build_rows = probe_rows.iter().map(|row| matches[*row as usize]).collect();
            return (probe_rows, build_rows);
        }
        if self.kind.is_semi() && probe.matched[probe.row] {
            // The previous batch has decided this row.
            probe.row += 1;
        }
        let (mut probe_rows, mut build_rows) = (Vec::with_capacity(capacity), Vec::with_capacity(capacity));
        for (row, next) in probe.matches.iter_mut().enumerate().skip(probe.row) {
            while *next != NO_ROW {
                if probe_rows.len() == capacity {
                    probe.row = row;
                    return (probe_rows, build_rows);
                }
                probe_rows.push(row as u32);
                build_rows.push(*next);
                *next = built.table.after(*next);
            }
        }
        probe.row = probe.matches.len();
        (probe_rows, build_rows)
    }

    /// Applies the other conditions; gives the joined rows out unless the kind only wants to know.
    fn check_pairs(
        &self,
        built: &Built,
        probe: &mut Probe,
        probe_rows: Vec<u32>,
        build_rows: Vec<u32>,
    ) -> Result<Option<Chunk>, ExecError> {
        let (mut probe_rows, mut build_rows) = (UInt32Array::from(probe_rows), UInt32Array::from(build_rows));
        if !self.other_conditions.is_empty() {
            let pairs = self.gather(
                &probe.chunk,
                &built.table.rows,
                &probe_rows,
                &build_rows,
                &self.unread_by_conditions,
            );
            let mask = filter_mask(&self.other_conditions, &self.ctx.eval, &pairs)?;
            for rows in [&mut probe_rows, &mut build_rows] {
                *rows = arrow::compute::filter(&*rows, &mask)?.as_primitive().clone();
            }
        }
        if self.preserves_probe() || self.kind.is_semi() {
            probe_rows.values().iter().for_each(|row| probe.matched[*row as usize] = true);
        }
        if let Some(matched) = &built.matched {
            // Reading first keeps the cache line shared between workers.
            let flags = build_rows.values().iter().map(|row| &matched[*row as usize]);
            flags
                .filter(|flag| !flag.load(Ordering::Relaxed))
                .for_each(|flag| flag.store(true, Ordering::Relaxed));
        }
        if self.kind.is_semi() || probe_rows.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.gather(&probe.chunk, &built.table.rows, &probe_rows, &build_rows, &self.unread)))
    }

    /// Left columns, then right columns, of these pairs.
    fn gather(
        &self,
        probe: &Chunk,
        build: &HeldRows,
        probe_rows: &UInt32Array,
        build_rows: &UInt32Array,
        unread: &[bool],
    ) -> Chunk {
        let after = |left: &[FieldType]| unread.get(left.len()..).unwrap_or_default();
        let (unread_build, unread_probe) = match self.build_side {
            BuildSide::Left => (unread, after(&self.build_schema)),
            BuildSide::Right => (after(&self.probe_schema), unread),
        };
        // Along a foreign key each row has one match.
        let is_whole = probe_rows.len() == probe.num_rows()
            && probe_rows.values().iter().zip(0_u32..).fold(0, |differs, (row, at)| differs | (row ^ at))
                == 0;
        self.side_by_side(
            if is_whole { probe.clone() } else { take_columns(probe, probe_rows, unread_probe) },
            build.take_columns(build_rows, unread_build),
        )
    }

    fn side_by_side(&self, probe: Chunk, build: Chunk) -> Chunk {
        let rows = probe.num_rows();
        let (left, right) = match self.build_side {
            BuildSide::Left => (build, probe),
            BuildSide::Right => (probe, build),
        };
        let mut columns = left.into_columns();
        columns.extend(right.into_columns());
        Chunk::new(columns, rows)
    }

    /// What a probe chunk gives after all its pairs were seen.
    fn finish_probe(&self, built: &Built, probe: &Probe) -> Result<Option<Chunk>, ExecError> {
        if self.preserves_probe() {
            if !probe.matched.contains(&false) {
                return Ok(None);
            }
            let unmatched = mask_of(&probe.matched, |matched| !matched);
            let rows = probe.chunk.filter(&BooleanArray::from(unmatched));
            let padding = nulls(&self.build_schema, rows.num_rows());
            return Ok(Some(self.side_by_side(rows, padding)));
        }
        if !self.kind.is_semi() {
            return Ok(None);
        }
        let unknown = self.unknown_rows(built, probe)?;
        Ok(semi_output(self.kind, &probe.chunk, &probe.matched, &unknown))
    }

    /// Probe rows without a true comparison but with a NULL one.
    fn unknown_rows(&self, built: &Built, probe: &Probe) -> Result<Vec<bool>, ExecError> {
        let rows = probe.chunk.num_rows();
        let mut unknown = vec![false; rows];
        match &self.null_aware {
            None => {}
            Some(NullAware::Flags) => {
                let build_is_empty = built.table.rows.num_rows() == 0;
                for (row, unknown) in unknown.iter_mut().enumerate() {
                    *unknown = !probe.matched[row]
                        && !build_is_empty
                        && (probe.keys.has_null(row) || !built.null_rows.is_empty());
                }
            }
            Some(NullAware::Pairs { must_be_true, must_not_be_false }) => {
                for row in (0..rows).filter(|row| !probe.matched[*row]) {
                    unknown[row] = self.is_unknown(built, probe, row, must_be_true, must_not_be_false)?;
                }
            }
        }
        Ok(unknown)
    }

    fn is_unknown(
        &self,
        built: &Built,
        probe: &Probe,
        row: usize,
        must_be_true: &[Expr],
        must_not_be_false: &[Expr],
    ) -> Result<bool, ExecError> {
        // A comparison is NULL only with a NULL on one side.
        let all_rows: Vec<u32>;
        let candidates = if probe.keys.has_null(row) {
            all_rows = (0..built.table.rows.num_rows() as u32).collect();
            &all_rows
        } else {
            &built.null_rows
        };
        for batch in candidates.chunks(probe.pairs_max) {
            self.ctx.kill.check()?;
            let probe_rows = UInt32Array::from(vec![row as u32; batch.len()]);
            let build_rows = UInt32Array::from(batch.to_vec());
            let joined = self.gather(&probe.chunk, &built.table.rows, &probe_rows, &build_rows, &[]);
            let joined = joined.filter(&filter_mask(must_be_true, &self.ctx.eval, &joined)?);
            if joined.num_rows() > 0 && any_row_not_false(must_not_be_false, &self.ctx.eval, &joined)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Rows of NULLs.
pub(crate) fn nulls(schema: &[FieldType], rows: usize) -> Chunk {
    let columns = schema.iter().map(|field_type| new_null_array(&arrow_type(field_type), rows)).collect();
    Chunk::new(columns, rows)
}

#[async_trait]
impl Operator for HashJoin {
    fn schema(&self) -> &[FieldType] {
        &self.core.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.forward_filter(column, filter);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        match self.filter {
            JoinFilter::Neither => {
                self.build.open().await?;
                self.probe.open().await
            }
            JoinFilter::Probe => self.build.open().await,
            JoinFilter::Build { .. } => self.probe.open().await,
        }
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        Ok(match self.build().await? {
            State::Probing { table, .. } => {
                let probe = self.take_probe();
                let inputs = divide(&self.ctx, probe, workers).await?;
                table.probing.store(inputs.len(), Ordering::Relaxed);
                let state = || State::Probing { table: Arc::clone(&table), current: None };
                inputs.into_iter().map(|input| self.worker(input, state())).collect()
            }
            State::Split(mut parts) => {
                let shares =
                    (1..=workers.max(1)).rev().map(|left| parts.split_off(parts.len() - parts.len() / left));
                shares.map(|share| self.worker(self.no_rows(), State::Split(share))).collect()
            }
            state => vec![self.worker(self.no_rows(), state)],
        })
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.kill.check()?;
            match &mut self.state {
                // Boxed so that the future allocated for each chunk stays small.
                State::NotBuilt => self.state = Box::pin(self.build()).await?,
                State::Split(parts) => {
                    let Some(part) = parts.last_mut() else { return Ok(None) };
                    if let Some(chunk) = part.next().await? {
                        return Ok(Some(chunk));
                    }
                    parts.pop();
                }
                State::Probing { table, current: Some(probe) } => {
                    if let Some(chunk) = self.core.advance(table, probe)? {
                        return Ok(Some(chunk));
                    }
                    if probe.row > probe.chunk.num_rows()
                        && let State::Probing { current, .. } = &mut self.state
                    {
                        *current = None;
                    }
                }
                State::Probing { table, current } if !self.unprobed.is_finished() => {
                    let piece = self.core.probe_keys.next_piece(&self.ctx, &mut self.unprobed)?;
                    *current = piece.map(|(chunk, keys)| Box::new(self.core.start_probe(table, chunk, keys)));
                }
                State::Probing { .. } => match self.probe.next().await? {
                    Some(chunk) => self.unprobed.begin(chunk),
                    None => {
                        self.state = match std::mem::replace(&mut self.state, State::Done) {
                            State::Probing { table, .. }
                                if table.matched.is_some()
                                    && table.probing.fetch_sub(1, Ordering::AcqRel) == 1 =>
                            {
                                State::Unmatched { table, position: 0 }
                            }
                            _ => State::Done,
                        };
                    }
                },
                State::Unmatched { table, position } => {
                    let matched = table.matched.as_deref().unwrap_or_default();
                    let rows: Vec<u32> = (*position..matched.len())
                        .filter(|row| !matched[*row].load(Ordering::Relaxed))
                        .take(table.table.rows.rows_per_chunk(&self.ctx, self.ctx.max_chunk_rows))
                        .map(|row| row as u32)
                        .collect();
                    let Some(last) = rows.last() else {
                        self.state = State::Done;
                        continue;
                    };
                    *position = *last as usize + 1;
                    let rows = table.table.rows.take(&UInt32Array::from(rows));
                    let padding = nulls(&self.core.probe_schema, rows.num_rows());
                    return Ok(Some(self.core.side_by_side(padding, rows)));
                }
                State::Done => {
                    self.build_buffer.free();
                    return Ok(None);
                }
            }
        }
    }

    async fn close(&mut self) {
        self.state = State::Done;
        self.unprobed.clear();
        self.build_buffer.free();
        self.build.close().await;
        self.probe.close().await;
    }
}
