//! Subqueries in expressions: joins above the plan so far.
//!
//! | written | as a condition of WHERE | as a value |
//! | --- | --- | --- |
//! | `EXISTS (q)` | semi join | mark join |
//! | `x IN (q)`, `x = ANY (q)` | semi join on `x = column` | mark join |
//! | `x NOT IN (q)`, `x <> ALL (q)` | anti semi join, NULL-aware | mark join, negated |
//! | `(q)` | left join with at most one row | the same |
//! | `x < ANY (q)`, `x > ALL (q)` .. | comparison with MIN or MAX, with a look at counts and NULLs | the same |
//!
//! Whether the right side refers to the left one's columns is seen after binding; if so, the join is an apply, and a
//! rule tries to make a plain join of it.

use std::collections::BTreeSet;

use tidewater_expr::internal::displayed_as;
use tidewater_expr::{AggregateCall, AggregateFunction, ColumnRef, Expr, as_condition};
use tidewater_parser::ast;
use tidewater_plan::JoinKind;
use tidewater_types::{Datum, FieldType, TypeCode, TypeFlags};

use super::constant_rows::RowList;
use super::constant_rows::is_long_row_list;
use super::expr::negated_subquery;
use super::tested::Test;
use super::variables::varies_by_itself;
use super::{Binder, Bound, Env, OuterBlock, ScopeColumn, keep_selected_digits};
use crate::PlanError;
use crate::equality::in_collation;
use crate::expr_tools::{correlated_ids, split_and};
use crate::hints::SubqueryHint;
use crate::logical::{Aggregation, Join, Logical};

impl Binder<'_> {
    /// Binds a condition and filters `env.plan` by it. Conjuncts that are subquery predicates become semi joins.
    pub(super) fn bind_filter(&mut self, env: &mut Env<'_>, condition: &ast::Expr) -> Result<(), PlanError> {
        let mut conjuncts = Vec::new();
        split_ast_and(condition, &mut conjuncts);
        let mut conditions = Vec::new();
        let mut predicates = Vec::new();
        let rewritten: Vec<Option<ast::Expr>> =
            conjuncts.iter().map(|conjunct| as_membership(conjunct)).collect();
        for (conjunct, rewritten) in conjuncts.into_iter().zip(&rewritten) {
            let conjunct = rewritten.as_ref().unwrap_or(conjunct);
            if is_subquery_predicate(conjunct) {
                predicates.push(conjunct);
                continue;
            }
            if let Some(search) = super::fulltext::required_match(conjunct) {
                conditions.push(self.bind_match(env, search)?);
                if std::ptr::eq(search, conjunct) {
                    continue;
                }
            }
            let outer_queries = self.two_valued_queries.len();
            self.two_valued_queries.extend(two_valued_queries(conjunct));
            let bound = self.bind_expr(env, conjunct);
            self.two_valued_queries.truncate(outer_queries);
            let mut bound = bound?;
            if env.clause == "where clause" {
                self.find_zero_dates(&env.scope, &mut bound)?;
            }
            split_and(as_condition(bound), &mut conditions);
        }
        env.plan.replace_with(|plan| plan.filtered(conditions));
        for predicate in predicates {
            self.bind_predicate(env, predicate)?;
        }
        Ok(())
    }

    fn bind_predicate(&mut self, env: &mut Env<'_>, predicate: &ast::Expr) -> Result<(), PlanError> {
        match predicate {
            ast::Expr::Exists(query) => self.semi_exists(env, query, JoinKind::Semi),
            ast::Expr::Unary { op: ast::UnaryOp::Not, expr } => match &**expr {
                ast::Expr::Exists(query) => self.semi_exists(env, query, JoinKind::AntiSemi),
                other => match negated_subquery(other) {
                    Some(negated) => self.bind_predicate(env, &negated),
                    None => Err(PlanError::Unsupported("this predicate".to_owned())),
                },
            },
            ast::Expr::InSubquery { expr, query, negated } => {
                let kind = if *negated { JoinKind::AntiSemi } else { JoinKind::Semi };
                self.semi_in(env, expr, query, kind)?;
                Ok(())
            }
            ast::Expr::InList { expr, list, negated } => {
                let left = self.bind_row(env, expr)?;
                match self.row_list(left, list)? {
                    RowList::Table(left, rows) => {
                        let kind = if *negated { JoinKind::AntiSemi } else { JoinKind::Semi };
                        self.semi_in_rows(env, left, *rows, kind, !*negated).map(drop)
                    }
                    RowList::Condition(is_in) => {
                        let condition = self.negate_if(is_in, *negated)?;
                        env.plan.replace_with(|plan| plan.filtered(vec![as_condition(condition)]));
                        Ok(())
                    }
                }
            }
            _ => Err(PlanError::Unsupported("this predicate".to_owned())),
        }
    }

    fn semi_exists(
        &mut self,
        env: &mut Env<'_>,
        query: &ast::Query,
        kind: JoinKind,
    ) -> Result<(), PlanError> {
        let inner = self.bind_tested(env, query, Test::Existence)?;
        self.attach(env, inner.plan, kind, Vec::new(), Vec::new());
        Ok(())
    }

    /// `EXISTS` as a value.
    pub(super) fn bind_exists(&mut self, env: &mut Env<'_>, query: &ast::Query) -> Result<Expr, PlanError> {
        let inner = self.bind_tested(env, query, Test::Existence)?;
        let mark = self.attach(env, inner.plan, JoinKind::LeftOuterSemi, Vec::new(), Vec::new());
        mark.map(Expr::Column).ok_or(PlanError::OperandColumns(1))
    }

    /// `IN (query)` as a value.
    pub(super) fn bind_in_subquery(
        &mut self,
        env: &mut Env<'_>,
        expr: &ast::Expr,
        query: &ast::Query,
        negated: bool,
    ) -> Result<Expr, PlanError> {
        let kind = if negated { JoinKind::AntiLeftOuterSemi } else { JoinKind::LeftOuterSemi };
        let mark = self.semi_in(env, expr, query, kind)?;
        mark.map(Expr::Column).ok_or(PlanError::OperandColumns(1))
    }

    fn semi_in(
        &mut self,
        env: &mut Env<'_>,
        expr: &ast::Expr,
        query: &ast::Query,
        kind: JoinKind,
    ) -> Result<Option<ColumnRef>, PlanError> {
        let left =
            Vec::from_iter(self.bind_row(env, expr)?.into_iter().map(|value| self.once_per_row(env, value)));
        let inner = self.bind_searched(env, &left, query)?;
        let is_two_valued =
            kind == JoinKind::Semi || self.two_valued_queries.contains(&std::ptr::from_ref(query));
        self.semi_in_rows(env, left, inner, kind, is_two_valued)
    }

    /// Computes a value such as RAND() in advance, because it is compared with several values of a subquery.
    fn once_per_row(&mut self, env: &mut Env<'_>, value: Expr) -> Expr {
        if !varies_by_itself(&value) {
            return value;
        }
        Expr::Column(self.compute_once(&mut env.plan, value))
    }

    /// With `is_two_valued`, the result is false where it would be NULL, which an index can then answer.
    fn semi_in_rows(
        &mut self,
        env: &mut Env<'_>,
        left: Vec<Expr>,
        inner: Bound,
        kind: JoinKind,
        is_two_valued: bool,
    ) -> Result<Option<ColumnRef>, PlanError> {
        if inner.columns.len() != left.len() {
            return Err(PlanError::OperandColumns(left.len()));
        }
        let (mut conditions, mut null_aware) = (Vec::new(), Vec::new());
        for (left, column) in left.into_iter().zip(&inner.columns) {
            let right = Expr::Column(column.column.clone());
            // The cast MySQL's comparison makes belongs to both sides of the key.
            let equal = self.compare_implied("eq", vec![left, right])?;
            let (l, r) = operands(&equal)?;
            let never_null = l.field_type().is_not_null() && r.field_type().is_not_null();
            if is_two_valued || never_null {
                conditions.push(equal);
            } else {
                null_aware.push((l, r));
            }
        }
        Ok(self.attach(env, inner.plan, kind, conditions, null_aware))
    }

    /// The columns of a scalar (or row) subquery.
    pub(super) fn bind_scalar_subquery(
        &mut self,
        env: &mut Env<'_>,
        query: &ast::Query,
    ) -> Result<Vec<Expr>, PlanError> {
        let mut inner = self.bind_consumed(query, |binder| binder.bind_inner(env, query))?;
        let results = |inner: &Bound| {
            let nullable = |column: &ScopeColumn| {
                let mut column = column.column.clone();
                column.field_type.flags.remove(TypeFlags::NOT_NULL);
                Expr::Column(column)
            };
            inner.columns.iter().map(nullable).collect::<Vec<_>>()
        };
        let displayed = results(&inner);
        keep_selected_digits(&mut inner, |_, from| from.code == TypeCode::NewDecimal);
        let values = std::iter::zip(results(&inner), displayed)
            .map(|(value, displayed)| displayed_as(value, self.passed_on(displayed).field_type_ref()))
            .collect();
        // A query of one row without tables is only an expression.
        let at_most_one = inner.plan.unique_keys().iter().any(BTreeSet::is_empty);
        let is_one_group = matches!(&inner.plan, Logical::Projection { child, .. }
            if matches!(&**child, Logical::Aggregation(agg) if agg.group_by.is_empty()));
        let plan = if at_most_one || is_one_group {
            inner.plan
        } else {
            Logical::MaxOneRow { child: Box::new(inner.plan) }
        };
        self.attach(env, plan, JoinKind::LeftOuter, Vec::new(), Vec::new());
        Ok(values)
    }

    /// `x op ANY (query)` and `x op ALL (query)`.
    pub(super) fn bind_quantified(
        &mut self,
        env: &mut Env<'_>,
        left: &ast::Expr,
        op: ast::BinaryOp,
        quantifier: ast::Quantifier,
        query: &ast::Query,
    ) -> Result<Expr, PlanError> {
        use ast::{BinaryOp as Op, Quantifier as Q};
        match (op, quantifier) {
            (Op::Eq, Q::Any) => return self.bind_in_subquery(env, left, query, false),
            (Op::Ne, Q::All) => return self.bind_in_subquery(env, left, query, true),
            _ => {}
        }
        let left = self.bind_expr(env, left)?;
        let left = self.once_per_row(env, left);
        let inner = self.bind_tested(env, query, Test::Values)?;
        let [column] = inner.columns.as_slice() else {
            return Err(PlanError::OperandColumns(1));
        };
        // The extremes must follow the order of the comparison: '9' exceeds '10' only as a string.
        let name = super::expr::operator_name(op);
        let (left, value) =
            operands(&self.compare_implied(name, vec![left, Expr::Column(column.column.clone())])?)?;
        let is_null = self.call("isnull", vec![value.clone()])?;
        let mut aggregates = Vec::new();
        for (function, arg) in [
            (AggregateFunction::Min, value.clone()),
            (AggregateFunction::Max, value),
            (AggregateFunction::Count, Expr::int(1)),
            (AggregateFunction::Sum, is_null),
        ] {
            let call = AggregateCall::new(function, vec![arg], false, self.cx.eval)?;
            let column = self.computed_column(call.field_type.clone());
            self.computed.note_claims(&column, &call.args);
            aggregates.push((call, column));
        }
        let [least, greatest, count, nulls] =
            [0, 1, 2, 3].map(|position: usize| Expr::Column(aggregates[position].1.clone()));
        let plan = Logical::Aggregation(Box::new(Aggregation {
            child: inner.plan,
            group_by: Vec::new(),
            aggregates,
        }));
        self.attach(env, plan, JoinKind::LeftOuter, Vec::new(), Vec::new());
        let all = quantifier == Q::All;
        let against =
            |binder: &Self, name: &str, bound: &Expr| binder.call(name, vec![left.clone(), bound.clone()]);
        // What holds for the values that are not NULL.
        let holds = match (op, all) {
            (Op::Lt | Op::Le, true) | (Op::Gt | Op::Ge, false) => against(self, name, &least)?,
            (Op::Gt | Op::Ge, true) | (Op::Lt | Op::Le, false) => against(self, name, &greatest)?,
            (Op::Eq, true) => {
                let both = vec![against(self, "eq", &least)?, against(self, "eq", &greatest)?];
                self.call("and", both)?
            }
            (Op::Ne, false) => {
                let either = vec![against(self, "ne", &least)?, against(self, "ne", &greatest)?];
                self.call("or", either)?
            }
            _ => return Err(PlanError::Unsupported("<=> with ANY or ALL".to_owned())),
        };
        // A NULL among the values leaves ALL unknown unless it is false already, and ANY unless it is true already.
        let null = Expr::Literal { value: Datum::Null, field_type: FieldType::int() };
        let with_nulls = self.call(if all { "and" } else { "or" }, vec![holds.clone(), null])?;
        let boolean = with_nulls.field_type();
        let has_nulls = self.call("gt", vec![nulls, Expr::int(0)])?;
        let some = self.call("if", vec![has_nulls, with_nulls, holds])?;
        let is_empty = self.call("eq", vec![count, Expr::int(0)])?;
        let mut result = self.call("if", vec![is_empty, Expr::int(i64::from(all)), some])?;
        if let Expr::Function(call) = &mut result {
            call.field_type = boolean;
        }
        Ok(result)
    }

    /// Binds a query that sees the columns of `env`.
    pub(super) fn bind_inner(&mut self, env: &mut Env<'_>, query: &ast::Query) -> Result<Bound, PlanError> {
        self.check_inner_options(&query.body)?;
        let levels = self.outer.len();
        self.outer.extend(env.aliases_of_subqueries.clone().map(OuterBlock::select_list));
        self.outer.push(OuterBlock::of(env));
        let (around, earlier_call) = (self.calls_volatile.take(), self.newest_call);
        let inner = self.bind_unordered_query(query);
        self.outer.truncate(levels);
        Self::take_in_aggregates(env);
        // MySQL replaces a subquery without tables by its expression, so it calls a stored function for every row.
        let is_bare_call = self.newest_call != earlier_call
            && query.as_select().is_some_and(|select| select.from.is_empty());
        // An uncorrelated subquery of a condition runs once: `id = (.. ORDER BY RAND() LIMIT 1)` is one row.
        let is_uncacheable = (self.calls_volatile.get() || is_bare_call)
            && inner
                .as_ref()
                .is_ok_and(|inner| !env.is_condition() || refers_to(&inner.plan, &env.plan.column_ids()));
        self.calls_volatile.set(around || self.calls_volatile.get());
        self.subquery_hint = is_uncacheable
            .then_some(SubqueryHint::Uncacheable)
            .or_else(|| super::hints::subquery_hint(query));
        inner
    }

    /// Joins a subquery's plan to the plan so far; gives the mark column, if the kind has one.
    pub(super) fn attach(
        &mut self,
        env: &mut Env<'_>,
        inner: Logical,
        kind: JoinKind,
        conditions: Vec<Expr>,
        null_aware: Vec<(Expr, Expr)>,
    ) -> Option<ColumnRef> {
        let may_be_unknown = !null_aware.is_empty();
        let mark =
            kind.has_mark().then(|| self.computed_column(tidewater_expr::boolean_type(!may_be_unknown)));
        mark.iter().for_each(|mark| self.computed.note_mark(mark));
        let outer_columns = env.plan.column_ids();
        let apply =
            self.subquery_hint == Some(SubqueryHint::Uncacheable) || refers_to(&inner, &outer_columns);
        env.plan.replace_with(|left| {
            Logical::Join(Box::new(Join {
                kind,
                left,
                right: inner,
                conditions,
                null_aware,
                mark: mark.clone(),
                apply,
                straight: false,
                subquery: self.subquery_hint.take(),
                rows_per_pair: None,
            }))
        });
        mark
    }
}

/// Whether a plan reads outer columns that are among `columns`.
pub(crate) fn refers_to(plan: &Logical, columns: &BTreeSet<u64>) -> bool {
    let mut refers = false;
    plan.for_each(&mut |node| {
        for expr in node.exprs() {
            refers |= correlated_ids(expr).iter().any(|id| columns.contains(id));
        }
    });
    refers
}

pub(super) fn split_ast_and<'e>(expr: &'e ast::Expr, out: &mut Vec<&'e ast::Expr>) {
    match expr {
        ast::Expr::Binary { left, op: ast::BinaryOp::And, right } => {
            split_ast_and(left, out);
            split_ast_and(right, out);
        }
        other => out.push(other),
    }
}

/// The subqueries of `IN` that only `AND` and `OR` separate from the top of a condition.
fn two_valued_queries(condition: &ast::Expr) -> Vec<*const ast::Query> {
    use ast::BinaryOp::{And, Eq, Or};
    let (mut pending, mut found) = (vec![condition], Vec::new());
    while let Some(expr) = pending.pop() {
        match expr {
            ast::Expr::Binary { left, op: And | Or, right } => pending.extend([&**left, &**right]),
            ast::Expr::Chain(chain) if chain.rest.iter().all(|(op, _)| matches!(op, And | Or)) => {
                pending.extend(chain.rest.iter().map(|(_, operand)| operand).chain([&chain.first]));
            }
            ast::Expr::InSubquery { query, negated: false, .. }
            | ast::Expr::Quantified { op: Eq, quantifier: ast::Quantifier::Any, query, .. } => {
                found.push(std::ptr::from_ref(&**query));
            }
            _ => {}
        }
    }
    found
}

/// `= ANY` is IN, `<> ALL` is NOT IN.
fn as_membership(expr: &ast::Expr) -> Option<ast::Expr> {
    let ast::Expr::Quantified { left, op, quantifier, query } = expr else {
        return None;
    };
    let negated = match (op, quantifier) {
        (ast::BinaryOp::Eq, ast::Quantifier::Any) => false,
        (ast::BinaryOp::Ne, ast::Quantifier::All) => true,
        _ => return None,
    };
    Some(ast::Expr::InSubquery { expr: left.clone(), query: query.clone(), negated })
}

fn is_subquery_predicate(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Exists(_) | ast::Expr::InSubquery { .. } => true,
        ast::Expr::InList { .. } => is_long_row_list(expr),
        ast::Expr::Unary { op: ast::UnaryOp::Not, expr } => {
            matches!(&**expr, ast::Expr::Exists(_) | ast::Expr::InSubquery { .. })
        }
        _ => false,
    }
}

/// The two sides of a comparison, converted to its type and collation.
fn operands(comparison: &Expr) -> Result<(Expr, Expr), PlanError> {
    let Expr::Function(call) = comparison else { return Err(PlanError::OperandColumns(1)) };
    let [left, right] = &call.args[..] else { return Err(PlanError::OperandColumns(1)) };
    Ok((in_collation(left.clone(), call.collation), in_collation(right.clone(), call.collation)))
}
