//! UNION, EXCEPT, INTERSECT.

use std::vec;

use tidewater_expr::internal::{forced_cast, merged_type};
use tidewater_expr::{AggregateCall, AggregateFunction, ColumnRef, Expr, TableFunction};
use tidewater_parser::ast;
use tidewater_types::{Charset, Datum, FieldType, TypeCode, TypeFlags, deeper};

use super::query::without_parentheses;
use super::{Binder, Bound, ScopeColumn};
use crate::PlanError;
use crate::equality::in_form_of;
use crate::logical::{Aggregation, Generate, Logical};
use crate::optimizer::internal;

impl Binder<'_> {
    pub(super) fn bind_set_operation(&mut self, set: &ast::SetOperation) -> Result<Bound, PlanError> {
        self.bind_chain(&set.first, &set.rest)
    }

    /// As in MySQL, each query block is converted directly to the types of the result, not to those of each step.
    pub(super) fn bind_chain(
        &mut self,
        first: &ast::QueryBody,
        rest: &[ast::SetOperand],
    ) -> Result<Bound, PlanError> {
        let mut blocks = Vec::new();
        let has_nested = self.bind_blocks(first, rest, &mut blocks)?;
        let is_union = |operand: &ast::SetOperand| operand.operator == ast::SetOperator::Union;
        let is_one_union = rest.iter().all(is_union) && [0, rest.len()].contains(&distinct_operands(rest));
        if has_nested || (rest.len() > 1 && !is_one_union) {
            // Only text shows the type of a step. A BIT is compared as a number, and becomes text as its bytes.
            let has_bits =
                |at: usize| blocks.iter().any(|own| own.columns[at].column.field_type.code == TypeCode::Bit);
            let types = self.common_types(&blocks)?.into_iter().enumerate();
            let types = Vec::from_iter(types.map(|(at, to)| (to.is_string() && !has_bits(at)).then_some(to)));
            blocks = blocks.into_iter().map(|block| self.converted(block, &types)).collect();
        }
        self.combine(first, rest, &mut blocks.into_iter())
    }

    /// Binds the operands of a chain, and those of the chains nested in it. Returns whether there are such chains.
    fn bind_blocks(
        &mut self,
        first: &ast::QueryBody,
        rest: &[ast::SetOperand],
        blocks: &mut Vec<Bound>,
    ) -> Result<bool, PlanError> {
        rest.iter().try_for_each(|operand| self.check_inner_options(&operand.body))?;
        let mut has_nested = false;
        for body in std::iter::once(first).chain(rest.iter().map(|operand| &operand.body)) {
            match without_parentheses(body) {
                ast::QueryBody::SetOperation(set) => {
                    has_nested = true;
                    deeper(|| self.bind_blocks(&set.first, &set.rest, blocks))?;
                }
                _ => blocks.push(self.bind_operand(body)?),
            }
        }
        Ok(has_nested)
    }

    /// Applies the operators of a chain to the result of [`Self::bind_blocks`].
    fn combine(
        &mut self,
        first: &ast::QueryBody,
        rest: &[ast::SetOperand],
        blocks: &mut vec::IntoIter<Bound>,
    ) -> Result<Bound, PlanError> {
        let mut left = self.combined(first, blocks)?;
        let is_union = |operand: &ast::SetOperand| operand.operator == ast::SetOperator::Union;
        for operands in rest.chunk_by(|one, next| is_union(one) && is_union(next)) {
            let operand = &operands[0];
            if is_union(operand) {
                left = self.unite(left, operands, blocks)?;
                continue;
            }
            let right = self.combined(&operand.body, blocks)?;
            left = match operand.operator {
                operator if operand.all => self.by_count(left, right, operator)?,
                ast::SetOperator::Intersect => self.by_presence(left, right, Presence::Both)?,
                _ => self.by_presence(left, right, Presence::LeftOnly)?,
            };
        }
        Ok(left)
    }

    fn combined(
        &mut self,
        body: &ast::QueryBody,
        blocks: &mut vec::IntoIter<Bound>,
    ) -> Result<Bound, PlanError> {
        match without_parentheses(body) {
            ast::QueryBody::SetOperation(set) => deeper(|| self.combine(&set.first, &set.rest, blocks)),
            _ => blocks.next().ok_or_else(|| internal("a set operation lacks an operand")),
        }
    }

    /// A chain of unions as one, or as two: a DISTINCT union makes all rows before it distinct, so only the
    /// last one counts.
    fn unite(
        &mut self,
        first: Bound,
        rest: &[ast::SetOperand],
        blocks: &mut vec::IntoIter<Bound>,
    ) -> Result<Bound, PlanError> {
        let distinct = distinct_operands(rest);
        let mut operands = vec![first];
        for (position, operand) in rest.iter().enumerate() {
            operands.push(self.combined(&operand.body, blocks)?);
            if position + 1 == distinct {
                let union = self.union_all(std::mem::take(&mut operands))?;
                operands.push(self.distinct(union));
            }
        }
        self.union_all(operands)
    }

    /// A block with strings in the columns that have one of `types`. A bare NULL stays as it is.
    fn converted(&mut self, block: Bound, types: &[Option<FieldType>]) -> Bound {
        let is_kept = |own: &ColumnRef| own.field_type.is_string() || own.field_type.code == TypeCode::Null;
        if block.columns.iter().zip(types).all(|(own, to)| to.is_none() || is_kept(&own.column)) {
            return block;
        }
        let (mut exprs, mut columns) = (Vec::new(), Vec::new());
        for (own, to) in block.columns.into_iter().zip(types) {
            let expr = match to {
                Some(to) if !is_kept(&own.column) => self.column_as(own.column, to),
                _ => Expr::Column(own.column),
            };
            let column = self.computed_column(expr.field_type());
            self.computed.note_claims(&column, std::slice::from_ref(&expr));
            columns.push(ScopeColumn::computed(column, own.name));
            exprs.push(expr);
        }
        let schema = columns.iter().map(|own| own.column.clone()).collect();
        Bound { plan: Logical::Projection { child: Box::new(block.plan), exprs, schema }, columns }
    }

    /// The rows of all operands, brought to common types. Names are the first one's.
    pub(super) fn union_all(&mut self, mut operands: Vec<Bound>) -> Result<Bound, PlanError> {
        if operands.len() == 1 {
            return Ok(operands.remove(0));
        }
        let types = self.common_types(&operands)?;
        let columns: Vec<ScopeColumn> = operands[0]
            .columns
            .iter()
            .zip(&types)
            .map(|(first, field_type)| {
                ScopeColumn::computed(self.computed_column(field_type.clone()), first.name.clone())
            })
            .collect();
        for (position, own) in columns.iter().enumerate() {
            self.computed.note_length(&own.column);
            self.computed.note_claims(&own.column, &sources(&operands, position));
        }
        let children = operands.into_iter().map(|operand| self.operand(operand, &types)).collect();
        let schema = columns.iter().map(|column| column.column.clone()).collect();
        Ok(Bound { plan: Logical::Union { children, schema }, columns })
    }

    fn common_types(&mut self, operands: &[Bound]) -> Result<Vec<FieldType>, PlanError> {
        let width = operands[0].columns.len();
        if operands.iter().any(|operand| operand.columns.len() != width) {
            return Err(PlanError::SetColumnCounts);
        }
        (0..width)
            .map(|position| {
                let each: Vec<_> =
                    sources(operands, position).iter().map(|own| self.computed.value_type(own)).collect();
                if let Some(members) = members_beside_nulls(&each) {
                    return Ok(members);
                }
                let common = merged_type(&each);
                if !common.is_string()
                    || common.is_vector()
                    || each.iter().all(|own| own.collation == common.collation)
                {
                    return Ok(common);
                }
                let claims: Vec<Expr> = operands
                    .iter()
                    .map(|operand| shown_by(&operand.plan, &operand.columns[position].column))
                    .map(|shown| self.computed.with_claim(shown))
                    .collect();
                let claims = self.computed.rank_variables("union", claims);
                let claims: Vec<Expr> = claims.into_iter().map(|own| self.unlike_literal(own)).collect();
                match tidewater_expr::collate::derive("union", &claims) {
                    Ok((_, tidewater_expr::Coercibility::None)) | Err(_) => {
                        Err(PlanError::Sql(tidewater_types::SqlError::with(
                            tidewater_types::ErrorCode::CantAggregateNcollations,
                            &[&"UNION"],
                        )))
                    }
                    Ok((_, weak)) if weak >= tidewater_expr::Coercibility::Numeric => Ok(common),
                    Ok(derived) => Ok(common.with_collation(self.collation_holding(derived, &claims))),
                }
            })
            .collect()
    }

    /// A variable may be bound as its value. Unlike a literal, it need not fit the character set of the other operands.
    fn unlike_literal(&self, operand: Expr) -> Expr {
        let Expr::Literal { value, .. } = &operand else { return operand };
        let own = operand.field_type();
        let is_utf8mb4 = own.is_text() && own.charset() == Charset::Utf8mb4;
        // Any character set has the characters of ASCII, which spares most operands the search.
        let is_foreign = is_utf8mb4 && matches!(value, Datum::Bytes(text) if !text.is_ascii());
        if is_foreign && self.cx.eval.params.contains(value) { forced_cast(operand, own) } else { operand }
    }

    /// An operand with exactly its output columns, in the form of these types. Rules may therefore evaluate an
    /// expression over the union on the columns of each operand.
    pub(super) fn operand(&mut self, operand: Bound, types: &[FieldType]) -> Logical {
        let mut schema = Vec::new();
        let mut exprs = Vec::new();
        for (column, field_type) in operand.columns.into_iter().zip(types) {
            let expr = self.column_as(column.column, field_type);
            schema.push(self.computed_column(expr.field_type()));
            exprs.push(expr);
        }
        Logical::Projection { child: Box::new(operand.plan), exprs, schema }
    }

    fn column_as(&mut self, column: ColumnRef, to: &FieldType) -> Expr {
        // A number loses its padding before it becomes text.
        let is_padded = column.field_type.flags.contains(TypeFlags::ZEROFILL);
        let expr = Expr::Column(column);
        in_form_of(if is_padded && to.is_string() { self.passed_on(expr) } else { expr }, to)
    }

    /// Each different row once.
    pub(super) fn distinct(&mut self, bound: Bound) -> Bound {
        let group_by = bound
            .columns
            .iter()
            .map(|column| (Expr::Column(column.column.clone()), column.column.clone()))
            .collect();
        let plan = Logical::Aggregation(Box::new(Aggregation {
            child: bound.plan,
            group_by,
            aggregates: Vec::new(),
        }));
        Bound { plan, columns: bound.columns }
    }

    /// EXCEPT and INTERSECT: mark each side's rows, group equal ones, and look which marks a group has. Grouping,
    /// unlike a join, takes NULLs as equal.
    fn by_presence(&mut self, left: Bound, right: Bound, wanted: Presence) -> Result<Bound, PlanError> {
        let left = self.marked(left, 0);
        let right = self.marked(right, 1);
        let union = self.union_all(vec![left, right])?;
        let mut columns = union.columns;
        let mark = columns.pop().ok_or(PlanError::SetColumnCounts)?.column;
        let extreme = |binder: &mut Self, function| -> Result<_, PlanError> {
            let call = AggregateCall::new(function, vec![Expr::Column(mark.clone())], false, binder.cx.eval)?;
            let column = binder.computed_column(call.field_type.clone());
            Ok((call, column))
        };
        let least = extreme(self, AggregateFunction::Min)?;
        let greatest = extreme(self, AggregateFunction::Max)?;
        let is = |binder: &Self, column: &ColumnRef, value| {
            binder.call("eq", vec![Expr::Column(column.clone()), Expr::int(value)])
        };
        let conditions = vec![
            is(self, &least.1, 0)?,
            is(self, &greatest.1, if wanted == Presence::Both { 1 } else { 0 })?,
        ];
        let group_by = columns
            .iter()
            .map(|column| (Expr::Column(column.column.clone()), column.column.clone()))
            .collect();
        let plan = Logical::Aggregation(Box::new(Aggregation {
            child: union.plan,
            group_by,
            aggregates: vec![least, greatest],
        }));
        Ok(Bound { plan: plan.filtered(conditions), columns })
    }

    /// EXCEPT ALL and INTERSECT ALL: of equal rows those of the left side come out that the right side does not have as
    /// well, or as many as both sides have.
    fn by_count(
        &mut self,
        left: Bound,
        right: Bound,
        operator: ast::SetOperator,
    ) -> Result<Bound, PlanError> {
        let left = self.marked(left, 0);
        let right = self.marked(right, 1);
        let union = self.union_all(vec![left, right])?;
        let mut columns = union.columns;
        let mark = columns.pop().ok_or(PlanError::SetColumnCounts)?.column;
        let mut aggregates = Vec::new();
        for other in [1, 0] {
            let own = self.call("nullif", vec![Expr::Column(mark.clone()), Expr::int(other)])?;
            let call = AggregateCall::new(AggregateFunction::Count, vec![own], false, self.cx.eval)?;
            let column = self.computed_column(call.field_type.clone());
            aggregates.push((call, column));
        }
        let counts = aggregates.iter().map(|(_, column)| Expr::Column(column.clone())).collect();
        let times =
            self.call(if operator == ast::SetOperator::Intersect { "least" } else { "minus" }, counts)?;
        let group_by = columns
            .iter()
            .map(|column| (Expr::Column(column.column.clone()), column.column.clone()))
            .collect();
        let child = Logical::Aggregation(Box::new(Aggregation { child: union.plan, group_by, aggregates }));
        let plan = Logical::Generate(Box::new(Generate {
            child,
            function: TableFunction::Repeat,
            args: vec![times],
            columns: Vec::new(),
            outer: false,
            has_distinct_rows: false,
            is_optional: false,
            consumed: Default::default(),
        }));
        Ok(Bound { plan, columns })
    }

    /// The same rows with a constant behind them.
    fn marked(&mut self, bound: Bound, mark: i64) -> Bound {
        let field_type = FieldType::int().not_null();
        let column = ScopeColumn::computed(self.computed_column(field_type.clone()), "mark");
        let mut exprs: Vec<Expr> =
            bound.columns.iter().map(|column| Expr::Column(column.column.clone())).collect();
        let mut schema: Vec<_> = bound.columns.iter().map(|column| column.column.clone()).collect();
        exprs.push(Expr::Literal { value: Datum::Int(mark), field_type });
        schema.push(column.column.clone());
        let mut columns = bound.columns;
        columns.push(column);
        Bound { plan: Logical::Projection { child: Box::new(bound.plan), exprs, schema }, columns }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Presence {
    LeftOnly,
    Both,
}

/// The number of further operands of a chain of unions whose rows become distinct.
fn distinct_operands(rest: &[ast::SetOperand]) -> usize {
    rest.iter().rposition(|operand| !operand.all).map_or(0, |last| last + 1)
}

fn sources(operands: &[Bound], position: usize) -> Vec<Expr> {
    operands.iter().map(|operand| Expr::Column(operand.columns[position].column.clone())).collect()
}

/// An ENUM or SET keeps its type if all other operands are NULL. Otherwise it becomes text, even with the same type.
fn members_beside_nulls(types: &[FieldType]) -> Option<FieldType> {
    let mut known = types.iter().filter(|own| own.code != TypeCode::Null);
    let only = known.next().filter(|own| matches!(own.code, TypeCode::Enum | TypeCode::Set))?;
    let flags = only.flags & (TypeFlags::ENUM | TypeFlags::SET | TypeFlags::BINARY);
    known.next().is_none().then(|| FieldType { flags, ..only.clone() })
}

/// The expression of a select list that a column shows: a literal claims its collation less than a column does.
fn shown_by(mut plan: &Logical, column: &ColumnRef) -> Expr {
    let mut id = column.unique_id;
    loop {
        let position = plan.schema().iter().position(|own| own.unique_id == id);
        plan = match (plan, position) {
            (Logical::Projection { child, exprs, .. }, Some(position)) => match &exprs[position] {
                Expr::Column(source) => {
                    id = source.unique_id;
                    child
                }
                other => return other.clone(),
            },
            (Logical::Sort { child, .. } | Logical::Limit { child, .. }, _) => child,
            (Logical::Aggregation(agg), _) => &agg.child,
            (Logical::Union { children, .. }, Some(position)) => {
                let claims =
                    children.iter().map(|child| deeper(|| shown_by(child, &child.schema()[position])));
                return claims
                    .min_by_key(|claim| tidewater_expr::collate::of(claim).1)
                    .unwrap_or_else(Expr::null);
            }
            _ => return Expr::Column(column.clone()),
        };
    }
}
