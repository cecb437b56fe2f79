//! What a join is asked to do, in terms of expressions; shared by the join operators.

use arrow::array::ArrayRef;
use arrow_buffer::NullBuffer;
use tidewater_chunk::Chunk;
use tidewater_expr::ExprError;
use tidewater_expr::internal::Pieces;
use tidewater_expr::{ColumnRef, Expr, build_cast};
pub use tidewater_plan::{BuildSide, JoinKind};
use tidewater_types::{Collation, EvalType, FieldType, TypeCode};

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::{EncodedRows, KeyBatch, KeyKind, hash_keys};

/// What NULL means in a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyNulls {
    /// `=`: NULL matches nothing.
    Reject,
    /// `<=>`: NULL matches NULL.
    Equal,
}

/// An equality between the sides.
#[derive(Clone, Debug)]
pub struct JoinKey {
    /// Over the left child's columns.
    pub left: Expr,
    /// Over the right child's columns.
    pub right: Expr,
    /// The comparison's collation, for strings.
    pub collation: Collation,
    /// `=` or `<=>`.
    pub nulls: KeyNulls,
}

impl JoinKey {
    /// `left = right`, under the left side's collation.
    pub fn equal(left: Expr, right: Expr) -> JoinKey {
        let collation = left.field_type_ref().collation;
        JoinKey { left, right, collation, nulls: KeyNulls::Reject }
    }
}

/// A join's parameters.
#[derive(Clone, Debug)]
pub struct HashJoinSpec {
    /// Which rows come out.
    pub kind: JoinKind,
    /// Which child is hashed.
    pub build: BuildSide,
    /// Equalities whose NULL result is simply "no match".
    pub keys: Vec<JoinKey>,
    /// Equalities of `NOT IN` and of `IN` as a value, where NULL is "unknown". Only for the anti and mark kinds.
    pub null_aware_keys: Vec<JoinKey>,
    /// Further conditions over the columns of both sides (left, then right).
    pub other_conditions: Vec<Expr>,
}

/// An expression over the right side, over the columns of both.
pub(crate) fn shift_columns(expr: &Expr, left_width: usize) -> Expr {
    expr.clone()
        .map_columns(&mut |column| Expr::Column(ColumnRef { index: column.index + left_width, ..column }))
}

/// One side's compiled keys.
pub(crate) struct SideKeys {
    exprs: Vec<Expr>,
    kinds: Vec<KeyKind>,
    null_equal: Vec<bool>,
}

/// Brings both sides of every key to one comparable type.
pub(crate) fn compile_keys(keys: &[JoinKey]) -> Result<(SideKeys, SideKeys), ExecError> {
    let (mut left, mut right, mut kinds) = (Vec::new(), Vec::new(), Vec::new());
    for key in keys {
        let (left_key, right_key, kind) = align(key)?;
        left.push(left_key);
        right.push(right_key);
        kinds.push(kind);
    }
    let null_equal: Vec<bool> = keys.iter().map(|key| key.nulls == KeyNulls::Equal).collect();
    let side = |exprs| SideKeys { exprs, kinds: kinds.clone(), null_equal: null_equal.clone() };
    Ok((side(left), side(right)))
}

/// The planner casts join keys as MySQL's comparison rules want; what still differs is brought together here.
fn align(key: &JoinKey) -> Result<(Expr, Expr, KeyKind), ExecError> {
    // Two TIMESTAMP keys match as instants; beside another type, a TIMESTAMP is its local time.
    let is_timestamp = |expr: &Expr| expr.field_type_ref().code == TypeCode::Timestamp;
    let side = |own: &Expr, other: &Expr| match is_timestamp(own) && !is_timestamp(other) {
        true => build_cast(own.clone(), FieldType::datetime(own.field_type_ref().fsp())),
        false => own.clone(),
    };
    let (left, right) = (side(&key.left, &key.right), side(&key.right, &key.left));
    if let Some(kind) = KeyKind::of_pair(left.field_type_ref(), right.field_type_ref(), key.collation) {
        return Ok((left, right, kind));
    }
    let target = match (left.field_type_ref().eval_type(), right.field_type_ref().eval_type()) {
        (EvalType::Int | EvalType::Decimal, EvalType::Int | EvalType::Decimal) => {
            let scale = left.field_type_ref().decimals.max(right.field_type_ref().decimals).clamp(0, 30);
            FieldType::decimal(65, scale as u8)
        }
        (EvalType::DateTime, EvalType::String) | (EvalType::String, EvalType::DateTime) => {
            FieldType::datetime(6)
        }
        (EvalType::Duration, EvalType::String) | (EvalType::String, EvalType::Duration) => {
            FieldType::duration(6)
        }
        (EvalType::Json, _) | (_, EvalType::Json) => FieldType::json(),
        _ => FieldType::double(),
    };
    let kind = KeyKind::of(&target);
    let cast = |expr: Expr| {
        if expr.field_type_ref().eval_type() == target.eval_type() {
            expr
        } else {
            build_cast(expr, target.clone())
        }
    };
    Ok((cast(left), cast(right), kind))
}

impl SideKeys {
    /// About what the keys of a chunk will take, without computing them.
    pub(crate) fn bytes_expected(&self, chunk: &Chunk) -> usize {
        let mut read = Vec::new();
        self.exprs.iter().for_each(|expr| expr.columns(&mut |column| read.push(column.index)));
        // Weights of collations have two bytes for a letter.
        2 * chunk.project(&read).memory_size() + size_of::<usize>() * chunk.num_rows()
    }

    fn columns(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<Vec<ArrayRef>, ExprError> {
        self.exprs.iter().map(|expr| expr.eval(&ctx.eval, chunk)).collect()
    }

    /// Hashes that are equal for equal keys of either side.
    pub(crate) fn hashes(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<Vec<u64>, ExecError> {
        let (mut pieces, mut hashes) = (Pieces::of(chunk.clone()), Vec::new());
        while let Some((piece, columns)) = pieces.next(&ctx.eval, |piece| self.columns(ctx, piece))? {
            hashes.append(&mut hash_keys(&self.kinds, &columns, piece.num_rows()));
        }
        Ok(hashes)
    }

    /// The next rows of `pieces`, with their keys.
    pub(crate) fn next_piece(
        &self,
        ctx: &ExecContext,
        pieces: &mut Pieces,
    ) -> Result<Option<(Chunk, KeyBatch)>, ExprError> {
        pieces.next(&ctx.eval, |piece| self.encode(ctx, piece))
    }

    /// The keys of a chunk of this side.
    pub(crate) fn encode(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<KeyBatch, ExprError> {
        let columns = self.columns(ctx, chunk)?;
        if !self.null_equal.contains(&true) {
            return Ok(KeyBatch::encode(&self.kinds, &columns, chunk.num_rows()));
        }
        // NULL is a value among the encoded bytes; only the other columns' NULLs keep a row from matching.
        let nulls = columns.iter().zip(&self.null_equal).filter(|(_, null_equal)| !**null_equal).fold(
            None,
            |nulls: Option<NullBuffer>, (column, _)| {
                NullBuffer::union(nulls.as_ref(), column.logical_nulls().as_ref())
            },
        );
        Ok(KeyBatch::General { rows: EncodedRows::equality(&self.kinds, &columns, chunk.num_rows()), nulls })
    }
}
